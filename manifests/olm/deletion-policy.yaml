# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: v1
items:
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata:
    annotations:
      argocd.argoproj.io/sync-options: Prune=false,Delete=false
      kustomize.toolkit.fluxcd.io/prune: disabled
    name: deletion.althing.dev
  spec:
    failurePolicy: Fail
    matchConditions:
    - expression: "request.resource.resource == 'raftclusters' ? oldObject.?status.?tenants.orValue(0) > 0 : oldObject.metadata.name in ['raftclusters.althing.dev', 'shardlayouts.althing.dev', 'keyspaceclaims.althing.dev']"
      name: holds-tenants
    - expression: "!has(oldObject.metadata.deletionTimestamp)"
      name: is-not-being-deleted
    - expression: >-
        oldObject.metadata.?annotations[?'althing.dev/allow-deletion'].orValue('') !=
        'true'
      name: has-no-consent
    matchConstraints:
      resourceRules:
      - apiGroups:
        - althing.dev
        apiVersions:
        - "*"
        operations:
        - DELETE
        resources:
        - raftclusters
      - apiGroups:
        - apiextensions.k8s.io
        apiVersions:
        - "*"
        operations:
        - DELETE
        resources:
        - customresourcedefinitions
    validations:
    - expression: >-
        request.resource.resource != 'raftclusters' ||
        has(namespaceObject.metadata.deletionTimestamp)
      messageExpression: "'this cluster holds ' + string(oldObject.status.tenants) + ' tenant(s) besides default, counting retained ones and deleted ones in their grace period. Move them first, or consent to their end: kubectl annotate raftcluster ' + oldObject.metadata.name + ' --namespace ' + oldObject.metadata.namespace + ' althing.dev/allow-deletion=true'"
      reason: Forbidden
    - expression: request.resource.resource == 'raftclusters'
      messageExpression: "'this would delete all objects of the kind, and stop their tenants. To consent: kubectl annotate crd ' + oldObject.metadata.name + ' althing.dev/allow-deletion=true'"
      reason: Forbidden
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata:
    annotations:
      argocd.argoproj.io/sync-options: Prune=false,Delete=false
      kustomize.toolkit.fluxcd.io/prune: disabled
    name: deletion.althing.dev
  spec:
    policyName: deletion.althing.dev
    validationActions:
    - Deny
kind: List
