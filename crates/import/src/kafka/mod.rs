//! Copies a running Kafka cluster into the directories of a new node, using only the client protocol.
//!
//! `link::follower` compares the logs, fetches, and reads settings, ACLs and quotas. `sink` connects it to the `copy` of each partition.
//! `metadata` and `resources` select what the new node gets, and `groups` writes committed offsets.
//!
//! Invariants: batches keep their offsets and their bytes. Only directories in which an import was started are written to. The
//! znode log is created last, once the copy has caught up and the source is idle. Until then, no node starts on the directories,
//! and an import resumes where they end.
//! Tested in `compat/moving/test_import.py`.
mod copy;
mod groups;
mod metadata;
mod progress;
mod resources;
mod sink;

pub use progress::Progress;

use crate::error::{Result, refused};
use base::{Mutex, World};
use client::kafka::Kafka;
use controller::config::BrokerConfig;
use copy::Copy;
use ensemble::ZNODES_TOPIC;
use futures_util::future::join_all;
use kafka_wire::messages::{MetadataRequest, MetadataResponse};
use link::follower::{FETCH_WAIT_MS, Fetcher, PartitionCopy as _};
use log::id::random_id;
use log::{Checkpoint, Log, LogDir, MetaProperties, TopicPartition};
use net::Address;
use sink::DirectorySink;
use std::collections::BTreeMap;
use std::path::PathBuf;
use takeover::kafka::{Cluster, Partition, Partitions, Topic};
use takeover::{Directories, Report, ZNODES_DIR, absolute, counted, examples, failed, files};
use uuid::Uuid;

/// The file that marks a log directory as the target of an import, and identifies the source cluster.
const MARK: &str = ".zoolog_import";
const MARK_BYTES_MAX: u64 = 256;
/// Topics that a node creates itself. Not every source marks them as internal.
const INTERNAL_TOPICS: [&str; 4] =
    [ZNODES_TOPIC, "__consumer_offsets", "__transaction_state", "__share_group_state"];
/// How long the source must have been quiet at the end.
const QUIET_MS: i32 = 2_000;
/// The interval at which the source's metadata is refreshed and the copies are flushed.
const POLL_INTERVAL_MS: u64 = 5_000;
/// The gap between the highest producer id in the records and new ones, because the source has allocated ids that wrote nothing.
const PRODUCER_IDS_AHEAD: i64 = 1 << 30;

/// An import under way.
pub struct Mirror {
    world: World,
    kafka: Kafka,
    broker: BrokerConfig,
    dir: LogDir,
    /// The directory that will hold `__znodes-0`.
    znodes: PathBuf,
    cluster_id: String,
    copies: BTreeMap<TopicPartition, Copy>,
    /// The number of topics that the source lists but cannot currently describe.
    unclear: usize,
    /// When the source's metadata was last fetched; none if a refresh is due.
    looked_ms: Option<u64>,
    /// Whether all logs must be compared again, as after a round that failed or was cancelled.
    is_interrupted: bool,
    /// The fetch session with each leader.
    fetchers: BTreeMap<Address, Fetcher>,
    copied: Mutex<Progress>,
}

impl Mirror {
    /// Starts or resumes an import into the first of a node's log directories.
    pub async fn open(
        world: World,
        kafka: Kafka,
        dirs: &Directories,
        broker: BrokerConfig,
    ) -> Result<Mirror> {
        let disk = &*world.disk;
        let advice = "An import requires the empty directories of a node that has never run.";
        let path = dirs
            .log_dirs
            .first()
            .ok_or_else(|| refused(&dirs.znodes, "this node is not a broker", advice))?;
        dirs.require_new(disk, advice)?;
        let id = kafka.cluster_with(&[]).await?.id;
        let cluster_id = id.ok_or_else(|| {
            refused(path, "the source has no cluster ID", "Kafka 0.10.1 or later is required.")
        })?;
        let dir = LogDir::open(world.clone(), path)?;
        let mark = path.join(MARK);
        if !disk.exists(&mark) {
            if !Partitions::read(disk, &dirs.log_dirs)?.is_empty() {
                return Err(refused(path, "log.dirs contains partitions", advice));
            }
            disk.write_file_atomic(&mark, cluster_id.as_bytes()).map_err(failed("writing", &mark))?;
        }
        if disk.read_file(&mark, MARK_BYTES_MAX).map_err(failed("reading", &mark))? != cluster_id.as_bytes() {
            return Err(refused(
                path,
                format!("it contains an import from a cluster other than {cluster_id}"),
                advice,
            ));
        }
        let (znodes, copies, copied) = (dirs.znodes.clone(), BTreeMap::new(), Mutex::default());
        Ok(Mirror {
            world,
            kafka,
            broker,
            dir,
            znodes,
            cluster_id,
            copies,
            unclear: 0,
            looked_ms: None,
            is_interrupted: false,
            fetchers: BTreeMap::new(),
            copied,
        })
    }

