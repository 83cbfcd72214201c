//! The scenario `bucket-history`: copies of a standalone node share one bucket, and the node and the bucket go back in time.
//!
//! The checks of the other scenarios assume one tree that only advances, so this one has its own model: the records that
//! each copy has acknowledged. All copies have the same address, which makes them hardest to distinguish.
//!
//! Invariants that it checks: only the owner changes segments and backups, and every other copy reports a problem. The
//! owner reads exactly its records. A take-over keeps the abandoned uploads. No record is lost without a report. An
//! import restores exactly the last owner's records.
use super::bucket::{Health, Objects, SEGMENTS, SimBucket};
use super::disk::{Medium, SimDisk};
use super::mutant::Mutant;
use super::network::Network;
use super::node::DATA;
use super::plan::{Plan, Settings, TieringSettings};
use super::process::{Process, Start};
use super::random::SeededRandom;
use super::run::Clean;
use backup::BucketRestore;
use base::{Mutex, World};
use broker::{
    Broker, FetchPartition, Isolation, Partition, ReadOptions, Reader, TakeOver, TakeOverReport, TopicKey,
};
use bytes::Bytes;
use controller::admin::NewTopic;
use controller::config::BrokerConfig;
use controller::{ClusterLevel, Controller};
use log::{BatchBuilder, CheckedBatches};
use remote::{PartitionId, SegmentId, Store, topic_prefix};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use takeover::Directories;

const TOPIC: &str = "t";
const STEP_MS: u64 = 5;
const TIMEOUT_MS: u64 = 20_000;
/// Long enough for a backup, a deletion and a sweep.
const OBSERVATION_MS: u64 = 2_500;
/// The problems that the scenario expects.
const NOT_OWNED: &str = "bucket_not_owned";
const MISSING: &str = "remote_segments_missing";

/// The timestamp of the record at each offset, which is unique among all copies.
type Records = BTreeMap<i64, i64>;

/// A disk, and the records that were acknowledged on it.
#[derive(Clone, Default)]
struct Image {
    medium: Medium,
    records: Records,
    /// Whether the operator announces the restore before the start.
    begins_timeline: bool,
}

/// A running copy.
struct Site {
    medium: Arc<Mutex<Medium>>,
    records: Records,
    process: Process,
    bucket: SimBucket,
}

impl Site {
    fn image(&self) -> Image {
        Image { medium: self.medium.lock().clone(), records: self.records.clone(), begins_timeline: false }
    }

    fn broker(&self) -> Result<Arc<Broker>, String> {
        self.process.broker().ok_or_else(|| "the node does not serve".to_owned())
    }

    fn controller(&self) -> Result<Controller, String> {
        self.process.controller().ok_or_else(|| "the node does not serve".to_owned())
    }

    fn leader(&self) -> Option<Arc<Partition>> {
        self.process.broker()?.partitions().get(TOPIC, 0).filter(|it| it.check_leader(-1).is_ok())
    }

    fn partition_id(&self) -> Option<PartitionId> {
        Some(PartitionId { topic_id: self.process.controller()?.view().topic(TOPIC)?.id, index: 0 })
    }

    fn has_problem(&self, kind: &str) -> bool {
        self.process.broker().is_some_and(|it| it.world().problems.list().iter().any(|it| it.kind == kind))
    }

    fn has_bucket_problem(&self) -> bool {
        self.has_problem(NOT_OWNED) || self.has_problem(MISSING)
    }

    /// Whether all records are in committed segments, without a gap.
    fn has_uploaded(&self) -> bool {
        self.leader().zip(self.partition_id()).is_some_and(|(leader, id)| {
            let remote = leader.view().remote.log(id);
            remote.end_offset() == leader.high_watermark() && remote.gaps().next().is_none()
        })
    }
}

struct Run {
    settings: Settings,
    mutant: Option<Mutant>,
    rng: SeededRandom,
    network: Arc<Network>,
    bucket: SimBucket,
    now_ms: u64,
    /// The owner is the first.
    sites: Vec<Site>,
    starts: u64,
    writes: u64,
}

