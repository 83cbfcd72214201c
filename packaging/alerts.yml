# Prometheus alert rules for one Zoolog cluster, with the job names of prometheus.yml. Adjust the thresholds to your workload.
groups:
  - name: zoolog
    rules:
      - alert: ZoologNodeDown
        expr: up{job="kafka-broker"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Prometheus cannot scrape {{ $labels.instance }}."}
      - alert: ZoologBrokerDown
        expr: kafka_controller_kafkacontroller_fencedbrokercount{job="kafka-broker"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} brokers are down. Start them, or remove them with zoolog node remove."}
      - alert: ZoologNoQuorum
        expr: zoolog_quorum_has_leader{job="kafka-broker"} == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot reach a majority of the voters."}
      - alert: ZoologNoActiveController
        expr: (sum(kafka_controller_kafkacontroller_activecontrollercount{job="kafka-broker"}) or vector(0)) != 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The cluster does not have exactly one controller. It may have lost its quorum."}
      - alert: ZoologOfflinePartitions
        expr: kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka-broker"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions have no leader."}
      - alert: ZoologUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount{job="kafka-broker"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} partitions on {{ $labels.instance }} reject writes with acks=all."}
      # The first operand covers a new series that starts above 0.
      - alert: ZoologUncleanLeaderElection
        expr: ((kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"} unless kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"} offset 15m) or increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka-broker"}[15m])) > 0
        labels: {severity: critical}
        annotations: {summary: "Acknowledged records may be lost. The log of {{ $labels.instance }} names the partitions."}
      - alert: ZoologOfflineLogDirectory
        expr: kafka_log_logmanager_offlinelogdirectorycount{job="kafka-broker"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A log directory of {{ $labels.instance }} has failed."}
      - alert: ZoologDiskFull
        expr: zoolog_disk_full{job="kafka-broker"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A disk of {{ $labels.instance }} is full, and producers are rejected."}
      - alert: ZoologDiskSpaceLow
        expr: (zoolog_disk_free_bytes{job="kafka-broker"} - zoolog_disk_reserved_bytes{job="kafka-broker"}) / zoolog_disk_size_bytes{job="kafka-broker"} < 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Less than 10% of {{ $labels.directory }} on {{ $labels.instance }} is left for producers."}
      - alert: ZoologDiskUnresponsive
        expr: zoolog_metrics_incomplete{job="kafka-broker"} > 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Metrics that need disk access time out on {{ $labels.instance }}."}
      - alert: ZoologUploadStalled
        expr: zoolog_remote_stalled_partitions{job="kafka-broker"} > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions on {{ $labels.instance }} cannot upload to tiered storage, so their local size grows."}
      - alert: ZoologCertificateExpiring
        expr: zoolog_certificate_expiry_timestamp_seconds{job="kafka-broker"} - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The certificate {{ $labels.subject }} in {{ $labels.setting }} of {{ $labels.instance }} expires within 14 days, or has expired."}
      - alert: ZoologCorruptReplicas
        expr: zoolog_corrupt_replicas{job="kafka-broker"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} replicas on {{ $labels.instance }} are corrupt and not repaired."}
      - alert: ZoologUnderReplicatedPartitions
        expr: kafka_server_replicamanager_underreplicatedpartitions{job="kafka-broker"} > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} partitions on {{ $labels.instance }} have a replica outside the ISR."}
      - alert: ZoologVoterOutOfSync
        expr: zoolog_quorum_replica_in_sync{job="zookeeper",role="voter"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Voter {{ $labels.node_id }} is not in sync with the quorum leader."}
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
