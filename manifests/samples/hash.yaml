# A keyspace that is partitioned by a hash. Keys with the same first two segments (/locks/<name>/...) stay in one shard, so
# no lock spans two shards, and the load is even whatever the names are. Slots and segments cannot change later.
#
# In Kubernetes, the Secret locks-keyspace has its address and certificate. With `althing up`, it is at locks.localhost.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: coordination
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 1Gi
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: locks
spec:
  clusterRef:
    name: coordination
  keyspace: locks
  service: {}
  shards: 4
  partitioning:
    hash:
      slots: 1024
      prefixSegments: 2
  quota: 512Mi # limits a runaway client to this keyspace
