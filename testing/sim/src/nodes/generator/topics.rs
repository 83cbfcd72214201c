//! The applications that create, change and delete topics.
//!
//! Invariant: the model allows a deletion before its request is sent, and requires a change only after its response.
use super::client::{Client, Failure, LATEST, Target};
use super::model::{Incarnation, Partition, Topic};
use super::steps::TopicName;
use kafka_wire::messages::create_partitions::CreatePartitionsTopic;
use kafka_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kafka_wire::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use kafka_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use kafka_wire::{ErrorCode, Request, Response};
use std::collections::{BTreeMap, BTreeSet};

const TIMEOUT_MS: i32 = 2_000;
/// `retention.ms` of [`TopicName::Expiring`].
const RETENTION_MS: u64 = 6_000;
/// The resource type of a topic's configuration.
pub(super) const TOPIC_RESOURCE: i8 = 2;

impl Topic {
    pub(super) fn new(name: TopicName, partitions: usize, now_ms: u64) -> Topic {
        let pair = |it: CreatableTopicConfig| (it.name.to_string(), it.value.unwrap_or_default().to_string());
        Topic {
            name,
            partitions: vec![Partition::default(); partitions],
            retention_ms: (name == TopicName::Expiring).then_some(RETENTION_MS),
            has_deleted_records: false,
            local_retention: None,
            settings: configs(name, false).into_iter().map(pair).collect(),
            uncompacted_from: None,
            changed_ms: now_ms,
            is_uncertain: false,
            may_be_absent: false,
            was_seen_deleted: false,
            rewound_groups: BTreeSet::new(),
            reached_in_strays: BTreeMap::new(),
        }
    }
}

