# Saves the cluster of quickstart.yaml to S3: all keys once a day, and every change within seconds. Kubernetes only. It needs
#
#   kubectl create secret generic s3-keys --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl create secret generic backup-key --from-literal=key=$(openssl rand -base64 32)    # keep a copy elsewhere
apiVersion: althing.dev/v1alpha1
kind: RaftBackupSchedule
metadata:
  name: orders-daily
spec:
  clusterRef:
    name: orders
  storage:
    s3:
      bucket: backups
      folder: production # for one cluster only, and its successors after a restore or recovery
      region: eu-central-1
      secretName: s3-keys
    keySecretName: backup-key # optional: encrypts
  cron: "30 2 * * *" # a full backup each night
  timeZone: Europe/Berlin
  continuous: true # and every change, within seconds
  keep:
    backups: 7
    days: 30
  test:
    everySeconds: 604800 # a test restore a week
