# Generated from charts/althing by `cargo xtask manifests`; do not edit.
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: althing
    app.kubernetes.io/name: althing-operator
    app.kubernetes.io/version: "0.2.0"
  name: althing-operator
spec:
  ports:
  - name: metrics
    port: 8080
    targetPort: metrics
  selector:
    app.kubernetes.io/instance: althing
    app.kubernetes.io/name: althing-operator