    /// Fetches new records from each leader once. The future may be dropped at any point.
    ///
    /// # Errors
    /// The source rejects a request, or the disk fails. Call it again after a [retriable](crate::ImportError::is_retriable) error.
    pub async fn copy(&mut self) -> Result<Progress> {
        self.round(FETCH_WAIT_MS).await
    }

    async fn round(&mut self, max_wait_ms: i32) -> Result<Progress> {
        let now_ms = self.world.clock.monotonic_ms();
        if self.is_interrupted {
            // A broker may have returned with another log.
            self.copies.values().for_each(Copy::forget_comparison);
        }
        self.is_interrupted = true;
        if self.looked_ms.is_none_or(|looked_ms| now_ms - looked_ms >= POLL_INTERVAL_MS) {
            self.save()?;
            self.refresh_metadata().await?;
            // Partitions may have left a leader.
            self.fetchers.values_mut().for_each(Fetcher::restart);
        }
        // Restored only on success. After an error, leaders may have changed.
        let looked_ms = self.looked_ms.take();
        let mut shares: BTreeMap<Address, Vec<&Copy>> = BTreeMap::new();
        for copy in self.copies.values() {
            let Some(leader) = copy.leader() else { continue };
            shares.entry(leader.clone()).or_default().push(copy);
        }
        self.fetchers.retain(|leader, _| shares.contains_key(leader));
        for leader in shares.keys() {
            self.fetchers.entry(leader.clone()).or_default();
        }
        let sink = DirectorySink { world: &self.world, source: &self.kafka, copied: &self.copied };
        let mut fetches = Vec::new();
        for ((leader, copies), fetcher) in shares.into_iter().zip(self.fetchers.values_mut()) {
            fetches.push(sink.follow(leader, fetcher, copies, max_wait_ms));
        }
        join_all(fetches).await.into_iter().collect::<Result<()>>()?;
        self.is_interrupted = false;
        let lags = || self.copies.values().map(Copy::behind);
        let unknown = self.unclear + lags().filter(Option::is_none).count();
        let progress = Progress {
            partitions: self.copies.len(),
            unknown,
            behind: lags().flatten().sum(),
            ..*self.copied.lock()
        };
        self.looked_ms = looked_ms.filter(|_| unknown == 0);
        Ok(progress)
    }

