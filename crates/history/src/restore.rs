//! Computes the operations that restore a running cluster's tree to a snapshot. They are ordinary writes, so
//! every node, watch and consumer of `__znodes` sees them.
//!
//! Invariants: they change neither the cluster's Kafka metadata, nor its membership, nor ephemeral znodes. No
//! counter decreases, and each transaction raises those of the znodes that it restores and of their parents. A tree that
//! equals the snapshot needs no operations, so a restore can be repeated.
use crate::counters::{Counters, Write};
use crate::replay::{ancestry, is_within};
use crate::reserved::Reserved;
use crate::znodes::{QUOTA, QUOTA_STATS, ROOT, ZOOKEEPER, Znode, Znodes, parent_of};
use bytes::Bytes;
use controller::layout;
use ensemble::{Chroot, Ensemble, ZNODES_TOPIC};
use std::collections::{BTreeMap, BTreeSet};
use tree::{ANY_VERSION, AclList, Create, CreateMode, Op, Owner, RawStat, Zxid};

/// The writes that turn a tree into that of a snapshot.
pub struct Restore {
    live: Znodes,
    wanted: Znodes,
    /// The znodes that must be deleted, some to be recreated as another kind.
    to_delete: BTreeSet<Box<str>>,
    left_out: Vec<String>,
    conflicts: Vec<String>,
    counters: Counters,
}

impl Restore {
    /// Compares a copy of the tree, which has its own Kafka at `kafka`, with a snapshot's znodes.
    pub fn new(mut live: Znodes, kafka: Option<&Chroot>, mut wanted: Znodes) -> Restore {
        // The Kafka metadata of another Zoolog cluster would be mistaken for this one's.
        let foreign = wanted.nodes.contains_key(&*layout::topic_path(ZNODES_TOPIC)).then(Chroot::default);
        let Reserved { subtrees: mut of_kafka, shared } = Reserved::below(kafka.into_iter().chain(&foreign));
        for root in shared {
            let is_of_application = |rest: &str| {
                let child = format!("{root}/{}", rest.split('/').next().unwrap_or_default());
                !of_kafka.contains(&child)
            };
            if ![&live, &wanted]
                .iter()
                .any(|znodes| znodes.below(&root).any(|(rest, _)| is_of_application(rest)))
            {
                of_kafka.retain(|subtree| parent_of(subtree) != Some(&root));
                of_kafka.push(root);
            } else if let Some(node) = live.nodes.get(&*root) {
                // It stays as it is, and so its ancestors must stay.
                for (path, node) in ancestry(&root).filter_map(|path| live.nodes.get_key_value(path)) {
                    wanted.nodes.entry(path.clone()).or_insert_with(|| node.clone());
                }
                wanted.nodes.insert(root.into(), node.clone());
            }
        }
        let of_servers = [&live, &wanted].into_iter().flat_map(|znodes| znodes.below(ZOOKEEPER));
        let of_servers =
            of_servers.filter(|(rest, _)| !rest.contains('/')).map(|(rest, _)| format!("{ZOOKEEPER}/{rest}"));
        let ephemerals =
            live.nodes.iter().filter(|(_, node)| node.session().is_some()).map(|(path, _)| path.to_string());
        let ephemerals: BTreeSet<String> = ephemerals.collect();
        let reserved: BTreeSet<String> =
            of_kafka.into_iter().chain(of_servers.filter(|path| path != QUOTA)).collect();
        let untouched = &reserved | &ephemerals;

        wanted.nodes.retain(|_, node| node.session().is_none());
        for (path, node) in Znodes::new_tree().nodes {
            wanted.nodes.entry(path).or_insert(node);
        }
        let (mut holding, mut left_out) = (BTreeSet::new(), Vec::new());
        for path in &untouched {
            if live.nodes.contains_key(&**path) {
                holding.extend(std::iter::successors(parent_of(path), |below| parent_of(below)));
            }
            if wanted.nodes.contains_key(&**path) {
                left_out.push(path.clone());
            }
            live.remove_all(path);
            wanted.remove_all(path);
        }
        let mut to_delete = BTreeSet::<Box<str>>::new();
        for (path, node) in &live.nodes {
            let is_wanted = wanted.nodes.get(path).is_some_and(|wanted| wanted.owner == node.owner);
            if is_wanted && !parent_of(path).is_some_and(|parent| to_delete.contains(parent)) {
                continue;
            }
            match holding.contains(&**path) || &**path == ROOT {
                true => left_out.push(path.to_string()),
                false => drop(to_delete.insert(path.clone())),
            }
        }
        let is_reserved =
            |path: &str| reserved.iter().any(|root| is_within(path, root) || is_within(root, path));
        let conflicts = left_out
            .iter()
            .filter(|path| !is_reserved(path) && !crate::is_of_sql_worker(path))
            .cloned()
            .collect();
        let mut restore =
            Restore { live, wanted, to_delete, left_out, conflicts, counters: Counters::default() };
        restore.observe_both_trees();
        restore
    }

