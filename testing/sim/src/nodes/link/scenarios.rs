//! The operator's procedures: a failover with a fail-back, and a migration with a way back.
use super::Simulation;
use super::client::{EXPIRING_TOPIC, Target, error_of};
use super::records::{Log, Record, check_agreement, committed_values};
use super::workload::Producer;
use super::znodes::{self, Written};
use crate::nodes::kafka::{PARTITIONS, TOPIC, create_topic};
use crate::nodes::network::address;
use crate::nodes::node::DATA;
use controller::link::{FailoverReport, LinkRequest, LinkState, PromoteOptions, StartOptions};
use kafka_wire::messages::create_topics::CreatableTopicConfig;
use kafka_wire::{ErrorCode, Request};
use std::path::Path;

/// The cluster that is active at first, and the other one.
const OLD: usize = 0;
const NEW: usize = 1;
const PAUSE_TIMEOUT_MS: u64 = 2_000;

impl Simulation {
    pub(super) fn run_standby(&mut self) -> Result<(), String> {
        self.znode_clusters = &[OLD];
        self.start_source()?;
        self.follow(NEW, StartOptions::default())?;
        self.znode_clusters = &[OLD, NEW];
        if self.hosts.rng.chance(300) {
            self.change(NEW, &LinkRequest::Pause, Some(LinkState::Following))?;
            self.use_clusters(&[OLD])?;
            self.change(NEW, &LinkRequest::Resume, Some(LinkState::Following))?;
        }
        self.begin_faults();
        self.use_clusters(&[OLD])?;
        let (lost_records, lost_znodes) = self.fail_over()?;
        self.start_applications(&[NEW])?;

        self.hosts.repair();
        self.follow(OLD, StartOptions { failback: true, ..StartOptions::default() })?;
        self.znode_clusters = &[OLD, NEW];
        if self.hosts.rng.chance(500) {
            self.change(OLD, &LinkRequest::Forward, Some(LinkState::Forwarding))?;
            self.use_clusters(&[OLD])?;
            self.promote(OLD, true)?;
            self.use_clusters(&[OLD])?;
        } else {
            self.stop_applications()?;
            self.promote(OLD, true)?;
            self.start_applications(&[OLD])?;
        }
        self.until_znodes_are_written()?;
        self.finish(OLD)?;
        self.check_set_aside(lost_records.iter().chain(lost_znodes.iter().map(|it| &it.value)))?;
        let written = self.written.lock().clone();
        let items = self.items(OLD)?;
        if let Some(lost) = written.iter().find(|it| items.get(&it.path) != Some(&it.value)) {
            return Err(format!("the active cluster lacks {lost:?}"));
        }
        znodes::check_order([written, lost_znodes].concat())
    }

    pub(super) fn run_migration(&mut self) -> Result<(), String> {
        self.start_source()?;
        self.follow(NEW, StartOptions { no_tree: true, ..StartOptions::default() })?;
        self.change(NEW, &LinkRequest::Forward, Some(LinkState::Forwarding))?;
        self.use_clusters(&[OLD, NEW])?;
        if self.hosts.rng.chance(300) {
            self.use_clusters(&[OLD])?;
            self.change(NEW, &LinkRequest::Follow, Some(LinkState::Following))?;
            self.require_refused_write(NEW)?;
            self.change(NEW, &LinkRequest::Forward, Some(LinkState::Forwarding))?;
        }
        self.use_clusters(&[NEW])?;
        self.promote(NEW, false)?;
        self.begin_faults();
        self.use_clusters(&[NEW])?;

        self.records.lock().restarts += 1;
        self.change(
            NEW,
            &LinkRequest::Demote { pause_timeout_ms: PAUSE_TIMEOUT_MS, accept_data_loss: false },
            Some(LinkState::Forwarding),
        )?;
        self.records.lock().restarts += 1;
        self.use_clusters(&[OLD, NEW])?;
        self.use_clusters(&[NEW])?;
        let no_write_back = self.hosts.rng.chance(500);
        self.promote(NEW, no_write_back)?;
        self.use_clusters(&[NEW])?;
        if !no_write_back {
            self.stop_applications()?;
            self.check_logs(OLD)?;
        }
        self.finish(NEW)
    }

