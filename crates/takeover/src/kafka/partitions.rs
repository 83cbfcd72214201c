//! Checks the partitions in one broker's `log.dirs` before a node uses them in place.
//!
//! Invariants: nothing is written, and of each segment only the first bytes are read. What a node would lose or serve wrongly is rejected here.
//! Tested in `crates/takeover/src/kafka/tests.rs`.
use super::cluster::Cluster;
use super::layout::places;
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::report::{Report, counted, examples};
use crate::source::foreign_dirs;
use base::{Disk, OpenMode};
use ensemble::{Chroot, ZNODES_TOPIC};
use history::znodes::Znodes;
use log::header::MAGIC;
use log::{MetaProperties, TopicPartition};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Every format of messages begins with an offset, a length, four more bytes, and its version.
const UP_TO_MAGIC: usize = 17;

/// The directory of a partition.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) topic_id: Option<Uuid>,
}

/// The partitions of one broker.
pub struct Partitions {
    /// The directories that belong to Kafka.
    dirs: Vec<PathBuf>,
    cluster_id: Option<String>,
    node_id: Option<i32>,
    pub(super) found: BTreeMap<TopicPartition, Found>,
}

impl Partitions {
    /// Whether these are directories of ZooKeeper-mode Kafka, which, unlike Zoolog, writes no directory ids.
    pub(crate) fn are_of_zookeeper_mode(disk: &dyn Disk, dirs: &[PathBuf]) -> bool {
        let mut metas = dirs.iter().filter_map(|dir| MetaProperties::read(disk, dir).ok().flatten());
        metas.any(|meta| meta.node_id.is_some() && meta.directory_id.is_none())
    }

    /// Lists the partitions, and rejects those with messages in a format from before Kafka 0.11.
    pub fn read(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Partitions> {
        let mut all =
            Partitions { dirs: Vec::new(), cluster_id: None, node_id: None, found: BTreeMap::new() };
        for dir in dirs.iter().filter(|dir| disk.exists(dir)) {
            let (meta, before) = (MetaProperties::read(disk, dir)?, all.found.len());
            all.list(disk, dir)?;
            if meta.is_some() || all.found.len() > before {
                all.dirs.push(absolute(dir));
            }
            let MetaProperties { cluster_id, node_id, .. } = meta.unwrap_or_default();
            if differ(&all.cluster_id, &cluster_id) || differ(&all.node_id, &node_id) {
                let what =
                    format!("its broker ID or cluster ID differs from that in {}", all.dirs[0].display());
                return Err(refused(
                    &MetaProperties::path(dir),
                    what,
                    "Specify the directories of a single broker.",
                ));
            }
            (all.cluster_id, all.node_id) = (all.cluster_id.or(cluster_id), all.node_id.or(node_id));
        }
        Ok(all)
    }

    fn list(&mut self, disk: &dyn Disk, dir: &Path) -> Result<()> {
        let foreign = foreign_dirs(disk, dir);
        for entry in disk.read_dir(dir).map_err(failed("listing", dir))? {
            let path = entry.path;
            let is_candidate = entry.is_dir && !foreign.contains(&path);
            let Some((partition, topic_id)) =
                is_candidate.then(|| log::partition_of(disk, &path)).transpose()?.flatten()
            else {
                continue;
            };
            let names = files::named(disk, &path)?;
            // ZooKeeper's tools make an empty version-2.
            if partition.topic == ZNODES_TOPIC
                || (names.is_empty() && path.ends_with(crate::zookeeper::data_dir::DIR))
            {
                continue;
            }
            for (_, segment) in names.iter().filter(|(name, _)| name.ends_with(".log")) {
                require_batches(disk, segment)?;
            }
            if let Some(twin) = self.found.insert(partition, Found { path: path.clone(), topic_id }) {
                return Err(refused(
                    &path,
                    format!("{} also exists", twin.path.display()),
                    "Move the older directory elsewhere.",
                ));
            }
        }
        Ok(())
    }

    /// Whether the directories contain no partition.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Validates the partitions against the node's initial tree, and adds to the report. `configured_chroot` is the chroot where
    /// the node expects Kafka's metadata; a dry run may have none.
    pub(crate) fn validate(
        &self,
        znodes: &Znodes,
        configured_chroot: Option<&Chroot>,
        report: &mut Report,
    ) -> Result<()> {
        let is_own = |id: &Option<String>| match (&self.cluster_id, id) {
            (Some(own), Some(id)) => own == id,
            _ => !self.is_empty(),
        };
        let (mut own, others): (Vec<_>, Vec<_>) = places(znodes).partition(|(_, id)| is_own(id));
        own.sort_by_key(|(place, _)| Some(place) != configured_chroot);
        report.left.extend(others.iter().map(|(place, _)| {
            format!("the partitions of the Kafka cluster under the chroot {place}: its znodes are unchanged, and it can continue to use them")
        }));
        let Some(dir) = self.dirs.first() else { return Ok(()) };
        let Some((place, _)) = own.first() else {
            let what = format!(
                "its partitions belong to cluster {}, which has no metadata in the tree",
                self.cluster_id.as_deref().unwrap_or("?")
            );
            return match self.is_empty() {
                true => Ok(()),
                false => Err(refused(
                    dir,
                    what,
                    "Specify the dataDir of this Kafka cluster's ZooKeeper, or change log.dirs.",
                )),
            };
        };
        if let Some(configured_chroot) =
            configured_chroot.filter(|configured_chroot| *configured_chroot != place)
        {
            let what = format!(
                "the metadata of its partitions is under the chroot {place}, not {configured_chroot}"
            );
            return Err(refused(dir, what, &format!("Set the chroot in zookeeper.connect to {place}.")));
        }
        if znodes.nodes.contains_key(&*place.full("/migration")) {
            return Err(refused(
                dir,
                "this Kafka cluster is migrating from ZooKeeper to KRaft",
                "Finish or roll back that migration first.",
            ));
        }
        let cluster = Cluster::from_znodes(znodes, place)
            .map_err(|what| refused(dir, what, "Correct this on the Apache servers first."))?;
        self.require_whole(&cluster, dir)?;
        report.taken.push(self.to_string());
        report.left.extend(self.strays(&cluster).into_iter().chain(encrypted_passwords(&cluster)));
        Ok(())
    }

    /// Rejects partitions that have records elsewhere.
    pub(super) fn require_whole(&self, cluster: &Cluster, dir: &Path) -> Result<()> {
        if cluster.tiered_topics().next().is_some() {
            let what = format!(
                "older records of {} are in remote storage, which is not supported",
                examples(cluster.tiered_topics())
            );
            return Err(refused(
                dir,
                what,
                "Copy those topics to others without remote.storage.enable, and delete them.",
            ));
        }
        let all = cluster
            .topics
            .iter()
            .flat_map(|(name, topic)| topic.partitions.iter().map(move |one| (name, one)));
        let in_sync =
            all.filter(|(_, (_, partition))| self.node_id.is_some_and(|id| partition.isr.contains(&id)));
        let due = in_sync.map(|(name, (index, _))| TopicPartition::new(name, *index));
        let missing: Vec<TopicPartition> =
            due.filter(|partition| !self.found.contains_key(partition)).collect();
        match missing.is_empty() {
            true => Ok(()),
            false => Err(refused(
                dir,
                format!(
                    "this broker is in the ISR of {}, but no log directory contains the data",
                    examples(missing)
                ),
                "List all directories in log.dirs and check that they are mounted. If a partition never had records, create an empty directory with its name.",
            )),
        }
    }

    /// The partitions that the metadata gives to this broker, with the ids of their topics.
    pub(super) fn assigned<'a>(
        &'a self,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (&'a TopicPartition, &'a Found, Option<Uuid>)> {
        self.found.iter().filter_map(|(partition, found)| {
            let topic =
                cluster.topics.get(&partition.topic).filter(|topic| !differ(&topic.id, &found.topic_id))?;
            let replicas = &topic.partitions.get(&partition.partition)?.replicas;
            self.node_id.is_none_or(|id| replicas.contains(&id)).then_some((partition, found, topic.id))
        })
    }