/// Runs every stage once, in an order that the seed selects.
pub(super) fn run(
    plan: Plan,
    mutant: Option<Mutant>,
    mut rng: SeededRandom,
    network: &Arc<Network>,
) -> Result<Clean, String> {
    let tiering = Some(TieringSettings::of(&mut rng, plan.scenario));
    let mut run = Run {
        settings: Settings { voters: 1, durable: true, tiering, ..plan.settings },
        mutant,
        bucket: SimBucket::new(rng.fork(), network.clone()),
        rng,
        network: network.clone(),
        now_ms: 0,
        sites: Vec::new(),
        starts: 0,
        writes: 0,
    };
    run.start(Image::default());
    run.until("the first node serves", |it| it.sites[0].process.serves())?;
    run.create_topic()?;
    run.write_and_upload()?;
    let mut stages = [
        Run::start_copy,
        Run::replace_owner,
        Run::start_two_clones,
        Run::revert_owner,
        Run::revert_bucket,
        Run::lose_object,
    ];
    stages.sort_by_cached_key(|_| run.rng.next());
    for stage in stages {
        stage(&mut run)?;
        run.write_and_upload()?;
        run.require_records(0)?;
    }
    run.import()?;
    run.upload_late()?;
    let (trace, events) = network.trace();
    Ok(Clean { trace, events, writes: run.writes })
}

/// The stages. Each begins and ends with one site, which is the owner.
impl Run {
    /// A copy starts beside its original and deletes the topic at once.
    fn start_copy(&mut self) -> Result<(), String> {
        let image = self.copy_of_owner()?;
        self.start(image);
        self.until("the copy serves", |it| it.sites[1].leader().is_some())?;
        let controller = self.sites[1].controller()?;
        self.call(1, controller.delete_topic(TOPIC, None, TIMEOUT_MS))?.map_err(|it| it.to_string())?;
        self.require_fenced(1, 0)?;
        self.sites.pop();
        Ok(())
    }

    /// A copy takes the bucket over from its running original.
    fn replace_owner(&mut self) -> Result<(), String> {
        let image = self.copy_of_owner()?;
        self.start(image);
        self.write_and_upload()?;
        self.write(1)?;
        self.require_fenced(1, 0)?;
        self.sites.swap(0, 1);
        self.take_over_keeping_uploads()?;
        self.until("the previous owner has noticed", |it| it.sites[1].has_problem(NOT_OWNED))?;
        // A request that it has already begun may still complete.
        self.pass(200)?;
        let changes = self.sites[1].bucket.changes();
        self.write(1)?;
        self.require_fenced(1, changes)?;
        self.sites.pop();
        Ok(())
    }

    /// Two volume snapshots of the stopped owner start together. Either may win, but only one.
    fn start_two_clones(&mut self) -> Result<(), String> {
        let image = self.sites.remove(0).image();
        self.start(image.clone());
        let delay_ms = self.rng.below(40);
        self.pass(delay_ms)?;
        self.start(image);
        self.until("one twin is fenced", |it| it.sites.iter().any(|site| site.has_problem(NOT_OWNED)))?;
        self.sites.sort_by_key(|site| site.has_problem(NOT_OWNED));
        self.write(1)?;
        self.require_fenced(1, 0)?;
        self.sites.pop();
        Ok(())
    }

    /// The owner's volume returns to an earlier state, and the bucket does not.
    fn revert_owner(&mut self) -> Result<(), String> {
        let image = Image { begins_timeline: self.rng.chance(500), ..self.sites[0].image() };
        if self.rng.chance(500) {
            self.restart_owner();
        }
        self.write_and_upload()?;
        self.pass(500)?;
        self.sites.clear();
        self.start(image);
        self.write(0)?;
        self.require_fenced(0, 0)?;
        self.require_records(0)?;
        self.take_over_keeping_uploads()
    }

    /// The bucket returns to an earlier state, and the owner does not.
    fn revert_bucket(&mut self) -> Result<(), String> {
        let objects = self.bucket.objects();
        self.write_and_upload()?;
        self.lose(objects)
    }

    fn lose_object(&mut self) -> Result<(), String> {
        let id = self.sites[0].partition_id().ok_or("the topic is missing")?;
        let segment = self.rng.pick(&self.sites[0].controller()?.view().remote.log(id).segments).id;
        let mut objects = self.bucket.objects();
        objects.remove(self.rng.pick(&[id.log_key(segment), id.metadata_key(segment)]));
        self.lose(objects)
    }

