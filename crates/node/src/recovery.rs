//! Recovers from the data of one stopped node after a majority has lost its data, by making that node the cluster's only voter.
use crate::data_dirs::{DataDirectories, DirectoryError};
use crate::separate_timelines;
use crate::settings::Settings;
use crate::start_error::StartError;
use base::World;
use ensemble::{DataSummary, ForcedQuorum, Timeline, TimelineCause};
use std::path::PathBuf;

/// The data of a stopped node. Its directories are locked meanwhile.
pub struct Recovery {
    world: World,
    /// The directory that contains the znode log.
    dir: PathBuf,
    dirs: DataDirectories,
    survivor: ForcedQuorum,
}

impl Recovery {
    /// Opens the node's data.
    pub fn open(world: World, settings: &Settings) -> Result<Recovery, StartError> {
        DataDirectories::refuse_without_znodes(&*world.disk, &settings.ensemble.dir)?;
        let dirs = DataDirectories::open(&world, settings)?;
        let mut ensemble = settings.ensemble.clone();
        ensemble.directory_id = dirs.identity.directory_id();
        ensemble.timeline_changes = Some(takeover::timeline_changes);
        let dir = ensemble.dir.clone();
        Ok(Recovery { survivor: ForcedQuorum::open(world.clone(), ensemble)?, world, dir, dirs })
    }

    /// The cluster ID, if there is one.
    pub fn cluster_id(&self) -> Option<&str> {
        self.dirs.identity.cluster_id()
    }

    /// The data directories.
    pub fn data(&self) -> Vec<PathBuf> {
        self.dirs.paths()
    }

    /// The voters and the extent of the log.
    pub fn remains(&self) -> Result<DataSummary, StartError> {
        Ok(self.survivor.remains()?)
    }

    /// Starts a new timeline with this node as the only voter. It adopts directories that belonged to another node.
    /// The zxids jump further by `lead_minutes`.
    ///
    /// # Errors
    /// The disk fails. The change is atomic for the node, and can be retried.
    pub fn force_quorum(mut self, cause: TimelineCause, lead_minutes: u16) -> Result<Timeline, StartError> {
        separate_timelines::record_recovery(&*self.world.disk, &self.dir, &self.remains()?)?;
        let timeline = self.survivor.force_quorum(cause, lead_minutes)?;
        self.dirs.identity.settle(None).map_err(DirectoryError::from)?;
        Ok(timeline)
    }
}
