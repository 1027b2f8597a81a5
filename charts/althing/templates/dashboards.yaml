{{- if .Values.monitoring.dashboards.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "althing.name" . }}-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "althing.labels" . | nindent 4 }}
    {{- with .Values.monitoring.dashboards.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.monitoring.dashboards.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- $runbooks := include "althing.runbookBaseUrl" . }}
  {{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
  {{- $dashboard := $.Files.Get $path | replace "RUNBOOKS" ($runbooks | default "RUNBOOKS") | fromJson }}
  {{- if not $runbooks }}
  {{- include "althing.runbooksAsText" $dashboard }}
  {{- end }}
  {{- /* Grafana's sidecar writes the entries of all ConfigMaps into one folder, and keeps one file of a name. */}}
  althing-{{ base $path }}: |
    {{- /* On one line: clients that note the last applied object have room for 256 KiB. */}}
    {{- $dashboard | toJson | nindent 4 }}
  {{- end }}
{{- end }}
