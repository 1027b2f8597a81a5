apiVersion: v2
name: althing
description: Operator for Althing, sharded linearizable key-value clusters that speak the etcd v3 API
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.33.0-0"
keywords: [etcd, raft, database, operator]
