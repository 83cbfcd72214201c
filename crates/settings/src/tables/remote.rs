//! Broker keys of tiered storage (KIP-405).
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { REMOTE, Kafka, Always, Nothing(BUILT_IN_TIERING);
    "remote.fetch.max.wait.ms", Int, Some("500"), AtLeast(1), ClusterWide,
        "How long a fetch waits for data from the remote store, in milliseconds.",
        Acts;
    "remote.list.offsets.request.timeout.ms", Long, Some("30000"), AtLeast(1), ClusterWide,
        "How long a ListOffsets request waits for the remote store, in milliseconds.",
        Acts;
    "remote.log.index.file.cache.total.size.bytes", Long, Some("1073741824"), AtLeast(1), ClusterWide,
        "How many bytes of local disk cache the indexes of remote segments may take.";
    "remote.log.manager.copier.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide,
        "How many threads copy segments to the remote store.";
    "remote.log.manager.copy.max.bytes.per.second", Long, Some("9223372036854775807"),
        AtLeast(1), ClusterWide,
        "The maximum upload rate to the remote store, in bytes per second.",
        Acts;
    "remote.log.manager.copy.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for the remote copy quota.";
    "remote.log.manager.copy.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of the copy quota, in seconds.";
    "remote.log.manager.expiration.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide,
        "How many threads remove expired remote segments.";
    "remote.log.manager.fetch.max.bytes.per.second", Long, Some("9223372036854775807"),
        AtLeast(1), ClusterWide,
        "The maximum read rate from the remote store, in bytes per second.",
        Acts;
    "remote.log.manager.fetch.quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "The number of samples retained for the remote fetch quota.";
    "remote.log.manager.fetch.quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of each sample of the fetch quota, in seconds.";
    "remote.log.manager.follower.thread.pool.size", Int, Some("2"), AtLeast(1), ClusterWide,
        "How many threads build followers' state from the remote store.";
    "remote.log.manager.task.interval.ms", Long, Some("30000"), AtLeast(1), ReadOnly,
        "How often the copying and expiring of remote segments runs, in milliseconds.",
        Acts;
    "remote.log.manager.thread.pool.size", Int, Some("2"), AtLeast(1), ReadOnly,
        "The older, single size for all thread pools of tiered storage.";
    "remote.log.metadata.custom.metadata.max.bytes", Int, Some("128"), AtLeast(0), ReadOnly,
        "The most bytes that a remote store plug-in may attach to a segment's metadata.";
    "remote.log.metadata.manager.class.name", String, Some("org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
        NonEmptyText, ReadOnly,
        "The class that keeps the metadata of remote segments.";
    "remote.log.metadata.manager.class.path", String, None, Any, ReadOnly,
        "Where the class of remote.log.metadata.manager.class.name is loaded from.";
    "remote.log.metadata.manager.impl.prefix", String, Some("rlmm.config."), NonEmptyText, ReadOnly,
        "The prefix of settings that are passed to the remote metadata plug-in.";
    "remote.log.metadata.manager.listener.name", String, None, NonEmptyText, ReadOnly,
        "The listener over which the remote metadata plug-in connects to the cluster.";
    "remote.log.reader.max.pending.tasks", Int, Some("100"), AtLeast(1), ReadOnly,
        "The maximum number of queued remote reads.";
    "remote.log.reader.threads", Int, Some("10"), AtLeast(1), ClusterWide,
        "How many threads read from the remote store.";
    "remote.log.storage.manager.class.name", String, None, NonEmptyText, ReadOnly,
        "The class that stores and reads remote segments.";
    "remote.log.storage.manager.class.path", String, None, Any, ReadOnly,
        "Where the class of remote.log.storage.manager.class.name is loaded from.";
    "remote.log.storage.manager.impl.prefix", String, Some("rsm.config."), NonEmptyText, ReadOnly,
        "The prefix of settings that are passed to the remote storage plug-in.";
    "remote.log.storage.system.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether tiered storage is available on this broker. Setting remote.log.storage.url implies it.",
        Acts;
}

server_rows! { REMOTE_INTERNAL, Kafka, WhenSet, Nothing(BUILT_IN_TIERING);
    "remote.log.index.file.cache.ttl.ms", Long, Some("900000"), AtLeast(-1), ReadOnly,
        "How long an unused remote index stays in the local cache, in milliseconds; -1 sets no limit.";
    "remote.log.manager.task.retry.backoff.max.ms", Long, Some("30000"), AtLeast(1), ReadOnly,
        "The maximum retry backoff for remote operations, in milliseconds.";
    "remote.log.manager.task.retry.backoff.ms", Long, Some("500"), AtLeast(1), ReadOnly,
        "The initial retry backoff for remote operations, in milliseconds.";
    "remote.log.manager.task.retry.jitter", Double, Some("0.2"), BetweenReal(0.0, 0.5), ReadOnly,
        "The jitter applied to the retry backoff for remote operations.";
}

server_rows! { BUCKET, Zoolog, WhenSet, Acts;
    "remote.backup.encryption.key.file", String, None, Any, ReadOnly,
        "A file with keys of 32 bytes in Base64, one per line. The first encrypts this node's backups, and a restore \
         uses any of them.";
    "remote.backup.interval.ms", Long, Some("60000"), AtLeast(0), ReadOnly,
        "How often znodes, groups and schemas are backed up to the bucket, in milliseconds; 0 disables backups. They \
         contain all znodes, including credentials.";
    "remote.backup.retention.ms", Long, Some("86400000"), AtLeast(0), ReadOnly,
        "How long a backup is kept after a newer full backup has replaced it, in milliseconds.";
    "remote.backup.unencrypted.allow", Boolean, Some("false"), Any, ClusterWide,
        "Whether a node without remote.backup.encryption.key.file writes backups that contain credentials or \
         restricted znodes, or although the cluster has encrypted ones.";
    "remote.log.delete.delay.ms", Long, Some("900000"), AtLeast(0), ReadOnly,
        "How long the objects of deleted records stay in the bucket, in milliseconds.";
    "remote.log.reader.cache.bytes", Long, Some("268435456"), AtLeast(1), ReadOnly,
        "The memory for records and indexes that are read from the bucket, in bytes.";
    "remote.log.roll.ms", Long, Some("3600000"), AtLeast(1), ReadOnly,
        "The age at which the active segment of a tiered topic is closed for upload, in milliseconds.";
    "remote.log.storage.azure.account.key", Password, None, Any, ReadOnly,
        "The access key of the storage account. It overrides the credentials in the environment.";
    "remote.log.storage.azure.account.name", String, None, Any, ReadOnly,
        "The storage account of an `az://` URL. It overrides `AZURE_STORAGE_ACCOUNT_NAME`.";
    "remote.log.storage.azure.endpoint", String, None, Any, ReadOnly,
        "The URL of the account's Blob service, if it is not in Azure's public cloud. It overrides `AZURE_STORAGE_ENDPOINT`.";
    "remote.log.storage.azure.instance.credentials.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether a node without other credentials uses the managed identity of its Azure instance.";
    "remote.log.storage.azure.sas.token", Password, None, Any, ReadOnly,
        "A shared access signature for the container. It overrides the credentials in the environment.";
    "remote.log.storage.gcs.credentials.file", String, None, Any, ReadOnly,
        "The JSON key file of a service account, for a `gs://` URL. It overrides `GOOGLE_APPLICATION_CREDENTIALS`.";
    "remote.log.storage.gcs.endpoint", String, None, Any, ReadOnly,
        "The URL of a private or regional endpoint of Google Cloud Storage.";
    "remote.log.storage.gcs.instance.credentials.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether a node without a key file uses the gcloud login of its user, or else the service account of its instance.";
    "remote.log.storage.idle.timeout.ms", Int, Some("30000"), AtLeast(100), ReadOnly,
        "How long a request to the bucket may make no progress, in milliseconds. Its duration is not limited. It \
         overrides `AWS_TIMEOUT`.";
    "remote.log.storage.read.only", Boolean, Some("false"), Any, ReadOnly,
        "Whether this node only reads from the bucket: it uploads, backs up and deletes nothing. Set it on every node \
         of a copy of a cluster, such as a staging system.";
    "remote.log.storage.s3.access.key.id", Password, None, Any, ReadOnly,
        "The access key ID. It overrides the credentials in the environment.";
    "remote.log.storage.s3.checksum.algorithm", String, Some("SHA256"),
        OneOfIgnoringCase(&["SHA256", "CRC64NVME", "NONE"]), ReadOnly,
        "The checksum that is sent with uploads. Object Lock requires one. If this key is not set and the server \
         rejects checksums, uploads continue without them.";
    "remote.log.storage.s3.endpoint", String, None, Any, ReadOnly,
        "The URL of an S3-compatible server. It overrides `AWS_ENDPOINT_URL`.";
    "remote.log.storage.s3.instance.credentials.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether a node without other credentials requests them from the instance metadata service.";
    "remote.log.storage.s3.path.style.access.enable", Boolean, Some("true"), Any, ReadOnly,
        "Whether requests name the bucket in the path. If false, they name it in the host (virtual-hosted addressing).";
    "remote.log.storage.s3.region", String, None, Any, ReadOnly,
        "The region of the bucket. It overrides `AWS_REGION`.";
    "remote.log.storage.s3.secret.access.key", Password, None, Any, ReadOnly,
        "The secret of the access key.";
    "remote.log.storage.ssl.truststore.location", String, None, Any, ReadOnly,
        "A PEM file with the CA certificates of the bucket's endpoint, which are trusted in addition to the system's.";
    "remote.log.storage.url", String, None, Any, ReadOnly,
        "The bucket for tiered storage and backups: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, \
         `az://CONTAINER/PREFIX`, or `file:///PATH` for a directory that all nodes share.";
    "remote.log.sweep.interval.ms", Long, Some("86400000"), AtLeast(1), ReadOnly,
        "How often the bucket is searched for objects of failed uploads, and their minimum age, in milliseconds.";
}
