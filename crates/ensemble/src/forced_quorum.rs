//! Forces a new quorum from the data of one stopped node, after the other nodes have lost theirs.
//!
//! Invariant: this writes only what an elected leader writes: its vote, then the control batch of its epoch
//! with the voters, each fsynced in turn. A crash therefore leaves the old quorum or the new one, and every
//! version can open the directory.
use crate::config::EnsembleConfig;
use crate::log::{DIR, ZnodeLog};
use crate::replica::Replica;
use crate::start::StartError;
use base::World;
use net::Address;
use quorum::{ControlRecord, LogView, ReplicaId, VoteState, Voter, VoterSet};
use std::io;

/// How far the new quorum's epochs are ahead. If a server that was taken for lost comes back, it may have seen later epochs than this one; whoever has
/// the latest is followed, and that must be the new quorum.
pub(crate) const EPOCHS_AHEAD: i32 = 1_000_000;

/// The data of a stopped node.
pub struct ForcedQuorum {
    world: World,
    config: EnsembleConfig,
    log: ZnodeLog,
    vote: VoteState,
    voters: VoterSet,
}

/// What an operator should know before he goes on with it alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataSummary {
    /// Who voted, with the addresses that the log knows.
    pub voters: Vec<(i32, Option<Address>)>,
    /// Where the log of znodes ends.
    pub end: i64,
    /// The last epoch in it.
    pub epoch: i32,
    /// When its last entry was written, in milliseconds since 1970; `None` if all that is left is a snapshot.
    pub written_ms: Option<i64>,
    /// Whether this node is the only voter already.
    pub is_alone: bool,
}

impl ForcedQuorum {
    /// Opens the log as a start does: a torn end is cut off, and what is damaged is refused, because nobody else has it.
    ///
    /// # Errors
    /// A log that can't be read, or isn't whole.
    pub fn open(world: World, config: EnsembleConfig) -> Result<ForcedQuorum, StartError> {
        let (vote, log, voters) = read(&world, &config).map_err(|source| failed(&config, source))?;
        Ok(ForcedQuorum { world, config, log, vote, voters })
    }

    /// What there is.
    ///
    /// # Errors
    /// A log that can't be read.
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
            is_alone: self.voters.len() == 1 && self.voters.contains(self.local()),
        })
    }

    /// The newest voter set in the log.
    pub fn into_voters(self) -> VoterSet {
        self.voters
    }

    /// Makes this node the only voter.
    ///
    /// # Errors
    /// A disk that fails. Then the old quorum or the new one counts, and this can be tried again.
    pub fn found_quorum(self) -> Result<(), StartError> {
        self.write().map_err(|source| failed(&self.config, source))
    }

    fn write(&self) -> io::Result<()> {
        let local = self.local();
        let known = self.vote.epoch.max(LogView::end(&self.log).epoch);
        let epoch = known.checked_add(EPOCHS_AHEAD).ok_or_else(|| {
            io::Error::other(format!("epoch {known} is too high for another quorum recovery"))
        })?;
        let vote = VoteState { epoch, voted_for: Some(local), leader: None };
        Replica::note_vote(&*self.world.disk, self.log.dir(), &vote)?;
        let endpoints = self.voters.get(local.id).map(|voter| voter.endpoints.clone()).unwrap_or_default();
        let records = vec![
            ControlRecord::LeaderChange {
                leader_id: local.id,
                voters: vec![local.id],
                granting_voters: vec![local.id],
            },
            ControlRecord::Voters(VoterSet::new([Voter { replica: local, endpoints }])),
        ];
        self.log.append_control(epoch, records)?;
        self.log.flush().map_err(io::Error::other)?;
        self.log.close().map_err(io::Error::other)?;
        self.log.note_flushed()
    }

    fn local(&self) -> ReplicaId {
        ReplicaId::new(self.config.node_id, self.config.directory_id)
    }
}

/// The vote, the log, and the newest voters in it.
fn read(world: &World, config: &EnsembleConfig) -> io::Result<(VoteState, ZnodeLog, VoterSet)> {
    let vote = Replica::recall_vote(&*world.disk, &config.dir.join(DIR))?.unwrap_or_default();
    let (segment_bytes, history) = (config.segment_bytes, config.snapshot_every);
    let nobody_else = |_: Option<&VoterSet>| true;
    let log = ZnodeLog::open(world.clone(), &config.dir, segment_bytes, history, &nobody_else, None)?;
    let in_snapshot = log.newest_snapshot_file().and_then(|snapshot| snapshot.voters.clone());
    let newest = log.voter_sets()?.pop().or(in_snapshot);
    Ok((vote, log, newest.map(|(_, voters)| voters).unwrap_or_default()))
}

fn failed(config: &EnsembleConfig, source: io::Error) -> StartError {
    StartError::Log { dir: config.dir.display().to_string(), source }
}
