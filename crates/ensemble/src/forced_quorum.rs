//! Describes the data of one stopped node, and forces a new quorum from it by beginning a timeline.
use crate::config::EnsembleConfig;
use crate::log::ZnodeLog;
use crate::start::StartError;
use crate::timeline::{self, Timeline, TimelineCause};
use base::World;
use net::Address;
use quorum::{LogView, ReplicaId, Voter, VoterSet};
use std::io;

/// The data of a stopped node.
pub struct ForcedQuorum {
    world: World,
    config: EnsembleConfig,
    log: ZnodeLog,
    voters: VoterSet,
}

/// What an operator should know before forcing a quorum from this node's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataSummary {
    /// The previous voters, with their addresses from the log.
    pub voters: Vec<(i32, Option<Address>)>,
    /// The end offset of the znode log.
    pub end: i64,
    /// The last epoch in it.
    pub epoch: i32,
    /// When its last entry was written, in milliseconds since 1970; `None` if all that is left is a snapshot.
    pub written_ms: Option<i64>,
    /// Whether this node is the only voter already.
    pub is_only_voter: bool,
}

impl ForcedQuorum {
    /// Opens the log as at startup: a torn tail is truncated, and corruption is an error because no other replica can repair it.
    pub fn open(world: World, config: EnsembleConfig) -> Result<ForcedQuorum, StartError> {
        let (log, voters) = read(&world, &config).map_err(|source| failed(&config, source))?;
        Ok(ForcedQuorum { world, config, log, voters })
    }

    /// Summarizes the node's data.
    pub fn remains(&self) -> Result<DataSummary, StartError> {
        let voter = |voter: &Voter| {
            let at = voter.endpoints.first().map(|at| Address { host: at.host.clone(), port: at.port });
            (voter.replica.id, at)
        };
        let end = LogView::end(&self.log);
        Ok(DataSummary {
            voters: self.voters.iter().map(voter).collect(),
            end: end.offset,
            epoch: end.epoch,
            written_ms: self.log.last_written_ms().map_err(|source| failed(&self.config, source))?,
            is_only_voter: self.voters.len() == 1 && self.voters.contains(self.local()),
        })
    }

    /// The newest voter set in the log.
    pub fn into_voters(self) -> VoterSet {
        self.voters
    }

    /// Begins a new timeline, in which this node is the only voter. Its zxids jump further by `lead_minutes`.
    ///
    /// # Errors
    /// A disk operation failed. Either the old or the new quorum is then in effect, and the call can be retried.
    pub fn force_quorum(self, cause: TimelineCause, lead_minutes: u16) -> Result<Timeline, StartError> {
        let ForcedQuorum { world, config, log, .. } = self;
        drop(log);
        timeline::begin(&world, &config, cause, lead_minutes)
    }

    fn local(&self) -> ReplicaId {
        ReplicaId::new(self.config.node_id, self.config.directory_id)
    }
}

/// The log, and the newest voters in it.
fn read(world: &World, config: &EnsembleConfig) -> io::Result<(ZnodeLog, VoterSet)> {
    let (segment_bytes, history) = (config.segment_bytes, config.snapshot_every);
    let is_only_voter = |_: Option<&VoterSet>| true;
    let log = ZnodeLog::open(world.clone(), &config.dir, segment_bytes, history, &is_only_voter, None)?;
    let voters = log.newest_voters()?;
    Ok((log, voters))
}

fn failed(config: &EnsembleConfig, source: io::Error) -> StartError {
    StartError::Log { dir: config.dir.display().to_string(), source }
}
