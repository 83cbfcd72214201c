//! The topics whose replication factor or settings let one failure destroy acknowledged records, and the commands that fix them.
use crate::{Finding, Severity, cause};
use serde::{Deserialize, Serialize};

/// The most topics that a finding names.
const NAMES_MAX: usize = 10;

/// The first names of a set of topics, and its size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicSample {
    pub names: Vec<String>,
    pub count: usize,
}

impl TopicSample {
    /// Counts a topic.
    pub fn add(&mut self, name: &str) {
        self.names.extend((self.count < NAMES_MAX).then(|| name.to_owned()));
        self.count += 1;
    }
}

/// The topics that are less durable than the defaults would make them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Durability {
    /// The number of brokers that can hold replicas.
    pub brokers: usize,
    /// Topics with a partition that has one replica, in a cluster with several brokers.
    pub single_replica: TopicSample,
    /// Topics with three or more replicas and `min.insync.replicas=1`.
    pub single_ack: TopicSample,
    /// Topics that acknowledge records before they are fsynced.
    pub unflushed: TopicSample,
}

impl Durability {
    /// One finding for each kind. They leave the cluster healthy, because the user may have chosen these settings.
    pub fn findings(&self) -> Vec<Finding> {
        let kinds = [
            (
                cause::TOPICS_UNREPLICATED,
                &self.single_replica,
                "the loss of one disk destroys topics with one replica",
                format!("run `zoolog topic set TOPIC --replicas {}`", self.brokers.min(3)),
            ),
            (
                cause::TOPICS_MIN_ISR_ONE,
                &self.single_ack,
                "while replicas are out of sync, the loss of one disk destroys records of topics with min.insync.replicas=1",
                "run `zoolog topic set TOPIC min.insync.replicas=2`".to_owned(),
            ),
            (
                cause::TOPICS_UNFLUSHED,
                &self.unflushed,
                "a power loss destroys recent records of topics that defer their fsyncs",
                "run `zoolog topic set TOPIC --unset flush.messages,flush.ms`, and remove log.flush.interval.messages and \
                 log.flush.interval.ms from the brokers"
                    .to_owned(),
            ),
        ];
        let findings = kinds.into_iter().filter(|it| it.1.count > 0).map(|(cause, topics, risk, advice)| {
            let omitted = topics.count.saturating_sub(topics.names.len());
            let more = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
            let summary = format!("{risk}: {}{more}", topics.names.join(", "));
            Finding::new(cause, Severity::Notice, summary).advise(advice)
        });
        findings.collect()
    }
}
