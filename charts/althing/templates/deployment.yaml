{{- /* After `helm upgrade --reuse-values` from a release without these values, they have no defaults. */ -}}
{{- $otlp := (.Values.telemetry).otlp | default dict -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "althing.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "althing.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "althing.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "althing.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "althing.serviceAccount" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        # Without runAsUser: the image has a non-root user, and OpenShift refuses a user that the pod sets.
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "althing.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: WATCH_NAMESPACE, value: {{ join "," .Values.watchNamespaces | quote }}}
            - {name: ALTHING_LEASE_NAME, value: {{ include "althing.name" . | quote }}}
            - {name: ALTHING_NODE_IMAGE, value: {{ .Values.nodeImage.repository | quote }}}
            {{- with .Values.nodeImage.digests }}
            {{- $pinned := list }}
            {{- range $tag, $digest := . }}{{ $pinned = append $pinned (printf "%s=%s" $tag $digest) }}{{ end }}
            - {name: ALTHING_NODE_IMAGE_DIGESTS, value: {{ join "," $pinned | quote }}}
            {{- end }}
            - {name: ALTHING_NODE_IMAGE_PULL_POLICY, value: {{ .Values.nodeImage.pullPolicy | quote }}}
            {{- with .Values.nodeImage.pullSecrets }}
            - {name: ALTHING_NODE_IMAGE_PULL_SECRETS, value: {{ join "," . | quote }}}
            {{- end }}
            - name: ALTHING_CLI_IMAGE
              value: {{ include "althing.image" (list . .Values.cliImage) | quote }}
            - {name: ALTHING_MEMBER_USER, value: {{ .Values.nodeImage.user | quote }}}
            {{- if .Values.networkPolicy.enabled }}
            {{- /* Kubernetes puts in the namespace: kustomize and OLM install what is rendered here into others. */}}
            {{- $namespace := dict "matchLabels" (dict "kubernetes.io/metadata.name" "$(POD_NAMESPACE)") }}
            {{- $pods := dict "matchLabels" (include "althing.selector" . | fromYaml) }}
            {{- $operator := dict "namespaceSelector" $namespace "podSelector" $pods }}
            - {name: ALTHING_ADMIN_PEERS, value: {{ prepend .Values.networkPolicy.admins $operator | toJson | quote }}}
            - {name: ALTHING_OPEN_CLIENT_PORTS, value: {{ .Values.networkPolicy.openClientPorts | quote }}}
            {{- if .Values.networkPolicy.singlePorts }}
            - {name: ALTHING_SINGLE_PORTS, value: "true"}
            {{- end }}
            {{- end }}
            {{- if not .Values.allowPodSpec }}
            - {name: ALTHING_ALLOW_POD_SPEC, value: "false"}
            {{- end }}
            - {name: ALTHING_LOG_FORMAT, value: {{ .Values.log.format | quote }}}
            - {name: RUST_LOG, value: {{ .Values.log.filter | quote }}}
            {{- if $otlp.endpoint }}
            - {name: OTEL_EXPORTER_OTLP_ENDPOINT, value: {{ $otlp.endpoint | quote }}}
            - {name: OTEL_EXPORTER_OTLP_PROTOCOL, value: {{ $otlp.protocol | default "grpc" | quote }}}
            - name: OTEL_RESOURCE_ATTRIBUTES
              value: service.namespace=$(POD_NAMESPACE),service.instance.id=$(POD_NAME),k8s.namespace.name=$(POD_NAMESPACE),k8s.pod.name=$(POD_NAME),k8s.deployment.name={{ include "althing.name" . }}
            {{- end }}
            {{- with $otlp.headersSecretName }}
            - name: OTEL_EXPORTER_OTLP_HEADERS
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: headers, optional: true}}
            {{- end }}
            {{- if $otlp.caSecretName }}
            - {name: OTEL_EXPORTER_OTLP_CERTIFICATE, value: /etc/althing-otlp/ca.crt}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      {{- with $otlp.caSecretName }}
          volumeMounts:
            - {name: otlp-ca, mountPath: /etc/althing-otlp, readOnly: true}
      volumes:
        - name: otlp-ca
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}], optional: true}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      # Kubernetes' default is five minutes. If an operator's node is lost, it could repair nothing for that long.
      tolerations:
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        {{- with .Values.tolerations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "althing.selector" . | nindent 14 }}
        {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