fn configs(name: TopicName, has_small_segments: bool) -> Vec<CreatableTopicConfig> {
    let retention_ms = if name == TopicName::Expiring { RETENTION_MS.to_string() } else { "-1".to_owned() };
    let mut pairs = vec![("retention.ms", retention_ms.as_str())];
    pairs.extend(has_small_segments.then_some(("internal.segment.bytes", "1024")));
    pairs.extend_from_slice(match name {
        TopicName::Compacted => &[
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "1000"),
            ("max.compaction.lag.ms", "500"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ],
        TopicName::Tiered => &[("remote.storage.enable", "true")],
        TopicName::Stamped => &[("message.timestamp.type", "LogAppendTime")],
        TopicName::Invoices => &[("message.timestamp.before.max.ms", "86400000")],
        TopicName::Orders | TopicName::Expiring => &[],
    });
    let config =
        |(name, value): (&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    pairs.into_iter().map(config).collect()
}

impl Client {
    /// Sends a request after which it may be unknown whether a topic exists, or which partitions and records it has.
    async fn change(
        &mut self,
        incarnation: Incarnation,
        target: Target,
        request: Request,
        version: i16,
    ) -> Result<Response, Failure> {
        let before = self.unknown_outcomes;
        let result = self.send(target, request, version).await;
        self.model.borrow_mut().topic(incarnation).is_uncertain |= self.unknown_outcomes > before;
        result
    }

    pub(super) async fn create_topic(
        &mut self,
        name: TopicName,
        partitions: usize,
        has_small_segments: bool,
        takes_default_factor: bool,
    ) -> Result<(), Failure> {
        let incarnation = self.model.borrow_mut().next_id();
        self.model
            .borrow_mut()
            .history
            .topics
            .insert(incarnation, Topic::new(name, partitions, self.now_ms()));
        let topic = CreatableTopic {
            name: name.as_str().into(),
            num_partitions: partitions as i32,
            replication_factor: if takes_default_factor { -1 } else { self.nodes.len().min(3) as i16 },
            configs: configs(name, has_small_segments),
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
        let result = self.change(incarnation, Target::Controller, request.into(), 7).await;
        let mut model = self.model.borrow_mut();
        if let Ok(Response::CreateTopics(response)) = &result {
            model.topic_ids.insert(response.topics[0].topic_id, incarnation);
        }
        // An attempt that failed with NOT_CONTROLLER can have taken effect, as in Apache Kafka. It may have been the last attempt, or
        // the last one that reached a node.
        let may_exist = result.as_ref().is_err_and(|it| {
            matches!(it.code, None | Some(ErrorCode::TOPIC_ALREADY_EXISTS | ErrorCode::NOT_CONTROLLER))
        });
        let topic = model.topic(incarnation);
        topic.is_uncertain |= may_exist;
        topic.may_be_absent = topic.is_uncertain && result.is_err();
        if result.is_ok() || topic.is_uncertain {
            model.history.current.insert(name, incarnation);
        }
        result.map(drop)
    }

    pub(super) async fn delete_topic(&mut self, incarnation: Incarnation) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name;
        self.model
            .borrow_mut()
            .topic(incarnation)
            .partitions
            .iter_mut()
            .for_each(Partition::forget_group_commands);
        let topic_names = vec![name.as_str().into()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() };
        let result = self.change(incarnation, Target::Controller, request.into(), 5).await;
        let mut model = self.model.borrow_mut();
        let topic = model.topic(incarnation);
        topic.changed_ms = self.now_ms();
        topic.is_uncertain |= result.is_err();
        topic.may_be_absent = topic.is_uncertain;
        // Only an earlier attempt is in doubt if the last one was acknowledged.
        topic.was_seen_deleted |= topic.is_uncertain && result.is_ok();
        if !topic.is_uncertain {
            model.history.current.remove(&name);
        }
        result.map(drop)
    }

    pub(super) async fn grow_topic(&mut self, incarnation: Incarnation, count: usize) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name.as_str().into();
        let topics = vec![CreatePartitionsTopic { name, count: count as i32, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
        let result = self.change(incarnation, Target::Controller, request.into(), 3).await;
        match result {
            Ok(_) => _ = self.model.borrow_mut().partition(incarnation, count - 1),
            Err(_) => self.model.borrow_mut().topic(incarnation).is_uncertain = true,
        }
        result.map(drop)
    }

    /// Deletes the records below a percentage of each partition's end offset.
    pub(super) async fn delete_records(
        &mut self,
        (incarnation, partitions): (Incarnation, usize),
        percent: i64,
    ) -> Result<(), Failure> {
        let name = self.model.borrow_mut().topic(incarnation).name.as_str();
        for index in 0..partitions {
            let offset = self.list_offset(name, index, LATEST).await? * percent / 100;
            {
                let mut model = self.model.borrow_mut();
                model.topic(incarnation).has_deleted_records = true;
                let deleted_below = &mut model.partition(incarnation, index).deleted_below;
                *deleted_below = offset.max(*deleted_below);
                let highest = model.highest_deletions.entry((incarnation, index)).or_default();
                *highest = offset.max(*highest);
            }
            let partitions = vec![DeleteRecordsPartition { partition_index: index as i32, offset }];
            let topics = vec![DeleteRecordsTopic { name: name.into(), partitions }];
            let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS };
            self.change(incarnation, Target::Leader(name, index), request.into(), 2).await?;
            let mut model = self.model.borrow_mut();
            let start_min = &mut model.partition(incarnation, index).start_min;
            *start_min = offset.max(*start_min);
        }
        Ok(())
    }

    pub(super) async fn set_retention(&mut self, incarnation: Incarnation, ms: u64) -> Result<(), Failure> {
        {
            let mut model = self.model.borrow_mut();
            let retention_ms = &mut model.topic(incarnation).retention_ms;
            *retention_ms = Some(retention_ms.map_or(ms, |shortest| shortest.min(ms)));
        }
        self.configure(incarnation, "retention.ms", ms).await
    }

    pub(super) async fn set_local_retention(
        &mut self,
        incarnation: Incarnation,
        ms: u64,
    ) -> Result<(), Failure> {
        let result = self.configure(incarnation, "local.retention.ms", ms).await;
        let mut model = self.model.borrow_mut();
        let retention = &mut model.topic(incarnation).local_retention;
        let (longest_ms, since_ms) = retention.unwrap_or((ms, self.now_ms()));
        *retention = result.is_ok().then_some((longest_ms.max(ms), since_ms));
        result
    }

    pub(super) async fn configure(
        &mut self,
        incarnation: Incarnation,
        key: &str,
        value: impl ToString,
    ) -> Result<(), Failure> {
        let resource_name = self.model.borrow_mut().topic(incarnation).name.as_str().into();
        let configs = vec![AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.to_string().into()),
        }];
        let resources = vec![AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name, configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let result = self.change(incarnation, Target::Controller, request.into(), 1).await;
        let mut model = self.model.borrow_mut();
        let topic = model.topic(incarnation);
        topic.changed_ms = self.now_ms();
        topic.settings.remove(key);
        topic.settings.extend(result.is_ok().then(|| (key.to_owned(), value.to_string())));
        result.map(drop)
    }
}
