# One member, for development. More can be added later (`althing scale single --members 3`); the data is kept.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: single
spec:
  members: 1
  version: "0.2.0"
  storage:
    size: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: single
spec:
  clusterRef:
    name: single
  shards: 1
