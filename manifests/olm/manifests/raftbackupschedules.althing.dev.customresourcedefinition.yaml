# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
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
    - jsonPath: .spec.allKeyspaces
      name: All
      type: boolean
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='KeyspacesCovered')].status
      name: Covered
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
          Makes backups of one or all keyspaces of a RaftCluster, keeps as many as
          declared, and tests that they can be restored.
        properties:
          spec:
            description: Makes backups of a cluster, and tests that they can be restored.
            properties:
              allKeyspaces:
                description: The same as naming no keyspace.
                type: boolean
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
              cron:
                description: >-
                  When full backups begin, such as "30 2 * * *", in place of everySeconds. The
                  first one begins at once.
                maxLength: 128
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: >-
                    spec.cron must have five fields (minute, hour, day, month, weekday), such as
                    '30 2 * * *'
                  rule: self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')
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
                description: >-
                  The only keyspace to save. If not given, all are saved, with their layouts and
                  users.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              paused:
                default: false
                description: While true, no backup and no test begins.
                type: boolean
              podTemplate:
                description: Changes to the pods of the Jobs.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations added to the pods.
                    type: object
                  env:
                    description: Environment variables, such as HTTPS_PROXY.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable.
                          type: string
                        value:
                          description: >-
                            Variable references $(VAR_NAME) are expanded using the previously defined
                            environment variables in the container and any service environment variables.
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                              properties:
                                key:
                                  description: The key within the env file.
                                  type: string
                                optional:
                                  description: Specify whether the file or its key must be defined.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                              properties:
                                containerName:
                                  description: "Container name: required for volumes, optional for env vars"
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: "Required: resource to select"
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.
                                  type: string
                                name:
                                  description: Name of the referent.
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels added to the pods.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  resources:
                    description: CPU and memory; requests of 100m and 128Mi if not given.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: >-
                                Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                where this field is used.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Limits describes the maximum amount of compute resources allowed.
                        type: object
                      requests:
                        additionalProperties:
                          description: Quantity is a fixed-point representation of a number.
                          x-kubernetes-int-or-string: true
                        description: Requests describes the minimum amount of compute resources required.
                        type: object
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount, such as one with rights to the bucket; that of the members
                      if not given.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  spec:
                    description: A strategic merge patch of the pod's spec, whose container is called althing.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  tolerations:
                    description: Tolerated taints; those of the members if not given.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to.
                          type: string
                      type: object
                    type: array
                type: object
              storage:
                description: Where backups are stored.
                properties:
                  azure:
                    description: An Azure Blob Storage container.
                    nullable: true
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.account must be the name of a storage account, without its
                            domain
                          rule: self.matches('^[a-z0-9]{3,24}$')
                      container:
                        description: Name of the container.
                        maxLength: 63
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.container must be the name of a container, without az:// and
                            without a folder
                          rule: self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')
                      endpoint:
                        description: The account's URL, if it is not in Azure's public cloud.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.endpoint must be a URL such as
                            https://ACCOUNT.blob.core.usgovcloudapi.net, without a token
                          rule: self.matches('^https?://[^@?]+$')
                      folder:
                        description: Name prefix in the container; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.azure.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
                          Without it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - account
                    - container
                    type: object
                  gcs:
                    description: A Google Cloud Storage bucket.
                    nullable: true
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 222
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without
                            a folder
                          rule: self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')
                      folder:
                        description: Name prefix in the bucket; none if not given.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.storage.gcs.folder must be a path such as production/orders, without
                            slashes at its ends
                          rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without
                          it, the Job uses workload identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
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
                          Without it, the Job uses the cloud identity of its ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      virtualHostedStyle:
                        description: >-
                          Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
                          `endpoint` names the server alone.
                        nullable: true
                        type: boolean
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
                - message: "spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)"
              test:
                description: Periodic restore test of the newest backup. The saved keyspaces take turns.
                nullable: true
                properties:
                  allWithinSeconds:
                    description: |-
                      Each test takes one keyspace. Tests then follow each other so fast that all are reached within this time;
                      30 days if not given, or everySeconds if that is more.
                    format: int32
                    maximum: 31536000.0
                    minimum: 3600.0
                    nullable: true
                    type: integer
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
              timeZone:
                description: The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              userSecretName:
                description: >-
                  The Secret with username and password of a user with the role root, if a
                  keyspace has users. Saving all with TLS needs none.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: spec.allKeyspaces and spec.keyspace both say what to save; write one of them
              rule: "!has(self.allKeyspaces) || !self.allKeyspaces || !has(self.keyspace) || self.keyspace == 'default'"
            - message: spec.timeZone is that of spec.cron; write both
              rule: "!has(self.timeZone) || has(self.cron)"
          status:
            description: Status of a `RaftBackupSchedule`.
            nullable: true
            properties:
              conditions:
                default: []
                description: Ready, Progressing, Degraded, KeyspacesCovered, HomesRecorded.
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
              nextBackupAt:
                description: When the next full backup is due.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              restorable:
                description: The times that can be restored from the storage.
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
