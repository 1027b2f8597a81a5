# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: raftrecoveries.althing.dev
spec:
  group: althing.dev
  names:
    categories:
    - althing
    kind: RaftRecovery
    plural: raftrecoveries
    shortNames:
    - rrc
    singular: raftrecovery
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec['cluster','clusterRef.name']
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.survivor
      name: Survivor
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Disaster recovery: rebuilds a RaftCluster, or some of its shards, from a survivor after permanent quorum loss."
        properties:
          spec:
            description: A cluster that has lost its quorum for good, and what may be lost with it.
            properties:
              cluster:
                description: The same as clusterRef.name.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: spec.cluster cannot change; make another RaftRecovery
                  rule: self == oldSelf
              clusterRef:
                description: The cluster, in the same namespace.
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
              consent:
                description: |-
                  Set it to `status.consent` to start the recovery. Read `status.mayBeLost` first: acknowledged writes can be
                  lost.
                maxLength: 1024
                nullable: true
                type: string
              lost:
                description: >-
                  Names of the members that are permanently lost, with their data, such as
                  orders-1.
                items:
                  type: string
                maxItems: 1000
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: "spec.lost cannot change: consent was given for these members; make another RaftRecovery"
                  rule: self == oldSelf
            required:
            - lost
            type: object
            x-kubernetes-validations:
            - message: "spec takes exactly one of `clusterRef: {name: ...}` and `cluster`"
              rule: has(self.cluster) != has(self.clusterRef)
            - message: spec.clusterRef cannot change; make another RaftRecovery
              rule: >-
                has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) ||
                self.clusterRef == oldSelf.clusterRef)
          status:
            description: |-
              Status of a `RaftRecovery`. Written by the operator only. While `phase` is `Recovering` it is the operator's memory: the
              survivor and the ids never change then.
            nullable: true
            properties:
              clusterUid:
                description: >-
                  The UID of the RaftCluster that this is bound to. It never acts on a later
                  cluster of the same name.
                nullable: true
                type: string
              consent:
                description: What `spec.consent` must say.
                nullable: true
                type: string
              decision:
                description: The recovery request that is sent to the members.
                nullable: true
                properties:
                  clusterId:
                    default: ""
                    description: The cluster that has lost its quorum.
                    type: string
                  lostIds:
                    default: []
                    description: The lost members.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  nextClusterId:
                    default: ""
                    description: The cluster that the survivor begins.
                    type: string
                  survivorId:
                    default: ""
                    description: The survivor; empty if all survivors go on.
                    type: string
                type: object
              mayBeLost:
                default: []
                description: What the cluster may lose, one sentence each.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              message:
                default: ""
                description: Human-readable reason for the phase.
                type: string
              phase:
                default: Refused
                description: Progress of the recovery.
                enum:
                - Refused
                - AwaitsConsent
                - Recovering
                - Recovered
                - NotNeeded
                - Failed
                type: string
              refusedAt:
                description: Since when it is refused.
                format: date-time
                nullable: true
                type: string
              shardDecision:
                description: The same for single shards that have lost their majority.
                nullable: true
                properties:
                  clusterId:
                    default: ""
                    description: The cluster.
                    type: string
                  lostIds:
                    default: []
                    description: The lost members.
                    items:
                      type: string
                    type: array
                  survivorIds:
                    additionalProperties:
                      type: string
                    default: {}
                    description: The survivor of each shard, by the shard's number.
                    type: object
                type: object
              survivor:
                description: "The member that the cluster is rebuilt from: the most up-to-date survivor. Absent if all survivors go on."
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: RaftRecovery
        type: object
    served: true
    storage: true
    subresources:
      status: {}
