{{- $name := include "standalone.name" . }}
{{- $headless := printf "%s-headless" $name }}
{{- $members := int .Values.replicaCount }}
{{- $state := .Values.initialClusterState }}
{{- if and (gt $members 1) (not .Values.persistence.enabled) }}
{{- fail "persistence.enabled=false is for one member only: one of three that loses its volume must be replaced by hand. Set replicaCount=1, or enable persistence" }}
{{- end }}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if $present }}
{{- $before := int $present.spec.replicas }}
{{- if gt $before $members }}
{{- fail (printf "replicaCount cannot go from %d to %d: the members that are left would have no majority. docs/deploy/standalone-chart.md says how to copy the keys to another release" $before $members) }}
{{- else if and (gt $before 0) (lt $before $members) (ne $state "existing") }}
{{- fail (printf "replicaCount goes from %d to %d: add initialClusterState=existing, so that the new members join the cluster that is there, and then invite them as docs/deploy/standalone-chart.md says" $before $members) }}
{{- end }}
{{- end }}
{{- $clientScheme := ternary "https" "http" .Values.auth.client.secureTransport }}
{{- $peerScheme := ternary "https" "http" (eq (include "standalone.peerTls" .) "true") }}
{{- $own := printf "$(POD_NAME).%s.%s.svc" $headless .Release.Namespace }}
{{- $list := list }}
{{- range $ordinal := until $members }}
{{- $list = append $list (printf "%s-%d=%s://%s-%d.%s.%s.svc:2380" $name $ordinal $peerScheme $name $ordinal $headless $.Release.Namespace) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "standalone.labels" . | nindent 4 }}
spec:
  replicas: {{ $members }}
  serviceName: {{ $headless }}
  # A new cluster begins when all members are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "standalone.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- /* Without the versions of chart and program: a new chart alone restarts no member. */}}
        {{- include "standalone.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.podAnnotations .Values.metrics.enabled }}
      annotations:
        {{- if .Values.metrics.enabled }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "9090"
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      # For a service named etcd, Kubernetes would set variables that look like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- include "standalone.pullSecrets" . | trim | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext: {{- include "standalone.podSecurityContext" . | nindent 8 }}
      containers:
        - name: etcd
          image: {{ include "standalone.image" (list . .Values.image) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd]
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/althing
            - --listen-client-urls={{ $clientScheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $clientScheme }}://{{ $own }}:2379
            - --listen-peer-urls={{ $peerScheme }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $peerScheme }}://{{ $own }}:2380
            - --listen-metrics-urls=http://0.0.0.0:9090
            - --initial-cluster={{ join "," $list }}
            - --initial-cluster-state={{ $state }}
            - --initial-cluster-token={{ .Values.initialClusterToken | default (printf "%s/%s" .Release.Namespace $name) }}
            - --log-level={{ .Values.logLevel }}
            {{- with .Values.autoCompactionMode }}
            - --auto-compaction-mode={{ . }}
            {{- end }}
            {{- with .Values.autoCompactionRetention }}
            - --auto-compaction-retention={{ . }}
            {{- end }}
            {{- with .Values.auth.client }}
            {{- if .secureTransport }}
            - --cert-file=/etc/althing/client/{{ .certFilename }}
            - --key-file=/etc/althing/client/{{ .certKeyFilename }}
            {{- if .enableAuthentication }}
            - --client-cert-auth=true
            - --trusted-ca-file=/etc/althing/client/{{ .caFilename }}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if eq $peerScheme "https" }}
            {{- with .Values.auth.peer }}
            - --peer-cert-file=/etc/althing/peer/{{ .certFilename }}
            - --peer-key-file=/etc/althing/peer/{{ .certKeyFilename }}
            - --peer-client-cert-auth=true
            - --peer-trusted-ca-file=/etc/althing/peer/{{ .caFilename }}
            {{- end }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # For `kubectl port-forward`: by this port keys are restored and imported. Nothing outside of the pod reaches it.
            - {name: ALTHING_ADMIN_ADDR, value: "127.0.0.1:2381"}
            - {name: ALTHING_HOST_NAMES, value: "{{ $name }},{{ $headless }}"}
            # Members that have lost their volumes form no second cluster while another is down.
            - {name: ALTHING_INITIAL_QUORUM, value: all}
            {{- if .Values.auth.rbac.create }}
            - {name: ALTHING_ROOT_PASSWORD_FILE, value: /etc/althing/root/password}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 9090}
          {{- if and (gt $members 1) (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
          # Serves until the Service has dropped the pod.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          {{- end }}
          # A member may wait for the others of a new cluster, or read a long log.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "standalone.restricted" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/althing}
            {{- if .Values.auth.rbac.create }}
            - {name: root, mountPath: /etc/althing/root, readOnly: true}
            {{- end }}
            {{- if .Values.auth.client.secureTransport }}
            - {name: client, mountPath: /etc/althing/client, readOnly: true}
            {{- end }}
            {{- if eq $peerScheme "https" }}
            - {name: peer, mountPath: /etc/althing/peer, readOnly: true}
            {{- end }}
      volumes:
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- if .Values.auth.rbac.create }}
        - name: root
          secret:
            secretName: {{ include "standalone.passwordSecret" . }}
            items: [{key: {{ include "standalone.passwordKey" . }}, path: password}]
        {{- end }}
        {{- if .Values.auth.client.secureTransport }}
        - name: client
          secret: {secretName: {{ .Values.auth.client.existingSecret | default (printf "%s-server" $name) }}}
        {{- end }}
        {{- if eq $peerScheme "https" }}
        - name: peer
          secret: {secretName: {{ .Values.auth.peer.existingSecret | default (printf "%s-peer" $name) }}}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- $apart := $affinity.podAntiAffinity | default dict }}
      {{- $members := dict "matchLabels" (include "standalone.selector" . | fromYaml) }}
      {{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members) }}
      {{- $preferred := "preferredDuringSchedulingIgnoredDuringExecution" }}
      {{- $terms := get $apart $preferred | default list }}
      {{- $_ := set $apart $preferred (append $terms $term | uniq) }}
      affinity: {{- toYaml (set $affinity "podAntiAffinity" $apart) | nindent 8 }}
  {{- with .Values.persistence }}
  {{- if .enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with .labels }}
        labels: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .accessModes | nindent 10 }}
        resources: {requests: {storage: {{ .size }}}}
        {{- with .storageClass }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
  {{- end }}
  {{- end }}
