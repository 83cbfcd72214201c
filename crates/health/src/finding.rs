//! One result of a diagnosis, and the names of the causes.
use serde::Serialize;
use std::fmt;

/// The stable names of causes. The kind of a problem that a node reports about itself is a cause too.
pub mod cause {
    macro_rules! causes {
        ($($(#[$doc:meta])* $name:ident $text:literal)+) => {
            $($(#[$doc])* pub const $name: &str = $text;)+
            /// All of these causes. Each has a time series even while it is absent, so that alert rules can be verified.
            pub const ALL: &[&str] = &[$($name),+];
        };
    }

    causes! {
        /// No majority of the voters has a leader.
        NO_QUORUM "no_quorum"
        /// The client cannot query a server.
        UNREACHABLE "unreachable"
        /// An advertised address does not lead to the node that advertises it.
        ADVERTISED_ADDRESS_WRONG "advertised_address_wrong"
        /// The advertised addresses work only for some clients.
        ADVERTISED_ADDRESS_LIMITED "advertised_address_limited"
        /// A node's process is not running.
        NODE_DOWN "node_down"
        /// Requests to a node time out.
        NODE_UNRESPONSIVE "node_unresponsive"
        /// A node runs, but does not replicate from the quorum leader.
        NODE_DISCONNECTED "node_disconnected"
        /// A node does not serve clients yet.
        NODE_NOT_READY "node_not_ready"
        /// A node cannot use a log directory.
        LOG_DIRECTORY_FAILED "log_directory_failed"
        /// A replica awaits repair.
        REPLICA_CORRUPT "replica_corrupt"
        /// A node rejects producers for lack of space.
        DISK_FULL "disk_full"
        /// A node runs, but its broker is not registered.
        BROKER_FENCED "broker_fenced"
        /// A node that should vote cannot.
        VOTER_MISSING "voter_missing"
        /// No broker is the controller.
        NO_CONTROLLER "no_controller"
        /// A running node has replicas outside the ISR.
        REPLICAS_OUT_OF_SYNC "replicas_out_of_sync"
        /// Partitions have no leader.
        PARTITIONS_OFFLINE "partitions_offline"
        /// Partitions reject writes with `acks=all`.
        PARTITIONS_UNDER_MIN_ISR "partitions_under_min_isr"
        /// Partitions have a replica outside the ISR.
        PARTITIONS_UNDER_REPLICATED "partitions_under_replicated"
        /// Topics have one replica, although the cluster has several brokers.
        TOPICS_UNREPLICATED "topics_unreplicated"
        /// Topics with three or more replicas acknowledge records that only one has.
        TOPICS_MIN_ISR_ONE "topics_min_isr_one"
        /// Topics acknowledge records before they are fsynced.
        TOPICS_UNFLUSHED "topics_unflushed"
        /// Segments do not reach tiered storage.
        UPLOADS_STALLED "uploads_stalled"
        /// Less than a tenth of a disk is left for producers.
        DISK_SPACE_LOW "disk_space_low"
        /// Reassignments are filling new replicas.
        REPLICAS_MOVING "replicas_moving"
        /// An operator has put a node into maintenance.
        NODE_MAINTENANCE "node_maintenance"
        /// An operator has started to drain a node. The drain may be complete.
        NODE_DRAINING "node_draining"
        /// The cluster is a read-only copy of another.
        LINK_READ_ONLY "link_read_only"
        /// The cluster link is paused.
        LINK_PAUSED "link_paused"
        /// The cluster link has an error, such as an unreachable source.
        LINK_FAILING "link_failing"
        /// The copy of a cluster link is far behind.
        LINK_LAG "link_lag"
        /// A linked partition, or the copy of the znodes, has stopped.
        LINK_STOPPED "link_stopped"
        /// A linked topic waits for an operator.
        LINK_TOPIC_HELD "link_topic_held"
        /// A client has written to the source after the promotion.
        LINK_STRAY_WRITE "link_stray_write"
        /// Records can no longer be written back to the source.
        LINK_WRITE_BACK_LOST "link_write_back_lost"
        /// An SQL job has failed, or has no worker.
        SQL_JOB_FAILED "sql_job_failed"
        /// An SQL job is further behind than its `max_lag`.
        SQL_JOB_LAGGING "sql_job_lagging"
    }
}

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Something has failed.
    Error,
    /// Redundancy is reduced.
    Warning,
    /// The cluster is healthy, but needs attention soon.
    Notice,
}

/// Something that is wrong with a cluster. It is displayed as one line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A name from [`cause`], or the kind of a node's own problem.
    pub cause: String,
    /// How urgent it is.
    pub severity: Severity,
    /// The affected node, if it concerns one.
    pub node: Option<i32>,
    /// What is wrong.
    pub summary: String,
    /// The next step; `None` if the summary contains it.
    pub advice: Option<String>,
    /// Whether it only repeats that a node has failed. It is then in JSON and in the metrics, but is not displayed.
    pub implied: bool,
}

impl Finding {
    pub(crate) fn new(cause: &str, severity: Severity, summary: impl Into<String>) -> Finding {
        let (cause, summary) = (cause.to_owned(), summary.into());
        Finding { cause, severity, node: None, summary, advice: None, implied: false }
    }

    pub(crate) fn on(self, node: i32) -> Finding {
        Finding { node: Some(node), ..self }
    }

    pub(crate) fn advise(self, advice: impl Into<String>) -> Finding {
        Finding { advice: Some(advice.into()), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)?;
        self.advice.iter().try_for_each(|advice| write!(f, "; {advice}"))
    }
}

/// Whether a cluster with these findings is healthy.
pub fn is_healthy(findings: &[Finding]) -> bool {
    findings.iter().all(|finding| finding.severity == Severity::Notice)
}

/// A count with its noun, such as `1 record` or `2 records`.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// The first names of a list for a message, and the number of the others.
pub fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(10).map(|it| it.to_string()).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
