{{- /* Helm installs definitions in a folder named `crds` once and never upgrades them, so they are templates here.
       Kubernetes deletes all objects of a kind together with its definition, so they are kept. */}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "definitions/*.yaml" }}
---
{{ $.Files.Get $path | replace "\nmetadata:\n  name:" (printf "\nmetadata:\n  annotations: %s\n  name:" (include "althing.keep" $)) }}
{{- end }}
{{- end }}
