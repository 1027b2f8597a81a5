{{- /* All rights of the operator. operator/src/runtime/rbac.rs has the same list, and a test compares the two. */}}
{{- define "althing.rules" }}
- apiGroups: [""]
  resources: [configmaps, serviceaccounts, services]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [""]
  resources: [persistentvolumeclaims, pods]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [""]
  resources: [secrets]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [create, delete, get, patch]
- apiGroups: [cert-manager.io]
  resources: [certificates/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
- apiGroups: [althing.dev]
  resources: [keyspaceclaims]
  verbs: [get, list, watch]
- apiGroups: [althing.dev]
  resources: [raftclusterpools]
  verbs: [get, list, patch, watch]
- apiGroups: [althing.dev]
  resources: [keyspacemigrations, raftclusters]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [althing.dev]
  resources: [shardlayouts]
  verbs: [create, delete, get, list, patch, update, watch]
- apiGroups: [althing.dev]
  resources: [raftbackups, raftrestores]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [althing.dev]
  resources: [raftbackupschedules]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [althing.dev]
  resources: [raftrecoveries]
  verbs: [get, list, watch]
- apiGroups: [althing.dev]
  resources: [keyspaceclaims/status, keyspacemigrations/status, raftclusterpools/status, raftbackups/status, raftbackupschedules/status, raftclusters/status, raftrecoveries/status, raftrestores/status, shardlayouts/status]
  verbs: [patch]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [create, delete, get, list, watch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [create, delete, get, list, patch, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
{{- end }}
{{- $name := include "althing.name" . }}
{{- $wide := include "althing.clusterWideName" . }}
{{- $subject := dict "kind" "ServiceAccount" "name" (include "althing.serviceAccount" .) "namespace" .Release.Namespace }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "althing.labels" $ | nindent 4 }}
rules: {{- include "althing.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "althing.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{{ toJson $subject }}]
{{- else }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $wide }}
  labels: {{- include "althing.labels" . | nindent 4 }}
rules: {{- include "althing.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $wide }}
  labels: {{- include "althing.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $wide }}}
subjects: [{{ toJson $subject }}]
---
# To read the zone of a member's node, so that replicas of a shard are spread over zones. Nodes have no namespace, so an
# operator that watches only named namespaces has no such right.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $wide }}-nodes
  labels: {{- include "althing.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $wide }}-nodes
  labels: {{- include "althing.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $wide }}-nodes}
subjects: [{{ toJson $subject }}]
{{- end }}
---
# The lease for the operators' leader election, and the Secret with the readers' certificate, are in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "althing.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, get, update]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $name }}-reader]
    verbs: [create, get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "althing.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-lease}
subjects: [{{ toJson $subject }}]
{{- if .Values.crds.install }}
---
# Users' rights on Althing's objects, aggregated into Kubernetes' own roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $wide }}-view
  labels:
    {{- include "althing.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [althing.dev]
    resources: [raftclusters, raftclusters/status, raftclusters/scale, raftrecoveries, raftrecoveries/status, shardlayouts, shardlayouts/status, shardlayouts/scale, keyspacemigrations, keyspacemigrations/status]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [raftbackups, raftbackups/status, raftbackupschedules, raftbackupschedules/status, raftrestores, raftrestores/status]
    verbs: [get, list, watch]
  - apiGroups: [althing.dev]
    resources: [keyspaceclaims, keyspaceclaims/status, raftclusterpools, raftclusterpools/status]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $wide }}-edit
  labels:
    {{- include "althing.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [althing.dev]
    resources: [raftclusters, raftclusters/scale, raftrecoveries, shardlayouts, shardlayouts/scale, raftbackups, raftbackupschedules, raftrestores, keyspacemigrations, keyspaceclaims, raftclusterpools]
    verbs: [create, delete, deletecollection, patch, update]
{{- end }}
