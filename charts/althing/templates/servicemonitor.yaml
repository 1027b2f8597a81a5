{{- if .Values.monitoring.serviceMonitor.enabled }}
{{- range $isReader := list false true }}
# Scrapes the members, through the headless service `<cluster>-peers` of every cluster in the watched namespaces.
{{- if $isReader }}
# Those with TLS need the readers' certificate, whose Secret the operator creates.
{{- else }}
# This one has those without TLS, and those of release 0.1, which refuse the readers' certificate.
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "althing.name" $ }}-members{{ if $isReader }}-tls{{ end }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "althing.labels" $ | nindent 4 }}
    {{- with $.Values.monitoring.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  namespaceSelector:
    {{- if $.Values.watchNamespaces }}
    matchNames: {{- toYaml $.Values.watchNamespaces | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: althing
      app.kubernetes.io/managed-by: althing-operator
      althing.dev/service: peers
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ $.Values.monitoring.serviceMonitor.interval }}
      tlsConfig:
        # Each cluster has an authority of its own, which Prometheus does not know.
        insecureSkipVerify: true
        {{- if $isReader }}
        cert: {secret: {name: {{ include "althing.name" $ }}-reader, key: tls.crt}}
        keySecret: {name: {{ include "althing.name" $ }}-reader, key: tls.key}
        {{- end }}
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_althing_dev_reader_ca]
          regex: "true"
          action: {{ ternary "keep" "drop" $isReader }}
        - sourceLabels: [__meta_kubernetes_service_label_app_kubernetes_io_instance]
          # Not `cluster`, which often has the name of the Kubernetes cluster.
          targetLabel: althing_cluster
        # Clusters without TLS have no such label.
        - sourceLabels: [__meta_kubernetes_service_label_althing_dev_scheme]
          regex: (https)
          targetLabel: __scheme__
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "althing.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "althing.labels" . | nindent 4 }}
    {{- with .Values.monitoring.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "althing.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      # The operator's metrics about a cluster keep the label with that cluster's namespace.
      honorLabels: true
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
{{- end }}
