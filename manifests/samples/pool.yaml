# A pool for the platform's namespace, and a claim for a team's. docs/operate/pools.md and docs/use/claims.md describe them.
# The Secret s3 has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
apiVersion: althing.dev/v1alpha1
kind: RaftClusterPool
metadata: {name: shared, namespace: etcd}
spec:
  template:
    version: "0.2.0"
    storage: {size: 200Gi}
    backup:
      storage:
        s3: {bucket: backups, folder: production, secretName: s3}
  allowedNamespaces:
    names: [blue]
---
apiVersion: althing.dev/v1alpha1
kind: KeyspaceClaim
metadata: {name: etcd, namespace: blue}
spec:
  poolRef: {namespace: etcd, name: shared}
