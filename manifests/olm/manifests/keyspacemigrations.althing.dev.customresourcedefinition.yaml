# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: keyspacemigrations.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: KeyspaceMigration
    plural: keyspacemigrations
    shortNames:
    - ksm
    singular: keyspacemigration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.layout
      name: Layout
      type: string
    - jsonPath: .status.targetCluster
      name: Target
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.copiedKeys
      name: Copied
      type: integer
    - jsonPath: .status.lagRevisions
      name: Lag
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
          Moves the tenant of a ShardLayout in from etcd, or to another RaftCluster,
          while it serves.
        properties:
          spec:
            description: Copies a tenant while it serves, follows and compares it, and switches.
            properties:
              fromEtcd:
                description: |-
                  The etcd whose keys and leases fill the layout's keyspace, which must never have had a key. A change begins the copy anew,
                  but for one of clientsStopped.
                nullable: true
                properties:
                  caSecretName:
                    description: The Secret whose ca.crt verifies the members.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  certificateSecretName:
                    description: The Secret with a client certificate, in tls.crt and tls.key.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  clientsStopped:
                    description: >-
                      States that the etcd's clients are stopped. The switch still waits until nobody
                      writes the keys.
                    type: boolean
                  endpoints:
                    description: URLs of its members, such as `https://etcd-0.etcd:2379`.
                    items:
                      maxLength: 300
                      pattern: ^https?://[^\s,/@$]+/?$
                      type: string
                    maxItems: 9
                    minItems: 1
                    type: array
                  fence:
                    description: |-
                      The consent to make these keys read-only in the etcd at the switch, for good. It needs the role root there. The switch
                      needs this or clientsStopped.
                    nullable: true
                    type: boolean
                    x-kubernetes-validations:
                    - message: >-
                        leave spec.fromEtcd.fence out, and set spec.fromEtcd.clientsStopped once the
                        etcd's clients are stopped
                      rule: self
                  noLoginNeeded:
                    description: States that the keys need no login here, although they did in the etcd.
                    type: boolean
                  ownsPrefix:
                    description: >-
                      States that all keys with the prefix are this tenant's, although it ends inside
                      a name, as /shop does in /shop-config.
                    type: boolean
                  prefix:
                    description: Takes only the keys with this prefix, and their leases.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                  userSecretName:
                    description: The Secret with a login, in username and password.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - endpoints
                type: object
              layout:
                description: The tenant's ShardLayout, in the same namespace.
                maxLength: 40
                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                type: string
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
              switch:
                default: Manual
                description: With Manual, it follows the source until this is changed to Automatic.
                enum:
                - Manual
                - Automatic
                type: string
              toCluster:
                description: >-
                  The RaftCluster to which the tenant moves. The layout needs spec.service, and
                  both clusters the TLS mode Auto or the same CA.
                maxLength: 40
                nullable: true
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
            required:
            - layout
            type: object
            x-kubernetes-validations:
            - message: spec takes exactly one of toCluster and fromEtcd
              rule: has(self.toCluster) != has(self.fromEtcd)
            - message: >-
                spec.layout and spec.toCluster cannot change; delete this KeyspaceMigration,
                and make another
              rule: >-
                self.layout == oldSelf.layout && has(self.toCluster) == has(oldSelf.toCluster)
                && (!has(self.toCluster) || self.toCluster == oldSelf.toCluster)
          status:
            description: Status of a `KeyspaceMigration`.
            nullable: true
            properties:
              comparedKeys:
                description: Keys that were the same at both ends.
                format: int64
                nullable: true
                type: integer
              conditions:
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
              copiedBytes:
                description: About their bytes.
                format: int64
                nullable: true
                type: integer
              copiedKeys:
                description: Keys and later changes that are copied.
                format: int64
                nullable: true
                type: integer
              keyspace:
                description: The layout's keyspace.
                nullable: true
                type: string
              lagRevisions:
                description: Revisions of the source that are not copied yet.
                format: int64
                nullable: true
                type: integer
              laterWrites:
                description: >-
                  Changes that have stayed behind in the etcd, other than deletions of keys with
                  a lease. It is watched until the first, for an hour at most.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: The generation that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: How far a migration is.
                enum:
                - Pending
                - Copying
                - Comparing
                - Following
                - Switching
                - Complete
                - Failed
                nullable: true
                type: string
              sourceCluster:
                description: The RaftCluster that the tenant leaves.
                nullable: true
                type: string
              switchedAt:
                description: When the switch was seen.
                format: date-time
                nullable: true
                type: string
              targetCluster:
                description: The RaftCluster that gets it.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: KeyspaceMigration
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be at most 55 characters: a Job is named after it"
          rule: size(self.metadata.name) <= 55
    selectableFields:
    - jsonPath: .spec.layout
    served: true
    storage: true
    subresources:
      status: {}