    /// The owner must upload each missing segment again from its disk, or report the loss and need consent. Afterwards only
    /// the records of the reported segments may be absent. A segment that lacks only its `.meta` loses no record.
    fn lose(&mut self, remaining: Objects) -> Result<(), String> {
        let id = self.sites[0].partition_id().ok_or("the topic is missing")?;
        let controller = self.sites[0].controller()?;
        let mut lost = controller.view().remote.log(id).segments.clone();
        lost.retain(|it| {
            [id.log_key(it.id), id.metadata_key(it.id)].iter().any(|key| !remaining.contains_key(key))
        });
        self.bucket.set_objects(remaining.clone());
        // A segment that is uploaded again gets a new ID.
        let is_listed =
            |segment: SegmentId| controller.view().remote.log(id).segments.iter().any(|it| it.id == segment);
        self.until("the loss is reported or repaired", |it| {
            it.sites[0].has_bucket_problem() || !lost.iter().any(|segment| is_listed(segment.id))
        })?;
        lost.retain(|it| !remaining.contains_key(&id.log_key(it.id)));
        let refused = self.take_over(false)?;
        if refused.applied && !refused.replacements.is_empty() {
            // A failed upload had the same records, and the view may lag behind the take-over.
            self.until("the lost segments are replaced", |_| !lost.iter().any(|it| is_listed(it.id)))?;
        }
        // A repair can also follow the report. The records of a segment that is no longer listed must all remain.
        lost.retain(|it| is_listed(it.id));
        if !lost.is_empty() && (refused.applied || refused.missing.is_empty()) {
            return Err(format!("the loss of {lost:?} needed no consent: {refused:?}"));
        }
        // Local retention has had time to remove what it is going to remove.
        self.pass(500)?;
        let local_start = self.sites[0].leader().ok_or("there is no leader")?.log().log_start_offset();
        lost.retain(|it| is_listed(it.id));
        self.take_over(true)?;
        let is_lost =
            |offset: &i64| lost.iter().any(|it| (it.id.base_offset..it.id.end_offset).contains(offset));
        self.sites[0].records.retain(|offset, _| *offset >= local_start || !is_lost(offset));
        self.until("the problems have ended", |it| !it.sites[0].has_bucket_problem())
    }

    /// The bucket alone restores the owner's records, and the report counts them.
    fn import(&mut self) -> Result<(), String> {
        self.restart_owner();
        self.pass(2 * OBSERVATION_MS)?;
        let medium = Arc::new(Mutex::new(Medium::default()));
        let world =
            World { disk: Arc::new(SimDisk::mount(&medium)), ..self.sites[0].broker()?.world().clone() };
        let keys = [("node.id", "0"), ("remote.log.manager.task.interval.ms", "100")];
        let (broker, _) = BrokerConfig::from_file(keys).map_err(|errors| format!("{errors:?}"))?;
        let store = Store::new(Some(Arc::new(self.bucket.clone())));
        let directories = Directories {
            znodes: DATA.into(),
            data_dir: None,
            log_dirs: vec![DATA.into()],
            chroot: Default::default(),
            is_standalone: true,
        };
        let restore = BucketRestore { world: &world, store: &store, broker: &broker, until_ms: None };
        let report = self.call(0, restore.take_over(&directories, false))?.map_err(|it| it.to_string())?;
        let records = self.sites.remove(0).records.clone();
        if !report
            .restored
            .iter()
            .any(|line| line.starts_with(&format!("{TOPIC}-0: {} records", records.len())))
        {
            return Err(format!("the owner had {} records, but the import reports: {report}", records.len()));
        }
        let medium = medium.lock().clone();
        self.start(Image { medium, records, begins_timeline: false });
        self.write_and_upload()?;
        self.require_records(0)
    }

    /// An upload completes after the objects of its deleted topic were deleted.
    fn upload_late(&mut self) -> Result<(), String> {
        let (id, controller) =
            (self.sites[0].partition_id().ok_or("the topic is missing")?, self.sites[0].controller()?);
        self.call(0, controller.delete_topic(TOPIC, None, TIMEOUT_MS))?.map_err(|it| it.to_string())?;
        let is_deleted = |it: &Run| {
            it.bucket.segment_keys().is_empty() && controller.view().remote.deleted_topics.is_empty()
        };
        self.until("the topic's objects are deleted", is_deleted)?;
        let mut objects = self.bucket.objects();
        objects.insert(format!("{}/0/late.log", topic_prefix(id.topic_id)), (Bytes::new(), self.now_ms));
        self.bucket.set_objects(objects);
        self.until("the late upload is deleted", is_deleted)
    }
}

