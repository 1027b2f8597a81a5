# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: keyspaceclaims.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: KeyspaceClaim
    plural: keyspaceclaims
    shortNames:
    - ksc
    singular: keyspaceclaim
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.poolRef.name
      name: Pool
      type: string
    - jsonPath: .status.secretName
      name: Secret
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.size
      name: Size
      type: string
    - jsonPath: .status.quota
      name: Quota
      type: string
    - description: the age of the last saved state
      jsonPath: .status.restorable.until
      name: Backup
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          An etcd from a RaftClusterPool, whose endpoint and client certificate arrive in
          a Secret.
        properties:
          spec:
            description: Asks a pool for a tenant.
            properties:
              deletionGraceSeconds:
                description: |-
                  For how long the keys are kept after the claim's deletion, if that is to be shorter than the pool says. Until then, a claim
                  of the same name gets them back.
                format: int32
                maximum: 7776000.0
                minimum: 0.0
                nullable: true
                type: integer
              platform:
                description: A platform for hosted control planes.
                enum:
                - HyperShift
                - Kamaji
                nullable: true
                type: string
              poolRef:
                description: The RaftClusterPool, which must allow this namespace.
                properties:
                  name:
                    description: Its name.
                    maxLength: 30
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: Its namespace; the claim's if not given.
                    maxLength: 63
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              quota:
                description: "Storage quota, such as 4Gi, up to the pool's maximum. Not given: the pool's default, or what it has had."
                maxLength: 16
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.quota must be a size such as 500Mi or 4Gi
                  rule: self.matches('^[1-9][0-9]{0,8}([.][0-9]{1,3})?(Mi|Gi|Ti|M|G|T)$')
              revokedAt:
                description: >-
                  Any new value revokes the Secret's certificate, and issues another. Use the
                  current time.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              rollbackTo:
                description: |-
                  A new value replaces the keys by those of this time in status.restorable, such as 2026-01-31T12:00:00Z. It acts once, and
                  only if it is written while the claim serves, so it can stay in Git. Removing it cancels a rollback that has not ended.
                maxLength: 64
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.rollbackTo must be a time such as 2026-01-31T12:00:00Z
                  rule: >-
                    self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')
              secretName:
                description: |-
                  The Secret that the operator creates in this namespace; the claim's name if not given. A change revokes the former one's
                  certificate.
                maxLength: 253
                nullable: true
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
            required:
            - poolRef
            type: object
            x-kubernetes-validations:
            - message: spec.poolRef cannot change; make another KeyspaceClaim for another pool
              rule: self.poolRef == oldSelf.poolRef
          status:
            description: Status of a `KeyspaceClaim`.
            nullable: true
            properties:
              cluster:
                description: The RaftCluster that has its tenant.
                nullable: true
                type: string
              conditions:
                default: []
                description: Ready, Progressing, Degraded.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoint:
                description: Where clients reach it, `host:port`.
                nullable: true
                type: string
              layout:
                description: Its ShardLayout in the pool's namespace; absent while it is not bound.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              quota:
                description: The quota that it has.
                nullable: true
                type: string
              restorable:
                description: The times to which it can be rolled back.
                nullable: true
                properties:
                  from:
                    description: The oldest one. Only full backups report it.
                    format: date-time
                    nullable: true
                    type: string
                  until:
                    description: The newest one. It may stand still while no key changes.
                    format: date-time
                    type: string
                required:
                - until
                type: object
              rollback:
                description: What has become of spec.rollbackTo.
                nullable: true
                properties:
                  message:
                    description: What it waits for, or how it has ended.
                    type: string
                  phase:
                    description: How far it is.
                    enum:
                    - Running
                    - Complete
                    - Failed
                    - Ignored
                    type: string
                  time:
                    description: Its spec.rollbackTo.
                    type: string
                required:
                - message
                - phase
                - time
                type: object
              secretName:
                description: The Secret with endpoint, ca.crt, tls.crt and tls.key.
                nullable: true
                type: string
              size:
                description: >-
                  The approximate size of its keys and their history, such as 1.5G, in powers of
                  1024.
                nullable: true
                type: string
              tenantUID:
                description: The UID of its tenant. It never gets another.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: KeyspaceClaim
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label such as etcd or orders-eu: at most 63 small letters, digits and '-'"
          rule: >-
            size(self.metadata.name) <= 63 &&
            self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
