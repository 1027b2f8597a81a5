# A base for kustomize. docs/deploy/install.md has an overlay that names your registry.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - install.yaml
