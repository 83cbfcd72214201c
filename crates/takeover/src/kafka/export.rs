//! Export to Apache Kafka: a formatted log directory with copies of a node's partitions, whose `bootstrap.checkpoint` holds all
//! the metadata.
//!
//! Kafka's old metadata cannot be reused: it lacks later changes, and would allocate producer ids a second time. The file
//! `meta.properties` is written last, and Kafka rejects the directory without it.
use super::cluster::Cluster;
use super::layout::cluster_id;
use super::metadata_log::{self, SNAPSHOT_FOOTER, SNAPSHOT_HEADER};
use super::partitions::Partitions;
use super::records::{METADATA_VERSION_NAME, encode};
use crate::error::{Result, absolute, failed, refused};
use crate::files;
use crate::report::{Report, counted, examples};
use base::{Disk, World};
use ensemble::Chroot;
use history::znodes::Znodes;
use log::checkpoint::Offsets;
use log::id::{format_id, random_id};
use log::{BatchBuilder, Checkpoint, LogDir, MetaProperties};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tree::{Tree, Zxid};
use uuid::Uuid;

/// How many records one batch of the metadata has.
const RECORDS_PER_BATCH: usize = 1_000;
/// The key of KRaft's control record `LeaderChangeMessage`.
const LEADER_CHANGE: [u8; 4] = [0, 0, 0, 2];
/// How many epochs rank the exports. Half of the epochs that a later migration accepts remain for Kafka's elections.
const RANKS: i64 = 1 << 23;
const CHECKPOINTS: [Checkpoint; 4] =
    [Checkpoint::RecoveryPoint, Checkpoint::HighWatermark, Checkpoint::LogStart, Checkpoint::Cleaner];

/// Exports the cluster whose metadata is at the chroot `place`, with the partitions in `log_dirs`, as one log directory of the
/// KRaft node `node_id`. `is_one_of_several_controllers` makes the newest export win Kafka's first election.
///
/// # Errors
/// The directory is not empty, the metadata is invalid, or the disk fails. The directory is then left unformatted.
pub fn export_kafka(
    world: &World,
    tree: &Tree,
    place: &Chroot,
    log_dirs: &[Arc<LogDir>],
    node_id: i32,
    is_one_of_several_controllers: bool,
    target: &Path,
) -> Result<Report> {
    let disk = &*world.disk;
    files::require_empty(disk, target)?;
    let znodes = Znodes::of(tree);
    let invalid = |what| refused(target, what, "Start the node and correct this first.");
    let id =
        cluster_id(&znodes, place).ok_or_else(|| invalid("the tree contains no cluster ID".to_owned()))?;
    let cluster = Cluster::from_znodes(&znodes, place).map_err(invalid)?;
    let mut tiered = crate::remote_topics::topics_with_remote_records(&znodes, place);
    tiered.extend(cluster.tiered_topics().cloned());
    if !tiered.is_empty() {
        return Err(refused(
            target,
            format!(
                "an export cannot include the records in the bucket, and these topics are tiered: {}",
                examples(tiered)
            ),
            "Copy the running cluster with `zoolog import --from-kafka` into a node without a bucket, and export that node. \
             To discard those records instead, set remote.storage.enable=false and remote.log.delete.on.disable=true on each topic.",
        ));
    }
    let records = encode(&cluster).map_err(invalid)?;
    log_dirs.iter().try_for_each(|dir| dir.replay_journal().map(drop))?;
    let paths: Vec<PathBuf> = log_dirs.iter().map(|dir| dir.path().to_owned()).collect();
    let partitions = Partitions::read(disk, &paths)?;
    partitions.require_whole(&cluster, paths.first().map_or(target, PathBuf::as_path))?;
    let copy = LogDir::open(world.clone(), target)?;
    let mut copied = Offsets::new();
    for (partition, found, topic_id) in partitions.assigned(&cluster) {
        copy_partition(disk, &found.path, &copy.partition_dir(partition), topic_id.unwrap_or_default())?;
        copied.insert(partition.clone(), 0);
    }
    for checkpoint in CHECKPOINTS {
        let mut offsets = Offsets::new();
        for dir in log_dirs {
            offsets.extend(
                dir.read_checkpoint(checkpoint)?
                    .into_iter()
                    .filter(|(partition, _)| copied.contains_key(partition)),
            );
        }
        copy.write_checkpoint(checkpoint, &offsets)?;
    }
    files::write(disk, &target.join("bootstrap.checkpoint"), |out| {
        write_snapshot(out, &records, world.clock.wall_ms())
    })?;
    if is_one_of_several_controllers {
        write_rank(world, target, node_id, tree.last_zxid())?;
    }
    disk.sync_dir(target).map_err(failed("flushing", target))?;
    let directory_id = Some(random_id(&*world.random));
    copy.write_meta(&MetaProperties {
        cluster_id: Some(id.clone()),
        node_id: Some(node_id),
        directory_id,
        ..MetaProperties::default()
    })?;
    let taken = vec![
        format!(
            "a log directory for Apache Kafka node {node_id} in {}: replicas of {}",
            absolute(target).display(),
            counted(copied.len(), "partition")
        ),
        format!(
            "cluster {id} as of zxid {}, at metadata.version {METADATA_VERSION_NAME}: {cluster}",
            tree.last_zxid()
        ),
    ];
    Ok(Report { taken, left: partitions.strays(&cluster).into_iter().collect() })
}

