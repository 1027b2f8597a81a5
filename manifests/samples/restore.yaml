# A new cluster with the keys that backup.yaml has saved. Clients are refused until all keys are there. Kubernetes only.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: orders-restored
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: RaftRestore
metadata:
  name: orders-restored
spec:
  clusterRef:
    name: orders-restored
  storage:
    volume:
      claimName: backups
  # revision: 1234 # or time: "2026-01-31T12:00:00Z"; without them, the newest state
