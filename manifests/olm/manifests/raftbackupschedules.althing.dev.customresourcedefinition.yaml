# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftbackupschedules.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftBackupSchedule
    plural: raftbackupschedules
    shortNames:
    - rbs
    singular: raftbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.lastBackupAt
      name: Last backup
      type: date
    - jsonPath: .status.lastTestAt
      name: Last test
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Makes backups of one keyspace of a RaftCluster, keeps as many as declared, and
          tests that they can be restored.
        properties:
          spec:
            description: Makes backups of a keyspace, and tests that they can be restored.
            properties:
              clusterRef:
                description: The cluster, in the same namespace.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              continuous:
                default: false
                description: >-
                  Continuous backup between full backups, for point-in-time recovery with an RPO
                  of seconds.
                type: boolean
              everySeconds:
                default: 86400
                description: Seconds from one full backup to the next; a day if not given.
                format: int32
                maximum: 31536000.0
                minimum: 300.0
                type: integer
                x-kubernetes-validations:
                - message: spec.everySeconds must be from 300 (five minutes) to 31536000 (a year)
                  rule: self >= 300 && self <= 31536000
              keep:
                default:
                  backups: 7
                description: Retention policy.
                properties:
                  backups:
                    default: 7
                    description: Number of full backups to keep.
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.backups must be from 1 to 10000
                      rule: self >= 1 && self <= 10000
                  days:
                    description: Also keep what point-in-time recovery needs for this many days.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.keep.days must be from 1 to 3650 (ten years)
                      rule: self >= 1 && self <= 3650
                type: object
              keyspace:
                default: default
                description: The keyspace.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              paused:
                default: false
                description: While true, no backup and no test begins.
                type: boolean
              storage:
                description: Where backups are stored.
                properties:
                  keySecretName:
                    description: |-
                      The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
                      are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  s3:
                    description: An S3 or S3-compatible bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.bucket must be the name of a bucket, without s3:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')
                      caSecretName:
                        description: >-
                          The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the
                          server. It replaces the public CAs.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: The server's URL, if it is not Amazon's.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000,
                            without a user and a path
                          rule: self.matches('^https?://[^/@]+/?$')
                      folder:
                        description: Key prefix in the bucket; the whole bucket if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.s3.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      region:
                        description: The bucket's region, such as eu-central-1.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      secretName:
                        description: |-
                          The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
                          Without it, the Job uses the cloud identity of the cluster's ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  volume:
                    description: A volume in the same namespace.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of its PersistentVolumeClaim.
                        maxLength: 253
                        minLength: 1
                        type: string
                      folder:
                        description: Directory in the volume; its root if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.volume.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.storage takes exactly one of `s3: {bucket: ...}` and `volume: {claimName: ...}`"
                  rule: has(self.s3) != has(self.volume)
              test:
                description: Periodic restore test of the newest backup.
                nullable: true
                properties:
                  clusterRef:
                    description: >-
                      The cluster to restore into, in the same namespace; the source cluster if not
                      given.
                    nullable: true
                    properties:
                      name:
                        description: Name of the RaftCluster.
                        maxLength: 40
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  everySeconds:
                    default: 604800
                    description: Seconds from one test to the next; a week if not given.
                    format: int32
                    maximum: 31536000.0
                    minimum: 3600.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.test.everySeconds must be from 3600 (an hour) to 31536000 (a year)
                      rule: self >= 3600 && self <= 31536000
                type: object
              userSecretName:
                description: >-
                  The Secret with username and password of a user with the role root, if the
                  keyspace has users.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
            required:
            - clusterRef
            - storage
            type: object
          status:
            description: Status of a `RaftBackupSchedule`.
            nullable: true
            properties:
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
              lastBackupAt:
                description: Start time of the newest complete full backup.
                format: date-time
                nullable: true
                type: string
              lastTestAt:
                description: Start time of the newest successful restore test.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: RaftBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label of at most 36 characters, such as orders-daily: backups and a keyspace for tests are named after it"
          rule: >-
            size(self.metadata.name) <= 36 &&
            self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
