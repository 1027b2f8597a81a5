# The tenant of the ShardLayout blue, which has `service: {}`, moves from the cluster orders to a new one.
# docs/operate/move-tenants.md has the steps.
#
#   how far it is    kubectl get keyspacemigration blue-to-next
#   switch           kubectl patch keyspacemigration blue-to-next --type merge --patch '{"spec": {"switch": "Automatic"}}'
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: next
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 20Gi
---
apiVersion: althing.dev/v1alpha1
kind: KeyspaceMigration
metadata:
  name: blue-to-next
spec:
  layout: blue
  toCluster: next
