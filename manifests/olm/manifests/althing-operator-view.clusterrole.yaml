# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/instance: althing
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/version: "0.2.0"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  name: althing-operator-view
rules:
- apiGroups:
  - althing.dev
  resources:
  - raftclusters
  - raftclusters/status
  - raftclusters/scale
  - raftrecoveries
  - raftrecoveries/status
  - shardlayouts
  - shardlayouts/status
  - shardlayouts/scale
  - keyspacemigrations
  - keyspacemigrations/status
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - althing.dev
  resources:
  - raftbackups
  - raftbackups/status
  - raftbackupschedules
  - raftbackupschedules/status
  - raftrestores
  - raftrestores/status
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - althing.dev
  resources:
  - keyspaceclaims
  - keyspaceclaims/status
  - raftclusterpools
  - raftclusterpools/status
  verbs:
  - get
  - list
  - watch
