//! A naive reference model of the tree: a sorted map of complete nodes, which each request changes immediately. It shares only
//! types with the real tree, so the two agree only if both are right.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tree::{
    AclList, CreateMode, EventKind, ExtensionOp, Image, NodeImage, Op, Owner, Perms, RawStat, Request,
    SessionId, SessionImage, Stat, TreeError, Zxid,
};

#[derive(Clone, Debug, PartialEq)]
struct Node {
    data: Option<Bytes>,
    acl: AclList,
    owner: Owner,
    stat: RawStat,
    last_offset: i64,
}

#[derive(Clone, Default)]
pub(crate) struct Model {
    nodes: BTreeMap<String, Node>,
    sessions: BTreeMap<i64, SessionImage>,
    /// The number of records of the current request.
    records: i64,
    pub(crate) events: Vec<(EventKind, String)>,
}

/// The requester and time of a request.
#[derive(Clone, Copy)]
pub(crate) struct Requester {
    pub(crate) session: Option<i64>,
    pub(crate) zxid: i64,
    pub(crate) time_ms: i64,
}

impl Model {
    /// A model of the bootstrapped tree, from its images.
    pub(crate) fn of(images: Vec<Image>) -> Model {
        let mut model = Model::default();
        for image in images {
            match image {
                Image::Node(node) => {
                    let NodeImage { path, data, acl, owner, stat, last_offset } = node;
                    model.nodes.insert(path.to_string(), Node { data, acl, owner, stat, last_offset });
                }
                Image::Session(session) => {
                    model.sessions.insert(session.id.0, session);
                }
            }
        }
        model
    }

    /// The model's contents, sorted by last offset like a snapshot.
    pub(crate) fn images(&self) -> Vec<Image> {
        let node = |(path, node): (&String, &Node)| {
            Image::Node(NodeImage {
                path: path.as_str().into(),
                data: node.data.clone(),
                acl: node.acl.clone(),
                owner: node.owner,
                stat: node.stat,
                last_offset: node.last_offset,
            })
        };
        let mut images: Vec<Image> = self.nodes.iter().map(node).collect();
        images.extend(self.sessions.values().cloned().map(Image::Session));
        images.sort_by_key(Image::last_offset);
        images
    }