    /// Refreshes the source's partitions and leaders. The directories of deleted topics stay until a node sets them aside.
    async fn refresh_metadata(&mut self) -> Result<()> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let MetadataResponse { brokers, topics, cluster_id, .. } = self.kafka.call_any(&request).await?;
        if cluster_id.as_deref() != Some(&*self.cluster_id) {
            return Err(refused(
                self.dir.path(),
                "the source address now belongs to another cluster",
                "Specify the brokers of the original cluster.",
            ));
        }
        let address = |id: i32| {
            let broker = brokers.iter().find(|broker| broker.node_id == id)?;
            Some(Address { host: broker.host.to_string(), port: u16::try_from(broker.port).ok()? })
        };
        let known = (
            self.dir.read_checkpoint(Checkpoint::RecoveryPoint)?,
            self.dir.read_checkpoint(Checkpoint::LogStart)?,
        );
        let mut before = std::mem::take(&mut self.copies);
        self.unclear = 0;
        let is_made_here = |name: &str| INTERNAL_TOPICS.contains(&name);
        for topic in topics
            .into_iter()
            .filter(|topic| !topic.is_internal && !topic.name.as_deref().is_some_and(is_made_here))
        {
            self.unclear += usize::from(topic.error_code.is_error());
            let name = topic.name.as_deref().unwrap_or_default();
            let mut id = Some(topic.topic_id).filter(|id| !id.is_nil());
            let mut partitions = topic.partitions;
            partitions.sort_by_key(|state| state.partition_index);
            for state in partitions {
                let partition = TopicPartition::new(name, state.partition_index);
                let mut copy =
                    match before.remove(&partition).filter(|copy| id.is_none_or(|id| id == copy.topic_id)) {
                        Some(copy) => copy,
                        None => Copy::open(&self.world, &self.dir, &partition, id, &known)?,
                    };
                // If the source has no topic ids, the first partition has generated one for all.
                id = Some(copy.topic_id);
                copy.follow(address(state.leader_id), state.leader_epoch);
                self.copies.insert(partition, copy);
            }
        }
        self.looked_ms = Some(self.world.clock.monotonic_ms());
        Ok(())
    }

    /// Flushes the copies, so that the next run needn't check them.
    pub fn save(&self) -> Result<()> {
        // Before the first metadata refresh, the checkpoints of an earlier run are still valid.
        if self.copies.is_empty() {
            return Ok(());
        }
        let logs: Vec<&Log> = self.copies.values().map(|copy| &*copy.log).collect();
        self.save_logs(&logs)
    }

    fn save_logs(&self, logs: &[&Log]) -> Result<()> {
        for log in logs {
            log.flush()?;
        }
        self.world.disk.sync_dir(self.dir.path()).map_err(failed("flushing", self.dir.path()))?;
        let write = |checkpoint, offset: fn(&Log) -> i64| {
            self.dir.write_checkpoint(
                checkpoint,
                &logs.iter().map(|log| (log.partition().clone(), offset(log))).collect(),
            )
        };
        write(Checkpoint::RecoveryPoint, Log::flushed_offset)?;
        write(Checkpoint::HighWatermark, Log::log_end_offset)?;
        Ok(write(Checkpoint::LogStart, Log::log_start_offset)?)
    }

    /// Copies settings, ACLs, quotas and group offsets, compares the copy with the source once more, and completes the node's
    /// directories.
    ///
    /// # Errors
    /// A client is still writing to the source, or as for [`Mirror::copy`]. The import can then be resumed.
    pub async fn finish(&mut self) -> Result<Report> {
        let (mut cluster, mut left) = (Cluster::default(), Vec::new());
        for copy in self.copies.values() {
            self.add_partition(&mut cluster, &copy.log, copy.topic_id, copy.leader_epoch());
        }
        let before = self.ends();
        metadata::fetch(&self.kafka, &self.broker, &mut cluster, &mut left).await?;
        let committed = groups::fetch(&self.kafka, &self.copies, &mut left).await?;
        (self.looked_ms, self.is_interrupted) = (None, true);
        let after = self.round(QUIET_MS).await?;
        let (path, advice) = (self.dir.path(), "Stop the source's clients, and run this again.");
        if !after.is_equal() || before != self.ends() {
            return Err(refused(path, "the source is still receiving writes", advice));
        }
        let open: Vec<_> = self
            .copies
            .iter()
            .filter(|(_, copy)| copy.has_open_transaction())
            .map(|(partition, _)| partition)
            .collect();
        if !open.is_empty() {
            let advice = "Wait until they complete or time out, and run this again.";
            return Err(refused(path, format!("transactions are open in {}", examples(open)), advice));
        }
        let offsets_id = random_id(&*self.world.random);
        let offsets =
            groups::write(&self.world, &self.dir, &self.broker, offsets_id, &committed, &mut cluster)?;
        offsets.iter().for_each(|log| self.add_partition(&mut cluster, log, offsets_id, 0));
        let logs: Vec<&Log> = self.copies.values().map(|copy| &*copy.log).chain(&offsets).collect();
        let producers = logs.iter().flat_map(|log| log.producers()).map(|(id, _)| id);
        cluster.next_producer_id = producers.max().unwrap_or(0).saturating_add(PRODUCER_IDS_AHEAD);
        self.save_logs(&logs)?;
        logs.iter().try_for_each(|log| log.close())?;
        self.begin_node(&cluster)?;
        let taken = vec![
            format!("cluster {} in {}: {cluster}", self.cluster_id, absolute(path).display()),
            format!("the offsets of {}", counted(committed.len(), "group")),
            "the start and end offsets of each partition match the source, and all batch checksums are valid"
                .to_owned(),
        ];
        Ok(Report { taken, left })
    }

    /// Where each copy ends, in which epoch.
    fn ends(&self) -> Vec<(Uuid, i64, i32)> {
        self.copies
            .values()
            .map(|copy| (copy.topic_id, copy.log.log_end_offset(), copy.leader_epoch()))
            .collect()
    }

    /// This node has the only replica.
    fn add_partition(&self, cluster: &mut Cluster, log: &Log, id: Uuid, leader_epoch: i32) {
        let (TopicPartition { topic, partition }, own) = (log.partition().clone(), vec![self.broker.node_id]);
        let state =
            Partition { replicas: own.clone(), isr: own, leader: -1, leader_epoch, ..Partition::default() };
        cluster
            .topics
            .entry(topic)
            .or_insert_with(|| Topic { id: Some(id), partitions: BTreeMap::new() })
            .partitions
            .insert(partition, state);
    }

    fn begin_node(&self, cluster: &Cluster) -> Result<()> {
        let (disk, now_ms) = (&*self.world.disk, self.world.clock.wall_ms());
        let znodes = cluster.to_znodes(&self.cluster_id, now_ms);
        let znodes =
            znodes.map_err(|what| refused(self.dir.path(), what, "Remove that at the source first."))?;
        let (cluster_id, directory_id) =
            (Some(self.cluster_id.clone()), Some(random_id(&*self.world.random)));
        self.dir.write_meta(&MetaProperties {
            cluster_id,
            node_id: Some(self.broker.node_id),
            directory_id,
            ..MetaProperties::default()
        })?;
        // Derived from the time, so that two imports are never mistaken for the same history.
        let write = |part: &std::path::Path| {
            takeover::write_log(&znodes, disk, part, now_ms, 1).map_err(failed("writing", part))
        };
        files::create_directory(disk, &self.znodes.join(ZNODES_DIR), write)?;
        let mark = self.dir.path().join(MARK);
        Ok(disk.remove_file(&mark).map_err(failed("removing", &mark))?)
    }
}