    fn start_source(&mut self) -> Result<(), String> {
        let (request, version) = create_topic(self.hosts.plan.nodes, self.hosts.plan.settings.durable);
        let mut expiring = request.clone();
        if let Request::CreateTopics(creation) = &mut expiring {
            let topic = &mut creation.topics[0];
            (topic.name, topic.num_partitions) = (EXPIRING_TOPIC.into(), 1);
            topic
                .configs
                .push(CreatableTopicConfig { name: "retention.bytes".into(), value: Some("0".into()) });
        }
        self.create_at_source(&request, version)?;
        self.create_at_source(&expiring, version)?;
        self.start_applications(&[OLD])
    }

    fn create_at_source(&mut self, request: &Request, version: i16) -> Result<(), String> {
        self.until("the topic exists", |simulation| {
            let request = request.clone();
            let response = simulation.with_client(OLD, |mut client| async move {
                client.try_send(Target::Controller, request, version).await
            })?;
            Ok(response.is_some_and(|it| error_of(&it) == ErrorCode::TOPIC_ALREADY_EXISTS))
        })
    }

    /// Starts a link, and waits until every partition and the tree have begun to follow.
    fn follow(&mut self, cluster: usize, options: StartOptions) -> Result<(), String> {
        let servers: Vec<String> =
            self.hosts.nodes_of(1 - cluster).map(|node| address(node).to_string()).collect();
        let no_tree = options.no_tree;
        self.change(
            cluster,
            &LinkRequest::Start(StartOptions {
                source: servers.join(","),
                delete_delay_ms: Some(300),
                ..options
            }),
            Some(LinkState::Following),
        )?;
        self.until("everything is being copied", |simulation| {
            let status = simulation.status(cluster)?.unwrap_or_default();
            let has_topic = status.partitions.iter().any(|it| it.topic == TOPIC);
            Ok(has_topic
                && status.lag_records.is_some_and(|lag| lag < 10)
                && (no_tree || status.tree.is_some_and(|it| it.is_complete)))
        })?;
        self.require_refused_write(cluster)
    }

    fn require_refused_write(&mut self, cluster: usize) -> Result<(), String> {
        self.require_refusal(cluster, Producer { id: 7, ..Producer::default() }, "a standby")
    }

    fn require_refusal(&mut self, cluster: usize, mut producer: Producer, what: &str) -> Result<(), String> {
        let value = self.records.lock().next_value();
        match self
            .with_client(cluster, |mut client| async move { client.produce(&mut producer, 0, value).await })?
        {
            Ok(()) => Err(format!("cluster {cluster} accepted a write despite {what}")),
            Err(_) => Ok(()),
        }
    }

    fn promote(&mut self, cluster: usize, no_write_back: bool) -> Result<(), String> {
        let options = PromoteOptions {
            quiet_ms: 300,
            pause_timeout_ms: PAUSE_TIMEOUT_MS,
            no_write_back,
            ..PromoteOptions::default()
        };
        self.change(cluster, &LinkRequest::Promote(options), Some(LinkState::Promoted))
    }

    /// Cuts the source off, one node after another, and fails over. Returns the acknowledged records and znodes that are lost.
    fn fail_over(&mut self) -> Result<(Vec<String>, Vec<Written>), String> {
        for node in self.hosts.nodes_of(OLD) {
            self.hosts.separate(node, self.hosts.nodes_of(NEW), u64::MAX);
            let ms = self.hosts.rng.below(400);
            self.wait(ms)?;
        }
        self.applications.drain(..).for_each(|task| task.abort());
        self.records.lock().rounds.clear();
        self.znode_clusters = &[NEW];
        let (source, copy, source_items, items) =
            (self.logs(OLD)?, self.logs(NEW)?, self.items(OLD)?, self.items(NEW)?);
        check_agreement(&source, &copy)?;
        if !items.iter().eq(source_items.iter().take(items.len())) {
            return Err("the standby's znodes are not a prefix of the source's".to_owned());
        }
        for node in self.hosts.nodes_of(OLD) {
            self.hosts.kill(node);
            self.hosts.all[node].starts_at_ms = u64::MAX;
        }
        let before = std::mem::take(&mut *self.written.lock());
        self.poll("the dry run succeeds", 100, |it| {
            it.request(NEW, &LinkRequest::Failover { dry_run: true })
        })?;
        self.require_refused_write(NEW)?;
        self.change(NEW, &LinkRequest::Failover { dry_run: false }, Some(LinkState::FailedOver))?;
        let report = self.poll("the failover has a report", 100, |it| {
            Ok(it.status(NEW)?.and_then(|status| status.link.failover))
        })?;
        let lost_records = self.check_failover(&copy, &report)?;
        self.until_znodes_are_written()?;
        let (kept, lost_znodes): (Vec<_>, _) = before
            .into_iter()
            .partition(|it| report.tree.as_ref().is_none_or(|tree| it.zxid < tree.source_offset));
        self.written.lock().extend(kept);
        Ok((lost_records, lost_znodes))
    }