    fn observe_both_trees(&mut self) {
        for (path, wanted) in &self.wanted.nodes {
            self.counters.observe(path, &wanted.stat);
            self.live.nodes.get(path).into_iter().for_each(|live| self.counters.observe(path, &live.stat));
        }
    }

    /// Finds in the node's history the counters of the znodes that have been deleted since the snapshot. It blocks.
    /// Returns the start of the history if that is after the snapshot and such znodes exist.
    pub fn read_history(&mut self, ensemble: &Ensemble) -> Result<Option<Zxid>, String> {
        let log = ensemble.retained_log(&|| Ok(())).map_err(|error| error.to_string())?;
        let is_same = |path: &str, live: &RawStat| {
            let wanted = self.wanted.nodes.get(path).map(|node| node.stat);
            path == ROOT || wanted.is_some_and(|it| (it.czxid, it.ctime_ms) == (live.czxid, live.ctime_ms))
        };
        // The zxids in a snapshot of another cluster mean nothing here, so the whole history is read.
        let paths = self.wanted.nodes.keys().map(|path| &**path);
        let counters = Counters::read(ensemble, &log, log.oldest_zxid(), paths, is_same, None);
        let has_deletions = self
            .wanted
            .nodes
            .keys()
            .any(|path| self.live.nodes.get(path).is_none_or(|live| !is_same(path, &live.stat)));
        self.counters = counters.map_err(|error| error.to_string())?;
        self.observe_both_trees();
        Ok(Some(log.oldest_zxid()).filter(|oldest| has_deletions && *oldest > self.wanted.highest_zxid()))
    }

    /// The znodes of applications among [`Restore::left_out`]. Ephemeral znodes are in their place or below them.
    pub fn conflicts(&self) -> &[String] {
        &self.conflicts
    }

    /// The paths at which the tree will still differ from the snapshot.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// The current ACLs of the znodes that the restore may change.
    pub fn live_acls(&self) -> impl Iterator<Item = AclList> {
        self.live.nodes.values().map(|node| acl_of(node))
    }

    /// The changes in their order. Children are deleted before their parents, and created after them.
    pub fn operations(&self) -> impl Iterator<Item = Op> + Send {
        let deletions = self.to_delete.iter().rev().map(|path| Op::Remove { path: (&**path).into() });
        let contents = self.wanted.nodes.iter().flat_map(|(path, wanted)| {
            let [first, second] = match self.staying(path) {
                None => [Some(creation(path, wanted)), None],
                Some(live) => changes(path, live, wanted),
            };
            [first, second, self.raise(path)]
        });
        deletions.chain(contents.flatten())
    }

    /// The operations as transactions of limited size, each with its number of changes.
    pub fn transactions(
        &self,
        ops_max: usize,
        bytes_max: usize,
    ) -> impl Iterator<Item = (Vec<Op>, usize)> + Send {
        let mut operations = self.operations().peekable();
        std::iter::from_fn(move || {
            let (mut ops, mut raises, mut bytes, mut count) = (Vec::new(), BTreeMap::new(), 0, 0);
            // A raise is never separated from the write before it.
            while let Some(op) = operations.next_if(|op| {
                count == 0
                    || matches!(op, Op::RaiseCounters { .. })
                    || (count < ops_max && bytes + op.size() <= bytes_max)
            }) {
                count += 1;
                if let Op::Create(Create { path, .. }) = &op
                    && let Some(parent) = parent_of(path)
                    && let Some(highest) = self.counters.get(parent)
                {
                    raises.entry(parent.to_owned()).or_insert_with(|| highest.raise_parent(parent));
                }
                if let Op::RaiseCounters { path, .. } = &op {
                    raises.insert(path.to_string(), op);
                } else {
                    bytes += op.size();
                    ops.push(op);
                }
            }
            // Last, because creating children raises the counter too.
            ops.extend(raises.into_values());
            (count > 0).then_some((ops, count))
        })
    }

