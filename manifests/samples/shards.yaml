# One keyspace on four shards: its data and its load are spread over five members, three replicas of each shard.
#
#   more shards         kubectl scale shardlayout/orders-sharded --replicas=8     (or: althing scale orders-sharded --shards 8)
#                       The scheduler chooses the other split keys by size and load. It waits while there are too few keys.
#   status              althing status orders-sharded
#   operations          althing get operations
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: orders-sharded
spec:
  members: 5
  version: "0.2.0"
  storage:
    size: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: orders-sharded
spec:
  clusterRef:
    name: orders-sharded
  keyspace: default
  shards: 4
  replicas: 3
  partitioning:
    range:
      splitKeys: ["/orders/g", "/orders/m", "/orders/t"] # so that four shards are there before the first key
  reads:
    mode: RosterLease # every replica answers reads of its shard without a message
    responders: All
