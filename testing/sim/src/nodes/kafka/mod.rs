//! The Kafka workload: consumers, and idempotent and transactional producers with acks=all, which send encoded frames to the real
//! Kafka front end; and the invariants that their results are checked against.
mod agent;
mod checker;
mod committer;
mod consumer;
mod member;
mod prober;
mod producer;
mod share_consumer;
mod shares;
mod tally;
mod transactions;
mod transactor;

pub(super) use agent::{Agent, FIRST_CLIENT, create as create_topic, topic_config};
pub(super) use checker::check;
pub(super) use prober::{PROBER, Prober};
pub(super) use share_consumer::{
    ACCEPT, RELEASE, configuration as share_configuration, mutate_acknowledgements,
};
pub(super) use tally::Tally;

/// The topic of the workload.
pub(super) const TOPIC: &str = "sim";
/// How many partitions it has.
pub(super) const PARTITIONS: i32 = 2;
/// How many members the share group has.
const SHARERS: usize = 2;
