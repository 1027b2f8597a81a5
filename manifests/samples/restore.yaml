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
  restoreFrom:
    storage:
      volume:
        claimName: backups
    # savedKeyspace: default # if the backup has only this one
    # time: "2026-01-31T12:00:00Z" # without it, the newest state