    pub(crate) fn children(&self, path: &str) -> BTreeSet<String> {
        let prefix = if path == "/" { "/".to_owned() } else { format!("{path}/") };
        self.nodes
            .keys()
            .filter_map(|other| other.strip_prefix(&prefix))
            .filter(|name| !name.is_empty() && !name.contains('/'))
            .map(str::to_owned)
            .collect()
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &String> {
        self.nodes.keys()
    }

    /// Executes a request atomically, and returns the number of records.
    pub(crate) fn run(&mut self, requester: Requester, request: &Request) -> Result<i64, TreeError> {
        let before = self.clone();
        self.records = 0;
        self.events.clear();
        let result = match request {
            Request::Op(Op::Check { .. }) => Err(TreeError::Unimplemented),
            Request::Op(op) => self.op(requester, op),
            Request::Multi(ops) => ops.iter().try_for_each(|op| self.op(requester, op)),
            Request::OpenSession { id, timeout_ms, password_sha256 } => {
                let (timeout_ms, password_sha256) = (*timeout_ms, *password_sha256);
                let image =
                    SessionImage { id: *id, timeout_ms, password_sha256, last_offset: requester.zxid };
                self.open(image)
            }
            Request::RenewSession { id, timeout_ms } => match self.sessions.get_mut(&id.0) {
                Some(session) => {
                    session.timeout_ms = *timeout_ms;
                    session.last_offset = requester.zxid;
                    self.records += 1;
                    Ok(())
                }
                None => Err(TreeError::SessionExpired),
            },
            Request::CloseSession { id } => self.close(requester, *id),
            Request::Reap { path } => self.reap(requester, path),
            Request::Link { .. } | Request::Produce { .. } => unreachable!("no suite draws these writes"),
            Request::Configure { .. } => unreachable!("no suite draws the server's list of members"),
        };
        match result {
            Ok(()) => Ok(self.records),
            Err(error) => {
                *self = before;
                self.events.clear();
                Err(error)
            }
        }
    }

    fn open(&mut self, session: SessionImage) -> Result<(), TreeError> {
        match self.sessions.entry(session.id.0) {
            Entry::Occupied(_) => Err(TreeError::BadArguments),
            Entry::Vacant(vacant) => {
                vacant.insert(session);
                self.records += 1;
                Ok(())
            }
        }
    }

    fn op(&mut self, requester: Requester, op: &Op) -> Result<(), TreeError> {
        if let Some(session) = requester.session
            && !self.sessions.contains_key(&session)
        {
            return Err(TreeError::SessionExpired);
        }
        match op {
            Op::Create(create) => {
                let owner = match create.mode {
                    CreateMode::Persistent | CreateMode::PersistentSequential => Owner::Persistent,
                    CreateMode::Container => Owner::Container,
                    CreateMode::Ttl | CreateMode::TtlSequential => {
                        Owner::Ttl(create.ttl_ms.ok_or(TreeError::BadArguments)?)
                    }
                    CreateMode::Ephemeral | CreateMode::EphemeralSequential => Owner::Session(SessionId(
                        requester.session.ok_or(TreeError::EphemeralOnLocalSession)?,
                    )),
                };
                let parent = self.node(parent(&create.path))?;
                permit(parent, Perms::CREATE)?;
                let path = if create.mode.is_sequential() {
                    format!("{}{:010}", create.path, parent.stat.cversion)
                } else {
                    create.path.to_string()
                };
                if self.nodes.contains_key(&path) {
                    return Err(TreeError::NodeExists);
                }
                if matches!(parent.owner, Owner::Session(_)) {
                    return Err(TreeError::NoChildrenForEphemerals);
                }
                self.create(requester, path, create.data.clone(), create.acl.clone(), owner);
            }
            Op::Delete { path, version } => self.delete(requester, path, *version, false)?,
            Op::Extension(op) => self.extension(requester, op)?,
            Op::Remove { path } => self.delete(requester, path, -1, false)?,
            Op::DeleteContainer { path } => self.delete(requester, path, -1, true)?,
            Op::SetData { path, data, version } => self.set(requester, path, data, *version)?,
            Op::Put { path, data } => {
                if self.nodes.contains_key(&**path) {
                    self.set(requester, path, data, -1)?;
                } else {
                    let parent = self.node(parent(path))?;
                    permit(parent, Perms::CREATE)?;
                    if matches!(parent.owner, Owner::Session(_)) {
                        return Err(TreeError::NoChildrenForEphemerals);
                    }
                    self.create(
                        requester,
                        path.to_string(),
                        data.clone(),
                        AclList::open(),
                        Owner::Persistent,
                    );
                }
            }
            Op::SetAcl { path, acl, version } => {
                let node = self.node(path)?;
                permit(node, Perms::ADMIN)?;
                if ![-1, node.stat.aversion].contains(version) {
                    return Err(TreeError::BadVersion);
                }
                let last_offset = self.record(requester);
                let node = self.nodes.get_mut(&**path).ok_or(TreeError::NoNode)?;
                node.acl = acl.clone();
                node.stat.aversion += 1;
                node.last_offset = last_offset;
            }
            Op::RaiseCounters { path, version, cversion, aversion } => {
                let stat = self.node(path)?.stat;
                let raised =
                    [*aversion > stat.aversion, *version > stat.version || *cversion > stat.cversion];
                if raised.contains(&true) && stat.czxid.0 != requester.zxid {
                    permit(self.node(path)?, tree::COUNTER_PERMS)?;
                }
                for _ in raised.iter().filter(|is_raised| **is_raised) {
                    let last_offset = self.record(requester);
                    let node = self.nodes.get_mut(&**path).expect("it is there");
                    node.stat.version = stat.version.max(*version);
                    node.stat.cversion = stat.cversion.max(*cversion);
                    node.stat.aversion = stat.aversion.max(*aversion);
                    node.last_offset = last_offset;
                }
            }
            Op::Check { path, version } => {
                let node = self.node(path)?;
                permit(node, Perms::READ)?;
                if ![-1, node.stat.version].contains(version) {
                    return Err(TreeError::BadVersion);
                }
            }
        }
        Ok(())
    }

    fn extension(&mut self, requester: Requester, op: &ExtensionOp) -> Result<(), TreeError> {
        let has_version = |node: &Node, version| [-1, node.stat.version].contains(version);
        match op {
            ExtensionOp::CreateIfNotExists(create) if create.mode.is_sequential() => {
                Err(TreeError::BadArguments)
            }
            ExtensionOp::CreateIfNotExists(create) => match self.op(requester, &Op::Create(create.clone())) {
                Err(TreeError::NodeExists) => Ok(()),
                other => other,
            },
            ExtensionOp::TryRemove { path, version } => match self.delete(requester, path, *version, false) {
                Err(TreeError::NoAuth) => Err(TreeError::NoAuth),
                _ => Ok(()),
            },
            ExtensionOp::CheckNotExists { path, version } => {
                let Ok(node) = self.node(path) else { return Ok(()) };
                permit(node, Perms::READ)?;
                if has_version(node, version) { Err(TreeError::NodeExists) } else { Ok(()) }
            }
            ExtensionOp::CheckStat { path, version, stat } => {
                let node = self.node(path)?;
                permit(node, Perms::READ)?;
                if has_version(node, version) && *stat == self.stat(path) {
                    Ok(())
                } else {
                    Err(TreeError::BadVersion)
                }
            }
            ExtensionOp::RemoveRecursive { path, .. } if self.node(path).is_err() => Ok(()),
            ExtensionOp::RemoveRecursive { path, limit } => {
                permit(self.node(parent(path))?, Perms::DELETE)?;
                let is_within = |other: &&String| format!("{other}/").starts_with(&format!("{path}/"));
                let mut paths: Vec<String> = self.paths().filter(is_within).cloned().collect();
                paths.sort_by_key(|path| path.matches('/').count());
                let mut count = 1;
                for path in &paths {
                    permit(self.node(path)?, Perms::DELETE)?;
                    count += self.children(path).len();
                    if count > *limit as usize {
                        return Err(TreeError::NotEmpty);
                    }
                }
                paths.iter().rev().for_each(|path| self.remove(requester, path));
                Ok(())
            }
        }
    }

    /// The stat of an existing znode.
    pub(crate) fn stat(&self, path: &str) -> Stat {
        let node = &self.nodes[path];
        node.stat.for_client(node.owner, node.data.as_ref().map_or(0, Bytes::len), self.children(path).len())
    }

    fn node(&self, path: &str) -> Result<&Node, TreeError> {
        self.nodes.get(path).ok_or(TreeError::NoNode)
    }

    fn record(&mut self, requester: Requester) -> i64 {
        self.records += 1;
        requester.zxid + self.records - 1
    }

    fn create(
        &mut self,
        requester: Requester,
        path: String,
        data: Option<Bytes>,
        acl: AclList,
        owner: Owner,
    ) {
        let (zxid, time_ms) = (Zxid(requester.zxid), requester.time_ms);
        let stat = RawStat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime_ms: time_ms,
            mtime_ms: time_ms,
            ..RawStat::default()
        };
        let last_offset = self.record(requester);
        self.nodes.insert(path.clone(), Node { data, acl, owner, stat, last_offset });
        let parent = parent(&path).to_owned();
        if let Some(node) = self.nodes.get_mut(&parent) {
            node.stat.cversion += 1;
            node.stat.pzxid = zxid;
        }
        self.events.extend([(EventKind::Created, path), (EventKind::ChildrenChanged, parent)]);
    }