    /// `copy` is what consumers could read before the failover. Returns the lost values.
    fn check_failover(&mut self, copy: &[Log], report: &FailoverReport) -> Result<Vec<String>, String> {
        let logs = self.poll("no transaction is open after the failover", 200, |simulation| {
            let is_ready =
                |(log, copy): (&Log, &Log)| log.is_stable && log.records.len() >= copy.records.len();
            Ok(Some(simulation.logs(NEW)?).filter(|logs| logs.iter().zip(copy).all(is_ready)))
        })?;
        check_agreement(copy, &logs)?;
        for (partition, log) in (0..).zip(&logs) {
            let offset =
                self.with_client(NEW, |mut client| async move { client.committed_offset(partition).await })??;
            if offset > log.records.len() as i64 {
                return Err(format!(
                    "the group would skip offsets {} to {offset} of partition {partition}",
                    log.records.len()
                ));
            }
        }
        let producers = self.records.lock().producers.clone();
        for (name, (id, epoch)) in producers {
            let producer =
                Producer { name: Some(name), id, epoch, is_v2: name == "v2", ..Producer::default() };
            self.require_refusal(NEW, producer, "the fencing of its producer")?;
        }
        let (committed, mut records) = (committed_values(&logs)?, self.records.lock());
        for transaction in &mut records.transactions {
            transaction.is_committed = transaction.values.iter().all(|value| committed.contains(value));
            transaction.may_be_torn =
                report.transactions.iter().any(|it| it.producer_id == transaction.producer && it.may_be_torn);
        }
        let lost = records.known.extract_if(.., |(partition, offset), record| {
            *offset >= copy[*partition].records.len() && logs[*partition].records.get(*offset) != Some(record)
        });
        let lost = lost
            .filter_map(
                |(_, record)| if let Record::Data { value, .. } = record { Some(value) } else { None },
            )
            .collect();
        records
            .check(&logs)
            .map(|()| lost)
            .map_err(|what| format!("after the failover, {what}; the report is {report:?}"))
    }

    fn until_znodes_are_written(&mut self) -> Result<(), String> {
        let before = self.written.lock().len();
        self.until("znodes can be written", |it| Ok(it.written.lock().len() > before + 3))
    }

    /// Checks that the old cluster has kept in files what the fail-back removed.
    fn check_set_aside<'a>(&self, mut values: impl Iterator<Item = &'a String>) -> Result<(), String> {
        let mut content = String::new();
        for host in &self.hosts.all[self.hosts.nodes_of(OLD)] {
            for dir in (0..PARTITIONS).map(|it| format!("{TOPIC}-{it}")).chain(["__znodes-0".to_owned()]) {
                for (path, bytes) in host.medium.lock().list(&Path::new(DATA).join(dir)) {
                    if path.extension().is_some_and(|it| it == "set-aside" || it == "zk") {
                        content += &String::from_utf8_lossy(bytes);
                    }
                }
            }
        }
        values
            .find(|value| !content.contains(*value))
            .map_or(Ok(()), |value| Err(format!("{value} was not set aside")))
    }

    /// Ends the link of the active cluster, and checks the logs of both.
    fn finish(&mut self, active: usize) -> Result<(), String> {
        self.change(active, &LinkRequest::Finalize { accept_data_loss: false }, None)?;
        (self.hosts.faults_until_ms, self.znode_clusters) = (0, &[]);
        self.stop_applications()?;
        if !self.records.lock().has_expired_records {
            return Err("retention has deleted no records".to_owned());
        }
        let (logs, mut other) = (self.check_logs(active)?, self.logs(1 - active)?);
        // The former source ends the transactions that were open at the cut by itself.
        for log in &mut other {
            while log.records.pop_if(|record| matches!(record, Record::Marker { .. })).is_some() {}
        }
        check_agreement(&logs, &other)
    }
}
