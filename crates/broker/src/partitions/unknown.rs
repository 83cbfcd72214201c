//! The directories of replicas that the tree does not know, because it went back to a state before their creation or reassignment.
//!
//! Such a directory gets the notice `records_stray`, the file `.zoolog_unknown_partition` with its name, and the suffix `-stray`.
//! When a partition with its topic ID and index is assigned to this node again, under any topic name, the directory becomes its log.
//!
//! Invariant: the notice is durable before the directory is renamed, so that a crash cannot hide the loss.
//! Tested in `compat/restores/test_losses.py`.
use super::Partitions;
use super::log_dirs::{LogDirectories, LogDirectory, LogSpec, STRAY_SUFFIX};
use base::World;
use controller::view::ClusterView;
use log::{FoundLog, LogDir, LogError, Notice, TopicPartition};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use uuid::Uuid;

/// Holds the partition's name, which the name of a stray directory may truncate. It outlasts the acknowledgement of the notice.
const NAME_FILE: &str = ".zoolog_unknown_partition";
const NAME_BYTES_MAX: u64 = 512;

/// The unknown partitions that earlier processes left in a log directory. Raises the problems of all stray directories.
pub(super) fn find(world: &World, log_dir: &LogDir) -> Vec<FoundLog> {
    let entries = world.disk.read_dir(log_dir.path()).unwrap_or_default().into_iter();
    let strays = entries.filter(|it| it.is_dir && it.path.to_string_lossy().ends_with(STRAY_SUFFIX));
    let describe = |dir: PathBuf| {
        Notice::restore_all(world, &dir);
        let name = world.disk.read_file(&dir.join(NAME_FILE), NAME_BYTES_MAX).ok()?;
        let (topic, index) = std::str::from_utf8(&name).ok()?.rsplit_once('-')?;
        let partition = TopicPartition::new(topic, index.parse().ok()?);
        // As for other directories, a corrupt ID is nil, which no topic has.
        let unreadable = || world.disk.exists(&dir.join("partition.metadata")).then(Uuid::nil);
        let topic_id = log::topic_id_in(&*world.disk, &dir).or_else(unreadable);
        Some(FoundLog { dir, partition, topic_id })
    };
    strays.filter_map(|entry| describe(entry.path)).collect()
}

/// Whether the tree has the partition of this directory, with the same topic ID.
pub(super) fn has_partition(view: &ClusterView, found: &FoundLog) -> bool {
    let topic = view.topic(&found.partition.topic).filter(|topic| found.topic_id == Some(topic.id));
    topic.is_some_and(|topic| topic.partition(found.partition.partition).is_some())
}

/// How the operator can have the records of a stray directory served again.
fn advice(view: &ClusterView, found: &FoundLog) -> String {
    let TopicPartition { topic, partition } = &found.partition;
    match has_partition(view, found) {
        true => format!(
            "the partition is assigned to other nodes. If it has no leader, run `zoolog partition move {topic} {partition} --to \
             NODES` with all nodes that report this, plus current replicas if that is needed to keep the replication factor. Then \
             run `zoolog partition elect {topic} {partition} --unclean`. If it has a leader, that replica may lack records: see \
             \"Replicas that moved after the backup\" in docs/operating/lost-records.md"
        ),
        false => format!("`zoolog loss restore {topic}` serves it again"),
    }
}

