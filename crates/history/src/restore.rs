//! Computes the operations that restore a running cluster's tree to a snapshot. They are ordinary writes, so
//! every node, watch and consumer of `__znodes` sees them.
//!
//! Invariants: they change neither the cluster's Kafka metadata, nor its membership, nor ephemeral znodes. No
//! counter decreases. A tree that equals the snapshot needs no operations, so a restore can be repeated.
use crate::znodes::{QUOTA, QUOTA_STATS, ROOT, ZOOKEEPER, Znode, Znodes, parent_of};
use bytes::Bytes;
use controller::layout;
use ensemble::{Chroot, ZNODES_TOPIC};
use std::collections::BTreeSet;
use tree::{ANY_VERSION, AclList, Create, CreateMode, Op, Owner};

/// The way from a tree to a snapshot's.
pub struct Restore {
    live: Znodes,
    wanted: Znodes,
    /// The znodes of the tree that have to go, some of them to come back as another kind.
    doomed: BTreeSet<Box<str>>,
    left_out: Vec<String>,
}

impl Restore {
    /// Compares a copy of the tree, which has its own Kafka at `kafka`, with a snapshot's znodes.
    pub fn new(mut live: Znodes, kafka: Option<&Chroot>, mut wanted: Znodes) -> Restore {
        // The Kafka of another Zoolog would pass for this one's.
        let foreign = wanted.nodes.contains_key(&*layout::topic_path(ZNODES_TOPIC)).then(Chroot::default);
        let of_kafka = kafka
            .into_iter()
            .chain(&foreign)
            .flat_map(|place| layout::CLOSED_ROOTS.map(|root| place.full(root).into_owned()));
        let of_servers = [&live, &wanted].into_iter().flat_map(|znodes| znodes.below(ZOOKEEPER));
        let of_servers =
            of_servers.filter(|(rest, _)| !rest.contains('/')).map(|(rest, _)| format!("{ZOOKEEPER}/{rest}"));
        let ephemerals =
            live.nodes.iter().filter(|(_, node)| node.session().is_some()).map(|(path, _)| path.to_string());
        let untouched: BTreeSet<String> =
            of_kafka.chain(of_servers.filter(|path| path != QUOTA)).chain(ephemerals).collect();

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
        let mut doomed = BTreeSet::<Box<str>>::new();
        for (path, node) in &live.nodes {
            let is_wanted = wanted.nodes.get(path).is_some_and(|wanted| wanted.owner == node.owner);
            if is_wanted && !parent_of(path).is_some_and(|parent| doomed.contains(parent)) {
                continue;
            }
            match holding.contains(&**path) || &**path == ROOT {
                true => left_out.push(path.to_string()),
                false => drop(doomed.insert(path.clone())),
            }
        }
        Restore { live, wanted, doomed, left_out }
    }

    /// The paths at which the tree stays other than the snapshot.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// The current ACLs of the znodes that the restore may change.
    pub fn live_acls(&self) -> impl Iterator<Item = AclList> {
        self.live.nodes.values().map(|node| acl_of(node))
    }

    /// The operations in their order: children go before their parents, come after them, and are counted last.
    pub fn operations(&self) -> impl Iterator<Item = Op> + Send {
        let deletions = self.doomed.iter().rev().map(|path| Op::Remove { path: (&**path).into() });
        let pairs = || {
            let staying = |path: &str| {
                self.live.nodes.get(path).filter(|_| !self.doomed.contains(path)).map(|node| &**node)
            };
            self.wanted.nodes.iter().map(move |(path, wanted)| (&**path, staying(path), &**wanted))
        };
        let contents = pairs().flat_map(|(path, live, wanted)| match live {
            None => [Some(creation(path, wanted)), None],
            Some(live) => changes(path, live, wanted),
        });
        deletions
            .chain(contents.flatten())
            .chain(pairs().filter_map(|(path, live, wanted)| counters(path, live, wanted)))
    }
}

fn data_of(node: &Znode) -> Option<Bytes> {
    node.data.as_deref().map(Bytes::copy_from_slice)
}

/// A snapshot that was written while an ACL changed may lack it; then nobody gets more than he had.
fn acl_of(node: &Znode) -> AclList {
    node.acl.clone().unwrap_or_else(AclList::closed)
}

/// The mode and TTL that recreate a znode.
pub(crate) fn mode_of(owner: Owner) -> (CreateMode, Option<i64>) {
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

fn counters(path: &str, live: Option<&Znode>, wanted: &Znode) -> Option<Op> {
    let (had, (version, cversion)) =
        (live.map(|live| live.stat).unwrap_or_default(), (wanted.stat.version, wanted.stat.cversion));
    (version > had.version || cversion > had.cversion).then(|| Op::RaiseCounters {
        path: path.into(),
        version,
        cversion,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tree::{Applied, AuthId, Context, Options, Pending, Request, SessionId, Tree, Txn, Zxid};

    const SESSION: SessionId = SessionId(7);

    /// Carries out a request if the tree takes it.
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
        prepared.is_ok_and(|prepared| tree.apply(&prepared.txn, &mut Applied::default()).is_ok())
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
        restore.operations().for_each(|op| assert!(write(tree, &Request::Op(op.clone())), "{op:?}"));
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
    fn what_sessions_and_kafka_have_stays() {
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