    fn staying(&self, path: &str) -> Option<&Znode> {
        self.live.nodes.get(path).filter(|_| !self.to_delete.contains(path)).map(|node| &**node)
    }

    fn raise(&self, path: &str) -> Option<Op> {
        let (live, wanted) = (self.staying(path), self.wanted.nodes.get(path)?);
        let [sets_data, sets_acl] =
            live.map_or([false; 2], |live| changes(path, live, wanted).map(|op| op.is_some()));
        let write =
            Write { kept: live.map(|live| live.stat), restored: Some(wanted.stat), sets_data, sets_acl };
        self.counters.get(path)?.raise(path, write)
    }
}

fn data_of(node: &Znode) -> Option<Bytes> {
    node.data.as_deref().map(Bytes::copy_from_slice)
}

/// A snapshot written during an ACL change may lack the ACL. The znode is then closed, so that no client gains access.
fn acl_of(node: &Znode) -> AclList {
    node.acl.clone().unwrap_or_else(AclList::closed)
}

/// The mode and TTL that recreate a znode.
pub fn mode_of(owner: Owner) -> (CreateMode, Option<i64>) {
    match owner {
        Owner::Container => (CreateMode::Container, None),
        Owner::Ttl(ttl_ms) => (CreateMode::Ttl, Some(ttl_ms)),
        Owner::Persistent | Owner::Session(_) => (CreateMode::Persistent, None),
    }
}

fn creation(path: &str, wanted: &Znode) -> Op {
    let (mode, ttl_ms) = mode_of(Owner::from_raw(wanted.owner));
    Op::Create(Create { path: path.into(), data: data_of(wanted), acl: acl_of(wanted), mode, ttl_ms })
}

