# The operator's image. It is not in a public registry yet; docs/deploy/install.md says how to build the images and push them to
# your own registry.
image:
  # Image name without tag.
  repository: localhost/althing-operator
  tag: ""            # the chart's appVersion
  digest: ""         # sha256:...; pins the image even if the tag moves
  pullPolicy: IfNotPresent  # image pull policy

# The members' image, unless a RaftCluster names another one. Its tag is the cluster's spec.version.
nodeImage:
  # Image name without tag.
  repository: localhost/althing-node
  digests: {}        # by tag, such as {"0.2.0": sha256:...}
  pullPolicy: IfNotPresent  # image pull policy
  pullSecrets: []    # names of secrets, which must be in every cluster's namespace; spec.image.pullSecrets adds to them
  user: auto         # fixed: 65532; assigned: the platform assigns users per namespace, as OpenShift does; auto: detect

# The image of the command line, which saves and restores keyspaces. Its pull policy and secrets are those of `nodeImage`.
cliImage:
  # Image name without tag.
  repository: localhost/althing
  tag: ""            # the chart's appVersion
  digest: ""         # sha256:...; pins the image even if the tag moves

# Secrets for the operator's image, such as [{name: registry}].
imagePullSecrets: []

# Number of operators. One is active, elected by a lease; if it fails, another one takes over within 15 s.
replicas: 2

# Namespaces to watch, such as [shop, billing]; empty: all. With named ones, the operator needs no cluster-wide rights.
watchNamespaces: []

# The definitions of Althing's objects, such as RaftCluster, users' rights on them, and the admission policy that guards their deletion.
# A Kubernetes cluster has them once, so set `false` in all releases but one. `helm upgrade` upgrades them. `helm uninstall` keeps
# the definitions and the policy, and so all clusters.
crds:
  install: true  # whether this release owns the CRDs

# Whether spec.podTemplate.spec of a RaftCluster applies. With `false`, the right to write RaftClusters is no way to run more containers, mount
# host paths or use other service accounts.
allowPodSpec: true

serviceAccount:
  create: true  # whether to create the operator's ServiceAccount
  name: ""           # default: the release's name with the suffix -operator
  annotations: {}  # extra annotations

# A NetworkPolicy for each cluster; the Kubernetes network must enforce it. The client ports are open to all, and the peer
# port to the cluster's own members. The admin port is open only to the operator and to the pods in `admins`. With TLS, its
# metrics also need the readers' certificate; without TLS, that port can change everything.
networkPolicy:
  enabled: true  # whether to create NetworkPolicies
  openClientPorts: true   # false: your own policies name the clients. Policies add up, so this one would admit all clients
  singlePorts: false  # list ports one by one, for network plugins that ignore endPort. Not with Amazon's VPC CNI, which keeps 24 of them
  # NetworkPolicy peers that may reach the admin port.
  admins:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
      podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}

log:
  format: json  # json or text
  filter: info  # a tracing filter, such as info or debug

# Where the operator sends its own metrics and traces. Members have spec.telemetry.otlp of their RaftCluster.
telemetry:
  otlp:
    endpoint: ""  # URL of a collector, such as http://otel-collector.monitoring:4317; empty: nothing is sent
    protocol: grpc  # grpc or http/protobuf
    headersSecretName: ""  # a Secret whose entry `headers` has NAME=VALUE pairs, separated by commas
    caSecretName: ""  # a Secret with the collector's CA in ca.crt; empty: public CAs

# Further environment variables of the operator, as a list of {name, value}.
extraEnv: []

# The limit is enough for 500 clusters. With more, raise the limit to 1Mi for each.
resources:
  requests: {cpu: 50m, memory: 64Mi}  # resource requests
  limits: {memory: 512Mi}  # resource limits

nodeSelector: {}  # labels that a node must have
tolerations: []      # besides 30 s for a node that is unreachable
affinity: {}  # node and pod affinity
topologySpreadConstraints: []   # empty: replicas on different nodes, if there are several
priorityClassName: ""  # priority class of the pods
podAnnotations: {}  # extra pod annotations

monitoring:
  # Needs the Prometheus operator's CRDs (ServiceMonitor, PrometheusRule).
  serviceMonitor:
    enabled: false  # scrape the operator and the members
    interval: 15s  # scrape interval
    labels: {}  # extra labels; kube-prometheus-stack needs {release: ITS_RELEASE}
  prometheusRule:
    enabled: false  # install the alerts
    labels: {}  # extra labels; kube-prometheus-stack needs {release: ITS_RELEASE}
    # Address at which you serve the files of `docs/runbooks`, for links from alerts and dashboards. Without it, they name the
    # runbook's page in the manual.
    runbookBaseUrl: ""
    # Address of Grafana, for the alerts' links to dashboards. Without it, the links work where Grafana shows the alerts.
    grafanaUrl: ""
  # Grafana's sidecar finds ConfigMaps by this label.
  dashboards:
    enabled: true  # install the dashboards
    labels: {grafana_dashboard: "1"}  # extra labels
    annotations: {}  # extra annotations
