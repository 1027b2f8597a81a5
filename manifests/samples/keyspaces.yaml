# Two keyspaces in one cluster, like two etcds on the same members. The second one has a port of its own.
#
# A Kubernetes can use them so, with its events apart: kube-apiserver --etcd-servers=https://k8s:2379
# --etcd-servers-overrides=/events#https://k8s:2479, with the files of Secret k8s-client.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: k8s
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 2Gi
---
# One shard: revisions without gaps, as in etcd.
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: k8s
spec:
  clusterRef:
    name: k8s
  keyspace: default
  shards: 1
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: k8s-events
spec:
  clusterRef:
    name: k8s
  keyspace: events
  shards: 1
  port: 2479
  admitClusterClients: true # kube-apiserver has one certificate for both keyspaces
  quota: 1Gi
  deletionPolicy: Delete # deleting this ShardLayout drops the events; for seven days, spec.tenantUID undoes that
