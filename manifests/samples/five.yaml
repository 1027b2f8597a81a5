# Five members: survives the loss of any two. Only `members` differs from what the quick start needs; the other fields are
# examples of what can be set.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: ledger
spec:
  members: 5
  version: "0.2.0"
  storage:
    size: 10Gi # can grow, cannot shrink
    # storageClassName: fast        # default: the Kubernetes cluster's; cannot change
  tls: # Kubernetes only; on one machine nothing is encrypted
    mode: Auto # the operator makes certificates; clients find theirs in Secret ledger-client
    # hosts: [ledger.example.com]   # more names by which clients reach the members
  telemetry:
    # otlp: {endpoint: "http://otel-collector:4317"}
    sampleRatio: 0.05
  podTemplate: # Kubernetes only; on one machine the members are processes
    resources:
      requests: {cpu: 250m, memory: 256Mi}
      limits: {memory: 1Gi}
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
  volumeRetention:
    whenScaled: Delete # the other members have the data of a removed one
    whenDeleted: Retain # deleting the cluster keeps its data
---
apiVersion: althing.dev/v1alpha1
kind: ShardLayout
metadata:
  name: ledger
spec:
  clusterRef:
    name: ledger
  keyspace: default
  shards: 1
  reads:
    mode: ReadIndex
