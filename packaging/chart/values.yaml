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

# Keys of zoo.cfg and server.properties, such as `num.partitions: "3"`. They override the chart's defaults.
settings: {}

# The addresses advertised to Kafka clients. $HOST is the address of the pod, $POD_NAME its name.
advertisedListeners: PLAINTEXT://$HOST:9092

# A Secret whose files are mounted at /etc/zoolog/secrets. If it contains zoolog.properties, the node also loads that file.
secretName: ""

storage:
  size: 10Gi
  className: ""

clusterDomain: cluster.local
resources: {}
nodeSelector: {}
tolerations: []
podAnnotations: {}
