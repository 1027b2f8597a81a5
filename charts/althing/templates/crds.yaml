{{- /* Helm installs definitions in a folder named `crds` once and never upgrades them, so they are templates here.
       Kubernetes deletes all objects of a kind together with its definition, so `keep` saves the clusters when the release
       is uninstalled, and the other marks when Flux or Argo CD prune it. */}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
---
{{ $.Files.Get $path | replace "\nmetadata:\n  name:" "\nmetadata:\n  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}\n  name:" }}
{{- end }}
{{- end }}
