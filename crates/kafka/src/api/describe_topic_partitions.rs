//! DescribeTopicPartitions: topics and their partitions, with pagination (KIP-966).
use super::metadata::{NO_LEADER, leader_error, leaders, offline};
use super::{Call, operations};
use crate::errors::code;
use controller::admin::validate_topic_name;
use controller::view::{ClusterView, TopicView};
use kafka_wire::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequestCursor, DescribeTopicPartitionsResponseCursor,
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_wire::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::BTreeSet;

pub(super) async fn handle(
    call: &Call<'_>,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let view = call.view();
    let configured = view.broker_config.network.request_partitions_max;
    let limit = request.response_partition_limit.min(configured).max(1).unsigned_abs() as usize;
    let wants_all = request.topics.is_empty();
    let start = request.cursor.as_ref().map_or("", |cursor| cursor.topic_name.as_str());
    let permissions = call.permissions();
    let is_shown = |name: &&str| {
        *name >= start && permissions.without_denial_log().on_topic(AclOperation::Describe, name)
    };
    let wanted: BTreeSet<&str> = match wants_all {
        true => view.topics.keys().map(|name| &**name).filter(is_shown).collect(),
        false => {
            request.topics.iter().map(|topic| topic.name.as_str()).filter(|name| *name >= start).collect()
        }
    };
    if let Some(cursor) = &request.cursor
        && !is_valid(cursor, wants_all, &wanted)
    {
        let topics = request.topics.iter().map(|topic| refused(&topic.name, ErrorCode::INVALID_REQUEST));
        return DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() };
    }
    let mut page = Page { call, view: &view, wants_all, left: limit, topics: Vec::new(), next: None };
    for name in wanted {
        let first = match &request.cursor {
            Some(cursor) if cursor.topic_name == *name => cursor.partition_index,
            _ => 0,
        };
        if !wants_all && !permissions.on_topic(AclOperation::Describe, name) {
            page.topics.push(refused(name, ErrorCode::TOPIC_AUTHORIZATION_FAILED));
            continue;
        }
        match view.topic(name) {
            Some(topic) => page.add(topic, first),
            None if !call.frontend.node.broker.has_lease() => {
                page.topics.push(refused(name, ErrorCode::LEADER_NOT_AVAILABLE))
            }
            None => page.topics.push(refused(name, unknown(name))),
        }
        if page.next.is_some() {
            break;
        }
    }
    DescribeTopicPartitionsResponse { topics: page.topics, next_cursor: page.next, ..Default::default() }
}

/// A cursor must have a non-negative partition index and refer to a requested topic.
fn is_valid(cursor: &DescribeTopicPartitionsRequestCursor, wants_all: bool, wanted: &BTreeSet<&str>) -> bool {
    cursor.partition_index >= 0 && (wants_all || wanted.contains(&*cursor.topic_name))
}

/// A response under construction.
struct Page<'a> {
    call: &'a Call<'a>,
    view: &'a ClusterView,
    /// Whether the request lists no topics, which means all topics.
    wants_all: bool,
    /// How many partitions still fit.
    left: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    /// Where the next page begins, once this one is full.
    next: Option<DescribeTopicPartitionsResponseCursor>,
}

impl Page<'_> {
    fn add(&mut self, topic: &TopicView, first: i32) {
        let cursor = |partition_index| DescribeTopicPartitionsResponseCursor {
            topic_name: Str::from(&*topic.name),
            partition_index,
        };
        if self.left == 0 {
            self.next = Some(cursor(first));
            return;
        }
        let all = leaders(self.call, self.view, topic).filter(|(index, ..)| *index >= first);
        let partitions: Vec<_> = all
            .take(self.left)
            .map(|(partition_index, partition, (leader_id, leader_epoch))| {
                let error_code =
                    leader_error(self.call, self.view, (&topic.name, partition_index), leader_id);
                let evidence = &partition.evidence;
                // As in Kafka, the second list has the former members that may have lost records.
                let (elr, last_known_elr): (Vec<i32>, Vec<i32>) =
                    evidence.elr.iter().copied().partition(|id| evidence.is_eligible(*id));
                DescribeTopicPartitionsResponsePartition {
                    error_code,
                    partition_index,
                    leader_id: if error_code.is_error() { NO_LEADER } else { leader_id },
                    leader_epoch,
                    replica_nodes: partition.replicas.clone(),
                    isr_nodes: partition.isr.clone(),
                    eligible_leader_replicas: Some(elr),
                    last_known_elr: Some(last_known_elr),
                    offline_replicas: offline(self.call, self.view, &partition),
                }
            })
            .collect();
        self.left -= partitions.len();
        let end = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let shown = partitions.last().map_or(first, |last| last.partition_index + 1);
        if shown < end {
            self.next = Some(cursor(shown));
        }
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(Str::from(&*topic.name)),
            topic_id: topic.id,
            is_internal: topic.is_internal(self.wants_all),
            partitions,
            topic_authorized_operations: operations::on_topic(&self.call.permissions(), true, &topic.name),
            ..Default::default()
        });
    }
}

fn unknown(name: &str) -> ErrorCode {
    match validate_topic_name(name) {
        Ok(()) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Err(error) => code(&error),
    }
}

fn refused(name: &str, error_code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic { error_code, name: Some(Str::from(name)), ..Default::default() }
}
