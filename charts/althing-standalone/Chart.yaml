apiVersion: v2
name: althing-standalone
description: One or three members of Althing in place of an etcd, without an operator
type: application
version: 0.2.0
appVersion: "0.2.0"
kubeVersion: ">=1.27.0-0"
keywords: [etcd, raft, database]
