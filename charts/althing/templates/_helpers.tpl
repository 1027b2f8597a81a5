{{- define "althing.name" -}}
{{- printf "%s-operator" .Release.Name | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{- /* The name of objects without a namespace. It contains the release's namespace, so that releases with the same name in
       two namespaces share no object. Names of namespaces and releases have no colon, so every pair has a name of its own. */}}
{{- define "althing.clusterWideName" -}}
{{- printf "%s:%s" .Release.Namespace (include "althing.name" .) -}}
{{- end -}}

{{- /* The annotations of an object that stays when the release is uninstalled, or Flux or Argo CD prune it. */}}
{{- define "althing.keep" -}}
{helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: 'Prune=false,Delete=false'}
{{- end -}}

{{- define "althing.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (ternary (include "althing.name" .) "default" .Values.serviceAccount.create) -}}
{{- end -}}

{{- define "althing.selector" -}}
app.kubernetes.io/name: althing-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "althing.labels" -}}
{{ include "althing.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{- /* Takes the chart's context and one of its images. */}}
{{- define "althing.image" -}}
{{- $chart := index . 0 -}}
{{- with index . 1 -}}
{{ .repository }}:{{ .tag | default $chart.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "althing.runbookBaseUrl" -}}
{{- .Values.monitoring.prometheusRule.runbookBaseUrl | default "" | trimSuffix "/" -}}
{{- end -}}

{{- /* Takes a dashboard, a row or a panel, and changes it and its panels in place: each link to runbooks becomes a sentence of
       the description. Prints nothing. */}}
{{- define "althing.runbooksAsText" -}}
{{- $links := list -}}
{{- $pages := list -}}
{{- range .links -}}
{{- if hasPrefix "RUNBOOKS" .url -}}
{{- $pages = append $pages (replace "RUNBOOKS" "docs/runbooks" .url) -}}
{{- else -}}
{{- $links = append $links . -}}
{{- end -}}
{{- end -}}
{{- if $pages -}}
{{- $_ := set . "links" $links -}}
{{- $_ = set . "description" (printf "%s In Althing's manual, see `%s`." .description (join "` and `" $pages)) -}}
{{- end -}}
{{- range .panels -}}
{{- include "althing.runbooksAsText" . -}}
{{- end -}}
{{- end -}}
