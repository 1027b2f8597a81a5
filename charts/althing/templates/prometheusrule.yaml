{{- if .Values.monitoring.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "althing.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "althing.labels" . | nindent 4 }}
    {{- with .Values.monitoring.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $rules := .Files.Get "rules/althing.yaml" }}
  {{- with include "althing.runbookBaseUrl" . }}
  {{- $rules = $rules | replace "RUNBOOKS" . }}
  {{- else }}
  {{- /* Grafana and Alertmanager's receivers make a link of `runbook_url`, so a path needs another annotation. */}}
  {{- $rules = $rules | replace "runbook_url: RUNBOOKS" "runbook: docs/runbooks" }}
  {{- end }}
  {{- $rules = $rules | replace "GRAFANA" (trimSuffix "/" .Values.monitoring.prometheusRule.grafanaUrl) }}
  {{- $rules = $rules | replace "OPERATOR_NAMESPACE" .Release.Namespace | replace "OPERATOR_SERVICE" (include "althing.name" .) }}
  {{- $rules | nindent 2 }}
{{- end }}
