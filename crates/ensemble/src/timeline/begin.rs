//! Begins a timeline in the log of a stopped node, which becomes the only voter.
//!
//! Invariant: the rename of one snapshot commits everything. A crash therefore leaves the old timeline or the new one, and the operation
//! can be repeated. The snapshot has the format that every version reads. Tested in `crates/ensemble/tests/suite/survivor.rs`.
use super::{TIMELINE_ZNODE, Timeline, TimelineCause, Used};
use crate::config::EnsembleConfig;
use crate::log::{AclHorizon, DIR, SnapshotFile, SnapshotWriter, Summary, ZnodeLog};
use crate::offline::open_with_tree;
use crate::replica::Replica;
use crate::start::StartError;
use crate::state::is_of_a_node;
use base::World;
use quorum::{LogOffset, LogView, ReplicaId, VoteState, Voter, VoterSet};
use std::io;
use tree::{
    ANY_VERSION, AclList, Applied, AuthId, Context, Create, CreateMode, Op, Options, Pending, Request, Tree,
    Txn, Zxid,
};

/// Continues the node's data in a new timeline, whose zxids jump further by `lead_minutes`.
pub(crate) fn begin(
    world: &World,
    config: &EnsembleConfig,
    cause: TimelineCause,
    lead_minutes: u16,
) -> Result<Timeline, StartError> {
    let (log, tree) = open_with_tree(world.clone(), config)?;
    let timeline = replace_log(world, config, log, tree, cause, lead_minutes)
        .map_err(|source| StartError::Log { dir: config.dir.display().to_string(), source })?;
    let Timeline { zxid, epoch, parent_end, .. } = timeline;
    tracing::info!(zxid, epoch, parent_end, ?cause, "a new timeline begins");
    Ok(timeline)
}

fn replace_log(
    world: &World,
    config: &EnsembleConfig,
    log: ZnodeLog,
    tree: Tree,
    cause: TimelineCause,
    lead_minutes: u16,
) -> io::Result<Timeline> {
    let vote = Replica::load_vote(&*world.disk, &config.dir.join(DIR))?.unwrap_or_default();
    let (end, snapshot) = (LogView::end(&log), log.newest_snapshot_file());
    let written_ms = log.last_written_ms()?.or(snapshot.map(|it| it.time_ms));
    let used = Used {
        epoch: vote.epoch.max(end.epoch),
        end: end.offset,
        written_ms: written_ms.unwrap_or_else(|| world.clock.wall_ms()),
    };
    // Nodes that are recovered together recognize each other's timelines as separate only by the first zxid.
    let slot = u64::from(config.node_id.unsigned_abs());
    let timeline = Timeline::at(world.clock.wall_ms(), slot, used, cause).map_err(io::Error::other)?;
    let timeline = timeline.with_lead(lead_minutes);
    let mut editor = Editor { tree, next: timeline.zxid, time_ms: timeline.time_ms };
    editor.enter(config, &timeline)?;

    let local = ReplicaId::new(config.node_id, config.directory_id);
    let endpoints = log.newest_voters()?.get(local.id).map(|it| it.endpoints.clone()).unwrap_or_default();
    let voters = VoterSet::new([Voter { replica: local, endpoints }]);
    // An only voter that waits for a leader would never start.
    log.forget_damage()?;
    let end = editor.write_snapshot(world, &log, &timeline, voters)?.end;
    // The vote follows the snapshot: with the old log, the higher epoch would only disturb the old quorum.
    let vote = VoteState { epoch: timeline.epoch, voted_for: Some(local), leader: None };
    Replica::note_vote(&*world.disk, log.dir(), &vote)?;
    log.end_timeline(end)?;
    Ok(timeline)
}

/// A tree that changes without a log.
struct Editor {
    tree: Tree,
    /// The next zxid.
    next: i64,
    time_ms: i64,
}

impl Editor {
    /// Ends the sessions of the nodes, so that all brokers register again, and writes the timeline's znodes.
    fn enter(&mut self, config: &EnsembleConfig, timeline: &Timeline) -> io::Result<()> {
        if self.tree.get("/").is_none() {
            let changes = Tree::bootstrap_changes().into();
            self.apply(&Txn { zxid: Zxid(self.next), time_ms: self.time_ms, session: None, changes })?;
        }
        let mut sessions: Vec<_> =
            self.tree.sessions().map(|(id, _)| id).filter(|id| is_of_a_node(*id)).collect();
        sessions.sort_unstable_by_key(|id| id.0);
        sessions.into_iter().try_for_each(|id| self.write(&Request::CloseSession { id }))?;

        let mut changes = config.timeline_changes.map(|of| of(&self.tree, timeline)).unwrap_or_default();
        if self.tree.get(TIMELINE_ZNODE).is_some() {
            changes.push((TIMELINE_ZNODE.to_owned(), timeline.encode()));
        } else {
            self.write(&Request::Op(Op::Create(Create {
                path: TIMELINE_ZNODE.into(),
                data: Some(timeline.encode()),
                acl: AclList::read_only(),
                mode: CreateMode::Persistent,
                ttl_ms: None,
            })))?;
        }
        changes.into_iter().try_for_each(|(path, data)| {
            self.write(&Request::Op(Op::SetData {
                path: path.into(),
                data: Some(data),
                version: ANY_VERSION,
            }))
        })
    }

    fn write(&mut self, request: &Request) -> io::Result<()> {
        // The default options enforce no quota, which must not prevent a recovery.
        let (auth, options) = ([AuthId::superuser()], Options::default());
        let (time_ms, zxid) = (self.time_ms, Zxid(self.next));
        let context = Context { session: None, auth: &auth, time_ms, zxid, options: &options };
        let prepared = tree::prepare(&self.tree, &mut Pending::new(), &context, request);
        self.apply(&prepared.map_err(|refused| io::Error::other(refused.error))?.txn)
    }

    fn apply(&mut self, txn: &Txn) -> io::Result<()> {
        self.next = txn.last_offset() + 1;
        self.tree.replay(txn, &mut Applied::default()).map_err(io::Error::other)
    }

    fn write_snapshot(
        mut self,
        world: &World,
        log: &ZnodeLog,
        timeline: &Timeline,
        voters: VoterSet,
    ) -> io::Result<SnapshotFile> {
        let mut records = self.tree.begin_snapshot().expect("no other snapshot of this tree is in progress");
        while !records.collect(&self.tree, usize::from(u16::MAX)) {}
        records.sort();
        let end = LogOffset::new(self.next, timeline.epoch);
        let mut epochs = log.epoch_history();
        epochs.push(timeline.into());
        let summary = Summary {
            records: records.len() as u64,
            last_zxid: records.at(),
            time_ms: self.time_ms,
            voters: Some((end.offset - 1, voters)),
            secrecy: AclHorizon::unknown(end),
            epochs,
        };
        let mut writer = SnapshotWriter::create(&*world.disk, log.dir(), end, &summary)?;
        while !records.hand_out(&self.tree, |view| writer.add(view)).map_err(io::Error::other)? {
            writer.write_batch()?;
        }
        writer.finish()
    }
}