    pub(super) fn strays(&self, cluster: &Cluster) -> Option<String> {
        let assigned: Vec<&TopicPartition> =
            self.assigned(cluster).map(|(partition, ..)| partition).collect();
        let strays: Vec<_> =
            self.found.keys().filter(|partition| assigned.binary_search(partition).is_err()).collect();
        (!strays.is_empty()).then(|| {
            format!("directories of partitions that are not assigned to this broker: {}", examples(strays))
        })
    }
}

impl fmt::Display for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dirs: Vec<_> = self.dirs.iter().map(|dir| dir.display().to_string()).collect();
        write!(f, "{} in {}, used in place", counted(self.found.len(), "partition"), dirs.join(", "))
    }
}

fn differ<T: PartialEq>(one: &Option<T>, other: &Option<T>) -> bool {
    one.is_some() && other.is_some() && one != other
}

/// A Kafka with ZooKeeper encrypts the passwords among a broker's dynamic settings.
fn encrypted_passwords(cluster: &Cluster) -> Option<String> {
    let settings = cluster
        .configs
        .iter()
        .filter(|(entity, _)| entity.starts_with("brokers/"))
        .flat_map(|(_, config)| config);
    let keys: Vec<&String> =
        settings.filter(|(_, value)| value.contains("encryptedPassword:")).map(|(key, _)| key).collect();
    (!keys.is_empty()).then(|| {
        format!("passwords encrypted with password.encoder.secret; set them again: {}", examples(keys))
    })
}

/// A topic's format only ever went up, so a segment that begins with a record batch holds nothing older.
fn require_batches(disk: &dyn Disk, segment: &Path) -> Result<()> {
    let mut head = [0; UP_TO_MAGIC];
    match disk.open(segment, OpenMode::Read).and_then(|file| file.read_exact_at(&mut head, 0)) {
        // Kafka may delete a segment during a dry run.
        Err(error) if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound) => {
            Ok(())
        }
        Err(error) => Err(failed("reading", segment)(error)),
        // Zeros are preallocated space.
        Ok(()) if head[UP_TO_MAGIC - 1] == MAGIC || head == [0; UP_TO_MAGIC] => Ok(()),
        Ok(()) => Err(refused(
            segment,
            format!(
                "it contains messages in format {}, but only format {MAGIC} (Kafka 0.11 and later) is supported",
                head[UP_TO_MAGIC - 1]
            ),
            "In Kafka, wait for retention to remove them, delete them with kafka-delete-records.sh, or copy the topic to a new one.",
        )),
    }
}