impl Run {
    /// A copy that the evidence shows to be one: the original has restarted or written since, or the files are new.
    fn copy_of_owner(&mut self) -> Result<Image, String> {
        let mut image = self.sites[0].image();
        match self.rng.below(3) {
            0 => self.restart_owner(),
            1 => self.write_and_upload()?,
            _ => {
                self.pass(500)?;
                image = self.sites[0].image();
                image.medium.identity = self.rng.next();
            }
        }
        self.pass(500)?;
        Ok(image)
    }

    fn start(&mut self, Image { medium, records, begins_timeline }: Image) {
        let (medium, bucket) = (Arc::new(Mutex::new(medium)), self.bucket.for_client());
        medium.lock().process_ended();
        self.starts += 1;
        self.network.note(format_args!("site {} starts", self.sites.len()));
        let process = Process::start(Start {
            node: 0,
            number: self.starts,
            nodes: 1,
            settings: &self.settings,
            network: &self.network,
            medium: &medium,
            bucket: &bucket,
            has_broker: true,
            level: ClusterLevel::CURRENT,
            begins_timeline,
            mutant: self.mutant,
            rng: self.rng.fork(),
            now_ms: self.now_ms,
        });
        self.sites.push(Site { medium, records, process, bucket });
    }

    fn restart_owner(&mut self) {
        let image = self.sites.remove(0).image();
        self.start(image);
    }

