# Prometheus for a Zoolog cluster: scrapes /metrics of every node and sets the labels that existing dashboards require.
#
# List your nodes under `targets`. The labels are those of Confluent's dashboards (job, env), Grafana Labs' (kafka_cluster) and Strimzi's (namespace,
# strimzi_io_cluster, kubernetes_pod_name).
global:
  scrape_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # All jobs scrape the same nodes, under the job names that ZooKeeper and Kafka dashboards expect.
  - job_name: kafka-broker
    static_configs: &nodes
      - targets: ["localhost:8080"]
        labels:
          env: production
          kafka_cluster: zoolog
          namespace: zoolog
          strimzi_io_cluster: zoolog
    relabel_configs: &pods
      - source_labels: [__address__]
        regex: "([^:]+)(:.*)?"
        target_label: kubernetes_pod_name
  - job_name: kafka-controller
    static_configs: *nodes
    relabel_configs: *pods
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: "kafka_controller_.*|process_.*|up"
        action: keep
  - job_name: zookeeper
    static_configs: *nodes
    relabel_configs: *pods
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: "kafka_.*"
        action: drop
