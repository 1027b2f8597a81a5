# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: shardlayouts.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: ShardLayout
    plural: shardlayouts
    shortNames:
    - shl
    singular: shardlayout
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.cluster
      name: Cluster
      type: string
    - jsonPath: .spec.keyspace
      name: Keyspace
      type: string
    - jsonPath: .spec.shards
      name: Shards
      type: integer
    - jsonPath: .status.currentShards
      name: Current
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.size
      name: Size
      type: string
    - description: the age of the last saved state
      jsonPath: .status.backup.restorable.until
      name: Backup
      type: date
    - description: seconds that a standby is behind at most
      jsonPath: .status.standbyLagSeconds
      name: Lag
      priority: 1
      type: integer
    - jsonPath: .spec.minShards
      name: Min
      priority: 1
      type: integer
    - jsonPath: .spec.maxShards
      name: Max
      priority: 1
      type: integer
    - jsonPath: .status.tenantUID
      name: Tenant
      priority: 1
      type: string
    - jsonPath: .status.movedTo
      name: Moved-To
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One keyspace of a RaftCluster and how it is split into shards.
        properties:
          spec:
            description: One keyspace of a cluster and how it is split into shards.
            properties:
              admitClusterClients:
                description: |-
                  Lets the certificates of the cluster's clients, such as that of the Secret CLUSTER-client, open this keyspace too. Not given:
                  they are refused, unless the keyspace is older than 0.2 and had no CA of its own; see status.admitsClusterClients.
                nullable: true
                type: boolean
              auth:
                description: |-
                  Enables authentication, with exactly these users and roles. It needs TLS, and but for `default` a Service. If it is removed, these users are
                  deleted, and authentication stays on.
                nullable: true
                properties:
                  roles:
                    default: []
                    description: The roles. root always exists, and may do everything.
                    items:
                      description: A role in a keyspace.
                      properties:
                        name:
                          description: The role's name.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: "spec.auth.roles: root always exists, and may do everything"
                            rule: self != 'root'
                        permissions:
                          default: []
                          description: What it permits.
                          items:
                            description: Access to the keys with a prefix.
                            properties:
                              access:
                                description: The kind of access.
                                enum:
                                - Read
                                - Write
                                - ReadWrite
                                type: string
                              prefix:
                                description: The prefix; empty for all keys.
                                maxLength: 1024
                                type: string
                            required:
                            - access
                            - prefix
                            type: object
                          maxItems: 32
                          type: array
                          x-kubernetes-list-map-keys:
                          - prefix
                          x-kubernetes-list-type: map
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  users:
                    default: []
                    description: The users. root always exists, and the layout's certificate logs in as root.
                    items:
                      description: A user of a keyspace.
                      properties:
                        name:
                          description: The user's name.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: "spec.auth.users: root always exists; give another user the role root"
                            rule: self != 'root'
                        passwordSecretName:
                          description: The Secret with the password, in the entry `password`.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                          type: string
                        roles:
                          default: []
                          description: The names of the user's roles.
                          items:
                            maxLength: 63
                            minLength: 1
                            type: string
                          maxItems: 8
                          type: array
                      required:
                      - name
                      - passwordSecretName
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
                x-kubernetes-validations:
                - message: spec.auth.users names a role that is neither root nor in spec.auth.roles
                  rule: >-
                    self.users.all(user, user.roles.all(role, role == 'root' ||
                    self.roles.exists(known, known.name == role)))
              autoCompaction:
                description: |-
                  Compacts the keyspace's history, for clients that do not. Not given: as in the cluster that it has moved out of, or as in
                  its present one. Where those do not compact, a delivery to Kamaji keeps 5m.
                nullable: true
                properties:
                  retention:
                    description: The time to keep, such as 5m or 8h.
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.retention must be a time such as 5m or 8h
                      rule: self.matches('^[1-9][0-9]{0,5}[smh]$')
                  revisions:
                    description: The number of revisions to keep.
                    format: int64
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.autoCompaction.revisions must be from 1 to 1000000000
                      rule: self >= 1 && self <= 1000000000
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.autoCompaction needs either retention, such as 1h, or revisions, such as
                    100000
                  rule: has(self.retention) != has(self.revisions)
              claimRef:
                description: >-
                  The KeyspaceClaim that it is bound to. The operator writes it, with the other
                  fields that follow from the claim and its pool.
                nullable: true
                properties:
                  graceSeconds:
                    description: For how long the tenant is kept after releasedAt.
                    format: int64
                    type: integer
                  name:
                    description: The claim's name.
                    type: string
                  namespace:
                    description: The claim's namespace.
                    type: string
                  namespaceUID:
                    description: >-
                      Only a claim in the namespace of this UID gets the tenant. Change it to give
                      the tenant to a namespace that was created again.
                    type: string
                  pool:
                    description: The claim's pool, in the layout's namespace.
                    type: string
                  releasedAt:
                    description: When the claim was found deleted.
                    format: date-time
                    nullable: true
                    type: string
                  rollback:
                    description: The claim's last spec.rollbackTo.
                    nullable: true
                    properties:
                      saveAs:
                        description: The name under which the replaced keys are saved.
                        type: string
                      state:
                        description: The layout's status.state when it was ordered; absent if it is ignored.
                        nullable: true
                        type: string
                      time:
                        description: The time that it asks for.
                        type: string
                      withdrawn:
                        description: Whether the claim has withdrawn it before it had ended.
                        type: boolean
                    required:
                    - saveAs
                    - time
                    type: object
                  uid:
                    description: The claim's UID.
                    type: string
                required:
                - graceSeconds
                - name
                - namespace
                - namespaceUID
                - pool
                - uid
                type: object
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
              deletionGraceSeconds:
                description: |-
                  With deletionPolicy Delete: for how long tenantUID can bring the deleted tenant back, up to 90 days. It keeps its name,
                  port and disk space meanwhile. Not given: seven days. With 0, it is purged at once.
                format: int32
                maximum: 7776000.0
                minimum: 0.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.deletionGraceSeconds must be from 0 to 7776000, such as 86400 for a day
                  rule: self >= 0 && self <= 7776000
              deletionPolicy:
                default: Retain
                description: What becomes of the keyspace when this ShardLayout is deleted.
                enum:
                - Retain
                - Delete
                type: string
              deliverTo:
                description: >-
                  Secrets, also of other namespaces, that get the endpoint and a client
                  certificate each. That of a removed one is revoked.
                items:
                  description: A Secret that gets the keyspace's endpoint and client certificate.
                  properties:
                    namespace:
                      description: Its namespace.
                      maxLength: 63
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    platform:
                      description: A platform for hosted control planes.
                      enum:
                      - HyperShift
                      - Kamaji
                      nullable: true
                      type: string
                    secretName:
                      description: "Its name. It must exist, with the annotation `althing.dev/accept-from: NAMESPACE/LAYOUT`."
                      maxLength: 253
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - namespace
                  - secretName
                  type: object
                maxItems: 16
                type: array
              keyspace:
                description: |-
                  The keyspace: an etcd revision domain of its own. Every cluster has `default`; any other name makes another one. A
                  keyspace has one ShardLayout. Not given: default, but a layout with a port or a Service must name it.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: "spec.keyspace must be a DNS label of at most 40 characters such as default or audit-eu: small letters, digits and '-', beginning and ending with a letter or digit"
                  rule: size(self) <= 40 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
              limits:
                description: Rate limits and other limits for the keyspace's clients; none if not given.
                nullable: true
                properties:
                  bytesPerSecond:
                    description: >-
                      Rate limit in bytes of requests and responses per second, at each member, such
                      as 20Mi.
                    maxLength: 32
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: spec.limits.bytesPerSecond must be a positive quantity such as 20Mi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                  connections:
                    description: Concurrent connections to spec.port, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.connections must be from 1 to 1000000, such as 100
                      rule: self >= 1 && self <= 1000000
                  leases:
                    description: Concurrent leases, in the whole keyspace.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.leases must be from 1 to 1000000, such as 5000
                      rule: self >= 1 && self <= 1000000
                  requestsPerSecond:
                    description: Rate limit in requests per second, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.requestsPerSecond must be from 1 to 1000000, such as 500
                      rule: self >= 1 && self <= 1000000
                  watches:
                    description: Concurrent watches, at each member.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.watches must be from 1 to 1000000, such as 5000
                      rule: self >= 1 && self <= 1000000
                  weight:
                    description: The keyspace's weight in fair queuing, 1 to 1000; 100 if not given.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.limits.weight must be from 1 to 1000; 100 is the usual one
                      rule: self >= 1 && self <= 1000
                type: object
              maxShards:
                description: >-
                  The most shards. With it, hot or large shards are split and cold ones merged,
                  down to minShards, or else to `shards`.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.maxShards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              minShards:
                description: The fewest shards, in place of `shards`. It needs maxShards.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.minShards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              partitioning:
                description: How keys are assigned to shards; by range if not given.
                nullable: true
                properties:
                  hash:
                    description: By a hash of the key's prefix.
                    nullable: true
                    properties:
                      prefixSegments:
                        description: |-
                          How many `/`-separated segments of the key are hashed; the whole key if not given. Keys with the same segments stay in
                          one shard.
                        format: int32
                        maximum: 16.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.partitioning.hash.prefixSegments must be from 1 to 16
                          rule: self >= 1 && self <= 16
                      slots:
                        description: Hash slots.
                        format: int32
                        maximum: 65536.0
                        minimum: 1.0
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.partitioning.hash.slots must be from 1 to 65536, such as 16384
                          rule: self >= 1 && self <= 65536
                        - message: "spec.partitioning.hash.slots cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
                          rule: self == oldSelf
                    required:
                    - slots
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.partitioning.hash.prefixSegments cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
                      rule: >-
                        has(self.prefixSegments) == has(oldSelf.prefixSegments) &&
                        (!has(self.prefixSegments) || self.prefixSegments == oldSelf.prefixSegments)
                  range:
                    description: By ranges of the key.
                    nullable: true
                    properties:
                      splitKeys:
                        default: []
                        description: |-
                          Where ranges shall begin, in ascending order, without the first (which begins at the empty key). A byte that is no
                          text is written `\x00`, a backslash `\\`. Where there are fewer than shards, the rest is cut by size and load.
                        items:
                          maxLength: 1024
                          minLength: 1
                          type: string
                        maxItems: 1023
                        type: array
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "spec.partitioning takes exactly one of `range: {splitKeys: [...]}` and `hash: {slots: 16384}`"
                  rule: has(self.range) != has(self.hash)
              port:
                description: |-
                  A port where the members serve this keyspace only; the cluster's Service has it too, and the Secret LAYOUT-keyspace has a
                  certificate for it. Without one, the keyspace is reached at the cluster's own port by a host whose first label is the
                  keyspace's name; see admitClusterClients.
                format: int32
                maximum: 65535.0
                minimum: 1024.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.port must be from 1024 to 65535, such as 2479
                  rule: self >= 1024 && self <= 65535
                - message: "spec.port cannot be 2379, 2380 or 2381: the members use them for clients, peers and admin; write another one such as 2479"
                  rule: "!(self in [2379, 2380, 2381])"
              quota:
                description: |-
                  Storage quota of all shards together, such as 8Gi. Beyond it, writes are refused as in etcd; deletes and
                  compactions are not.
                maxLength: 32
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.quota must be a positive quantity such as 8Gi
                  rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
              reads:
                description: "How shards serve linearizable reads. Not given: as set through the admin API, else by ReadIndex."
                nullable: true
                properties:
                  leaseMillis:
                    description: |-
                      Length of a read lease in milliseconds: a responder that fails can block writes for this long. 1000 if not
                      given.
                    format: int32
                    maximum: 60000.0
                    minimum: 100.0
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.reads.leaseMillis must be from 100 to 60000, such as 1000
                      rule: self >= 100 && self <= 60000
                  mode:
                    default: ReadIndex
                    description: The protocol.
                    enum:
                    - ReadIndex
                    - LeaderLease
                    - RosterLease
                    type: string
                  responders:
                    description: Which replicas serve reads locally.
                    enum:
                    - All
                    nullable: true
                    type: string
                  revisions:
                    description: What the revision in a response header guarantees.
                    enum:
                    - Current
                    - OfKeys
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: "spec.reads: responders, revisions and leaseMillis belong to leases; leave them out, or write `mode: RosterLease` or `mode: LeaderLease`"
                  rule: >-
                    self.mode != 'ReadIndex' || (!has(self.responders) && !has(self.revisions) &&
                    !has(self.leaseMillis))
              replicas:
                description: |-
                  Replicas of each shard: an odd number. Not given: every member holds one, up to 7; above nine members, 3.
                  More than the cluster has members means every member.
                format: int32
                maximum: 9.0
                minimum: 1.0
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: spec.replicas must be 1, 3, 5, 7 or 9
                  rule: self >= 1 && self <= 9 && self % 2 == 1
              restoreFrom:
                description: |-
                  The backup that a new keyspace starts from. Clients are refused until it is restored. It has no effect on one that
                  already serves.
                nullable: true
                properties:
                  history:
                    description: |-
                      The id of the cluster whose backups to take. Needed if several have written to the storage; the
                      restore then lists them.
                    nullable: true
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  noLoginNeeded:
                    description: >-
                      States that the keys need no login here, although they may have needed one and
                      the backup lacks its users.
                    type: boolean
                  podTemplate:
                    description: Changes to the pod of the Job.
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
                  savedKeyspace:
                    description: >-
                      The one saved keyspace to restore. If not given, a cluster gets all keyspaces,
                      and a layout the one of its name.
                    maxLength: 40
                    minLength: 1
                    nullable: true
                    type: string
                  skipUnsaved:
                    description: >-
                      States that keyspaces of a cluster whose backups lack the time may stay closed.
                      Otherwise they refuse the restore of all.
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
                  time:
                    description: The point in time, such as 2026-01-31T12:00:00Z; the newest state if not given.
                    format: date-time
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - storage
                type: object
              retention:
                description: |-
                  How much history the keyspace keeps after its clients have compacted it, such as 2h. Only clients that ask for it see it.
                  If a volume has little room, the keyspace keeps less.
                maxLength: 8
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.retention must be minutes or hours, such as 30m or 2h
                  rule: self.matches('^([1-9][0-9]{0,3}m|[1-9][0-9]{0,2}h)$')
              service:
                description: |-
                  Gives the keyspace the Service LAYOUT-keyspace, which leads to the members that hold its shards, and a Secret of that name
                  for its clients. It needs no spec.port; `service: {}` is enough.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                  ipFamilyPolicy:
                    description: The IP families of a Service.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                  loadBalancerClass:
                    description: The load balancer implementation.
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: CIDR ranges of the clients that the load balancer admits.
                    items:
                      type: string
                    nullable: true
                    type: array
                  type:
                    default: ClusterIP
                    description: The Service's type. Add an outside name or address to spec.tls.hosts.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.service.loadBalancerClass and loadBalancerSourceRanges need type
                    LoadBalancer
                  rule: >-
                    self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) ||
                    has(self.loadBalancerSourceRanges))
              shards:
                default: 1
                description: >-
                  How many shards, 1 to 1024. More are made by splits, fewer by merges, while it
                  serves.
                format: int32
                maximum: 1024.0
                minimum: 1.0
                type: integer
                x-kubernetes-validations:
                - message: spec.shards must be from 1 to 1024
                  rule: self >= 1 && self <= 1024
              tenantUID:
                description: |-
                  The only tenant that this layout may change or delete. It brings a deleted one back, adopts one that was given to other
                  Secrets, and never creates an empty one.
                maxLength: 27
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: >-
                    spec.tenantUID must be a UID that `althing tenants` lists, such as
                    5f0c1d2e3a4b6978-7
                  rule: self.matches('^[0-9a-f]{16}-[0-9]{1,10}$')
              tls:
                description: Client authentication (mTLS) on the keyspace's port.
                nullable: true
                properties:
                  clientCA:
                    description: >-
                      The CA of the keyspace's own clients. Its certificates are accepted on
                      spec.port only.
                    nullable: true
                    properties:
                      secretName:
                        description: The Secret with the CA bundle in ca.crt; it needs no private key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  revokedAt:
                    description: |-
                      Any change revokes the certificates that the operator has issued for this layout, and issues new ones. Use the current
                      time, such as 2026-01-31T12:00:00Z.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              watchProgressNotifyInterval:
                description: |-
                  Time between progress notifications for idle watches, such as 5s. It holds for new watch streams. Not given: as in the
                  cluster that the keyspace has moved out of, or as in its present one.
                maxLength: 8
                minLength: 1
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: spec.watchProgressNotifyInterval must be seconds or minutes, such as 5s or 10m
                  rule: self.matches('^[1-9][0-9]{0,3}[sm]$')
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.shards; name fewer keys or ask for more shards (with one shard, leave splitKeys empty)"
              rule: >-
                has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range)
                || size(self.partitioning.range.splitKeys) < self.shards
            - message: "spec.shards is more than spec.partitioning.hash.slots: every shard needs a slot; ask for fewer shards (slots cannot change)"
              rule: "!has(self.partitioning) || !has(self.partitioning.hash) || self.shards <= self.partitioning.hash.slots"
            - message: spec.minShards needs spec.maxShards; for a fixed number, write spec.shards
              rule: "!has(self.minShards) || has(self.maxShards)"
            - message: spec.minShards is more than spec.maxShards; lower the first or raise the second
              rule: "!has(self.minShards) || !has(self.maxShards) || self.minShards <= self.maxShards"
            - message: >-
                spec.shards is more than spec.maxShards; raise spec.maxShards, or write a lower
                spec.minShards
              rule: has(self.minShards) || !has(self.maxShards) || self.shards <= self.maxShards
            - message: >-
                spec.shards has no effect beside spec.minShards; change spec.minShards and
                spec.maxShards, or remove them
              rule: "!has(self.minShards) || !has(oldSelf.minShards) || self.shards == oldSelf.shards || self.shards == 1 || self.shards == self.minShards"
            - message: "spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.minShards; name fewer keys or raise spec.minShards"
              rule: "!has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range) || size(self.partitioning.range.splitKeys) < self.minShards"
            - message: "spec.maxShards is more than spec.partitioning.hash.slots: every shard needs a slot; lower spec.maxShards (slots cannot change)"
              rule: "!has(self.maxShards) || !has(self.partitioning) || !has(self.partitioning.hash) || self.maxShards <= self.partitioning.hash.slots"
            - message: "spec.partitioning cannot change between range (also: not given) and hash: it says where every key lives; make another ShardLayout with another keyspace and copy the data"
              rule: >-
                (has(self.partitioning) && has(self.partitioning.hash)) ==
                (has(oldSelf.partitioning) && has(oldSelf.partitioning.hash))
            - message: "spec.deletionPolicy: the keyspace default lives as long as its RaftCluster and cannot be deleted alone; write Retain or leave it out"
              rule: "!has(self.deletionPolicy) || self.deletionPolicy == 'Retain' || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.restoreFrom: the keyspace default is created with its RaftCluster; write restoreFrom there"
              rule: "!has(self.restoreFrom) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: spec.limits.connections counts those to spec.port; give the keyspace a port
              rule: "!has(self.limits) || !has(self.limits.connections) || has(self.port) || has(self.service)"
            - message: spec.tls.clientCA is for the clients of spec.port; give the keyspace a port
              rule: "!has(self.tls) || !has(self.tls.clientCA) || has(self.port) || has(self.service)"
            - message: "spec.service: the keyspace default has the Service of its RaftCluster; name another keyspace"
              rule: "!has(self.service) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.deliverTo and spec.auth need a Service; add `service: {}`"
              rule: >-
                has(self.service) || !(has(self.deliverTo) || (has(self.auth) &&
                has(self.keyspace) && self.keyspace != 'default'))
            - message: "spec.tls.revokedAt: only a keyspace other than default, with a port or a Service, has certificates of its own"
              rule: "!has(self.tls) || !has(self.tls.revokedAt) || has(self.service) || (has(self.port) && has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.admitClusterClients: the keyspace default always admits them; name another keyspace, or leave it out"
              rule: "!has(self.admitClusterClients) || (has(self.keyspace) && self.keyspace != 'default')"
            - message: "spec.port needs spec.keyspace: name the tenant's keyspace, or write `keyspace: default` for the cluster's own"
              rule: has(self.keyspace) || !has(self.port)
            - message: spec.keyspace cannot change; make another ShardLayout for another keyspace
              rule: "(has(self.keyspace) ? self.keyspace : 'default') == (has(oldSelf.keyspace) ? oldSelf.keyspace : 'default')"
          status:
            description: Status of a `ShardLayout`.
            nullable: true
            properties:
              accessVersion:
                description: >-
                  Identifies the recipients, CAs and users that were in force last. A deleted
                  layout stays until they are those of its spec.
                nullable: true
                type: string
              admitsClusterClients:
                description: >-
                  Whether the certificates of the cluster's clients open the keyspace. Absent for
                  default, and until all members run 0.2.
                nullable: true
                type: boolean
              backup:
                description: The tenant's backups, if its cluster or an earlier one has any.
                nullable: true
                properties:
                  cluster:
                    description: >-
                      The RaftCluster whose backups these are. After a move it is the former one,
                      until the new one has saved the tenant.
                    nullable: true
                    type: string
                  dueAt:
                    description: When a newer saved state is due. AlthingBackupOverdue fires half an hour later.
                    format: date-time
                    nullable: true
                    type: string
                  failure:
                    description: Why the tenant is not being saved.
                    nullable: true
                    type: string
                  restorable:
                    description: The times that can be restored.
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
              bytes:
                description: Bytes of all shards together, approximately.
                format: int64
                nullable: true
                type: integer
              clientCAs:
                description: Digests of the keyspace's own client CAs.
                items:
                  type: string
                type: array
              cluster:
                description: "The RaftCluster in which the tenant lives now: movedTo, or else spec.clusterRef.name."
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
              currentShards:
                default: 0
                description: "Shards that exist: what the scale subresource reports."
                format: int32
                type: integer
              endpoint:
                description: |-
                  Where clients reach the keyspace, `host:port`; absent where only a name tells it apart (a host whose first label is the
                  keyspace's name leads to it).
                nullable: true
                type: string
              fullWithinHours:
                description: The hours within which the quota is forecast to be used up.
                format: int64
                nullable: true
                type: integer
              movedTo:
                description: >-
                  The RaftCluster to which the tenant has moved last. It counts in place of
                  spec.clusterRef, which may be changed to it.
                nullable: true
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              operations:
                default: []
                description: What is being done to the shards, oldest first.
                items:
                  description: Something that is being done to the shards.
                  properties:
                    id:
                      description: Its number, for `althing` and the admin API.
                      format: int64
                      type: integer
                    kind:
                      description: Split, Merge, Move, Create, Sequence or Drop.
                      type: string
                    phase:
                      default: ""
                      description: Its current phase.
                      type: string
                    reason:
                      default: ""
                      description: Why it is done.
                      type: string
                    shards:
                      default: []
                      description: The shards that it is about.
                      items:
                        format: int64
                        type: integer
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - id
                  - kind
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              passwordsVersion:
                description: >-
                  Identifies the keyspace and the versions of the password Secrets that were last
                  applied to it.
                nullable: true
                type: string
              refusedTenant:
                description: >-
                  The UID of a tenant that another layout had while this one claimed its
                  keyspace. Only spec.tenantUID adopts that tenant.
                nullable: true
                type: string
              retainedBytes:
                description: Bytes of history that clients have compacted, approximately.
                format: int64
                nullable: true
                type: integer
              revisions:
                description: "Where the keyspace's revisions come from: Dense or Sequenced."
                nullable: true
                type: string
              revocation:
                description: The last removal of one of these CAs, or of the cluster's clients.
                nullable: true
                properties:
                  applied:
                    description: Whether all holders of the keyspace have applied that index.
                    type: boolean
                  clusterId:
                    description: The cluster that the numbers belong to.
                    type: string
                  mapVersion:
                    description: A version of the shard map without the CA.
                    format: int64
                    type: integer
                  metaIndex:
                    description: An index of the meta group's log that includes this version.
                    format: int64
                    type: integer
                required:
                - applied
                - clusterId
                - mapVersion
                - metaIndex
                type: object
              shards:
                default: []
                description: The shards, in order of their ranges; of many, those that need attention first.
                items:
                  description: One shard.
                  properties:
                    bytes:
                      description: Bytes that it holds, approximately.
                      format: int64
                      nullable: true
                      type: integer
                    hibernating:
                      description: Whether it is idle and hibernates.
                      type: boolean
                    id:
                      description: Raft group.
                      format: int64
                      type: integer
                    lag:
                      description: Approximate replication lag of its slowest voter, in log entries.
                      format: int64
                      nullable: true
                      type: integer
                    leader:
                      description: The leader's name.
                      nullable: true
                      type: string
                    range:
                      default: ""
                      description: "What it holds: the first key, and the first that it does not hold; of a hash keyspace, slots."
                      type: string
                    state:
                      default: ""
                      description: Serving, Starting, NoLeader, Splitting, Merging, Moving, Behind, or Unknown.
                      type: string
                    voters:
                      default: []
                      description: Names of the voters.
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - id
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
              shardsNotListed:
                description: Shards that exist and are not listed, because there are too many for one object.
                format: int32
                type: integer
              size:
                description: The same for people, such as 1.5G, in powers of 1024.
                nullable: true
                type: string
              standbyLagSeconds:
                description: "Of a standby that is loaded: by how many seconds it is behind its tenant's home at most, in steps that double from 30."
                format: int64
                nullable: true
                type: integer
              state:
                description: >-
                  Changes with each rollback and restore. A RaftRestore names it in
                  spec.replace.state.
                nullable: true
                type: string
              suggestedSplits:
                description: >-
                  Keys at which busy shards could be split. Empty with spec.maxShards, which
                  splits them.
                items:
                  description: A key at which a busy shard could be split.
                  properties:
                    key:
                      description: The key, as spec.partitioning.range.splitKeys has it.
                      type: string
                    reason:
                      description: Which shard is busy, and how much.
                      type: string
                  required:
                  - key
                  - reason
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - key
                x-kubernetes-list-type: map
              tenantUID:
                description: >-
                  The UID of the tenant that the layout had last. It stays through rollbacks and
                  restores.
                nullable: true
                type: string
              users:
                description: >-
                  The users of spec.auth that were applied last. They are deleted if that field
                  is removed.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: ShardLayout
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be at most 40 characters
          rule: size(self.metadata.name) <= 40
        - message: "with spec.service, metadata.name must be a DNS label that starts with a letter: the Service is named after it"
          rule: "!has(self.spec.service) || self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')"
        - message: "spec.clusterRef.name cannot change, except to status.movedTo: first move the keyspace by a migration"
          rule: >-
            self.spec.clusterRef.name == oldSelf.spec.clusterRef.name ||
            (has(oldSelf.status) && has(oldSelf.status.movedTo) && self.spec.clusterRef.name ==
            oldSelf.status.movedTo)
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      scale:
        specReplicasPath: .spec.shards
        statusReplicasPath: .status.currentShards
      status: {}
