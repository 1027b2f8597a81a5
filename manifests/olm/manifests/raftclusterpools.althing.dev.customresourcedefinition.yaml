# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: raftclusterpools.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftClusterPool
    plural: raftclusterpools
    shortNames:
    - rpl
    singular: raftclusterpool
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.template.version
      name: Version
      type: string
    - jsonPath: .status.tenants
      name: Tenants
      type: integer
    - jsonPath: .status.vacancies
      name: Vacancies
      type: integer
    - jsonPath: .status.tenantsToMove
      name: To-Move
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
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
          RaftClusters of one template, which host the tenants of KeyspaceClaims.
          Deleting it deletes neither.
        properties:
          spec:
            description: Creates clusters from a template, and places the tenants of claims on them.
            properties:
              allowedNamespaces:
                default: {}
                description: >-
                  The namespaces whose claims get a tenant; none if not given. A claim that is
                  bound stays so.
                properties:
                  names:
                    description: Their names.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 1000
                    type: array
                  selector:
                    description: Their labels. An empty selector takes all namespaces.
                    nullable: true
                    properties:
                      matchExpressions:
                        description: >-
                          matchExpressions is a list of label selector requirements. The requirements are
                          ANDed.
                        items:
                          description: >-
                            A label selector requirement is a selector that contains values, a key, and an
                            operator that relates the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector applies to.
                              type: string
                            operator:
                              description: >-
                                operator represents a key's relationship to a set of values. Valid operators
                                are In, NotIn, Exists and DoesNotExist.
                              type: string
                            values:
                              description: >-
                                values is an array of string values. If the operator is In or NotIn, the values
                                array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                array must be empty. This array is replaced during a strategic merge patch.
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: >-
                          matchLabels is a map of {key,value} pairs. A single {key,value} in the
                          matchLabels map is equivalent to an element of matchExpressions, whose key field is
                          "key", the operator is "In", and the values array contains only "value". The
                          requirements are ANDed.
                        type: object
                    type: object
                type: object
              concurrentMoves:
                default: 2
                description: How many tenants move at a time. With 0, no move begins.
                format: int32
                maximum: 8.0
                minimum: 0.0
                type: integer
              drain:
                description: >-
                  Names of clusters to empty. Their tenants move to the others, and each cluster
                  that the pool has created is then deleted.
                items:
                  maxLength: 40
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              maxClusters:
                default: 10
                description: The most clusters. A drain may add one.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              minClusters:
                default: 1
                description: The fewest clusters.
                format: int32
                maximum: 100.0
                minimum: 1.0
                type: integer
              pins:
                description: Claims whose tenants are to be in a certain cluster. They move there.
                items:
                  description: Where the tenant of one claim is to be.
                  properties:
                    claim:
                      description: Its name.
                      maxLength: 63
                      minLength: 1
                      type: string
                    cluster:
                      description: A cluster of the pool.
                      maxLength: 40
                      minLength: 1
                      nullable: true
                      type: string
                    dedicated:
                      description: Gives it a cluster of its own.
                      type: boolean
                    namespace:
                      description: The claim's namespace.
                      maxLength: 63
                      minLength: 1
                      type: string
                  required:
                  - claim
                  - namespace
                  type: object
                  x-kubernetes-validations:
                  - message: "spec.pins takes exactly one of `cluster: NAME` and `dedicated: true` for each claim"
                    rule: has(self.cluster) != (has(self.dedicated) && self.dedicated)
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - namespace
                - claim
                x-kubernetes-list-type: map
              promotion:
                description: >-
                  As spec.backup.promotion of a RaftCluster, for all clusters of the pool.
                  `kubectl althing promote` writes it.
                nullable: true
                properties:
                  force:
                    default: false
                    description: >-
                      Takes them without their homes, and consents to the loss of all writes that
                      those have not saved.
                    type: boolean
                  from:
                    description: >-
                      The ids of the clusters that lose their tenants, from
                      status.location.otherHomes.
                    items:
                      maxLength: 16
                      pattern: ^[0-9a-f]{16}$
                      type: string
                    maxItems: 256
                    minItems: 1
                    type: array
                  id:
                    description: Any text. An order that is repeated needs another one.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    type: string
                  keyspaces:
                    description: >-
                      The names of their keyspaces; if not given, all of them, and the right to
                      create tenants.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 1000
                    minItems: 1
                    nullable: true
                    type: array
                  to:
                    description: >-
                      The status.clusterId of the cluster that has this order in the namespace that
                      gets them.
                    maxLength: 16
                    pattern: ^[0-9a-f]{16}$
                    type: string
                required:
                - from
                - to
                type: object
              template:
                description: |-
                  The spec of each RaftCluster. A change goes through one cluster at a time, and stops at the first that fails. Without
                  podTemplate.resources, a member has 4Gi of memory.
                properties:
                  autoCompaction:
                    description: >-
                      Compacts the history of every keyspace, for clients that do not. A change
                      causes a rolling restart.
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
                  backup:
                    description: >-
                      Saves all keyspaces continuously, by the RaftBackupSchedule NAME-cluster.
                      Changing or removing it deletes no backup.
                    nullable: true
                    properties:
                      cron:
                        description: >-
                          When full backups begin, such as "30 2 * * *"; every 24 hours if not given. The
                          first one begins at once.
                        maxLength: 128
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            spec.backup.cron must have five fields (minute, hour, day, month, weekday),
                            such as '30 2 * * *'
                          rule: self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')
                      keep:
                        description: Retention policy; if not given, any time of the last seven days can be restored.
                        nullable: true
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
                                  description: >-
                                    Name of the environment variable. May consist of any printable ASCII characters
                                    except '='.
                                  type: string
                                value:
                                  description: "Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. \"$$(VAR_NAME)\" will produce the string literal \"$(VAR_NAME)\". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to \"\"."
                                  type: string
                                valueFrom:
                                  description: >-
                                    Source for the environment variable's value. Cannot be used if value is not
                                    empty.
                                  properties:
                                    configMapKeyRef:
                                      description: Selects a key of a ConfigMap.
                                      properties:
                                        key:
                                          description: The key to select.
                                          type: string
                                        name:
                                          description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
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
                                      description: >-
                                        FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to
                                        be enabled.
                                      properties:
                                        key:
                                          description: >-
                                            The key within the env file. An invalid key will prevent the pod from starting.
                                            The keys defined within a source may consist of any printable ASCII characters
                                            except '='. During Alpha stage of the EnvFiles feature gate, the key size is
                                            limited to 128 characters.
                                          type: string
                                        optional:
                                          description: |-
                                            Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                            If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                          type: boolean
                                        path:
                                          description: >-
                                            The path within the volume from which to select the file. Must be relative and
                                            may not contain the '..' path or start with '..'.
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
                                          description: The key of the secret to select from.  Must be a valid secret key.
                                          type: string
                                        name:
                                          description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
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

                                  This field is immutable. It can only be set for containers.
                                items:
                                  description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                  properties:
                                    name:
                                      description: >-
                                        Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                                        where this field is used. It makes that resource available inside a container.
                                      type: string
                                    request:
                                      description: >-
                                        Request is the name chosen for a request in the referenced claim. If empty,
                                        everything from the claim is made available, otherwise only the result of this
                                        request.
                                      type: string
                                  required:
                                  - name
                                  type: object
                                type: array
                              limits:
                                additionalProperties:
                                  description: |-
                                    Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                    The serialization format is:

                                    ``` <quantity>        ::= <signedNumber><suffix>

                                    	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                    <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                    	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                    <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                    	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                    <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                    No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                    When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                    Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                    - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                    The sign will be omitted unless the number is negative.

                                    Examples:

                                    - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                    Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                    Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                    This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                                  x-kubernetes-int-or-string: true
                                description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                                type: object
                              requests:
                                additionalProperties:
                                  description: |-
                                    Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.

                                    The serialization format is:

                                    ``` <quantity>        ::= <signedNumber><suffix>

                                    	(Note that <suffix> may be empty, from the "" case in <decimalSI>.)

                                    <digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= "+" | "-" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei

                                    	(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)

                                    <decimalSI>       ::= m | "" | k | M | G | T | P | E

                                    	(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)

                                    <decimalExponent> ::= "e" <signedNumber> | "E" <signedNumber> ```

                                    No matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.

                                    When a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.

                                    Before serializing, Quantity will be put in "canonical form". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:

                                    - No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.

                                    The sign will be omitted unless the number is negative.

                                    Examples:

                                    - 1.5 will be serialized as "1500m" - 1.5Gi will be serialized as "1536Mi"

                                    Note that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.

                                    Non-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)

                                    This format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation.
                                  x-kubernetes-int-or-string: true
                                description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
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
                                  description: >-
                                    Effect indicates the taint effect to match. Empty means match all taint
                                    effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                                  type: string
                                key:
                                  description: >-
                                    Key is the taint key that the toleration applies to. Empty means match all
                                    taint keys. If the key is empty, operator must be Exists; this combination means to
                                    match all values and all keys.
                                  type: string
                                operator:
                                  description: >-
                                    Operator represents a key's relationship to the value. Valid operators are
                                    Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for
                                    value, so that a pod can tolerate all taints of a particular category. Lt and Gt
                                    perform numeric comparisons (requires feature gate
                                    TaintTolerationComparisonOperators).
                                  type: string
                                tolerationSeconds:
                                  description: >-
                                    TolerationSeconds represents the period of time the toleration (which must be
                                    of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                                    default, it is not set, which means tolerate the taint forever (do not evict). Zero
                                    and negative values will be treated as 0 (evict immediately) by the system.
                                  format: int64
                                  type: integer
                                value:
                                  description: >-
                                    Value is the taint value the toleration matches to. If the operator is Exists,
                                    the value should be empty, otherwise just a regular string.
                                  type: string
                              type: object
                            type: array
                        type: object
                      promotion:
                        description: >-
                          Passes tenants from one namespace to another. `kubectl althing promote` writes
                          it. It acts once, so it can stay.
                        nullable: true
                        properties:
                          force:
                            default: false
                            description: >-
                              Takes them without their homes, and consents to the loss of all writes that
                              those have not saved.
                            type: boolean
                          from:
                            description: >-
                              The ids of the clusters that lose their tenants, from
                              status.location.otherHomes.
                            items:
                              maxLength: 16
                              pattern: ^[0-9a-f]{16}$
                              type: string
                            maxItems: 256
                            minItems: 1
                            type: array
                          id:
                            description: Any text. An order that is repeated needs another one.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                          keyspaces:
                            description: >-
                              The names of their keyspaces; if not given, all of them, and the right to
                              create tenants.
                            items:
                              maxLength: 63
                              minLength: 1
                              type: string
                            maxItems: 1000
                            minItems: 1
                            nullable: true
                            type: array
                          to:
                            description: >-
                              The status.clusterId of the cluster that has this order in the namespace that
                              gets them.
                            maxLength: 16
                            pattern: ^[0-9a-f]{16}$
                            type: string
                        required:
                        - from
                        - to
                        type: object
                      storage:
                        description: Where backups are stored. Its folder is required.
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
                          The Secret with username and password of a user with the role root. Only
                          keyspaces with users and without TLS need it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - storage
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.backup.storage needs a folder, such as s3: {bucket: backups, folder: production}"
                      rule: >-
                        (!has(self.storage.s3) || has(self.storage.s3.folder)) &&
                        (!has(self.storage.gcs) || has(self.storage.gcs.folder)) && (!has(self.storage.azure) ||
                        has(self.storage.azure.folder)) && (!has(self.storage.volume) ||
                        has(self.storage.volume.folder))
                    - message: spec.backup.timeZone is that of spec.backup.cron; write both
                      rule: "!has(self.timeZone) || has(self.cron)"
                  hostNames:
                    description: |-
                      Further host names by which clients reach the keyspace `default` on the shared port; those of the cluster's Services need no
                      entry. Only the first label counts, and no keyspace can take it. A change causes a rolling restart.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: >-
                        spec.hostNames must be host names such as db.example.com, without a scheme,
                        port or wildcard
                      rule: self.all(host, host.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*$'))
                  image:
                    description: Where the members' image comes from, if not from the operator's default.
                    nullable: true
                    properties:
                      pullPolicy:
                        description: When an image is pulled.
                        enum:
                        - Always
                        - IfNotPresent
                        - Never
                        nullable: true
                        type: string
                      pullSecrets:
                        description: >-
                          Names of image pull Secrets in the cluster's namespace, in addition to those in
                          the operator's settings.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 16
                        type: array
                      repository:
                        description: Registry and repository, without tag.
                        maxLength: 255
                        minLength: 1
                        nullable: true
                        type: string
                      tag:
                        description: Tag; `spec.version` if not given.
                        maxLength: 128
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                  inheritedMetadata:
                    description: |-
                      Labels and annotations for all objects that the operator creates for the cluster. No member restarts. A key that is
                      removed here may stay on existing objects.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add.
                        maxProperties: 32
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add.
                        maxProperties: 32
                        type: object
                    type: object
                  limits:
                    description: Request limits; etcd's defaults if not given.
                    properties:
                      maxRequestBytes:
                        description: >-
                          Bytes of the largest request that writes (etcd's `--max-request-bytes`);
                          1572864 if not given.
                        format: int64
                        maximum: 10485760.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: >-
                            spec.limits.maxRequestBytes must be from 1 to 10485760; larger values belong
                            into several keys
                          rule: self >= 1 && self <= 10485760
                      maxTxnOps:
                        description: >-
                          Comparisons or operations of a transaction (etcd's `--max-txn-ops`); 128 if not
                          given.
                        format: int64
                        maximum: 10000.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.limits.maxTxnOps must be from 1 to 10000
                          rule: self >= 1 && self <= 10000
                    type: object
                  members:
                    default: 3
                    description: |-
                      How many members: an odd number from 1 to 9, any from 11 to 1000, or 0 to stop the cluster for a while.
                      With 0 no pod runs and every volume is kept; the same members come back with the old number. If a manifest leaves it out,
                      `kubectl apply` keeps what `kubectl scale` has set.
                    format: int32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.members must be 1, 3, 5, 7 or 9, from 11 to 1000, or 0 to stop all members
                      rule: self >= 0 && self <= 1000
                    - message: "spec.members must be odd; write 1, 3, 5, 7 or 9, any number from 11 to 1000, or 0 to stop all members: an even number tolerates no more failures than one member fewer"
                      rule: self % 2 == 1 || self == 0 || self > 10
                  paused:
                    default: false
                    description: |-
                      While true, the operator does not scale, upgrade or replace members. It still updates the status, and recreates
                      lost or evicted pods with the settings that last served.
                    type: boolean
                  podTemplate:
                    default: {}
                    description: Placement and size of the members' pods.
                    properties:
                      affinity:
                        description: Node and pod affinity.
                        nullable: true
                        properties:
                          nodeAffinity:
                            description: Describes node affinity scheduling rules for the pod.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                                  expressions specified by this field, but it may choose a node that violates one or
                                  more of the expressions.
                                items:
                                  description: >-
                                    An empty preferred scheduling term matches all objects with implicit weight 0
                                    (i.e.
                                  properties:
                                    preference:
                                      description: A node selector term, associated with the corresponding weight.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    weight:
                                      description: >-
                                        Weight associated with matching the corresponding nodeSelectorTerm, in the
                                        range 1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the affinity requirements specified by this field are not met at scheduling
                                  time, the pod will not be scheduled onto the node.
                                properties:
                                  nodeSelectorTerms:
                                    description: Required.
                                    items:
                                      description: A null or empty node selector term matches no objects.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: >-
                                              A node selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: An array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                            type: object
                          podAffinity:
                            description: Describes pod affinity scheduling rules (e.g.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                                  expressions specified by this field, but it may choose a node that violates one or
                                  more of the expressions.
                                items:
                                  description: >-
                                    The weights of all of the matched WeightedPodAffinityTerm fields are added
                                    per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: >-
                                            MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: >-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to.
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: >-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                            the pods matching the labelSelector in the specified namespaces, where
                                            co-located is defined as running on a node whose value of the label with key topologyKey
                                            matches that of any node on which any of the selected pods is running.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: >-
                                        weight associated with matching the corresponding podAffinityTerm, in the range
                                        1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the affinity requirements specified by this field are not met at scheduling
                                  time, the pod will not be scheduled onto the node.
                                items:
                                  description: >-
                                    Defines a set of pods (namely those matching the labelSelector relative to the
                                    given namespace(s)) that this pod should be co-located (affinity) or not
                                    co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                    value of the label with key <topologyKey> matches that of any node on which a pod
                                    of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                          podAntiAffinity:
                            description: Describes pod anti-affinity scheduling rules (e.g.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  The scheduler will prefer to schedule pods to nodes that satisfy the
                                  anti-affinity expressions specified by this field, but it may choose a node that violates
                                  one or more of the expressions.
                                items:
                                  description: >-
                                    The weights of all of the matched WeightedPodAffinityTerm fields are added
                                    per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: >-
                                            MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: >-
                                            MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                            into consideration.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements.
                                              items:
                                                description: >-
                                                  A label selector requirement is a selector that contains values, a key, and an
                                                  operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to.
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: >-
                                            This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                            the pods matching the labelSelector in the specified namespaces, where
                                            co-located is defined as running on a node whose value of the label with key topologyKey
                                            matches that of any node on which any of the selected pods is running.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: >-
                                        weight associated with matching the corresponding podAffinityTerm, in the range
                                        1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: >-
                                  If the anti-affinity requirements specified by this field are not met at
                                  scheduling time, the pod will not be scheduled onto the node.
                                items:
                                  description: >-
                                    Defines a set of pods (namely those matching the labelSelector relative to the
                                    given namespace(s)) that this pod should be co-located (affinity) or not
                                    co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                    value of the label with key <topologyKey> matches that of any node on which a pod
                                    of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values.
                                                type: string
                                              values:
                                                description: values is an array of string values.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to.
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                        type: object
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations added to the pods.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.podTemplate.annotations: the prefix althing.dev/ is the operator's; use another prefix"
                          rule: self.all(key, !key.startsWith('althing.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels added to the pods.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.podTemplate.labels: the prefixes althing.dev/ and app.kubernetes.io/ are the operator's; use another prefix"
                          rule: >-
                            self.all(key, !key.startsWith('althing.dev/') &&
                            !key.startsWith('app.kubernetes.io/'))
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have.
                        maxProperties: 32
                        type: object
                      priorityClassName:
                        description: Priority class.
                        maxLength: 253
                        nullable: true
                        type: string
                      resources:
                        description: CPU and memory of a member.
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
                              pattern: >-
                                ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                              x-kubernetes-int-or-string: true
                            description: Limits describes the maximum amount of compute resources allowed.
                            type: object
                          requests:
                            additionalProperties:
                              description: Quantity is a fixed-point representation of a number.
                              pattern: >-
                                ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?$
                              x-kubernetes-int-or-string: true
                            description: Requests describes the minimum amount of compute resources required.
                            type: object
                        type: object
                      spec:
                        description: |-
                          A strategic merge patch of the pod's spec, applied after the other fields; the members' container is called
                          member.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      tolerations:
                        description: Tolerated taints.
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
                      topologySpreadConstraints:
                        description: Spreading over zones or nodes.
                        items:
                          description: >-
                            TopologySpreadConstraint specifies how to spread matching pods among the given
                            topology.
                          properties:
                            labelSelector:
                              description: LabelSelector is used to find matching pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements.
                                  items:
                                    description: >-
                                      A label selector requirement is a selector that contains values, a key, and an
                                      operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values.
                                        type: string
                                      values:
                                        description: values is an array of string values.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs.
                                  type: object
                              type: object
                            matchLabelKeys:
                              description: >-
                                MatchLabelKeys is a set of pod label keys to select the pods over which
                                spreading will be calculated.
                              items:
                                type: string
                              type: array
                            maxSkew:
                              description: MaxSkew describes the degree to which pods may be unevenly distributed.
                              format: int32
                              type: integer
                            minDomains:
                              description: MinDomains indicates a minimum number of eligible domains.
                              format: int32
                              type: integer
                            nodeAffinityPolicy:
                              description: >-
                                NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                                when calculating pod topology spread skew.
                              type: string
                            nodeTaintsPolicy:
                              description: >-
                                NodeTaintsPolicy indicates how we will treat node taints when calculating pod
                                topology spread skew.
                              type: string
                            topologyKey:
                              description: TopologyKey is the key of node labels.
                              type: string
                            whenUnsatisfiable:
                              description: >-
                                WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the
                                spread constraint.
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        type: array
                    type: object
                  replaceLostMembersAfterSeconds:
                    default: 900
                    description: |-
                      Seconds after which a member on an unreachable node is replaced: a new member copies the data from the others,
                      and the old volume is deleted. The others must have a quorum. With 0, a member is replaced only when you delete
                      its volume claim.
                    format: int32
                    maximum: 604800.0
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: >-
                        spec.replaceLostMembersAfterSeconds must be from 60 (a minute) to 604800 (a
                        week), or 0 for never
                      rule: self == 0 || (self >= 60 && self <= 604800)
                  restartedAt:
                    description: >-
                      Any change causes a rolling restart, the leader last. Use the current time,
                      such as 2026-01-31T12:00:00Z.
                    maxLength: 64
                    nullable: true
                    type: string
                  restoreFrom:
                    description: |-
                      The backup that a new cluster starts from. Clients are refused until it is restored. It has no effect on one that
                      already serves.
                    nullable: true
                    properties:
                      history:
                        description: The id of the cluster whose backups to take.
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
                        description: The one saved keyspace to restore.
                        maxLength: 40
                        minLength: 1
                        nullable: true
                        type: string
                      skipUnsaved:
                        description: States that keyspaces of a cluster whose backups lack the time may stay closed.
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
                                description: The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN.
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
                                description: The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - bucket
                            type: object
                          keySecretName:
                            description: "The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`)."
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
                                  server.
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
                                description: >-
                                  The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and
                                  optionally AWS_SESSION_TOKEN.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              virtualHostedStyle:
                                description: Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it.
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
                  service:
                    description: The clients' Service.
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
                  serviceAccount:
                    description: Labels and annotations of the members' ServiceAccount.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add.
                        maxProperties: 32
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add.
                        maxProperties: 32
                        type: object
                    type: object
                  storage:
                    description: The members' volumes.
                    properties:
                      size:
                        description: |-
                          Size of each volume. It can grow, if the storage class allows expansion. It can go back to the size that the volumes have, and
                          never below.
                        maxLength: 32
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: spec.storage.size must be a positive quantity such as 10Gi
                          rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                      storageClassName:
                        description: >-
                          Storage class of new volumes; the Kubernetes cluster's default if not given.
                          Existing volumes stay in their class.
                        maxLength: 253
                        nullable: true
                        type: string
                    required:
                    - size
                    type: object
                  telemetry:
                    default:
                      sampleRatio: 0.05
                    description: Traces.
                    properties:
                      otlp:
                        description: >-
                          Where traces and metrics go; nowhere if not given. Metrics are always served
                          for Prometheus too.
                        nullable: true
                        properties:
                          caSecretName:
                            description: >-
                              A Secret with the collector's CA in ca.crt; public CAs if not given. Members
                              read it when they start.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: Its URL. With http/protobuf, members append /v1/traces and /v1/metrics.
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                spec.telemetry.otlp.endpoint must be the URL of an OTLP collector such as
                                http://otel-collector:4317; only https:// needs no port
                              rule: >-
                                self.matches('^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?$') && self.matches('^https|:[0-9]+(/|$)')
                          headersSecretName:
                            description: >-
                              A Secret whose entry `headers` has NAME=VALUE pairs, separated by commas.
                              Members read it when they start.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          protocol:
                            description: A transport of OTLP.
                            enum:
                            - grpc
                            - http/protobuf
                            nullable: true
                            type: string
                        required:
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - message: "spec.telemetry.otlp.endpoint has a path: set protocol to http/protobuf, or use a URL such as http://otel-collector:4317"
                          rule: "!self.endpoint.matches('://[^/]*/.') || (has(self.protocol) && self.protocol == 'http/protobuf')"
                      sampleRatio:
                        default: 0.05
                        description: Fraction of requests that are traced, from 0 to 1.
                        format: double
                        maximum: 1.0
                        minimum: 0.0
                        type: number
                        x-kubernetes-validations:
                        - message: >-
                            spec.telemetry.sampleRatio must be from 0 to 1, such as 0.05 for one request in
                            twenty
                          rule: self >= 0.0 && self <= 1.0
                    type: object
                  tls:
                    default:
                      mode: Auto
                    description: TLS for clients, peers and the admin API.
                    properties:
                      authorityRenewedAt:
                        description: Any change rotates the cluster's CA, in mode Auto. Use the current time.
                        maxLength: 64
                        nullable: true
                        type: string
                      certificate:
                        description: Subject, key type and names of the Certificates, in mode CertManager.
                        nullable: true
                        properties:
                          commonName:
                            description: >-
                              Common name of the members' certificate; NAME.NAMESPACE.svc if not given, or
                              NAME-peers if that is too long.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                          keyType:
                            default: ECDSA256
                            description: Algorithm and size of the keys.
                            enum:
                            - ECDSA256
                            - ECDSA384
                            - RSA2048
                            - RSA3072
                            - RSA4096
                            type: string
                          omitLocalhost:
                            default: false
                            description: >-
                              Leaves out localhost and 127.0.0.1, which only `kubectl port-forward` and the
                              kubectl plugin need.
                            type: boolean
                          omitWildcard:
                            default: false
                            description: Names each possible member in place of a wildcard.
                            type: boolean
                          subject:
                            description: The rest of the subject, of the members' and the clients' certificate.
                            nullable: true
                            properties:
                              countries:
                                description: C.
                                items:
                                  type: string
                                type: array
                              localities:
                                description: L.
                                items:
                                  type: string
                                type: array
                              organizationalUnits:
                                description: OU.
                                items:
                                  type: string
                                type: array
                              organizations:
                                description: O.
                                items:
                                  type: string
                                type: array
                              provinces:
                                description: ST.
                                items:
                                  type: string
                                type: array
                            type: object
                        type: object
                      clientsFollowSeconds:
                        description: >-
                          Seconds that clients have to load new files during a CA rotation; a week if not
                          given.
                        format: int32
                        maximum: 31536000.0
                        minimum: 0.0
                        nullable: true
                        type: integer
                        x-kubernetes-validations:
                        - message: spec.tls.clientsFollowSeconds must be from 0 to 31536000 (a year)
                          rule: self >= 0 && self <= 31536000
                      hosts:
                        description: >-
                          Additional SANs (host names and IP addresses) for the members' certificate, in
                          the modes Auto and CertManager.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-validations:
                        - message: >-
                            spec.tls.hosts must be host names such as orders.example.com, or addresses such
                            as 10.0.0.7
                          rule: >-
                            self.all(host,
                            host.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$|^[0-9A-Fa-f:.]+$'))
                      issuerRef:
                        description: The issuer of cert-manager that signs certificates, in mode CertManager.
                        nullable: true
                        properties:
                          group:
                            default: cert-manager.io
                            description: Its API group.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: Its kind, such as Issuer or ClusterIssuer.
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      mode:
                        default: Auto
                        description: >-
                          Where certificates come from. With Disabled there are none, and everything is
                          sent in plain text.
                        enum:
                        - Auto
                        - CertManager
                        - Provided
                        - Disabled
                        type: string
                      secretName:
                        description: |-
                          The Secret with the certificate for all members, in mode Provided: tls.crt, tls.key, and the CA bundle in
                          ca.crt.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: "spec.tls.issuerRef names the issuer of cert-manager: write it with mode CertManager, and only then"
                      rule: has(self.issuerRef) == (self.mode == 'CertManager')
                    - message: "spec.tls.certificate is for cert-manager: write it only with mode CertManager"
                      rule: "!has(self.certificate) || self.mode == 'CertManager'"
                    - message: "spec.tls.secretName names the Secret with the members' certificate: write it with mode Provided, and only then"
                      rule: has(self.secretName) == (self.mode == 'Provided')
                  version:
                    description: >-
                      Version of the members' binary, the tag of their image. For a rollback, set the
                      previous version.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: spec.version must be a version such as 0.2.0 or 0.3.0-rc.1, without a leading v
                      rule: self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                  volumeRetention:
                    default:
                      whenDeleted: Retain
                      whenScaled: Delete
                    description: Retention policy for volumes that are no longer needed.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: >-
                          When the cluster is deleted. A cluster of the same name takes retained volumes
                          over.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: >-
                          When a member is removed by scaling down. The data are copies of what the
                          others hold.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                required:
                - storage
                - version
                type: object
              tenants:
                default:
                  deletionGraceSeconds: 604800
                  maxQuota: 8Gi
                  perCluster: 50
                  perNamespace: 50
                  quota: 2Gi
                  replicas: 3
                description: The defaults and maxima of tenants.
                properties:
                  deletionGraceSeconds:
                    default: 604800
                    description: For how long a deleted claim's tenant is kept, and comes back with the claim.
                    format: int32
                    maximum: 7776000.0
                    minimum: 0.0
                    type: integer
                  limits:
                    description: Rate limits and other limits of each tenant; none if not given.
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
                  maxQuota:
                    default: 8Gi
                    description: The largest quota that a claim may ask for.
                    maxLength: 16
                    pattern: ^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$
                    type: string
                  perCluster:
                    default: 50
                    description: The most tenants in one cluster. Their quotas must fit its volumes too.
                    format: int32
                    maximum: 900.0
                    minimum: 1.0
                    type: integer
                  perNamespace:
                    default: 50
                    description: >-
                      The most tenants for the claims of one namespace, with those that are kept for
                      its deleted ones.
                    format: int32
                    minimum: 1.0
                    type: integer
                  quota:
                    default: 2Gi
                    description: The quota of a new tenant whose claim names none.
                    maxLength: 16
                    pattern: ^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$
                    type: string
                  replicas:
                    default: 3
                    description: Replicas of each tenant.
                    format: int32
                    maximum: 7.0
                    minimum: 1.0
                    type: integer
                    x-kubernetes-validations:
                    - message: spec.tenants.replicas must be 1, 3, 5 or 7
                      rule: self % 2 == 1
                type: object
                x-kubernetes-validations:
                - message: >-
                    spec.tenants.quota is more than spec.tenants.maxQuota; lower the first or raise
                    the second
                  rule: "!isQuantity(self.quota) || !isQuantity(self.maxQuota) || quantity(self.quota).compareTo(quantity(self.maxQuota)) <= 0"
            required:
            - template
            type: object
            x-kubernetes-validations:
            - message: "spec.template.backup needs a bucket, such as storage: {s3: {bucket: backups, folder: production}}"
              rule: has(self.template.backup) && !has(self.template.backup.storage.volume)
            - message: "spec.template.backup.promotion: write a pool's order as spec.promotion"
              rule: "!has(self.template.backup) || !has(self.template.backup.promotion)"
            - message: "spec.template.restoreFrom: a pool finds its tenants in spec.template.backup; leave it out"
              rule: "!has(self.template.restoreFrom)"
            - message: "spec.template.tls.mode must be Auto: each claim gets a certificate that holds in all clusters"
              rule: self.template.tls.mode == 'Auto'
            - message: >-
                spec.minClusters is more than spec.maxClusters; lower the first or raise the
                second
              rule: self.minClusters <= self.maxClusters
          status:
            description: Status of a `RaftClusterPool`.
            nullable: true
            properties:
              clusters:
                default: []
                description: The RaftClusters with the label althing.dev/pool.
                items:
                  description: One cluster of a pool.
                  properties:
                    closed:
                      description: Why it takes no new tenant.
                      nullable: true
                      type: string
                    name:
                      description: Its name.
                      type: string
                    quotaBytes:
                      description: The sum of their quotas.
                      format: int64
                      type: integer
                    quotaBytesMax:
                      description: The sum that its volumes can hold. New tenants get three quarters of it.
                      format: int64
                      type: integer
                    tenants:
                      description: Its layouts, with those that are moving in.
                      format: int64
                      type: integer
                  required:
                  - name
                  - quotaBytes
                  - quotaBytesMax
                  - tenants
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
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
              lastOrdinal:
                default: 0
                description: The number in the name of its newest cluster. No name is used twice.
                format: int64
                type: integer
              moves:
                description: The first 64 of tenantsToMove, the blocked ones first.
                items:
                  description: A tenant that is to leave its cluster.
                  properties:
                    blocked:
                      description: Why it cannot move.
                      nullable: true
                      type: string
                    from:
                      description: Its cluster.
                      type: string
                    layout:
                      description: Its ShardLayout.
                      type: string
                    migration:
                      description: Its KeyspaceMigration, once its move has begun.
                      nullable: true
                      type: string
                    to:
                      description: The cluster that gets it. That may change until its move begins.
                      nullable: true
                      type: string
                  required:
                  - from
                  - layout
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              tenants:
                default: 0
                description: The layouts in its clusters.
                format: int64
                type: integer
              tenantsToMove:
                default: 0
                description: The tenants that a drain or a pin has yet to move.
                format: int64
                type: integer
              vacancies:
                default: 0
                description: >-
                  How many more tenants of the default quota fit, with the clusters that it may
                  still add.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: RaftClusterPool
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a DNS label of at most 30 characters that starts with a letter: clusters are named after it"
          rule: >-
            size(self.metadata.name) <= 30 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
