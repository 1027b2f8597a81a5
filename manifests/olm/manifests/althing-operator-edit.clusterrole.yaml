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
  name: althing-operator-edit
rules:
- apiGroups:
  - althing.dev
  resources:
  - raftclusters
  - raftclusters/scale
  - raftrecoveries
  - shardlayouts
  - shardlayouts/scale
  - raftbackups
  - raftbackupschedules
  - raftrestores
  - keyspacemigrations
  - keyspaceclaims
  - raftclusterpools
  verbs:
  - create
  - delete
  - deletecollection
  - patch
  - update
