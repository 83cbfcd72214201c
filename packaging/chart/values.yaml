image:
  # Where you have pushed what `cargo xtask package image` builds.
  repository: zoolog
  # The chart's appVersion unless it is set.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# How many nodes there are, and how many of them vote: those with the lowest numbers.
replicas: 3
voters: 3

# Keys of zoo.cfg and server.properties, such as `num.partitions: "3"`. They count more than the chart's own.
settings: {}

# What Kafka clients are told. $HOST is the address of the pod, $POD_NAME its name.
advertisedListeners: PLAINTEXT://$HOST:9092

# A Secret whose files are mounted at /etc/zoolog/secrets. The node reads its file zoolog.properties, too, if there is one.
secretName: ""

storage:
  size: 10Gi
  className: ""

clusterDomain: cluster.local
resources: {}
nodeSelector: {}
tolerations: []
podAnnotations: {}
