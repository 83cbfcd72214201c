//! The identity of a node's data directories, which is recorded in the `meta.properties` of each.
//!
//! A directory may be a copy of another node's, or date from when this node had another ID: for example a restored backup, or a
//! standalone server that joins a cluster of three. The node then adopts the data under its own IDs.
//!
//! Invariants: all directories belong to one node and one cluster. Adopted directories are not modified until
//! [`Identity::settle`]. The last directory is written last and takes precedence, so that a crash in between does not leave a mix
//! of two nodes. Tested in `crates/log/tests/suite/identity.rs`.
use crate::dir::{LogDir, LogDirError};
use crate::id::random_id;
use crate::meta::MetaProperties;
use base::Random;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use uuid::Uuid;

/// One data directory.
struct Member {
    dir: Arc<LogDir>,
    /// The content of its `meta.properties`; `None` if there is no such file.
    written: Option<MetaProperties>,
    /// The content that the file should have.
    meta: MetaProperties,
}

/// The identity of a node's data directories.
pub struct Identity {
    members: Vec<Member>,
    is_taken_over: bool,
    /// The node ID that the directories had when they were opened.
    owner: Option<i32>,
}

impl Identity {
    /// Reads the identity of the directories and assigns IDs to new ones. If an adoption was interrupted, the last directory
    /// takes precedence.
    pub fn establish(
        random: &dyn Random,
        node_id: i32,
        dirs: Vec<Arc<LogDir>>,
    ) -> Result<Identity, LogDirError> {
        let mut found = Vec::with_capacity(dirs.len());
        for dir in dirs {
            let written = dir.meta()?;
            found.push((dir, written));
        }
        let written: Vec<Found<'_>> = found.iter().map(|(dir, meta)| (dir.path(), meta.clone())).collect();
        let owner = common_node(&written)?;
        let cluster_id = common_cluster(&written)?;
        let is_taken_over = owner.is_some_and(|owner| owner != node_id);
        let known = found.iter().flat_map(|(_, written)| written).flat_map(|meta| &meta.former_node_ids);
        let former: BTreeSet<i32> = known.copied().chain(owner).filter(|id| *id != node_id).collect();
        let members = found.into_iter().map(|(dir, written)| {
            let known = written.clone().unwrap_or_default();
            let is_own = !is_taken_over && known.node_id.is_none_or(|id| id == node_id);
            let directory_id = known.directory_id.filter(|_| is_own);
            let meta = MetaProperties {
                cluster_id: cluster_id.clone(),
                node_id: Some(node_id),
                directory_id: Some(directory_id.unwrap_or_else(|| random_id(random))),
                former_node_ids: former.iter().copied().collect(),
                other: known.other,
            };
            Member { dir, written, meta }
        });
        let mut identity = Identity { members: members.collect(), is_taken_over, owner };
        if !is_taken_over {
            identity.write()?;
        }
        Ok(identity)
    }

    /// The validation of [`Identity::establish`], without locking or writing.
    pub fn check(disk: &dyn base::Disk, dirs: &[&Path]) -> Result<(), LogDirError> {
        let found = dirs.iter().map(|dir| Ok((*dir, MetaProperties::read(disk, dir)?)));
        let found = found.collect::<Result<Vec<_>, LogDirError>>()?;
        common_node(&found).and(common_cluster(&found)).map(drop)
    }

    /// The cluster that the directories belong to; `None` until a new node has discovered it.
    pub fn cluster_id(&self) -> Option<&str> {
        self.members.last()?.meta.cluster_id.as_deref()
    }

    /// The ID of the last directory.
    pub fn directory_id(&self) -> Uuid {
        self.members.last().and_then(|member| member.meta.directory_id).unwrap_or_default()
    }

    /// Whether the directories still carry the ID of another node, or a former ID of this one.
    pub fn is_taken_over(&self) -> bool {
        self.is_taken_over
    }

    /// The node ID and the last directory's ID in `meta.properties`, while these are another node's.
    pub fn other_owner(&self) -> Option<(i32, Uuid)> {
        let directory_id = self.members.last()?.written.as_ref().and_then(|meta| meta.directory_id);
        self.owner.filter(|_| self.is_taken_over).map(|owner| (owner, directory_id.unwrap_or_default()))
    }

    /// The node IDs that the data had before, kept for as long as something may refer to it by them.
    pub fn former_node_ids(&self) -> &[i32] {
        self.members.last().map_or(&[], |member| &member.meta.former_node_ids)
    }

    /// Writes the identity to all directories once the node has found its cluster, with the cluster ID if there is one.
    pub fn settle(&mut self, cluster_id: Option<&str>) -> Result<(), LogDirError> {
        if let Some(cluster_id) = cluster_id {
            self.members.iter_mut().for_each(|member| member.meta.cluster_id = Some(cluster_id.to_owned()));
        }
        self.write()?;
        self.is_taken_over = false;
        Ok(())
    }

    /// Drops the former node IDs, once nothing refers to the data by them.
    pub fn forget_former_node_ids(&mut self) -> Result<(), LogDirError> {
        self.members.iter_mut().for_each(|member| member.meta.former_node_ids.clear());
        self.write()
    }

    fn write(&mut self) -> Result<(), LogDirError> {
        for member in &mut self.members {
            if member.written.as_ref() != Some(&member.meta) {
                member.dir.write_meta(&member.meta)?;
                member.written = Some(member.meta.clone());
            }
        }
        Ok(())
    }
}

type Found<'a> = (&'a Path, Option<MetaProperties>);

/// The node that owns the directories; `None` if all are new.
fn common_node(found: &[Found]) -> Result<Option<i32>, LogDirError> {
    let named: Vec<_> =
        found.iter().filter_map(|(dir, meta)| Some((dir, meta.as_ref()?, meta.as_ref()?.node_id?))).collect();
    let Some((decisive, last, owner)) = named.last() else { return Ok(None) };
    for (dir, meta, id) in &named {
        // Two directories of one node may have different node IDs: an adoption was interrupted, or the node ran without one of
        // them.
        let is_same =
            id == owner || meta.former_node_ids.contains(owner) || last.former_node_ids.contains(id);
        if !is_same {
            let reason = format!(
                "it belongs to node {id}, but {} belongs to node {owner}; mount each volume on its own node, or correct the paths in the configuration",
                decisive.display()
            );
            return Err(mismatch(dir, reason));
        }
    }
    Ok(Some(*owner))
}

/// The cluster that the directories belong to, if any of them records it.
fn common_cluster(found: &[Found]) -> Result<Option<String>, LogDirError> {
    let mut common: Option<&String> = None;
    for (dir, written) in found {
        let Some(cluster) = written.as_ref().and_then(|meta| meta.cluster_id.as_ref()) else { continue };
        if let Some(common) = common.filter(|common| *common != cluster) {
            let reason = format!(
                "it belongs to cluster {cluster}, but another directory of this node belongs to cluster {common}"
            );
            return Err(mismatch(dir, reason));
        }
        common = Some(cluster);
    }
    Ok(common.cloned())
}

fn mismatch(dir: &Path, reason: String) -> LogDirError {
    LogDirError::Identity { path: MetaProperties::path(dir), reason }
}
