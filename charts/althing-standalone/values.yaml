# Most names are those of the chart for etcd that Bitnami published until 2025. docs/deploy/standalone-chart.md explains how to move from there.

# The members' image. It is not in a public registry yet; docs/deploy/install.md says how to build the images and push them to your own registry.
image:
  registry: ""         # in front of the repository
  # Image name without tag.
  repository: localhost/althing-node
  tag: ""              # the chart's appVersion
  digest: ""           # sha256:...; pins the image even if the tag moves
  pullPolicy: IfNotPresent  # image pull policy
  pullSecrets: []      # names of Secrets in the release's namespace

# The image of the command line, for `helm test` alone. Its pull policy and secrets are those of `image`.
cliImage:
  registry: ""  # prefix of the repository
  # Image name without tag.
  repository: localhost/althing
  tag: ""  # empty: the chart's appVersion
  digest: ""  # pins the image (sha256:...)

# All names begin with the release's name and this one, such as shop-etcd.
nameOverride: etcd
fullnameOverride: ""   # instead of both

# 1 or 3. Three members serve on when one of them is lost.
replicaCount: 1

auth:
  rbac:
    create: true       # clients log in as the user root, which may add other users. false: every client may read and write everything
    rootPassword: ""   # empty: a random one, which upgrades keep
    existingSecret: "" # your own Secret with the password. When it changes, so does the password
    existingSecretPasswordKey: etcd-root-password  # entry of that Secret with the password
  client:
    secureTransport: false       # TLS for clients
    enableAuthentication: false  # mTLS: clients must present a certificate. Its common name is the user, so that no password is needed
    existingSecret: ""           # your own certificate; empty: one that Helm makes for ten years
    certFilename: tls.crt  # entry of the Secret with the certificate
    certKeyFilename: tls.key  # entry with the private key
    caFilename: ca.crt  # entry with the CA bundle
  peer:
    secureTransport: false       # TLS between members. It is always on if clients have it
    existingSecret: ""           # your own certificate, for clients and servers; not from the CA that signs those of clients
    certFilename: tls.crt  # entry of the Secret with the certificate
    certKeyFilename: tls.key  # entry with the private key
    caFilename: ca.crt  # entry with the CA bundle

# Volumes. Without them a restart loses everything, so that is possible with one member only.
persistence:
  enabled: true  # whether members have volume claims
  storageClass: ""     # empty: the default class; "-": none
  accessModes: [ReadWriteOnce]  # access modes of the claims
  size: 8Gi  # size of each volume
  annotations: {}  # extra annotations
  labels: {}  # extra labels

# As --auto-compaction-mode and --auto-compaction-retention of etcd. Empty: clients compact.
autoCompactionMode: ""
autoCompactionRetention: ""  # history to keep: a duration, or a number of revisions

logLevel: info  # as etcd's --log-level

# Further variables of the members, as a list of {name, value}: ETCD_* for every flag of etcd, ALTHING_* for Althing's own settings.
extraEnvVars: []

# `existing` for members that are added or replaced (docs/deploy/standalone-chart.md).
initialClusterState: new
initialClusterToken: ""   # empty: namespace and name

resources:
  requests: {cpu: 100m, memory: 256Mi}  # resource requests

# false: the platform assigns users, as OpenShift does. There it is found out.
podSecurityContext:
  enabled: true  # whether pods name their user

service:
  type: ClusterIP  # type of the client Service
  ports: {client: 2379}  # port of the client Service
  nodePorts: {client: ""}  # empty: Kubernetes chooses
  annotations: {}  # extra annotations

# The Kubernetes network must enforce it. Only members reach the port of peers.
networkPolicy:
  enabled: true  # whether to create NetworkPolicies
  allowExternal: true  # false: only pods with the label NAME-client: "true" reach the port of clients

pdb:
  create: true         # with three members: at most one is evicted at a time

metrics:
  enabled: false       # annotations for a Prometheus that looks for them
  podMonitor:          # needs the Prometheus operator's CRDs
    enabled: false  # whether to create a PodMonitor
    interval: 30s  # scrape interval
    additionalLabels: {}  # extra labels

podAnnotations: {}  # extra pod annotations
podLabels: {}  # extra pod labels
nodeSelector: {}  # labels that a node must have
tolerations: []  # tolerated taints
affinity: {}  # node and pod affinity; members also prefer different nodes
topologySpreadConstraints: []  # spreading over zones or nodes
priorityClassName: ""  # priority class of the pods
