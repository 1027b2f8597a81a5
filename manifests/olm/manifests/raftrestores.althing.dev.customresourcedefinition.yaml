# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: raftrestores.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftRestore
    plural: raftrestores
    shortNames:
    - rrs
    singular: raftrestore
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
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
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
          Loads backups into a new RaftCluster, or into one keyspace that has never had a
          key.
        properties:
          spec:
            description: Loads backups into a cluster or a keyspace that has never had a key.
            properties:
              allKeyspaces:
                description: As naming no keyspace, but refuses a storage that has only backups of default.
                type: boolean
              clusterRef:
                description: >-
                  The cluster, in the same namespace. It may be declared together with this
                  object.
                properties:
                  name:
                    description: Name of the RaftCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              history:
                description: |-
                  The id of the cluster whose backups to take. Needed if several have written to the storage; the
                  restore then lists them.
                nullable: true
                pattern: ^[0-9a-f]{16}$
                type: string
              keyspace:
                description: |-
                  The only keyspace to load. Without spec.replace, it must not have had a key. If there is none, it is made. If not given, all are
                  restored, into a cluster without keys.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.keyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              noLoginNeeded:
                description: >-
                  States that the keys need no login here, although they may have needed one and
                  the backup lacks its users.
                type: boolean
              ownsPrefix:
                description: >-
                  States that all keys with the prefix are meant, although it ends inside a name,
                  as /shop does in /shop-config.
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
              prefix:
                description: Restores only keys with this prefix.
                maxLength: 1024
                minLength: 1
                nullable: true
                type: string
              replace:
                description: "Rolls back a keyspace that serves: its keys are backed up, and then replaced. Its address, certificates and users stay."
                nullable: true
                properties:
                  confirmKeyspace:
                    description: The name of the keyspace, once more.
                    maxLength: 40
                    minLength: 1
                    type: string
                  force:
                    description: >-
                      Also replaces a keyspace whose shards are lost. Writes that no backup has are
                      lost too.
                    type: boolean
                  keepDays:
                    description: "After so many days, a backup of all keyspaces to the same storage deletes saveAs. Not given: it is kept."
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  saveAs:
                    description: |-
                      A new name in spec.storage for the backup of the replaced keys. As savedKeyspace of another restore, it undoes this one.
                      It also names this order, which is spent after one attempt.
                    maxLength: 40
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  savedTenant:
                    description: The UID of the tenant whose backup to take, if that is another one.
                    maxLength: 27
                    nullable: true
                    pattern: ^[0-9a-f]{16}-[0-9]{1,10}$
                    type: string
                  state:
                    description: >-
                      The status.state of the ShardLayout. The rollback is refused if the keyspace
                      has another.
                    maxLength: 27
                    nullable: true
                    pattern: ^[0-9a-f]{16}-[0-9]{1,10}$
                    type: string
                required:
                - confirmKeyspace
                - saveAs
                type: object
              revision:
                description: Restores the keys as they were at this revision.
                format: int64
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.revision must be at least 1
                  rule: self >= 1
              savedKeyspace:
                description: The keyspace that was saved, if it had another name.
                maxLength: 40
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.savedKeyspace must be the name of a keyspace, such as default
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              skipUnsaved:
                description: >-
                  States that keyspaces whose backups lack spec.time may stay closed. Otherwise
                  they refuse the restore of all.
                type: boolean
              storage:
                description: Where the backup is.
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
                default: false
                description: "Makes this a restore test: the keyspace is deleted afterwards."
                type: boolean
              time:
                description: "Point-in-time recovery: restores the keys as they were at this time, such as 2026-01-31T12:00:00Z."
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.time must be a time such as 2026-01-31T12:00:00Z
                  rule: >-
                    self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: >-
                spec.revision and spec.time both say what to restore; write one of them, or
                none for the newest state
              rule: "!has(self.revision) || !has(self.time)"
            - message: "spec.allKeyspaces takes only spec.time: keyspace, savedKeyspace, revision and prefix are about one keyspace"
              rule: "!has(self.allKeyspaces) || !self.allKeyspaces || ((!has(self.keyspace) || self.keyspace == 'default') && !has(self.savedKeyspace) && !has(self.revision) && !has(self.prefix))"
            - message: >-
                spec.test deletes the keyspace afterwards, so spec.keyspace must begin with
                restore-test-
              rule: "!has(self.test) || !self.test || (has(self.keyspace) && self.keyspace.startsWith('restore-test-'))"
            - message: >-
                spec.replace discards the keys of spec.keyspace; to consent, write its name
                into spec.replace.confirmKeyspace
              rule: "!has(self.replace) || self.replace.confirmKeyspace == (has(self.keyspace) ? self.keyspace : 'default')"
            - message: >-
                spec.replace is for a whole keyspace, and takes neither spec.prefix nor
                spec.test
              rule: "!has(self.replace) || (!has(self.prefix) && (!has(self.test) || !self.test))"
            - message: >-
                spec.replace.saveAs must be a name that no keyspace has, such as
                blue-before-rollback
              rule: "!has(self.replace) || (self.replace.saveAs != self.replace.confirmKeyspace && (!has(self.savedKeyspace) || self.replace.saveAs != self.savedKeyspace))"
            - message: spec.skipUnsaved is for a restore of all keyspaces to spec.time
              rule: "!has(self.skipUnsaved) || !self.skipUnsaved || (has(self.time) && !has(self.keyspace) && !has(self.savedKeyspace) && !has(self.prefix) && !has(self.replace)) || (has(self.time) && has(self.allKeyspaces) && self.allKeyspaces)"
          status:
            description: Status of a `RaftBackup` or `RaftRestore`.
            nullable: true
            properties:
              bytes:
                description: Bytes that were written to the storage, or read from it.
                format: int64
                nullable: true
                type: integer
              changes:
                description: How many changes were saved, or restored; of a full backup, how many keys.
                format: int64
                nullable: true
                type: integer
              clusterUid:
                description: >-
                  The UID of the RaftCluster that this is bound to. It never acts on a later
                  cluster of the same name.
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
              conflict:
                description: Says which other cluster writes the same backups to the storage.
                nullable: true
                type: string
              endedAt:
                description: When it completed or failed.
                format: date-time
                nullable: true
                type: string
              history:
                description: The id of the cluster whose backups were restored, or that was saved.
                nullable: true
                type: string
              keyspaceIds:
                description: The ids of the keyspaces that were saved.
                items:
                  format: int64
                  type: integer
                type: array
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: Waiting, Running, Complete or Failed. The last two are final.
                nullable: true
                type: string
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
              revision:
                description: The newest revision that was saved, or restored.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: RaftRestore
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 55 characters: a Job is named after it"
          rule: size(self.metadata.name) <= 55
        - message: "spec cannot change: a restore happens once; make another RaftRestore"
          rule: self.spec == oldSelf.spec
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
