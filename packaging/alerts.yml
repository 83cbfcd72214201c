# Prometheus alert rules for one Zoolog cluster, with the job names of prometheus.yml. Adjust the thresholds to your workload.
# An alert with the label `cause` reports a finding that `zoolog status` and the console show under the same name.
groups:
  - name: zoolog
    rules:
      - alert: ZoologNodeDown
        expr: up{job="kafka-broker"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Prometheus cannot scrape {{ $labels.instance }}."}
      - alert: ZoologBrokerDown
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="node_down"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.node_id }} is down. Start it, or remove it with zoolog node remove."}
      - alert: ZoologNodeUnresponsive
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="node_unresponsive"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.node_id }} is unresponsive. Check its host and the network, and restart it if its process is frozen."}
      - alert: ZoologNodeDisconnected
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="node_disconnected"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.node_id }} runs, but does not fetch from the quorum leader. Check its log and the network."}
      - alert: ZoologBrokerFenced
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="broker_fenced"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.node_id }} runs, but its broker is not registered. Check its log."}
      - alert: ZoologAdvertisedAddressWrong
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="advertised_address_wrong"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Several nodes advertise the same address, so clients reach only one of them. Correct advertised.listeners."}
      - alert: ZoologNodeProblem
        expr: zoolog_node_problems{job="kafka-broker",kind!~"log_directory_failed|replica_corrupt|link_.*|sql_job_.*"} > 0
        for: 5m
        labels: {severity: warning, cause: "{{ $labels.kind }}"}
        annotations: {summary: "{{ $labels.instance }} reports {{ $labels.kind }}. zoolog status prints the details and the next step."}
      # A single node without a leader is cut off from the others, which report it as unresponsive or disconnected.
      - alert: ZoologNoQuorum
        expr: min by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="no_quorum"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster has no quorum. Leave the running nodes running; zoolog status names the voters to start."}
      - alert: ZoologNoActiveController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount{job="kafka-broker"}) or vector(0)) != 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster does not have exactly one controller. It may have lost its quorum."}
      - alert: ZoologOfflinePartitions
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="partitions_offline"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Partitions have no leader. zoolog status names them and the cause."}
      - alert: ZoologUnderMinIsr
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="partitions_under_min_isr"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Partitions reject writes with acks=all. zoolog status names the cause."}
      # The first operand covers a new series that starts above 0.
      - alert: ZoologUncleanLeaderElection
        expr: ((kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"} unless kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"} offset 15m) or increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"}[15m])) > 0
        labels: {severity: critical}
        annotations: {summary: "Acknowledged records may be lost. The log of {{ $labels.instance }} names the partitions."}
      - alert: ZoologOfflineLogDirectory
        expr: zoolog_health_finding{job="kafka-broker",cause="log_directory_failed"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A log directory of node {{ $labels.node_id }} has failed. zoolog status names it."}
      - alert: ZoologDiskFull
        expr: zoolog_health_finding{job="kafka-broker",cause="disk_full"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The disk of node {{ $labels.node_id }} is full, and producers are rejected. Delete data or enlarge the disk."}
      - alert: ZoologDiskSpaceLow
        expr: zoolog_health_finding{job="kafka-broker",cause="disk_space_low"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Less than 10% of a disk of node {{ $labels.node_id }} is left for producers."}
      - alert: ZoologDiskUnresponsive
        expr: zoolog_metrics_incomplete{job="kafka-broker"} > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Metrics that need disk access time out on {{ $labels.instance }}."}
      - alert: ZoologUploadStalled
        expr: zoolog_health_finding{job="kafka-broker",cause="uploads_stalled"} > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.node_id }} cannot upload to tiered storage, so its disk fills up. Check the bucket."}
      - alert: ZoologCertificateExpiring
        expr: zoolog_certificate_expiry_timestamp_seconds{job="kafka-broker"} - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The certificate {{ $labels.subject }} in {{ $labels.setting }} of {{ $labels.instance }} expires within 14 days, or has expired."}
      - alert: ZoologCorruptReplicas
        expr: zoolog_health_finding{job="kafka-broker",cause="replica_corrupt"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Replicas on node {{ $labels.node_id }} are corrupt and not repaired. zoolog status names them."}
      - alert: ZoologUnderReplicatedPartitions
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="partitions_under_replicated"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Partitions have a replica outside the ISR. zoolog status names them and the cause."}
      - alert: ZoologVoterOutOfSync
        expr: max by (cause, node_id, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="voter_missing"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Voter {{ $labels.node_id }} is missing. Do not stop another voter until it is back."}
      - alert: ZoologFrequentElections
        expr: increase(looking_count{job="zookeeper"}[15m]) > 3
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} repeatedly loses its quorum leader."}
      - alert: ZoologBackupStale
        expr: zoolog_backup_age_seconds{job="kafka-broker"} - 2 * zoolog_backup_interval_seconds{job="kafka-broker"} > 600
        labels: {severity: warning}
        annotations: {summary: "The backup of {{ $labels.instance }} to the bucket is more than 10 minutes overdue."}
      - alert: ZoologSlowFsync
        expr: rate(fsynctime_sum{job="zookeeper"}[5m]) / rate(fsynctime_count{job="zookeeper"}[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The mean fsync of the znode log on {{ $labels.instance }} takes more than 100 ms."}
      - alert: ZoologOpenFilesNearLimit
        expr: process_open_fds{job="kafka-broker"} / process_max_fds{job="kafka-broker"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} uses more than 90% of its open file limit."}
      - alert: ZoologConsumerLag
        expr: sum by (consumergroup, topic) (kafka_consumergroup_lag{job="kafka-broker"}) > 100000
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Group {{ $labels.consumergroup }} is {{ $value }} records behind on {{ $labels.topic }}."}
      - alert: ZoologSqlJobFailed
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="sql_job_failed"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "An SQL job has failed or has no worker, so its output is stale. zoolog status names it."}
      - alert: ZoologSqlJobLagging
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="sql_job_lagging"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "An SQL job is more than its max_lag behind its input. zoolog status names it."}
      - alert: ZoologLinkFailing
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_failing"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster link has an error, such as an unreachable source. Run zoolog link status."}
      - alert: ZoologLinkLag
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_lag"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster link is more than a minute behind. Run zoolog link status."}
      - alert: ZoologLinkStopped
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_stopped"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster link has stopped copying a partition or the znodes. zoolog link status gives the reason."}
      - alert: ZoologLinkTopicHeld
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_topic_held"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A linked topic is held until an operator releases it. zoolog link status gives the reason."}
      - alert: ZoologLinkStrayWrite
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_stray_write"}) > 0
        labels: {severity: critical}
        annotations: {summary: "A client has written to the old cluster after the promotion. Move it to this cluster."}
      - alert: ZoologLinkWayBackLost
        expr: max by (cause, namespace, job) (zoolog_health_finding{job="kafka-broker",cause="link_write_back_lost"}) > 0
        labels: {severity: critical}
        annotations: {summary: "Records can no longer be written back to the old cluster, so the link cannot be demoted."}
