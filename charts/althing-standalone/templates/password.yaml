{{- with .Values.auth.rbac }}
{{- if and .create (not .existingSecret) }}
{{- $name := include "standalone.name" $ }}
{{- $present := lookup "v1" "Secret" $.Release.Namespace $name }}
{{- $kept := dig "data" "etcd-root-password" "" $present | b64dec }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "standalone.labels" $ | nindent 4 }}
  # The volumes stay when the release is uninstalled, and so does their password.
  annotations: {helm.sh/resource-policy: keep, kustomize.toolkit.fluxcd.io/prune: disabled, argocd.argoproj.io/sync-options: Delete=false}
data:
  etcd-root-password: {{ coalesce .rootPassword $kept (randAlphaNum 24) | b64enc | quote }}
{{- end }}
{{- end }}