    fn create_topic(&mut self) -> Result<(), String> {
        let local = self.settings.tiering.as_ref().map_or(0, |it| it.local_retention_bytes).to_string();
        let configs = [
            ("remote.storage.enable", "true"),
            ("retention.ms", "-1"),
            ("internal.segment.bytes", "1024"),
            ("local.retention.bytes", &*local),
        ];
        let configs = configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs,
            ..NewTopic::default()
        };
        let controller = self.sites[0].controller()?;
        self.call(0, controller.create_topic(&topic, false, TIMEOUT_MS))?
            .map(drop)
            .map_err(|it| it.to_string())
    }

    /// Appends a few segments.
    fn write(&mut self, site: usize) -> Result<(), String> {
        self.until("the partition has a leader", |it| it.sites[site].leader().is_some())?;
        for _ in 0..self.rng.between(8, 20) {
            self.writes += 1;
            let (site, timestamp, mut batch) =
                (&mut self.sites[site], self.writes as i64, BatchBuilder::new(0));
            batch.append(timestamp, None, Some(&[0; 150]), &[]).map_err(|it| it.to_string())?;
            let appended = site.process.look(|| site.leader().map(|leader| leader.append_own(batch)));
            let offset = appended.ok_or("there is no leader")?.map_err(|it| it.to_string())?;
            site.records.insert(offset, timestamp);
        }
        Ok(())
    }

    /// The owner writes while the bucket has a fault, and uploads everything afterwards.
    fn write_and_upload(&mut self) -> Result<(), String> {
        self.write(0)?;
        self.bucket.set_health(*self.rng.pick(&[
            Health::Healthy,
            Health::Unreliable,
            Health::Unreliable,
            Health::Slow,
        ]));
        self.pass(400)?;
        self.bucket.set_health(Health::Healthy);
        self.until("the owner has uploaded all records", |it| {
            it.sites[0].has_uploaded() && !it.bucket.has_late_writes()
        })
    }

    fn take_over(&mut self, allows_missing: bool) -> Result<TakeOverReport, String> {
        let broker = self.sites[0].broker()?;
        let tiering = broker.tiering().ok_or("there is no tiered storage")?;
        self.call(0, tiering.take_over(broker.partitions(), TakeOver { is_dry_run: false, allows_missing }))?
            .map_err(|it| it.to_string())
    }

    fn take_over_keeping_uploads(&mut self) -> Result<(), String> {
        let (report, objects) = (self.take_over(false)?, self.bucket.objects());
        if !report.applied || report.was_owner || report.set_aside.is_empty() {
            return Err(format!("the take-over reports {report:?}"));
        }
        self.write_and_upload()?;
        self.pass(1_000)?;
        match objects.keys().find(|key| key.starts_with(SEGMENTS) && self.bucket.object(key).is_none()) {
            Some(key) => Err(format!("the object {key} was deleted after a take-over")),
            None => Ok(()),
        }
    }

    /// A site reports that it is not the owner, and makes no changes beyond those counted.
    fn require_fenced(&mut self, site: usize, changes: u64) -> Result<(), String> {
        self.pass(OBSERVATION_MS)?;
        match &self.sites[site] {
            it if it.bucket.changes() > changes => {
                Err("a cluster that is not the owner changed the bucket".to_owned())
            }
            it if !it.has_problem(NOT_OWNED) => {
                Err("a cluster that is not the owner does not report that".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// A consumer reads exactly the acknowledged records.
    fn require_records(&mut self, site: usize) -> Result<(), String> {
        let leader = self.sites[site].leader().ok_or("there is no leader")?;
        let (mut offset, mut read, deadline) =
            (leader.log_start_offset(), Records::new(), self.now_ms + TIMEOUT_MS);
        let reader = Reader::Consumer {
            isolation: Isolation::ReadUncommitted,
            allows_follower: false,
            rack: "".into(),
        };
        let options = ReadOptions {
            max_bytes: 1 << 20,
            at_least_one: true,
            file_ranges: broker::FileRanges::Never,
            may_block: true,
        };
        while offset < leader.high_watermark() {
            let request = FetchPartition {
                topic: TopicKey::Name(TOPIC.into()),
                partition: 0,
                current_leader_epoch: -1,
                fetch_offset: offset,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                max_bytes: 1 << 20,
                samples: None,
            };
            let result = self.sites[site].process.look(|| leader.read(&request, &reader, options, true));
            for batch in
                CheckedBatches::new(result.clone().map(|it| it.records.to_bytes()).unwrap_or_default())
            {
                let batch = batch.map_err(|error| format!("a consumer fails at offset {offset}: {error}"))?;
                read.insert(batch.header().base_offset, batch.header().max_timestamp);
                offset = batch.header().next_offset();
            }
            if self.now_ms > deadline {
                return Err(format!("a consumer waits at offset {offset}: {result:?}"));
            }
            self.step()?;
        }
        let expected = &self.sites[site].records;
        (read == *expected)
            .then_some(())
            .ok_or_else(|| format!("a consumer read {read:?} instead of {expected:?}"))
    }

    /// Runs a future with a site's runtime and clock.
    fn call<T>(&mut self, site: usize, future: impl Future<Output = T>) -> Result<T, String> {
        let (mut future, deadline) = (pin!(future), self.now_ms + 2 * TIMEOUT_MS);
        while self.now_ms <= deadline {
            match self.sites[site]
                .process
                .look(|| future.as_mut().poll(&mut Context::from_waker(Waker::noop())))
            {
                Poll::Ready(result) => return Ok(result),
                Poll::Pending => self.step()?,
            }
        }
        Err("a request got no response".to_owned())
    }

    fn until(&mut self, goal: &str, is_reached: impl Fn(&Run) -> bool) -> Result<(), String> {
        let deadline = self.now_ms + TIMEOUT_MS;
        while !is_reached(self) {
            if self.now_ms > deadline {
                let problems: Vec<_> =
                    self.sites.iter().map(|it| it.broker().map(|it| it.world().problems.list())).collect();
                return Err(format!(
                    "after {TIMEOUT_MS} ms it is not true that {goal}; problems: {problems:?}"
                ));
            }
            self.step()?;
        }
        self.network.note(format_args!("{goal}"));
        Ok(())
    }

    fn pass(&mut self, ms: u64) -> Result<(), String> {
        (0..ms / STEP_MS).try_for_each(|_| self.step())
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += STEP_MS;
        self.network.at(self.now_ms);
        self.bucket.advance(self.now_ms);
        for (index, site) in self.sites.iter_mut().enumerate() {
            super::trace::set_running(self.now_ms, index);
            site.process.advance(self.now_ms);
            if let Some(reason) = super::panics::taken().or(site.process.ended().flatten()) {
                return Err(format!("site {index} has failed: {reason}"));
            }
        }
        Ok(())
    }
}
