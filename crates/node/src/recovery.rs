//! Goes on with the data of one stopped node when a majority of the others has lost theirs: makes it the only voter of its cluster.
use crate::data_dirs::{DataDirectories, DirectoryError};
use crate::node::StartError;
use crate::settings::Settings;
use base::World;
use ensemble::{DataSummary, ForcedQuorum, Timeline, TimelineCause};
use std::path::PathBuf;

/// The data of a stopped node. Nobody else uses its folders meanwhile.
pub struct Recovery {
    folders: DataDirectories,
    survivor: ForcedQuorum,
}

impl Recovery {
    /// Looks at what there is.
    ///
    /// # Errors
    /// Folders without znodes, in use, or damaged.
    pub fn open(world: World, settings: &Settings) -> Result<Recovery, StartError> {
        DataDirectories::refuse_without_znodes(&*world.disk, &settings.ensemble.dir)?;
        let folders = DataDirectories::open(&world, settings)?;
        let mut ensemble = settings.ensemble.clone();
        ensemble.directory_id = folders.identity.directory_id();
        ensemble.timeline_changes = Some(takeover::timeline_changes);
        Ok(Recovery { folders, survivor: ForcedQuorum::open(world, ensemble)? })
    }

    /// The id of the cluster, if it has one.
    pub fn cluster_id(&self) -> Option<&str> {
        self.folders.identity.cluster_id()
    }

    /// The data folders.
    pub fn data(&self) -> Vec<PathBuf> {
        self.folders.paths()
    }

    /// Who voted, and how far the log goes.
    ///
    /// # Errors
    /// A log that can't be read.
    pub fn remains(&self) -> Result<DataSummary, StartError> {
        Ok(self.survivor.remains()?)
    }

    /// Begins a new timeline with this node as the only voter. Directories that were another node's are its own from now on.
    ///
    /// # Errors
    /// A disk that fails. Then nothing has changed for the node, or all; it can be tried again.
    pub fn found_quorum(mut self, cause: TimelineCause) -> Result<Timeline, StartError> {
        let timeline = self.survivor.found_quorum(cause)?;
        self.folders.identity.settle(None).map_err(DirectoryError::from)?;
        Ok(timeline)
    }
}
