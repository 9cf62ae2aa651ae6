image:
  repository: failoverd   # where you have pushed it
  tag: ""                 # default: the chart's appVersion
  pullSecrets: []

# To begin with: two health URLs, watched in mode alert-only.
watch:
  primary: ""
  backup: ""
# Your configuration: --set-file config=failoverd.toml. A change is taken without a restart.
# The chart sets daemon.state, daemon.socket and metrics.listen itself.
config: ""
# What `failoverd rbac --document=REGION` prints for this cluster: --set-file rbac=rbac.yaml
rbac: ""

# Secrets that are mounted as /etc/failoverd-secrets/SECRET/KEY, for { file = "…" } and for the `kubeconfig` of another cluster.
secrets: []
# As in a container, for { env = "…" }.
env: []
envFrom: []
# As in a pod and its container.
podAnnotations: {}
extraVolumes: []
extraVolumeMounts: []

# The region of this cluster, as the services name it. Without it, a service that runs here still counts as protected.
region: ""

# 1: one daemon. 3: three members, each on another node. It cannot be changed later.
members: 1
etcd:
  # HOST:PORT of an etcd that you run; its login goes into `config`. Without it, each member's pod runs etcd.
  endpoints: []
# A Secret with ca.pem and ca.key from `failoverd certs init`, for the members' certificates.
# Default: the chart makes one. Required for three members if you render without a cluster, as Argo CD does.
caSecret: ""

# Run the witness of this name in [witnesses], in place of a daemon. Name its certificate in `secrets` and [vantage_tls].
witness: ""

# Ports that are reached from outside of the release, such as {switches: 9465}. A witness has {votes: 7946} by itself.
ports: {}
# Ports that stay off that Service, which may be public, such as {console: 9798}. They are on the Service RELEASE-pods.
internalPorts: {}
service:
  type: ClusterIP
  annotations: {}
serviceAccount:
  annotations: {}         # on EKS: eks.amazonaws.com/role-arn
# Made if the cluster has the Prometheus Operator.
serviceMonitor:
  enabled: true
  labels: {}
networkPolicy: true

# A block volume. NFS and EFS are refused.
storage:
  size: 4Gi
  className: ""
userId: 65532             # null: the cluster chooses
# No limit on the CPU: throttling in an outage is a stall.
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {memory: 512Mi}
priorityClassName: ""
nodeSelector: {}
tolerations: []
