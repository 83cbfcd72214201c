//! The state of a rolling migration from Apache ZooKeeper: whether the way back is open, and the guidance for the operator.
//!
//! Invariant: while the way back is open, every client session gets the password that Apache ZooKeeper derives from its ID, and
//! `reconfig` is rejected. Tested in `compat/moving`.
use crate::core::Core;
use crate::ensemble::Ensemble;
use crate::log::{ApplyQueue, Content, DIR, Diverged};
use crate::replica::Replica;
use crate::start::StartError;
use crate::state::is_of_a_node;
use crate::{EnsembleConfig, offline};
use base::World;
use quorum::{LogOffset, LogView};
use std::collections::BTreeSet;
use tree::{Acl, AclList, AuthId, Create, CreateMode, Id, Op, Perms, Request, SessionId, Tree, Txn, Zxid};

/// Records a rolling migration. Its data lists the IDs of the old ensemble's voters.
pub const MIGRATION_ZNODE: &str = "/zookeeper/migration";
/// Exists until the operator finalizes the migration. Only nodes can create it.
const OPEN_ZNODE: &str = "/zookeeper/migration/open";
/// Its data is the release of Apache ZooKeeper that the old ensemble ran, if a node has seen it.
const RELEASE_ZNODE: &str = "/zookeeper/migration/release";
/// The file next to the log that a converted node creates before its first vote.
pub(crate) const VOTED_MARK: &str = ".zoolog_voted";

/// What a tree says about the way back to Apache ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayBack {
    /// The tree records no rolling migration.
    Unrecorded,
    /// The migration is not finalized.
    Open,
    /// The migration is finalized.
    Closed,
}

impl WayBack {
    /// Reads the state from a tree.
    pub fn of(tree: &Tree) -> WayBack {
        // Clients of earlier versions could create these znodes, but not with this ACL entry.
        let is_recorded = tree
            .get(MIGRATION_ZNODE)
            .is_some_and(|znode| znode.acl().entries().iter().any(|acl| acl.id == Id::superuser()));
        match is_recorded {
            false => WayBack::Unrecorded,
            true if tree.get(OPEN_ZNODE).is_some() => WayBack::Open,
            true => WayBack::Closed,
        }
    }
}

/// The voters of the old ensemble, if the tree records a rolling migration.
pub fn migrated_voters(tree: &Tree) -> Option<BTreeSet<i32>> {
    if WayBack::of(tree) == WayBack::Unrecorded {
        return None;
    }
    let text = std::str::from_utf8(tree.get(MIGRATION_ZNODE)?.data()?).ok()?;
    text.split(',').map(|id| id.parse().ok()).collect()
}

/// The release of Apache ZooKeeper to which the way back leads, if the way back is open and the tree records it.
pub fn migrated_release(tree: &Tree) -> Option<&str> {
    let znode = tree.get(RELEASE_ZNODE).filter(|_| WayBack::of(tree) == WayBack::Open)?;
    std::str::from_utf8(znode.data()?).ok()
}

/// A lower bound for the zxid of an Apache ZooKeeper ensemble that continues this tree. `None` unless the way back is open.
pub fn minimum_apache_zxid(tree: &Tree) -> Option<Zxid> {
    (WayBack::of(tree) == WayBack::Open).then(|| tree.last_zxid())
}

/// Guidance for the operator, which `srvr` and `zoolog status` show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationStatus {
    /// One word that names the stage, a colon, and a description.
    pub stage: String,
    /// Whether the next server can be stopped.
    pub is_safe: bool,
    /// What the operator should do.
    pub next_step: String,
    /// How to return to Apache ZooKeeper, and what it costs to keep that possible.
    pub way_back: String,
}

impl MigrationStatus {
    /// The lines at the end of `srvr`.
    pub fn lines(&self) -> String {
        let MigrationStatus { stage, is_safe, next_step, way_back } = self;
        let is_safe = if *is_safe { "yes" } else { "no" };
        format!(
            "Migration stage: {stage}\nMigration safe to continue: {is_safe}\nMigration next step: {next_step}\n\
             Migration way back: {way_back}\n"
        )
    }
}

