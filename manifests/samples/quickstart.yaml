# Three members and one keyspace: survives the loss of any one member.
#
#   on this machine     cargo althing up manifests/samples/quickstart.yaml
#   in Kubernetes       kubectl apply -f manifests/samples/quickstart.yaml
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: orders
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: orders
spec:
  clusterRef:
    name: orders
  shards: 1
