# A cluster as Kamaji's data store. Enable authentication before the first tenant: docs/operate/platforms.md.
apiVersion: althing.dev/v1alpha1
kind: RaftCluster
metadata:
  name: tenants
  namespace: kamaji-system
spec:
  members: 3
  version: "0.2.0"
  storage:
    size: 10Gi
  # Kamaji turns kube-apiserver's compaction off.
  autoCompaction:
    retention: 5m
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  name: althing
spec:
  driver: etcd
  endpoints: ["tenants.kamaji-system.svc:2379"]
  tlsConfig:
    certificateAuthority:
      certificate: {secretReference: {namespace: kamaji-system, name: tenants-ca, keyPath: tls.crt}}
      privateKey: {secretReference: {namespace: kamaji-system, name: tenants-ca, keyPath: tls.key}}
    clientCertificate:
      certificate: {secretReference: {namespace: kamaji-system, name: tenants-client, keyPath: tls.crt}}
      privateKey: {secretReference: {namespace: kamaji-system, name: tenants-client, keyPath: tls.key}}
