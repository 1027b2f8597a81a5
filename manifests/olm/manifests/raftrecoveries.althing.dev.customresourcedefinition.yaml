# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
    - jsonPath: .spec.cluster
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
        description: "Disaster recovery: rebuilds a RaftCluster from one survivor after permanent quorum loss."
        properties:
          spec:
            description: A cluster that has lost its quorum for good, and what may be lost with it.
            properties:
              cluster:
                description: The RaftCluster, in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: spec.cluster cannot change; make another RaftRecovery
                  rule: self == oldSelf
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
                maxItems: 9
                minItems: 1
                type: array
                x-kubernetes-validations:
                - message: "spec.lost cannot change: consent was given for these members; make another RaftRecovery"
                  rule: self == oldSelf
            required:
            - cluster
            - lost
            type: object
          status:
            description: |-
              Status of a `RaftRecovery`. Written by the operator only. While `phase` is `Recovering` it is the operator's memory: the
              survivor and the ids never change then.
            nullable: true
            properties:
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
                    description: The survivor.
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
                type: string
              survivor:
                description: "The member that the cluster is rebuilt from: the most up-to-date survivor."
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