impl Core {
    /// Takes the tree's read lock.
    pub(crate) fn is_migrating(&self) -> bool {
        match WayBack::of(&self.state.read().tree) {
            WayBack::Unrecorded => self.config.conversion.is_some(),
            WayBack::Open => true,
            WayBack::Closed => false,
        }
    }

    /// The password for a new session. Takes the tree's read lock.
    pub(crate) fn new_password(&self, id: SessionId) -> [u8; 16] {
        match !is_of_a_node(id) && self.is_migrating() {
            true => apache_password(id.0),
            false => self.world.random.bytes16(),
        }
    }
}

impl Ensemble {
    /// Whether this node is part of a rolling migration that is not finalized. Takes the tree's read lock.
    pub fn is_migrating(&self) -> bool {
        self.core.is_migrating()
    }

    /// The current guidance; `None` outside a migration.
    pub fn migration_status(&self) -> Option<MigrationStatus> {
        self.core.migration_status.lock().clone()
    }

    /// Replaces the guidance.
    pub fn set_migration_status(&self, status: Option<MigrationStatus>) {
        *self.core.migration_status.lock() = status;
    }

    /// See [`minimum_apache_zxid`]. Takes the tree's read lock.
    pub fn minimum_apache_zxid(&self) -> Option<Zxid> {
        self.read(|view| minimum_apache_zxid(view.tree()))
    }

    /// Keeps this node from electing a log that ends before `end`, because Apache ZooKeeper has committed everything below it.
    /// Returns whether the node's own log reaches that offset.
    pub fn require_log_end(&self, end: i64) -> bool {
        if !self.core.stopped()
            && let Err(error) = self.core.step(quorum::Event::SourceCommitted(end))
        {
            self.core.fail(error);
        }
        LogView::end(&self.core.log).offset >= end
    }

    /// Whether every transaction after the conversion, committed or not, satisfies a test. False if the log no longer starts with
    /// the conversion, or cannot be read.
    pub fn all_since_conversion(&self, test: impl Fn(&Txn) -> bool) -> bool {
        let log = &self.core.log;
        // Every snapshot that a running node writes has the voters.
        let Some(conversion) = log.newest_snapshot_file().filter(|it| it.voters.is_none()) else {
            return false;
        };
        let (mut upcoming, mut next, end) = (ApplyQueue::default(), conversion.end.offset, log.end());
        while next < end {
            if upcoming.is_applied() && upcoming.read(log, next, end).is_err() {
                return false;
            }
            let Some(logged) = upcoming.at(next) else { return false };
            if matches!(&logged.content, Content::Entry(entry) if !test(&entry.txn)) {
                return false;
            }
            next = logged.end;
            upcoming.advance();
        }
        true
    }

    /// Records the release of the old ensemble in an open migration. Returns whether this call did it.
    pub async fn record_migrated_release(&self, release: &str) -> bool {
        let (data, acl) = (Some(release.as_bytes().to_vec().into()), AclList::read_only());
        let create =
            Create { path: RELEASE_ZNODE.into(), data, acl, mode: CreateMode::Persistent, ttl_ms: None };
        self.write(None, &[AuthId::superuser()], Request::Op(Op::Create(create))).await.is_ok()
    }

    /// Why `zoolog revert` would refuse this node's log although the migration is not finalized, and what to do instead.
    pub fn revert_obstacle(&self) -> Option<String> {
        let recorded = self.read(|view| migrated_voters(view.tree()))?;
        let voters: BTreeSet<i32> = self.voter_ids().into_iter().collect();
        let end = LogView::end(&self.core.log);
        if voters != recorded {
            Some(format!(
                "the voters have changed from {recorded:?} to {voters:?}; stop all nodes and use `zoolog export --to-zookeeper`"
            ))
        } else if apache_zxid(end, self.core.log.epoch_history().start_of(end.epoch)).is_none() {
            Some("the position in the current epoch does not fit into a zxid of Apache ZooKeeper; restart the leader first".to_owned())
        } else {
            None
        }
    }

