//! Broker keys of the quorum.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { QUORUM, Kafka, Always, Acts;
    "controller.quorum.append.linger.ms", Int, Some("25"), AtLeast(0), ReadOnly,
        "How long the quorum's leader batches appends before it writes them, in milliseconds.",
        Nothing("writes are grouped without a delay");
    "controller.quorum.auto.join.enable", Boolean, Some("false"), Any, ReadOnly,
        "Whether a controller joins the voters automatically.";
    "controller.quorum.bootstrap.servers", List, Some(""), QuorumServers, ReadOnly,
        "The nodes used to discover the quorum, as host:port.";
    "controller.quorum.election.backoff.max.ms", Int, Some("1000"), AtLeast(0), ReadOnly,
        "The longest wait between two elections that ended without a leader, in milliseconds.";
    "controller.quorum.election.timeout.ms", Int, Some("1000"), AtLeast(0), ReadOnly,
        "How long a node waits without contact with the quorum's leader before it starts an election, \
         in milliseconds.";
    "controller.quorum.fetch.max.bytes", Int, Some("1048576"), AtLeast(1), ReadOnly,
        "The maximum size of a metadata log fetch between quorum members, in bytes.";
    "controller.quorum.fetch.snapshot.max.bytes", Int, Some("1048576"), AtLeast(1), ReadOnly,
        "The maximum size of a snapshot fetch between quorum members, in bytes.";
    "controller.quorum.fetch.timeout.ms", Int, Some("2000"), AtLeast(0), ReadOnly,
        "How long a follower goes without a successful fetch before it becomes a candidate, and how long \
         a leader goes without fetches of a majority before it steps down, in milliseconds.";
    "controller.quorum.request.timeout.ms", Int, Some("2000"), AtLeast(0), ReadOnly,
        "The timeout for quorum requests, in milliseconds.";
    "controller.quorum.retry.backoff.ms", Int, Some("20"), AtLeast(0), ReadOnly,
        "The backoff before retrying a failed quorum request, in milliseconds.";
    "controller.quorum.voters", List, Some(""), QuorumVoters, ReadOnly,
        "The voters of the quorum, as id@host:port. Equivalent to server.N in zoo.cfg.";
    "metadata.log.dir", String, None, Any, ReadOnly,
        "The directory of the metadata log. Defaults to the first directory in log.dirs.";
    "metadata.log.max.record.bytes.between.snapshots", Long, Some("20971520"), AtLeast(1), ReadOnly,
        "How many bytes of new metadata records trigger a snapshot.",
        Differs("It applies only if it is set; otherwise snapSizeLimitInKb does. If both are set, the smaller one applies.");
    "metadata.log.max.snapshot.interval.ms", Long, Some("3600000"), AtLeast(0), ReadOnly,
        "The longest time between snapshots while there are new metadata records, in milliseconds; 0 \
         turns the timer off.",
        Nothing(SNAPSHOTS);
    "metadata.log.segment.bytes", Int, Some("1073741824"), AtLeast(8388608), ReadOnly,
        "The size at which a segment of the metadata log is rolled, in bytes.";
    "metadata.log.segment.ms", Long, Some("604800000"), Any, ReadOnly,
        "The age at which a segment of the metadata log is rolled, in milliseconds.",
        Nothing("segments of __znodes roll by size only; use metadata.log.segment.bytes");
    "metadata.max.idle.interval.ms", Int, Some("500"), AtLeast(0), ReadOnly,
        "How often an idle active controller appends an empty record so that followers can tell it is \
         alive, in milliseconds; 0 turns that off.",
        Nothing("an idle leader writes nothing; fetch responses show that it is alive");
    "metadata.max.retention.bytes", Long, Some("104857600"), Any, ReadOnly,
        "The size limit of the znode history before the oldest regular snapshot, in bytes; -1 for no limit.",
        Differs("Unless it is set, the limit is a tenth of the file system, at most 10 GiB.");
    "metadata.max.retention.ms", Long, Some("604800000"), Any, ReadOnly,
        "How long the znode history is kept, in milliseconds; -1 for no limit.";
}

server_rows! { QUORUM_INTERNAL, Kafka, WhenSet, Acts;
    "internal.metadata.delete.delay.millis", Long, Some("60000"), Any, ReadOnly,
        "How long a removed file of the metadata log stays on disk, in milliseconds. Meant for tests.",
        Nothing(FOR_DEVELOPERS);
    "internal.metadata.log.segment.bytes", Int, None, Any, ReadOnly,
        "Overrides metadata.log.segment.bytes without its lower bound, in bytes. Meant for tests.",
        Nothing(FOR_DEVELOPERS);
    "internal.metadata.max.batch.size.in.bytes", Int, Some("8388608"), Any, ReadOnly,
        "The largest batch of metadata records, in bytes. Meant for tests.",
        Nothing(FOR_DEVELOPERS);
}