    fn delete(
        &mut self,
        requester: Requester,
        path: &str,
        version: i32,
        container: bool,
    ) -> Result<(), TreeError> {
        if ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"].contains(&path) {
            return Err(TreeError::BadArguments);
        }
        permit(self.node(parent(path))?, Perms::DELETE)?;
        let node = self.node(path)?;
        if ![-1, node.stat.version].contains(&version) {
            return Err(TreeError::BadVersion);
        }
        if !self.children(path).is_empty() {
            return Err(TreeError::NotEmpty);
        }
        if container && !matches!(node.owner, Owner::Container | Owner::Ttl(_)) {
            return Err(TreeError::BadVersion);
        }
        self.remove(requester, path);
        Ok(())
    }

    fn remove(&mut self, requester: Requester, path: &str) {
        self.record(requester);
        self.nodes.remove(path);
        let parent = parent(path).to_owned();
        if let Some(node) = self.nodes.get_mut(&parent) {
            node.stat.pzxid = Zxid(requester.zxid);
        }
        self.events.extend([(EventKind::Deleted, path.to_owned()), (EventKind::ChildrenChanged, parent)]);
    }

    fn set(
        &mut self,
        requester: Requester,
        path: &str,
        data: &Option<Bytes>,
        version: i32,
    ) -> Result<(), TreeError> {
        let node = self.node(path)?;
        permit(node, Perms::WRITE)?;
        if ![-1, node.stat.version].contains(&version) {
            return Err(TreeError::BadVersion);
        }
        let last_offset = self.record(requester);
        let node = self.nodes.get_mut(path).ok_or(TreeError::NoNode)?;
        node.data = data.clone();
        node.stat.version += 1;
        node.stat.mzxid = Zxid(requester.zxid);
        node.stat.mtime_ms = requester.time_ms;
        node.last_offset = last_offset;
        self.events.push((EventKind::DataChanged, path.to_owned()));
        Ok(())
    }

    fn close(&mut self, requester: Requester, id: SessionId) -> Result<(), TreeError> {
        self.sessions.remove(&id.0).ok_or(TreeError::SessionExpired)?;
        let owned = self.nodes.iter().filter(|(_, node)| node.owner == Owner::Session(id));
        for path in owned.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.remove(requester, &path);
        }
        self.record(requester);
        Ok(())
    }

    fn reap(&mut self, requester: Requester, path: &str) -> Result<(), TreeError> {
        let node = self.node(path)?;
        if !self.children(path).is_empty() {
            return Err(TreeError::NotEmpty);
        }
        match node.owner {
            Owner::Container if node.stat.cversion > 0 => {}
            Owner::Ttl(ttl_ms) if requester.time_ms - node.stat.mtime_ms > ttl_ms => {}
            _ => return Err(TreeError::BadVersion),
        }
        self.remove(requester, path);
        Ok(())
    }
}

fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(slash) => &path[..slash],
    }
}

/// The model's ACLs have only `world:anyone` entries.
fn permit(node: &Node, perm: Perms) -> Result<(), TreeError> {
    if node.acl.entries().iter().any(|entry| entry.perms.intersects(perm)) {
        Ok(())
    } else {
        Err(TreeError::NoAuth)
    }
}