impl Partitions {
    /// Reports and renames the directories that the tree does not assign to this node, if the revert can be the reason
    /// (`is_affected`). Returns false if the next start has to repeat that.
    pub(super) fn set_unknown_aside(
        &self,
        directory: &LogDirectory,
        view: &ClusterView,
        is_affected: impl Fn(&FoundLog) -> bool,
    ) -> bool {
        let is_known = |found: &FoundLog| {
            let TopicPartition { topic: name, partition } = &found.partition;
            view.unreadable.contains(name.as_str())
                || view.topic(name).is_some_and(|topic| {
                    // A nil ID is corrupt or not assigned yet, so it proves nothing.
                    let is_same = |id: Uuid| id == topic.id || id.is_nil() || topic.id.is_nil();
                    found.topic_id.is_none_or(is_same)
                        && topic.partition(*partition).is_some_and(|state| self.is_ours(state))
                })
        };
        let is_unknown = |found: &FoundLog| is_affected(found) && !is_known(found);
        let mut unknown: Vec<FoundLog> =
            directory.found.lock().extract_if(|_, found| is_unknown(found)).map(|(_, found)| found).collect();
        unknown.sort_by(|one, other| one.dir.cmp(&other.dir));
        let mut is_complete = true;
        for found in unknown {
            base::mark!("broker.unknown_partition_set_aside");
            let partition = &found.partition;
            let text = format!(
                "the znodes went back to a state without this replica of {partition}, so its records are not served. Do not \
                 delete its directory, which may be the only copy; {}",
                advice(view, &found)
            );
            tracing::error!("{text}");
            Notice::RecordsStray.record(&self.world, &found.dir, &text);
            let disk = &self.world.disk;
            let named = match disk.exists(&Notice::RecordsStray.path(&found.dir)) {
                true => disk.write_file_atomic(&found.dir.join(NAME_FILE), partition.to_string().as_bytes()),
                false => Err(std::io::Error::other("its notice could not be written")),
            };
            let dir = named.and_then(|()| self.dirs.rename_to_stray(directory, &found)).unwrap_or_else(|error| {
                tracing::warn!(dir = %found.dir.display(), %error, "cannot rename a stray partition directory");
                is_complete = false;
                found.dir.clone()
            });
            Notice::restore_all(&self.world, &dir);
            directory.unknown.lock().push(FoundLog { dir, ..found });
        }
        if let Err(error) = self.dirs.settle(directory) {
            tracing::error!(%error, "cannot fsync the names of stray partition directories");
            return false;
        }
        is_complete
    }

    /// The directories that become logs again when their partitions are restored. It blocks on the disk.
    pub fn unknown_partitions(&self) -> Vec<FoundLog> {
        let all = self.dirs.all().iter().flat_map(|directory| directory.unknown.lock().clone());
        all.filter(|found| self.world.disk.exists(&found.dir)).collect()
    }

    /// The directories that can contain notices: all subdirectories of `log.dirs`. It blocks on the disk.
    pub fn partition_directories(&self) -> Vec<PathBuf> {
        let list = |directory: &Arc<LogDirectory>| {
            self.world.disk.read_dir(directory.dir.path()).unwrap_or_default()
        };
        self.dirs.all().iter().flat_map(list).filter(|entry| entry.is_dir).map(|entry| entry.path).collect()
    }
}

impl LogDirectories {
    /// Whether an unknown partition's directory would become this partition's log.
    pub(super) fn has_unknown(&self, partition: &TopicPartition, topic_id: Uuid) -> bool {
        self.find_unknown(partition, topic_id).is_some()
    }

    /// Gives the directory of an unknown partition the name of the wanted one, if there is such a directory.
    pub(super) fn take_unknown(
        &self,
        wanted: &LogSpec,
    ) -> Result<Option<(&Arc<LogDirectory>, PathBuf)>, LogError> {
        let Some((directory, stray)) = self.find_unknown(&wanted.partition, wanted.topic_id) else {
            return Ok(None);
        };
        let (dir, disk) = (directory.dir.partition_dir(&wanted.partition), &self.world.disk);
        let failed = |action, path: &Path, source| LogError::Io { action, path: path.to_owned(), source };
        disk.rename(&stray, &dir).map_err(|error| failed("renaming", &stray, error))?;
        base::mark!("broker.unknown_partition_restored");
        tracing::info!(partition = %wanted.partition, stray = %stray.display(), "using a stray directory again");
        directory.unknown.lock().retain(|found| found.dir != stray);
        self.world.problems.clear(Notice::RecordsStray.kind(), &stray.to_string_lossy());
        let cleaned = Notice::RecordsStray.acknowledge(&self.world, &dir);
        if let Err(error) = cleaned.and_then(|()| disk.remove_file(&dir.join(NAME_FILE))) {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove the marker files of a stray directory");
        }
        Ok(Some((directory, dir)))
    }

    fn find_unknown(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
    ) -> Option<(&Arc<LogDirectory>, PathBuf)> {
        let matches = |found: &&FoundLog| {
            // A directory without a topic ID has no records.
            found.partition.partition == partition.partition
                && found.topic_id.map_or(found.partition == *partition, |id| id == topic_id)
                && self.world.disk.exists(&found.dir)
        };
        let find_in =
            |directory: &LogDirectory| Some(directory.unknown.lock().iter().find(matches)?.dir.clone());
        self.all().iter().find_map(|directory| Some((directory, find_in(directory)?)))
    }
}
