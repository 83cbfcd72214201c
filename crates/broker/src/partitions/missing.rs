//! Reports a partition whose only in-sync replica has no directory, with the least harmful way to get it back.
use super::Partitions;
use super::log_dirs::{LogSpec, stray_affixes};
use log::TopicPartition;
use std::path::{Path, PathBuf};

/// The kind of the problem. Its subject is the partition.
const PROBLEM: &str = "partition_directory_missing";

impl Partitions {
    /// `place` is where the directory would be created.
    pub(super) fn report_missing(&self, wanted: &LogSpec, place: &Path, has_other_replicas: bool) {
        let (partition, place) = (&wanted.partition, place.display());
        let stray = self.newest_stray(wanted).map_or(String::new(), |(stray, name)| {
            format!(
                ". {} has records of this partition: to use them, rename it to {name} and restart",
                stray.display()
            )
        });
        let last_resort = match has_other_replicas {
            true => {
                "run `zoolog partition elect --unclean` to continue with an out-of-sync replica".to_owned()
            }
            false => {
                format!("create the empty directory {place} and restart to accept the loss of its records")
            }
        };
        let message = format!(
            "the directory of a partition's only replica is missing from log.dirs, so {partition} is offline; mount this \
             node's volume and restart{stray}. Only if the data is gone, {last_resort}. If a restore of the znodes has brought \
             back a deleted topic, delete that topic again"
        );
        tracing::error!(%partition, "{message}");
        self.world.problems.raise(PROBLEM, &partition.to_string(), message);
    }

    /// The replica is open again, or no longer assigned to this node.
    pub(super) fn clear_missing(&self, topic: &str, index: i32) {
        self.world.problems.clear(PROBLEM, &TopicPartition::new(topic, index).to_string());
    }

    /// The last modified `-stray` directory with the partition's topic ID, and the name that it had.
    fn newest_stray(&self, wanted: &LogSpec) -> Option<(PathBuf, String)> {
        let (disk, (prefix, suffix)) = (&*self.world.disk, stray_affixes(&wanted.partition));
        let entries = self.dirs.all().iter().flat_map(|it| disk.read_dir(it.dir.path()).unwrap_or_default());
        let is_stray = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(&prefix)
                && name.ends_with(suffix)
                && log::topic_id_in(disk, path) == Some(wanted.topic_id)
        };
        let newest =
            entries.map(|entry| entry.path).filter(is_stray).max_by_key(|path| disk.modified_ms(path).ok());
        Some((newest?, wanted.partition.to_string()))
    }
}
