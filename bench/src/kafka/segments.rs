//! A topic's segment files, for baselines and for controlling the page cache.
use super::topic::Topic;
use crate::limits;
use crate::server::Cluster;
use anyhow::Result;
use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::io::Read as _;

/// The segments of all partition leaders.
pub(super) fn of_leaders(cluster: &Cluster, topic: &Topic) -> Result<Vec<File>> {
    open(cluster, topic, false)
}

fn open(cluster: &Cluster, topic: &Topic, with_followers: bool) -> Result<Vec<File>> {
    let mut files = Vec::new();
    for (node, data) in cluster.data().enumerate() {
        for (index, _) in
            topic.leaders.iter().enumerate().filter(|(_, leader)| with_followers || **leader == node)
        {
            for entry in fs::read_dir(data.join(format!("{}-{index}", topic.name.as_str())))? {
                let path = entry?.path();
                if path.extension().is_some_and(|extension| extension == "log") {
                    files.push(File::open(path)?);
                }
            }
        }
    }
    Ok(files)
}

/// Reads the files sequentially, which also brings back pages that the kernel has evicted.
pub(super) fn read(files: &[File]) -> Result<()> {
    let mut buffer = vec![0; 1 << 20];
    for mut file in files {
        while file.read(&mut buffer)? > 0 {}
    }
    Ok(())
}

/// Dirty pages cannot be evicted.
pub(super) fn fsync(files: &[File]) -> Result<()> {
    Ok(files.iter().try_for_each(File::sync_data)?)
}

pub(super) fn evict(files: &[File]) -> Result<()> {
    Ok(files.iter().try_for_each(|file| fadvise(file, 0, None, Advice::DontNeed))?)
}

/// Evicts all but the last page of each segment, so that the next writes reuse that memory, as on a host whose page cache is full.
/// In a virtual machine, the first access to unused memory can cost more than the write itself.
pub(super) fn recycle_page_cache(cluster: &Cluster, topic: &Topic) -> Result<()> {
    rustix::fs::sync();
    for file in open(cluster, topic, true)? {
        let length = file.metadata()?.len().saturating_sub(1);
        fadvise(&file, 0, length.try_into().ok(), Advice::DontNeed)?;
    }
    Ok(())
}

/// The CPU time that bare `sendfile` needs for the whole topic.
pub(super) fn sendfile_cpu_seconds(cluster: &Cluster, topic: &Topic) -> Result<f64> {
    limits::sendfile_cpu_seconds(&of_leaders(cluster, topic)?)
}
