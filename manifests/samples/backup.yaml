# Saves all keyspaces of quickstart.yaml once, to a volume. Kubernetes only; on one machine: althing backup FOLDER.
#
#   save                kubectl apply -f manifests/samples/backup.yaml
#   see how far it is   kubectl get raftbackups
#   restore             restore.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: RaftBackup
metadata:
  name: before-upgrade
spec:
  clusterRef:
    name: orders
  # keyspace: default # only this one; then name it in savedKeyspace of restore.yaml
  storage:
    volume:
      claimName: backups
      # folder: orders # a folder, or else the volume, is for one cluster, and its successors after a restore or recovery
