# values.schema.json validates these values. Unknown top-level values cause a warning.
image:
  # The repository to which you pushed the image from `cargo xtask package image`.
  repository: zoolog
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes and of voters. The nodes with the lowest IDs are the voters.
replicas: 3
voters: 3

scaling:
  # How long a stopping pod waits until that is safe for the partitions and the quorum. 0 disables the check.
  safeToStopSeconds: 120
  # Whether lowering `replicas` first drains the pods that are removed, and unregisters them afterwards.
  drain: true
  # The value of `replicas` before a scale-down. Required with `helm template` and Argo CD, which cannot look it up.
  previousReplicas: 0
  # Flags for the `zoolog` commands of these hooks, such as [--command-config, /etc/zoolog/secrets/admin.properties].
  cliArgs: []

upgradeCheck:
  # Whether `helm upgrade` fails while a pod is not ready. Disable it for an upgrade that repairs that pod.
  enabled: true
  # Also runs `zoolog status` with scaling.cliArgs in a pre-upgrade job. Set it after the installation if you use Argo CD,
  # which cannot look up pods.
  job: false

# Keys of zoo.cfg and server.properties, such as `num.partitions: 3`. They override the chart's defaults.
# Nested keys are joined with dots, and lists with commas.
settings: {}

# A file of `zoolog apply`. Each pod applies it before it is ready, and a job does so after each upgrade. Both use scaling.cliArgs.
apply:
  # The text of the file, as from `--set-file apply.file=cluster.yaml`.
  file: ""
  # The files that it refers to, such as schemas, by name.
  files: {}
  sampleRecords: false

# The addresses advertised to Kafka clients. $HOST is the address of the pod, $POD_NAME its name.
advertisedListeners: PLAINTEXT://$HOST:9092

# A Secret whose files are mounted at /etc/zoolog/secrets. If it contains zoolog.properties, the node also loads that file.
secretName: ""

storage:
  size: 10Gi
  className: ""

# Whether placing the pods on different hosts and evenly over zones is `preferred` or `required`.
spread:
  hosts: preferred
  zones: preferred

# The source of broker.rack.
rack:
  # The pod's topology.kubernetes.io/zone label, which Kubernetes 1.35 and later copy from its host.
  fromZone: false
  # One rack for each pod, by ordinal. Takes precedence over fromZone.
  names: []

# The Kafka listener EXTERNAL, with one Service for each broker.
external:
  enabled: false
  # Required: SASL_SSL, SSL, SASL_PLAINTEXT or PLAINTEXT.
  protocol: ""
  # LoadBalancer, NodePort, or ClusterIP behind your own gateway.
  type: LoadBalancer
  # A broker advertises its entry in `hosts`, otherwise POD_NAME.DOMAIN, otherwise (NodePort only) its host's IP address.
  hosts: []
  domain: ""
  port: 9094
  # With NodePort, pod N uses and advertises this port plus N.
  firstNodePort: 31090
  # Local preserves client addresses for ACLs and quotas.
  trafficPolicy: Local
  # The CIDR ranges that may connect. Empty allows all.
  sourceRanges: []
  # $POD_NAME is replaced in the values.
  annotations: {}

# The nodes authenticate on the listener CONTROLLER with SCRAM, unless `settings` secure it in another way.
quorumAuthentication:
  # A Secret with the key `password`. By default the chart generates one. Required with `helm template` and Argo CD.
  secretName: ""
  # accept, send or require. By default, a new cluster requires the password, and each upgrade of an older one advances by a stage.
  stage: ""

networkPolicy:
  enabled: true
  # The peers that may connect to the client ports, including those in `settings`. The default is all pods in the namespace.
  clients: [{podSelector: {}}]
  # The same for port 8080. Include Prometheus.
  http: [{podSelector: {}}]
  # Further ingress rules.
  extraIngress: []

# These two require the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}
  # Fields of the endpoint, such as interval, basicAuth and tlsConfig.
  endpoint: {}
prometheusRule:
  enabled: false
  labels: {}
  # The names of alerts to omit.
  disabled: []

# text or json.
logFormat: text

# If empty, a pod requests 250m CPU and 512Mi memory and has no limits.
resources: {}

# Set the three IDs to null if the platform assigns them, as OpenShift does.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

clusterDomain: cluster.local
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
nodeAffinity: {}
tolerations: []
commonLabels: {}
podLabels: {}
# These apply to the pods of the nodes and of the jobs.
podAnnotations: {}
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
# Annotations that override podAnnotations in the jobs, such as `sidecar.istio.io/inject: "false"`.
jobPodAnnotations: {}