/// Kafka's first leader applies its own `bootstrap.checkpoint`, which lacks later topics and ISR changes if its node stopped early.
/// So each controller gets a metadata log with one control record, in an epoch that rises with the zxid. The election prefers the
/// highest epoch, and every majority has an export with all committed changes.
fn write_rank(world: &World, target: &Path, node_id: i32, zxid: Zxid) -> Result<()> {
    // Version 0 with the leader's ID, no voters, no granting voters and no tagged fields.
    let message = [&[0, 0][..], &node_id.to_be_bytes(), &[1, 1, 0]].concat();
    let mut builder = BatchBuilder::new(0).leader_epoch(1 + zxid.0.rem_euclid(RANKS) as i32).control();
    files::create_directory(&*world.disk, &target.join(metadata_log::DIR), |dir| {
        files::write(&*world.disk, &dir.join(format!("{:020}.log", 0)), |out| {
            builder
                .append(world.clock.wall_ms(), Some(&LEADER_CHANGE[..]), Some(&message[..]), &[])
                .map_err(io::Error::other)?;
            out.write_all(&builder.build().map_err(io::Error::other)?.to_bytes())
        })
    })
}

/// Copies a partition and writes its topic id. A directory that never held a record may lack the id, and Kafka would delete it.
fn copy_partition(disk: &dyn Disk, from: &Path, to: &Path, topic_id: Uuid) -> Result<()> {
    disk.create_dir_all(to).map_err(failed("creating", to))?;
    for (name, path) in files::named(disk, from)?.iter().filter(|(name, _)| !name.starts_with('.')) {
        let mut source = files::reader(disk, path).map_err(failed("reading", path))?;
        files::write(disk, &to.join(name), |out| io::copy(&mut source, out).map(drop))?;
    }
    files::write(disk, &to.join("partition.metadata"), |out| {
        write!(out, "version: 0\ntopic_id: {}", format_id(topic_id))
    })?;
    disk.sync_dir(to).map_err(failed("flushing", to))
}

/// Writes records as a snapshot of KRaft.
pub(super) fn write_snapshot(out: &mut impl Write, records: &[Vec<u8>], time_ms: i64) -> io::Result<()> {
    let mut offset = 0;
    let mut batch = |key: Option<&[u8]>, values: &[Vec<u8>]| {
        let builder = BatchBuilder::new(offset).leader_epoch(0);
        let mut builder = if key.is_some() { builder.control() } else { builder };
        for value in values {
            builder.append(time_ms, key, Some(value), &[]).map_err(io::Error::other)?;
        }
        offset = builder.next_offset();
        out.write_all(&builder.build().map_err(io::Error::other)?.to_bytes())
    };
    // Version 0, in the header the time of the last record that was in a log, and no tagged fields.
    batch(Some(&SNAPSHOT_HEADER), &[vec![0; 11]])?;
    records.chunks(RECORDS_PER_BATCH).try_for_each(|values| batch(None, values))?;
    batch(Some(&SNAPSHOT_FOOTER), &[vec![0; 3]])
}
