# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: althing
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/version: "0.2.0"
  name: althing-operator
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: althing
      app.kubernetes.io/name: althing-operator
