# The etcds of two Kubernetes control planes in one cluster of three members. Each tenant has a keyspace with a port, a quota
# and limits of its own. The Secrets blue-keyspace and green-keyspace have what a kube-apiserver needs: the URL for
# --etcd-servers, and the files of a certificate. docs/concepts/tenants.md says what the tenants share.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: control-planes
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 20Gi
  podTemplate:
    spec:
      containers:
      - name: member
        env: # what Kubernetes asks of an etcd
        - name: ALTHING_WATCH_PROGRESS_NOTIFY_INTERVAL
          value: 5s
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: blue
spec:
  clusterRef:
    name: control-planes
  keyspace: blue
  port: 2479
  quota: 2Gi
  limits:
    requestsPerSecond: 500 # at each member, as all of these but the leases
    bytesPerSecond: 50Mi
    watches: 5000
    leases: 5000
  deletionPolicy: Delete # for seven days, spec.tenantUID undoes a deletion
---
# A larger one: where the two want the same thing at the same time, it gets twice as many turns.
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: green
spec:
  clusterRef:
    name: control-planes
  keyspace: green
  port: 2579
  quota: 8Gi
  limits:
    requestsPerSecond: 2000
    bytesPerSecond: 200Mi
    weight: 200
  deletionPolicy: Delete # for seven days, spec.tenantUID undoes a deletion