fn changes(path: &str, live: &Znode, wanted: &Znode) -> [Option<Op>; 2] {
    let is_counted_by_server = path.starts_with(QUOTA) && path.ends_with(QUOTA_STATS);
    let (version, acl) = (ANY_VERSION, acl_of(wanted));
    [
        (live.data != wanted.data && !is_counted_by_server).then(|| Op::SetData {
            path: path.into(),
            data: data_of(wanted),
            version,
        }),
        (live.acl.as_ref() != Some(&acl)).then(|| Op::SetAcl { path: path.into(), acl, version }),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tree::{Applied, AuthId, Context, Options, Pending, Request, SessionId, Tree, Txn, Zxid};

    const SESSION: SessionId = SessionId(7);

    /// Executes a request if the tree accepts it.
    fn write(tree: &mut Tree, request: &Request) -> bool {
        let (auth, options) = ([AuthId::superuser()], Options { extended_types: true, ..Options::default() });
        let session = tree.session(SESSION).map(|_| SESSION);
        let context = Context {
            session,
            auth: &auth,
            time_ms: 1,
            zxid: Zxid(tree.last_zxid().0 + 10),
            options: &options,
        };
        let prepared = tree::prepare(tree, &mut Pending::new(), &context, request);
        prepared.is_ok_and(|prepared| {
            prepared.txn.changes.is_empty() || tree.apply(&prepared.txn, &mut Applied::default()).is_ok()
        })
    }

    fn tree_of(ops: Vec<Op>) -> Tree {
        let mut tree = Tree::new();
        let first =
            Txn { zxid: Zxid(1), time_ms: 1, session: None, changes: Tree::bootstrap_changes().into() };
        tree.apply(&first, &mut Applied::default()).expect("it fits");
        assert!(write(
            &mut tree,
            &Request::OpenSession { id: SESSION, timeout_ms: 1, password_sha256: [0; 32] }
        ));
        for op in ops {
            write(&mut tree, &Request::Op(op));
        }
        tree
    }

    fn create(path: &str, mode: CreateMode) -> Op {
        Op::Create(Create {
            path: path.into(),
            data: None,
            acl: AclList::open(),
            mode,
            ttl_ms: mode.is_ttl().then_some(5),
        })
    }

    fn restore(tree: &mut Tree, kafka: Option<&Chroot>, snapshot: &Tree) -> Vec<String> {
        let restore = Restore::new(Znodes::of(tree), kafka, Znodes::of(snapshot));
        for (ops, _) in restore.transactions(3, usize::MAX) {
            assert!(write(tree, &Request::Multi(ops.clone())), "{ops:?}");
            // An interruption at this point must leave no parent with a lower counter.
            for parent in ops.iter().filter_map(|op| parent_of(&op.as_create()?.path)) {
                let counter = |tree: &Tree| tree.get(parent).map(|node| node.raw_stat().cversion);
                assert!(counter(tree) >= counter(snapshot), "{ops:?}");
            }
        }
        assert_eq!(Restore::new(Znodes::of(tree), kafka, Znodes::of(snapshot)).operations().next(), None);
        restore.left_out
    }

    fn any_op() -> impl Strategy<Value = Op> {
        let modes = [
            CreateMode::Persistent,
            CreateMode::Container,
            CreateMode::Ttl,
            CreateMode::PersistentSequential,
        ];
        ("(/(a|a-|b)){1,3}", 0..9_usize, any::<u8>()).prop_map(move |(path, kind, byte)| match kind {
            4 => Op::Remove { path: path.into() },
            5 => Op::SetAcl { path: path.into(), acl: AclList::read_only(), version: ANY_VERSION },
            6.. => Op::Put { path: path.into(), data: Some(vec![byte].into()) },
            _ => create(&path, modes[kind]),
        })
    }

    proptest! {
        #[test]
        fn any_tree_becomes_any_other(before in prop::collection::vec(any_op(), 0..60), after in prop::collection::vec(any_op(), 0..60)) {
            let (mut tree, snapshot) = (tree_of(before), tree_of(after));
            prop_assert_eq!(restore(&mut tree, None, &snapshot), [tree::CONFIG]);
            let (got, wanted) = (Znodes::of(&tree).nodes, Znodes::of(&snapshot).nodes);
            prop_assert!(got.keys().eq(wanted.keys()));
            for (got, wanted) in got.values().zip(wanted.values()) {
                prop_assert_eq!((&got.data, &got.acl, got.owner), (&wanted.data, &wanted.acl, wanted.owner));
                prop_assert!(got.stat.version >= wanted.stat.version && got.stat.cversion >= wanted.stat.cversion);
            }
        }
    }

    #[test]
    fn applications_below_kafkas_roots_are_restored() {
        let tree_with = |paths: &str| {
            tree_of(paths.split(' ').map(|path| create(path, CreateMode::Persistent)).collect())
        };
        let mut tree = tree_with("/admin /admin/later /config /config/topics /config/topics/new");
        let snapshot = tree_with("/config /config/shop /config/topics /config/topics/old");
        assert_eq!(restore(&mut tree, Some(&Chroot::default()), &snapshot), ["/config/topics", tree::CONFIG]);
        let paths: Vec<_> =
            Znodes::of(&tree).nodes.into_keys().filter(|path| !path.starts_with(ZOOKEEPER)).collect();
        assert_eq!(paths.join(" "), "/ /admin /config /config/shop /config/topics /config/topics/new");
    }

    #[test]
    fn ephemeral_znodes_and_kafka_metadata_are_preserved() {
        let plain = |paths: &[&str]| {
            paths.iter().map(|path| create(path, CreateMode::Persistent)).collect::<Vec<_>>()
        };
        let ephemeral = |path| vec![create(path, CreateMode::Ephemeral)];
        let mut tree = tree_of(
            [plain(&["/k", "/k/brokers", "/k/brokers/topics", "/k/old", "/locks"]), ephemeral("/locks/one")]
                .concat(),
        );
        let snapshot = tree_of(
            [
                plain(&["/brokers", "/brokers/topics", "/brokers/topics/__znodes", "/app"]),
                ephemeral("/app/gone"),
            ]
            .concat(),
        );
        let left_out = restore(&mut tree, Chroot::parse("/k").as_ref(), &snapshot);
        assert_eq!(left_out, ["/brokers", tree::CONFIG, "/k", "/locks"]);
        let paths: Vec<_> =
            Znodes::of(&tree).nodes.into_keys().filter(|path| !path.starts_with(ZOOKEEPER)).collect();
        assert_eq!(paths.join(" "), "/ /app /k /k/brokers /k/brokers/topics /locks /locks/one");
    }
}
