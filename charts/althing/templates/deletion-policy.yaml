{{- /* A finalizer would not do: a foreground deletion removes the pods all the same. The policy is installed and kept like the
       definitions, because clusters outlive the release. */}}
{{- if .Values.crds.install }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: deletion.althing.dev
  annotations: {{ include "althing.keep" . }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [althing.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [raftclusters]
      # Kubernetes deletes the objects of a definition without asking a policy.
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [customresourcedefinitions]
  matchConditions:
    - name: holds-tenants
      expression: >-
        request.resource.resource == 'raftclusters'
        ? oldObject.?status.?tenants.orValue(0) > 0
        : oldObject.metadata.name in ['raftclusters.althing.dev', 'shardlayouts.althing.dev', 'keyspaceclaims.althing.dev']
    - name: is-not-being-deleted
      expression: "!has(oldObject.metadata.deletionTimestamp)"
    - name: has-no-consent
      expression: "oldObject.metadata.?annotations[?'althing.dev/allow-deletion'].orValue('') != 'true'"
  validations:
    - expression: "request.resource.resource != 'raftclusters' || has(namespaceObject.metadata.deletionTimestamp)"
      reason: Forbidden
      messageExpression: >-
        'this cluster holds ' + string(oldObject.status.tenants) + ' tenant(s) besides default, counting retained ones and deleted ones
        in their grace period. Move them first, or consent to their end: kubectl annotate raftcluster ' + oldObject.metadata.name
        + ' --namespace ' + oldObject.metadata.namespace + ' althing.dev/allow-deletion=true'
    - expression: "request.resource.resource == 'raftclusters'"
      reason: Forbidden
      messageExpression: >-
        'this would delete all objects of the kind, and stop their tenants. To consent: kubectl annotate crd '
        + oldObject.metadata.name + ' althing.dev/allow-deletion=true'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: deletion.althing.dev
  annotations: {{ include "althing.keep" . }}
spec:
  policyName: deletion.althing.dev
  validationActions: [Deny]
{{- end }}