    /// Records that the way back is open, unless the tree already records a migration. Returns whether this call did it.
    ///
    /// The identities that may administer the root znode may finalize the migration.
    pub async fn record_migration(&self, voters: &BTreeSet<i32>) -> bool {
        let root = self.read(|view| view.tree().get("/").map(|root| root.acl().clone()));
        let admins = root.iter().flat_map(AclList::entries).filter(|acl| acl.perms.intersects(Perms::ADMIN));
        let mut acl = vec![
            Acl { perms: Perms::READ, id: Id::anyone() },
            Acl { perms: Perms::DELETE, id: Id::superuser() },
        ];
        acl.extend(admins.map(|admin| Acl { perms: Perms::DELETE, id: admin.id.clone() }));
        let voters: Vec<String> = voters.iter().map(i32::to_string).collect();
        let create = |path: &str, data: String, acl| {
            let data = Some(data.into_bytes().into());
            Op::Create(Create { path: path.into(), data, acl, mode: CreateMode::Persistent, ttl_ms: None })
        };
        let ops = vec![
            create(MIGRATION_ZNODE, voters.join(","), acl.into()),
            create(OPEN_ZNODE, String::new(), AclList::read_only()),
        ];
        self.write(None, &[AuthId::superuser()], Request::Multi(ops)).await.is_ok()
    }
}

/// The log of a stopped node, as far as Apache ZooKeeper needs it to rank the node.
pub struct StoppedReplica {
    /// The tree after every entry, committed or not.
    pub tree: Tree,
    /// The newest voters. Empty if the node has no entry of any leader.
    pub voters: BTreeSet<i32>,
    /// Where the log ends.
    pub end: LogOffset,
    /// Where the last epoch starts, if the log knows that.
    pub epoch_start: Option<i64>,
    /// The node's current epoch, if it has ever voted or followed a leader.
    pub promised_epoch: Option<i32>,
    /// False if the log may lack entries that the node has acknowledged.
    pub is_complete: bool,
}

impl StoppedReplica {
    /// Reads the log and the vote.
    pub fn read(world: &World, config: &EnsembleConfig) -> Result<StoppedReplica, StartError> {
        let (disk, dir) = (&*world.disk, config.dir.join(DIR));
        let failed = |source| StartError::Log { dir: config.dir.display().to_string(), source };
        let has_diverged = Diverged::read(disk, &dir).map_err(failed)?.is_some();
        let vote = Replica::load_vote(disk, &dir).map_err(failed)?.unwrap_or_default();
        let (log, tree) = offline::open_with_tree(world.clone(), config)?;
        let voters: BTreeSet<i32> =
            log.newest_voters().map_err(failed)?.iter().map(|voter| voter.replica.id).collect();
        let (end, is_damaged) = (LogView::end(&log), log.is_damaged());
        let epoch_start = log.epoch_history().start_of(end.epoch);
        log.close().map_err(|error| failed(std::io::Error::other(error)))?;
        let has_promised = !voters.is_empty() || disk.exists(&dir.join(VOTED_MARK));
        let promised_epoch = has_promised.then_some(vote.epoch.max(end.epoch));
        let is_complete = !has_diverged && !is_damaged && end.offset > 0;
        Ok(StoppedReplica { tree, voters, end, epoch_start, promised_epoch, is_complete })
    }

    /// A zxid by which Apache ZooKeeper ranks logs as the quorum does: the last epoch, then the position within it. It exceeds the offsets of
    /// the log, so clients that have seen those accept the server. `None` if no such zxid exists.
    pub fn apache_zxid(&self) -> Option<Zxid> {
        apache_zxid(self.end, self.epoch_start)
    }
}

fn apache_zxid(end: LogOffset, epoch_start: Option<i64>) -> Option<Zxid> {
    let count = u32::try_from(end.offset.checked_sub(epoch_start?)?).ok()?;
    let zxid = (i64::from(end.epoch) << 32) | i64::from(count);
    (zxid >= end.offset).then_some(Zxid(zxid))
}

/// The password of a session in Apache ZooKeeper, which stores none: 16 bytes of `java.util.Random`, seeded with the ID
/// (`ZooKeeperServer.generatePasswd`).
pub fn apache_password(session: i64) -> [u8; 16] {
    const SECRET: u64 = 0xB341_5C00;
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let mut seed = (session as u64 ^ SECRET ^ MULTIPLIER) & MASK;
    let mut password = [0; 16];
    for four in password.chunks_exact_mut(4) {
        seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        four.copy_from_slice(&((seed >> 16) as u32).to_le_bytes());
    }
    password
}
