//! The settings as typed fields, those of the broker grouped by the part of the server that uses them.
//!
//! Each field names its key; its type, default and range are those of the key's row.
use super::bounds::GroupLayers;
use super::layers::Layers;
use super::value::ShareOffsetReset;
use super::zookeeper::ZooCfg;
use security::Secret;

/// Writes a struct of settings: field, type, key. Those of a broker come from its layers, others from the type that is named.
macro_rules! settings {
    ($(#[$meta:meta])* $name:ident { $($fields:tt)* }) => {
        settings! { $(#[$meta])* $name from Layers { $($fields)* } }
    };
    ($(#[$meta:meta])* $name:ident from $source:ty { $($field:ident: $kind:ty = $key:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(#[doc = concat!("`", $key, "`")] pub $field: $kind,)*
        }

        impl $name {
            pub(super) fn read(source: &$source) -> $name {
                $name { $($field: source.get($key),)* }
            }
        }
    };
}

settings! {
    /// Tiered storage. The credentials are left out, so that they cannot be printed by accident.
    RemoteSettings {
        url: Option<String> = "remote.log.storage.url",
        is_read_only: bool = "remote.log.storage.read.only",
        s3_endpoint: Option<String> = "remote.log.storage.s3.endpoint",
        s3_region: Option<String> = "remote.log.storage.s3.region",
        s3_instance_credentials: bool = "remote.log.storage.s3.instance.credentials.enable",
        s3_checksum: String = "remote.log.storage.s3.checksum.algorithm",
        s3_path_style: bool = "remote.log.storage.s3.path.style.access.enable",
        gcs_endpoint: Option<String> = "remote.log.storage.gcs.endpoint",
        gcs_credentials_file: Option<String> = "remote.log.storage.gcs.credentials.file",
        gcs_instance_credentials: bool = "remote.log.storage.gcs.instance.credentials.enable",
        azure_endpoint: Option<String> = "remote.log.storage.azure.endpoint",
        azure_instance_credentials: bool = "remote.log.storage.azure.instance.credentials.enable",
        truststore: Option<String> = "remote.log.storage.ssl.truststore.location",
        idle_timeout_ms: i32 = "remote.log.storage.idle.timeout.ms",
        allows_unencrypted_backups: bool = "remote.backup.unencrypted.allow",
        task_interval_ms: i64 = "remote.log.manager.task.interval.ms",
        roll_ms: i64 = "remote.log.roll.ms",
        backup_interval_ms: i64 = "remote.backup.interval.ms",
        backup_retention_ms: i64 = "remote.backup.retention.ms",
        delete_delay_ms: i64 = "remote.log.delete.delay.ms",
        sweep_interval_ms: i64 = "remote.log.sweep.interval.ms",
        cache_bytes: i64 = "remote.log.reader.cache.bytes",
        copy_bytes_per_second: i64 = "remote.log.manager.copy.max.bytes.per.second",
        fetch_bytes_per_second: i64 = "remote.log.manager.fetch.max.bytes.per.second",
        fetch_max_wait_ms: i32 = "remote.fetch.max.wait.ms",
        list_offsets_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms",
        follower_starts_at_tiered_end: bool = "follower.fetch.last.tiered.offset.enable",
    }
}

settings! {
    SchemaRegistrySettings {
        listeners: Vec<String> = "schema.registry.listeners",
        url: Option<String> = "schema.registry.url",
        group_id: String = "schema.registry.group.id",
        max_bytes: i64 = "schema.registry.max.bytes",
        parser_max_bytes: i64 = "schema.registry.parser.max.bytes",
    }
}

settings! {
    /// Connections, sockets and requests of the Kafka front end.
    NetworkSettings {
        socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes",
        socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes",
        socket_request_max_bytes: i32 = "socket.request.max.bytes",
        socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
        max_connections: i32 = "max.connections",
        max_connections_per_ip: i32 = "max.connections.per.ip",
        max_connection_creation_rate: i32 = "max.connection.creation.rate",
        connections_max_idle_ms: i64 = "connections.max.idle.ms",
        connections_max_reauth_ms: i64 = "connections.max.reauth.ms",
        failed_authentication_delay_ms: i32 = "connection.failed.authentication.delay.ms",
        queued_max_requests: i32 = "queued.max.requests",
        queued_max_request_bytes: i64 = "queued.max.request.bytes",
        request_timeout_ms: i32 = "request.timeout.ms",
        network_threads: i32 = "num.network.threads",
        io_threads: i32 = "num.io.threads",
        background_threads: i32 = "background.threads",
        fetch_max_bytes: i32 = "fetch.max.bytes",
        fetch_session_slots_max: i32 = "max.incremental.fetch.session.cache.slots",
        request_partitions_max: i32 = "max.request.partition.size.limit",
        telemetry_max_bytes: i32 = "telemetry.max.bytes",
    }
}

settings! {
    /// Creation and deletion of topics.
    TopicSettings {
        auto_create_enable: bool = "auto.create.topics.enable",
        delete_enable: bool = "delete.topic.enable",
        partitions: i32 = "num.partitions",
        replication_factor: i32 = "default.replication.factor",
    }
}

settings! {
    /// Log management for the whole broker. Per-topic settings are in `TopicConfig`.
    LogSettings {
        retention_check_interval_ms: i64 = "log.retention.check.interval.ms",
        flush_scheduler_interval_ms: i64 = "log.flush.scheduler.interval.ms",
        flush_offset_checkpoint_interval_ms: i32 = "log.flush.offset.checkpoint.interval.ms",
        flush_start_offset_checkpoint_interval_ms: i32 = "log.flush.start.offset.checkpoint.interval.ms",
        initial_task_delay_ms: i64 = "log.initial.task.delay.ms",
        recovery_threads_per_data_dir: i32 = "num.recovery.threads.per.data.dir",
        dir_failure_timeout_ms: i64 = "log.dir.failure.timeout.ms",
        dir_reserved_bytes: i64 = "log.dir.reserved.bytes",
        dir_ballast_bytes: i64 = "log.dir.ballast.bytes",
        scrub_bytes_per_second: i64 = "log.scrub.bytes.per.second",
        scrub_interval_ms: i64 = "log.scrub.interval.ms",
        set_aside_retention_bytes: i64 = "log.set.aside.retention.bytes",
        set_aside_retention_ms: i64 = "log.set.aside.retention.ms",
        cleaner_enable: bool = "log.cleaner.enable",
        cleaner_threads: i32 = "log.cleaner.threads",
        cleaner_backoff_ms: i64 = "log.cleaner.backoff.ms",
        cleaner_dedupe_buffer_bytes: i64 = "log.cleaner.dedupe.buffer.size",
        cleaner_io_buffer_bytes: i32 = "log.cleaner.io.buffer.size",
        cleaner_io_buffer_load_factor: f64 = "log.cleaner.io.buffer.load.factor",
        cleaner_io_bytes_per_second_max: f64 = "log.cleaner.io.max.bytes.per.second",
    }
}

settings! {
    /// Drains and automatic balancing.
    BalancerSettings {
        enable: bool = "balancer.enable",
        disk_threshold_percent: i32 = "balancer.disk.threshold.percent",
        interval_ms: i32 = "balancer.interval.ms",
        max_moves_per_node: i32 = "balancer.max.moves.per.node",
        node_timeout_ms: i64 = "balancer.node.timeout.ms",
        throttle_bytes_per_second: i64 = "balancer.throttle.bytes.per.second",
    }
}

settings! {
    /// Replication between brokers.
    ReplicationSettings {
        lag_time_max_ms: i64 = "replica.lag.time.max.ms",
        fetchers: i32 = "num.replica.fetchers",
        fetch_max_bytes: i32 = "replica.fetch.max.bytes",
        fetch_min_bytes: i32 = "replica.fetch.min.bytes",
        pipelines_fetches: bool = "replica.fetch.pipelining.enable",
        fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
        fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms",
        fetch_backoff_ms: i32 = "replica.fetch.backoff.ms",
        socket_timeout_ms: i32 = "replica.socket.timeout.ms",
        socket_receive_buffer_bytes: i32 = "replica.socket.receive.buffer.bytes",
        high_watermark_checkpoint_interval_ms: i64 = "replica.high.watermark.checkpoint.interval.ms",
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable",
        leader_imbalance_check_interval_seconds: i64 = "leader.imbalance.check.interval.seconds",
        leader_imbalance_per_broker_percentage: i32 = "leader.imbalance.per.broker.percentage",
        controlled_shutdown_enable: bool = "controlled.shutdown.enable",
        leader_throttled_bytes_per_second: i64 = "leader.replication.throttled.rate",
        follower_throttled_bytes_per_second: i64 = "follower.replication.throttled.rate",
        alter_log_dirs_bytes_per_second: i64 = "replica.alter.log.dirs.io.max.bytes.per.second",
    }
}

settings! {
    /// Groups of all kinds. What single groups can set is in `GroupConfig`.
    GroupSettings {
        rebalance_protocols: Vec<String> = "group.coordinator.rebalance.protocols",
        initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms",
        min_session_timeout_ms: i32 = "group.min.session.timeout.ms",
        max_session_timeout_ms: i32 = "group.max.session.timeout.ms",
        max_size: i32 = "group.max.size",
        append_linger_ms: i32 = "group.coordinator.append.linger.ms",
        consumer_assignors: Vec<String> = "group.consumer.assignors",
        consumer_regex_refresh_interval_ms: i32 = "group.consumer.regex.refresh.interval.ms",
        consumer_max_size: i32 = "group.consumer.max.size",
        consumer_migration_policy: String = "group.consumer.migration.policy",
        streams_max_size: i32 = "group.streams.max.size",
    }
}

settings! {
    /// The effective settings of one group, of whichever kind it is.
    GroupConfig from GroupLayers<'_> {
        consumer_assignment_interval_ms: i32 = "consumer.assignment.interval.ms",
        consumer_heartbeat_interval_ms: i32 = "consumer.heartbeat.interval.ms",
        consumer_session_timeout_ms: i32 = "consumer.session.timeout.ms",
        share_assignment_interval_ms: i32 = "share.assignment.interval.ms",
        share_auto_offset_reset: ShareOffsetReset = "share.auto.offset.reset",
        share_delivery_count_limit: i32 = "share.delivery.count.limit",
        share_heartbeat_interval_ms: i32 = "share.heartbeat.interval.ms",
        share_isolation_level: String = "share.isolation.level",
        share_partition_max_record_locks: i32 = "share.partition.max.record.locks",
        share_record_lock_duration_ms: i32 = "share.record.lock.duration.ms",
        share_renew_acknowledge_enable: bool = "share.renew.acknowledge.enable",
        share_session_timeout_ms: i32 = "share.session.timeout.ms",
        streams_assignment_interval_ms: i32 = "streams.assignment.interval.ms",
        streams_heartbeat_interval_ms: i32 = "streams.heartbeat.interval.ms",
        streams_initial_rebalance_delay_ms: i32 = "streams.initial.rebalance.delay.ms",
        streams_num_standby_replicas: i32 = "streams.num.standby.replicas",
        streams_session_timeout_ms: i32 = "streams.session.timeout.ms",
    }
}

settings! {
    /// Committed offsets and the topic that they live in.
    OffsetsSettings {
        topic_partitions: i32 = "offsets.topic.num.partitions",
        topic_replication_factor: i16 = "offsets.topic.replication.factor",
        topic_segment_bytes: i32 = "offsets.topic.segment.bytes",
        topic_compression_codec: i32 = "offsets.topic.compression.codec",
        retention_minutes: i32 = "offsets.retention.minutes",
        retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
        metadata_max_bytes: i32 = "offset.metadata.max.bytes",
        commit_timeout_ms: i32 = "offsets.commit.timeout.ms",
        load_buffer_bytes: i32 = "offsets.load.buffer.size",
    }
}

settings! {
    /// Producer ids, transactions and the topic that their state lives in.
    TransactionSettings {
        topic_partitions: i32 = "transaction.state.log.num.partitions",
        topic_replication_factor: i16 = "transaction.state.log.replication.factor",
        topic_min_insync_replicas: i32 = "transaction.state.log.min.isr",
        topic_segment_bytes: i32 = "transaction.state.log.segment.bytes",
        load_buffer_bytes: i32 = "transaction.state.log.load.buffer.size",
        max_timeout_ms: i32 = "transaction.max.timeout.ms",
        transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms",
        abort_timed_out_interval_ms: i32 = "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        remove_expired_interval_ms: i32 = "transaction.remove.expired.transaction.cleanup.interval.ms",
        partition_verification_enable: bool = "transaction.partition.verification.enable",
        hanging_check_enable: bool = "transaction.hanging.check.enable",
        add_partitions_retry_backoff_max_ms: i32 = "add.partitions.to.txn.retry.backoff.max.ms",
        producer_id_expiration_ms: i32 = "producer.id.expiration.ms",
        producer_id_expiration_check_interval_ms: i32 = "producer.id.expiration.check.interval.ms",
    }
}

settings! {
    /// Share groups and the topic that their state lives in. What single groups can set is in `GroupConfig`.
    ShareSettings {
        max_size: i32 = "group.share.max.size",
        sessions_max: i32 = "group.share.max.share.sessions",
        initialize_retry_ms: i32 = "group.share.initialize.retry.interval.ms",
        updates_per_snapshot: i32 = "share.coordinator.snapshot.update.records.per.snapshot",
        cold_snapshot_interval_ms: i32 = "share.coordinator.cold.partition.snapshot.interval.ms",
        prune_interval_ms: i32 = "share.coordinator.state.topic.prune.interval.ms",
        write_timeout_ms: i32 = "share.coordinator.write.timeout.ms",
        topic_partitions: i32 = "share.coordinator.state.topic.num.partitions",
        topic_replication_factor: i16 = "share.coordinator.state.topic.replication.factor",
        topic_min_insync_replicas: i16 = "share.coordinator.state.topic.min.isr",
        topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes",
        topic_compression_codec: i32 = "share.coordinator.state.topic.compression.codec",
    }
}

settings! {
    /// The quorum and its snapshots.
    QuorumSettings {
        election_timeout_ms: i32 = "controller.quorum.election.timeout.ms",
        election_backoff_max_ms: i32 = "controller.quorum.election.backoff.max.ms",
        fetch_timeout_ms: i32 = "controller.quorum.fetch.timeout.ms",
        request_timeout_ms: i32 = "controller.quorum.request.timeout.ms",
        retry_backoff_ms: i32 = "controller.quorum.retry.backoff.ms",
        append_linger_ms: i32 = "controller.quorum.append.linger.ms",
        fetch_max_bytes: i32 = "controller.quorum.fetch.max.bytes",
        fetch_snapshot_max_bytes: i32 = "controller.quorum.fetch.snapshot.max.bytes",
        snapshot_max_new_record_bytes: i64 = "metadata.log.max.record.bytes.between.snapshots",
        snapshot_max_interval_ms: i64 = "metadata.log.max.snapshot.interval.ms",
        segment_bytes: i32 = "metadata.log.segment.bytes",
        segment_ms: i64 = "metadata.log.segment.ms",
        retention_bytes: i64 = "metadata.max.retention.bytes",
        retention_ms: i64 = "metadata.max.retention.ms",
        max_idle_interval_ms: i32 = "metadata.max.idle.interval.ms",
        broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms",
    }
}

settings! {
    /// The measurement windows of client quotas.
    QuotaSettings {
        windows: i32 = "quota.window.num",
        window_seconds: i32 = "quota.window.size.seconds",
        mutation_windows: i32 = "controller.quota.window.num",
        mutation_window_seconds: i32 = "controller.quota.window.size.seconds",
    }
}

settings! {
    /// The broker's own ZooKeeper session.
    ZooKeeperSettings {
        connect: Option<String> = "zookeeper.connect",
        session_timeout_ms: i32 = "broker.session.timeout.ms",
    }
}

settings! {
    /// A ZooKeeper server. Times are in the unit of the key.
    ServerSettings from ZooCfg {
        client_port: i32 = "clientPort",
        client_port_address: Option<String> = "clientPortAddress",
        client_port_listen_backlog: i32 = "clientPortListenBacklog",
        four_letter_commands: String = "4lw.commands.whitelist",
        admin_enabled: bool = "admin.enableServer",
        admin_address: String = "admin.serverAddress",
        admin_port: i32 = "admin.serverPort",
        admin_commands: String = "admin.commandURL",
        admin_idle_ms: i32 = "admin.idleTimeout",
        admin_restores: bool = "admin.restore.enabled",
        admin_snapshots: bool = "admin.snapshot.enabled",
        admin_interval_ms: i64 = "admin.rateLimiterIntervalInMS",
        admin_forces_https: bool = "admin.forceHttps",
        admin_trusts_localhost: bool = "admin.localhost.trusted",
        admin_unifies_ports: bool = "admin.portUnification",
        admin_needs_certificates: bool = "admin.needClientAuth",
        console_enabled: bool = "admin.console.enabled",
        console_hosts: Option<Vec<String>> = "admin.console.hosts",
        oidc_allowed_groups: Option<Vec<String>> = "admin.console.oidc.allowed.groups",
        oidc_client_id: Option<String> = "admin.console.oidc.client.id",
        oidc_client_secret: Option<Secret> = "admin.console.oidc.client.secret",
        oidc_groups_claim: String = "admin.console.oidc.groups.claim",
        oidc_issuer: Option<String> = "admin.console.oidc.issuer",
        oidc_scopes: Vec<String> = "admin.console.oidc.scopes",
        oidc_truststore_location: Option<String> = "admin.console.oidc.truststore.location",
        oidc_username_claim: String = "admin.console.oidc.username.claim",
        oidc_username_prefix: Option<String> = "admin.console.oidc.username.prefix",
        metrics_provider: String = "metricsProvider.className",
        metrics_address: String = "metricsProvider.httpHost",
        metrics_port: i32 = "metricsProvider.httpPort",
        max_client_cnxns: i32 = "maxClientCnxns",
        max_cnxns: i32 = "maxCnxns",
        global_outstanding_limit: i32 = "globalOutstandingLimit",
        jute_max_buffer: i32 = "jute.maxbuffer",
        sessionless_timeout_ms: i32 = "nio.sessionlessCnxnTimeout",
        digest_enabled: bool = "DigestAuthenticationProvider.enabled",
        super_digest: Option<String> = "DigestAuthenticationProvider.superDigest",
        secure_client_port: Option<i32> = "secureClientPort",
        secure_client_port_address: Option<String> = "secureClientPortAddress",
        unifies_ports: bool = "client.portUnification",
        tls_client_auth: String = "ssl.clientAuth",
        tls_protocols: Option<Vec<String>> = "ssl.enabledProtocols",
        tls_cipher_suites: Option<Vec<String>> = "ssl.ciphersuites",
        key_store: Option<String> = "ssl.keyStore.location",
        key_store_password: Option<Secret> = "ssl.keyStore.password",
        key_store_password_file: Option<String> = "ssl.keyStore.passwordPath",
        trust_store: Option<String> = "ssl.trustStore.location",
        trust_store_password: Option<Secret> = "ssl.trustStore.password",
        trust_store_password_file: Option<String> = "ssl.trustStore.passwordPath",
        quorum_tls: bool = "sslQuorum",
        quorum_unifies_port: bool = "portUnification",
        quorum_client_auth: String = "ssl.quorum.clientAuth",
        quorum_checks_names: bool = "ssl.quorum.hostnameVerification",
        quorum_protocols: Option<Vec<String>> = "ssl.quorum.enabledProtocols",
        quorum_cipher_suites: Option<Vec<String>> = "ssl.quorum.ciphersuites",
        quorum_key_store: Option<String> = "ssl.quorum.keyStore.location",
        quorum_key_store_password: Option<Secret> = "ssl.quorum.keyStore.password",
        quorum_key_store_password_file: Option<String> = "ssl.quorum.keyStore.passwordPath",
        quorum_trust_store: Option<String> = "ssl.quorum.trustStore.location",
        quorum_trust_store_password: Option<Secret> = "ssl.quorum.trustStore.password",
        quorum_trust_store_password_file: Option<String> = "ssl.quorum.trustStore.passwordPath",
        quorum_logins: bool = "quorum.auth.enableSasl",
        quorum_requires_login: bool = "quorum.auth.serverRequireSasl",
        quorum_learner_requires_login: bool = "quorum.auth.learnerRequireSasl",
        quorum_server_section: String = "quorum.auth.server.saslLoginContext",
        quorum_learner_section: String = "quorum.auth.learner.saslLoginContext",
        kerberos_rules: String = "security.auth_to_local",
        kerberos_removes_host: bool = "kerberos.removeHostFromPrincipal",
        kerberos_removes_realm: bool = "kerberos.removeRealmFromPrincipal",
        audits: bool = "audit.enable",
        namespace_metrics: bool = "metrics.perNamespace.enabled",
        jaas_file: Option<String> = "java.security.auth.login.config",
        ensemble_names: Option<Vec<String>> = "ensembleAuthName",
        sasl_super_password: Option<Secret> = "SASLAuthenticationProvider.superPassword",
        fsync_warning_ms: i64 = "fsync.warningthresholdms",
        jaas_section: String = "sasl.serverconfig",
        keeps_failed_logins: bool = "allowSaslFailedClients",
        enforces_schemes: bool = "enforce.auth.enabled",
        enforced_schemes: Option<Vec<String>> = "enforce.auth.schemes",
        requires_sasl: bool = "sessionRequireClientSASLAuth",
        x509_super_user: Option<String> = "X509AuthenticationProvider.superUser",
        data_dir: Option<String> = "dataDir",
        data_log_dir: Option<String> = "dataLogDir",
        creates_dirs: bool = "datadir.autocreate",
        makes_trees: bool = "db.autocreate",
        tick_ms: i32 = "tickTime",
        session_timeout_min_ms: i32 = "minSessionTimeout",
        session_timeout_max_ms: i32 = "maxSessionTimeout",
        local_sessions: bool = "localSessionsEnabled",
        upgrades_local_sessions: bool = "localSessionsUpgradingEnabled",
        snapshot_every: i32 = "snapCount",
        snapshot_size_limit_kb: i64 = "snapSizeLimitInKb",
        snapshots_kept: i32 = "autopurge.snapRetainCount",
        container_check_ms: i32 = "znode.container.checkIntervalMs",
        containers_per_minute: i32 = "znode.container.maxPerMinute",
        enforce_quota: bool = "enforceQuota",
        extended_types: bool = "extendedTypesEnabled",
        skip_acl: String = "skipACL",
        read_only_mode: bool = "readonlymode.enabled",
        unused_container_ms: i64 = "znode.container.maxNeverUsedIntervalMs",
        connection_tokens: i32 = "connection_throttle_tokens",
        connection_fill_ms: i32 = "connection_throttle_fill_time",
        connection_fill_count: i32 = "connection_throttle_fill_count",
        connection_freeze_ms: i32 = "connection_throttle_freeze_time",
        connection_drop_increase: f64 = "connection_throttle_drop_increase",
        connection_drop_decrease: f64 = "connection_throttle_drop_decrease",
        connection_decrease_ratio: f64 = "connection_throttle_decrease_ratio",
        connection_weights: bool = "connection_throttle_weight_enabled",
        new_session_weight: i32 = "connection_throttle_global_session_weight",
        local_session_weight: i32 = "connection_throttle_local_session_weight",
        renewed_session_weight: i32 = "connection_throttle_renew_session_weight",
        request_throttle_max: i32 = "request_throttle_max_requests",
        request_throttle_stall_ms: i32 = "request_throttle_stall_time",
        throttled_op_wait_ms: i32 = "throttled_op_wait_time",
        peer_type: String = "peerType",
        listens_on_all: bool = "quorumListenOnAllIPs",
        standalone: bool = "standaloneEnabled",
        by_reconfig: bool = "reconfigEnabled",
        bootstraps_with_majority: bool = "bootstrapWithMajority",
        peer_bind_attempts: i32 = "electionPortBindRetry",
        init_limit: Option<i32> = "initLimit",
        sync_limit: Option<i32> = "syncLimit",
    }
}
