# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: operators.coreos.com/v1alpha1
kind: ClusterServiceVersion
metadata:
  annotations:
    alm-examples: "[{\"apiVersion\":\"althing.dev/v1alpha1\",\"kind\":\"RaftCluster\",\"metadata\":{\"name\":\"orders\"},\"spec\":{\"members\":3,\"storage\":{\"size\":\"1Gi\"},\"version\":\"0.2.0\"}},{\"apiVersion\":\"althing.dev/v1alpha1\",\"kind\":\"ShardLayout\",\"metadata\":{\"name\":\"orders\"},\"spec\":{\"clusterRef\":{\"name\":\"orders\"},\"shards\":1}}]"
    capabilities: Full Lifecycle
    categories: Database
    containerImage: localhost/althing-operator:0.2.0
    description: Sharded key-value clusters that speak the etcd v3 API
    operatorframework.io/suggested-namespace: althing-system
  name: althing.v0.2.0
spec:
  customresourcedefinitions:
    owned:
    - description: >-
        An etcd from a RaftClusterPool, whose endpoint and client certificate arrive in
        a Secret.
      displayName: KeyspaceClaim
      kind: KeyspaceClaim
      name: keyspaceclaims.althing.dev
      version: v1alpha1
    - description: >-
        Moves the tenant of a ShardLayout in from etcd, or to another RaftCluster,
        while it serves.
      displayName: KeyspaceMigration
      kind: KeyspaceMigration
      name: keyspacemigrations.althing.dev
      version: v1alpha1
    - description: >-
        One backup of one or all keyspaces of a RaftCluster. Deleting it deletes
        nothing in the storage.
      displayName: RaftBackup
      kind: RaftBackup
      name: raftbackups.althing.dev
      version: v1alpha1
    - description: >-
        Makes backups of one or all keyspaces of a RaftCluster, keeps as many as
        declared, and tests that they can be restored.
      displayName: RaftBackupSchedule
      kind: RaftBackupSchedule
      name: raftbackupschedules.althing.dev
      version: v1alpha1
    - description: >-
        RaftClusters of one template, which host the tenants of KeyspaceClaims.
        Deleting it deletes neither.
      displayName: RaftClusterPool
      kind: RaftClusterPool
      name: raftclusterpools.althing.dev
      version: v1alpha1
    - description: "A replicated, etcd-compatible key-value cluster: its members, their version, volumes and placement."
      displayName: RaftCluster
      kind: RaftCluster
      name: raftclusters.althing.dev
      version: v1alpha1
    - description: "Disaster recovery: rebuilds a RaftCluster, or some of its shards, from a survivor after permanent quorum loss."
      displayName: RaftRecovery
      kind: RaftRecovery
      name: raftrecoveries.althing.dev
      version: v1alpha1
    - description: >-
        Loads backups into a new RaftCluster, or into one keyspace that has never had a
        key.
      displayName: RaftRestore
      kind: RaftRestore
      name: raftrestores.althing.dev
      version: v1alpha1
    - description: One keyspace of a RaftCluster and how it is split into shards.
      displayName: ShardLayout
      kind: ShardLayout
      name: shardlayouts.althing.dev
      version: v1alpha1
  description: |
    Althing is a distributed key-value store with the etcd v3 API, and the operator that runs it.

    * Let teams get an etcd by a `KeyspaceClaim`, from a `RaftClusterPool`.
    * Declare a cluster with a `RaftCluster`. The operator looks after pods, volumes, certificates and membership.
    * Declare its keyspaces and their shards with a `ShardLayout`.
    * Save them with a `RaftBackupSchedule`, and bring them back with a `RaftRestore`.
  displayName: Althing
  install:
    spec:
      clusterPermissions:
      - rules:
        - apiGroups:
          - ""
          resources:
          - namespaces
          verbs:
          - get
        - apiGroups:
          - ""
          resources:
          - nodes
          verbs:
          - get
        serviceAccountName: althing-operator
      deployments:
      - name: althing-operator
        spec:
          replicas: 2
          selector:
            matchLabels:
              app.kubernetes.io/instance: althing
              app.kubernetes.io/name: althing-operator
          template:
            metadata:
              labels:
                app.kubernetes.io/instance: althing
                app.kubernetes.io/name: althing-operator
                app.kubernetes.io/version: "0.2.0"
            spec:
              containers:
              - env:
                - name: POD_NAME
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.name
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: WATCH_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.annotations['olm.targetNamespaces']
                - name: ALTHING_LEASE_NAME
                  value: althing-operator
                - name: ALTHING_NODE_IMAGE
                  value: localhost/althing-node
                - name: ALTHING_NODE_IMAGE_PULL_POLICY
                  value: IfNotPresent
                - name: ALTHING_CLI_IMAGE
                  value: localhost/althing:0.2.0
                - name: ALTHING_MEMBER_USER
                  value: auto
                - name: ALTHING_ADMIN_PEERS
                  value: "[{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"$(POD_NAMESPACE)\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/instance\":\"althing\",\"app.kubernetes.io/name\":\"althing-operator\"}}},{\"namespaceSelector\":{\"matchLabels\":{\"kubernetes.io/metadata.name\":\"monitoring\"}},\"podSelector\":{\"matchLabels\":{\"app.kubernetes.io/name\":\"prometheus\"}}}]"
                - name: ALTHING_OPEN_CLIENT_PORTS
                  value: "true"
                - name: ALTHING_LOG_FORMAT
                  value: json
                - name: RUST_LOG
                  value: info
                image: localhost/althing-operator:0.2.0
                imagePullPolicy: IfNotPresent
                livenessProbe:
                  httpGet:
                    path: /healthz
                    port: metrics
                  periodSeconds: 10
                name: operator
                ports:
                - containerPort: 8080
                  name: metrics
                readinessProbe:
                  httpGet:
                    path: /readyz
                    port: metrics
                  periodSeconds: 5
                resources:
                  limits:
                    memory: 512Mi
                  requests:
                    cpu: 50m
                    memory: 64Mi
                securityContext:
                  allowPrivilegeEscalation: false
                  capabilities:
                    drop:
                    - ALL
                  readOnlyRootFilesystem: true
              securityContext:
                runAsNonRoot: true
                seccompProfile:
                  type: RuntimeDefault
              serviceAccountName: althing-operator
              tolerations:
              - effect: NoExecute
                key: node.kubernetes.io/not-ready
                operator: Exists
                tolerationSeconds: 30
              - effect: NoExecute
                key: node.kubernetes.io/unreachable
                operator: Exists
                tolerationSeconds: 30
              topologySpreadConstraints:
              - labelSelector:
                  matchLabels:
                    app.kubernetes.io/instance: althing
                    app.kubernetes.io/name: althing-operator
                maxSkew: 1
                topologyKey: kubernetes.io/hostname
                whenUnsatisfiable: ScheduleAnyway
      permissions:
      - rules:
        - apiGroups:
          - ""
          resources:
          - configmaps
          - serviceaccounts
          - services
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - ""
          resources:
          - persistentvolumeclaims
          - pods
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - ""
          resources:
          - secrets
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - cert-manager.io
          resources:
          - certificates
          verbs:
          - create
          - delete
          - get
          - patch
        - apiGroups:
          - cert-manager.io
          resources:
          - certificates/status
          verbs:
          - patch
        - apiGroups:
          - althing.dev
          resources:
          - keyspaceclaims
          verbs:
          - get
          - list
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - raftclusterpools
          verbs:
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - keyspacemigrations
          - raftclusters
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - shardlayouts
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - update
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - raftbackups
          - raftrestores
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - raftbackupschedules
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - raftrecoveries
          verbs:
          - get
          - list
          - watch
        - apiGroups:
          - althing.dev
          resources:
          - keyspaceclaims/status
          - keyspacemigrations/status
          - raftclusterpools/status
          - raftbackups/status
          - raftbackupschedules/status
          - raftclusters/status
          - raftrecoveries/status
          - raftrestores/status
          - shardlayouts/status
          verbs:
          - patch
        - apiGroups:
          - batch
          resources:
          - jobs
          verbs:
          - create
          - delete
          - get
          - list
          - watch
        - apiGroups:
          - events.k8s.io
          resources:
          - events
          verbs:
          - create
          - patch
        - apiGroups:
          - policy
          resources:
          - poddisruptionbudgets
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - networking.k8s.io
          resources:
          - networkpolicies
          verbs:
          - create
          - delete
          - get
          - list
          - patch
          - watch
        - apiGroups:
          - discovery.k8s.io
          resources:
          - endpointslices
          verbs:
          - list
          - watch
        - apiGroups:
          - coordination.k8s.io
          resources:
          - leases
          verbs:
          - get
        - apiGroups:
          - coordination.k8s.io
          resources:
          - leases
          verbs:
          - create
          - get
          - update
        - apiGroups:
          - ""
          resourceNames:
          - althing-operator-reader
          resources:
          - secrets
          verbs:
          - create
          - get
          - patch
        serviceAccountName: althing-operator
    strategy: deployment
  installModes:
  - supported: true
    type: OwnNamespace
  - supported: false
    type: SingleNamespace
  - supported: false
    type: MultiNamespace
  - supported: true
    type: AllNamespaces
  keywords:
  - etcd
  - raft
  - database
  - operator
  maturity: alpha
  minKubeVersion: "1.33.0"
  provider:
    name: Althing
  relatedImages:
  - image: localhost/althing-operator:0.2.0
    name: operator
  - image: localhost/althing-node:0.2.0
    name: member
  - image: localhost/althing:0.2.0
    name: cli
  version: "0.2.0"
