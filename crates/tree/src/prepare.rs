//! `prepare`: validates a request against the tree and the in-flight changes, with the checks in the same order as Apache's
//! `PrepRequestProcessor`.
//!
//! Invariant: a rejected request leaves no trace in `Pending`. An accepted one leaves exactly the effects that applying its
//! transaction will have. Tested in `crates/tree/tests/suite/properties.rs`.

mod extensions;
mod link;

pub use extensions::REMOVED_ZNODES_MAX;

use bytes::Bytes;

use crate::acl::{AclList, Perms};
use crate::auth;
use crate::error::{Refused, TreeError};
use crate::ids::SessionId;
use crate::owner::{Owner, TTL_MS_MAX};
use crate::path;
use crate::pending::{DataState, NodeState, Pending};
use crate::quota::{self, Usage};
use crate::request::{ANY_VERSION, Context, Create, Op, Plan, Planned, Prepared, Request};
use crate::stat::next_version;
use crate::tree::{Tree, is_due};
use crate::txn::{Change, Changes, Txn};
use crate::znode_path::ZnodePath;

/// The version that `/zookeeper/config` has whenever the server itself has written it, as in ZooKeeper.
pub const CONFIG_VERSION: i32 = -1;

/// Each of these permissions allows [`Op::RaiseCounters`], because each allows writes that raise a counter.
pub const COUNTER_PERMS: Perms = Perms(Perms::WRITE.0 | Perms::CREATE.0 | Perms::ADMIN.0);

/// Validates a request against the tree and the in-flight changes. If it is accepted, its effects are in `pending`, and the
/// transaction must be logged and applied under `context.zxid`, unless it has no changes (a multi of checks). The zxids of
/// accepted requests must increase by at least the number of changes.
///
/// # Errors
/// [`Refused`] with ZooKeeper's error. `pending` is unchanged then.
pub fn prepare(
    tree: &Tree,
    pending: &mut Pending,
    context: &Context<'_>,
    request: &Request,
) -> Result<Prepared, Refused> {
    let is_session_over = context.session.is_some_and(|session| !pending.session_open(tree, session));
    let mut draft = Draft {
        tree,
        pending,
        context,
        changes: Changes::new(),
        plan: Plan::new(),
        acls: Vec::new(),
        usage: Vec::new(),
        acl_room: auth::GROWTH_BYTES_MAX,
        is_session_over,
        removals: None,
    };
    match draft.request(request) {
        Ok(()) => {
            draft.log_usage();
            let Draft { pending, changes, plan, acls, .. } = draft;
            pending.commit(context.zxid);
            let txn = Txn { zxid: context.zxid, time_ms: context.time_ms, session: context.session, changes };
            Ok(Prepared { txn, plan, acls })
        }
        Err(refused) => {
            draft.pending.roll_back(context.zxid);
            Err(refused)
        }
    }
}

/// A transaction that is being built.
struct Draft<'a> {
    tree: &'a Tree,
    pending: &'a mut Pending,
    context: &'a Context<'a>,
    changes: Changes,
    plan: Plan,
    /// See [`Prepared::acls`].
    acls: Vec<(usize, AclList)>,
    /// What the transaction adds to subtrees with quotas so far.
    usage: Vec<(ZnodePath, Usage)>,
    /// By how many bytes its ACLs may still grow.
    acl_room: usize,
    is_session_over: bool,
    removals: Option<Box<extensions::Removals>>,
}

impl Draft<'_> {
    fn request(&mut self, request: &Request) -> Result<(), Refused> {
        let alone = |error: TreeError| Refused { error, index: 0 };
        if self.pending.may_be_read_only(self.tree) {
            self.check_read_only(request)?;
        }
        match request {
            Request::Link { ops, .. } => self.link(ops),
            Request::Op(Op::Check { .. }) => Err(alone(TreeError::Unimplemented)),
            Request::Op(op) => self.op(op).map_err(alone),
            Request::Multi(ops) | Request::Produce { ops, .. } => {
                self.changes.reserve(ops.len());
                self.plan.reserve(ops.len());
                for (index, op) in ops.iter().enumerate() {
                    self.op(op).map_err(|error| Refused { error, index })?;
                }
                Ok(())
            }
            Request::OpenSession { id, timeout_ms, password_sha256 } => {
                if self.pending.session_open(self.tree, *id) {
                    return Err(alone(TreeError::BadArguments));
                }
                self.pending.put_session(self.context.zxid, *id, true);
                self.changes.push(Change::OpenSession {
                    id: *id,
                    timeout_ms: *timeout_ms,
                    password_sha256: *password_sha256,
                });
                Ok(())
            }
            Request::RenewSession { id, timeout_ms } => {
                let known = self.tree.session(*id).filter(|_| self.pending.session_open(self.tree, *id));
                let password_sha256 = known.ok_or(alone(TreeError::SessionExpired))?.password_sha256;
                let timeout_ms = *timeout_ms;
                self.changes.push(Change::OpenSession { id: *id, timeout_ms, password_sha256 });
                Ok(())
            }
            Request::CloseSession { id } => self.close_session(*id).map_err(alone),
            Request::Reap { path } => self.reap(path).map_err(alone),
            Request::Configure { members, version_min } => {
                self.configure(members, *version_min).map_err(alone)
            }
        }
    }

    fn op(&mut self, op: &Op) -> Result<(), TreeError> {
        let planned = match op {
            Op::Create(create) => self.create(create)?,
            Op::Delete { path, version } => self.delete(path, *version, false)?,
            Op::DeleteContainer { path } => self.delete(path, ANY_VERSION, true)?,
            Op::Remove { path } => self.delete(path, ANY_VERSION, false)?,
            Op::SetData { path, data, version } => self.set_data(path, data, *version)?,
            Op::SetAcl { path, acl, version } => self.set_acl(path, acl, *version)?,
            Op::Check { path, version } => self.check(path, *version)?,
            Op::RaiseCounters { path, version, cversion, aversion } => {
                self.raise_counters(path, *version, *cversion, *aversion)?
            }
            Op::Put { path, data } => self.put(path, data)?,
            Op::Extension(extension) => self.extension(op.path(), extension)?,
        };
        self.plan.push(planned);
        Ok(())
    }

    fn create(&mut self, create: &Create) -> Result<Planned, TreeError> {
        let owner = self.owner_of(create)?;
        self.check_session()?;
        let (parent_path, name) = path::split_parent(&create.path).ok_or(TreeError::BadArguments)?;
        let acl = self.expand(&create.acl)?;
        let parent = self.node(parent_path)?;
        self.check_acl(&parent.acl, Perms::CREATE)?;
        let path: ZnodePath = if create.mode.is_sequential() {
            format!("{}{:010}", create.path, parent.cversion).into()
        } else {
            self.check_protection(&create.path, name)?;
            create.path.clone()
        };
        path::validate(&path)?;
        if self.pending.exists(self.tree, &path) {
            return Err(TreeError::NodeExists);
        }
        if parent.owner.is_ephemeral() {
            return Err(TreeError::NoChildrenForEphemerals);
        }
        // Appending a suffix to a valid path does not change its parent.
        self.do_create(path, parent_path, parent, create.data.clone(), acl, owner)
    }

    /// The owner for a create. Rejects disabled modes, invalid TTLs, and a TTL with a mode that has none.
    fn owner_of(&self, create: &Create) -> Result<Owner, TreeError> {
        if create.mode.is_ttl() {
            if !self.context.options.extended_types {
                return Err(TreeError::Unimplemented);
            }
            return match create.ttl_ms {
                Some(ttl_ms @ 1..=TTL_MS_MAX) => Ok(Owner::Ttl(ttl_ms)),
                _ => Err(TreeError::BadArguments),
            };
        }
        if create.ttl_ms.is_some() {
            return Err(TreeError::BadArguments);
        }
        if create.mode.is_ephemeral() {
            return self.context.session.map(Owner::Session).ok_or(TreeError::EphemeralOnLocalSession);
        }
        Ok(if create.mode == crate::CreateMode::Container { Owner::Container } else { Owner::Persistent })
    }

    fn do_create(
        &mut self,
        path: ZnodePath,
        parent_path: &str,
        mut parent: NodeState,
        mut data: Option<Bytes>,
        acl: AclList,
        owner: Owner,
    ) -> Result<Planned, TreeError> {
        let zxid = self.context.zxid;
        let length = data.as_ref().map_or(0, Bytes::len) as i64;
        self.use_quota(&path, Usage { bytes: length, count: 1 })?;
        if quota::is_limits(&path) {
            self.pending.note_quota();
        }
        if let Some(top) = quota::counted_by_stats(&path) {
            data = Some(quota::counted(self.tree, self.pending, top));
            self.usage.retain(|(counted, _)| **counted != *top);
        }
        parent.children += 1;
        parent.pzxid = zxid;
        parent.cversion = parent.cversion.wrapping_add(1);
        self.pending.put_node(zxid, parent_path.into(), Some(parent));
        let state = NodeState {
            acl: acl.clone(),
            owner,
            version: 0,
            cversion: 0,
            aversion: 0,
            children: 0,
            mtime_ms: self.context.time_ms,
            mzxid: zxid,
            ctime_ms: self.context.time_ms,
            czxid: zxid,
            pzxid: zxid,
            data: DataState::InFlight(data.clone()),
        };
        self.pending.put_node(zxid, path.clone(), Some(state));
        if let Owner::Session(session) = owner {
            self.pending.add_ephemeral(session, path.clone());
        }
        Ok(Planned::Create(self.push(Change::Create { path, data, acl, owner })))
    }

    /// Deletes a node for a client. `container` restricts it to containers and TTL nodes.
    fn delete(&mut self, path: &ZnodePath, version: i32, container: bool) -> Result<Planned, TreeError> {
        self.check_session()?;
        let (parent_path, name) = path::split_parent(path).ok_or(TreeError::BadArguments)?;
        if path::is_reserved(path) {
            return Err(TreeError::BadArguments);
        }
        let parent = self.node(parent_path)?;
        self.check_acl(&parent.acl, Perms::DELETE)?;
        self.check_protection(path, name)?;
        let node = self.node(path)?;
        check_version(node.version, version)?;
        if node.children > 0 {
            return Err(TreeError::NotEmpty);
        }
        if container && !matches!(node.owner, Owner::Container | Owner::Ttl(_)) {
            return Err(TreeError::BadVersion);
        }
        self.do_delete(path.clone(), parent_path, parent, &node)
    }

    fn do_delete(
        &mut self,
        path: ZnodePath,
        parent_path: &str,
        mut parent: NodeState,
        node: &NodeState,
    ) -> Result<Planned, TreeError> {
        let zxid = self.context.zxid;
        self.add_usage(&path, Usage { bytes: -(node.data_length() as i64), count: -1 });
        parent.children = parent.children.saturating_sub(1);
        parent.pzxid = zxid;
        self.pending.put_node(zxid, parent_path.into(), Some(parent));
        self.pending.put_node(zxid, path.clone(), None);
        self.note_if_private(&node.acl);
        Ok(Planned::Delete(self.push(Change::Delete { path })))
    }

    fn reap(&mut self, path: &ZnodePath) -> Result<(), TreeError> {
        let (parent_path, _) = path::split_parent(path).ok_or(TreeError::BadArguments)?;
        let node = self.node(path)?;
        if node.children > 0 {
            return Err(TreeError::NotEmpty);
        }
        let age_ms = self.context.time_ms.saturating_sub(node.mtime_ms);
        if !is_due(node.owner, node.children, node.cversion, age_ms, self.context.options) {
            return Err(TreeError::BadVersion);
        }
        let parent = self.node(parent_path)?;
        let planned = self.do_delete(path.clone(), parent_path, parent, &node)?;
        self.plan.push(planned);
        Ok(())
    }

    fn set_data(
        &mut self,
        path: &ZnodePath,
        data: &Option<Bytes>,
        version: i32,
    ) -> Result<Planned, TreeError> {
        self.check_session()?;
        path::validate(path)?;
        let validate = |node: &NodeState| self.validate_set_data(node, path, data, version);
        let (node, usage) = self.pending.inspect(self.tree, path, validate).ok_or(TreeError::NoNode)??;
        self.add_usage(path, usage);
        let version = node.version;
        self.note_if_private(&node.acl);
        self.pending.put_node(self.context.zxid, path.clone(), Some(node));
        Ok(Planned::SetData(self.push(Change::SetData { path: path.clone(), data: data.clone(), version })))
    }

    /// Validates a setData, and returns the node's new state and the change in quota usage.
    fn validate_set_data(
        &self,
        node: &NodeState,
        path: &str,
        data: &Option<Bytes>,
        version: i32,
    ) -> Result<(NodeState, Usage), TreeError> {
        self.check_acl(&node.acl, Perms::WRITE)?;
        let length = data.as_ref().map_or(0, Bytes::len) as i64;
        let usage = Usage { bytes: length - node.data_length() as i64, count: 0 };
        self.check_quota(path, usage)?;
        check_version(node.version, version)?;
        let set = NodeState {
            acl: node.acl.clone(),
            owner: node.owner,
            version: next_version(node.version),
            cversion: node.cversion,
            aversion: node.aversion,
            children: node.children,
            mtime_ms: self.context.time_ms,
            mzxid: self.context.zxid,
            ctime_ms: node.ctime_ms,
            czxid: node.czxid,
            pzxid: node.pzxid,
            data: DataState::InFlight(data.clone()),
        };
        Ok((set, usage))
    }

    fn configure(&mut self, members: &str, version_min: i64) -> Result<(), TreeError> {
        let (path, zxid) = (ZnodePath::from(path::CONFIG), self.context.zxid);
        let mut node = self.node(&path)?;
        let previous = self.data_of(&path, &node).and_then(|data| {
            i64::from_str_radix(str::from_utf8(&data).ok()?.rsplit_once("version=")?.1, 16).ok()
        });
        // A version that is ahead of the zxids grows with them, so it is unique whenever they are.
        let advanced =
            previous.filter(|it| *it >= zxid.0).map(|it| it.saturating_add((zxid.0 - node.mzxid.0).max(1)));
        let version = advanced.unwrap_or(zxid.0).max(version_min);
        let data = Some(Bytes::from(format!("{members}version={version:x}")));
        let length = data.as_ref().map_or(0, Bytes::len) as i64;
        self.add_usage(&path, Usage { bytes: length - node.data_length() as i64, count: 0 });
        node.version = CONFIG_VERSION;
        node.mtime_ms = self.context.time_ms;
        node.mzxid = zxid;
        node.data = DataState::InFlight(data.clone());
        self.pending.put_node(zxid, path.clone(), Some(node));
        let set = self.push(Change::SetData { path, data, version: CONFIG_VERSION });
        self.plan.push(Planned::SetData(set));
        Ok(())
    }

    fn set_acl(&mut self, path: &ZnodePath, acl: &AclList, version: i32) -> Result<Planned, TreeError> {
        self.check_session()?;
        path::validate(path)?;
        let acl = self.expand(acl)?;
        let node = self.node(path)?;
        self.check_acl(&node.acl, Perms::ADMIN)?;
        check_version(node.aversion, version)?;
        let aversion = next_version(node.aversion);
        Ok(self.replace_acl(path, node, acl, aversion))
    }

    fn replace_acl(&mut self, path: &ZnodePath, mut node: NodeState, acl: AclList, aversion: i32) -> Planned {
        node.aversion = aversion;
        let before = std::mem::replace(&mut node.acl, acl.clone());
        self.acls.push((self.changes.len(), before));
        let data = self.data_of(path, &node);
        let change =
            Change::SetAcl { path: path.clone(), acl, aversion: node.aversion, data, mzxid: node.mzxid };
        self.pending.put_node(self.context.zxid, path.clone(), Some(node));
        Planned::SetAcl(self.push(change))
    }

    fn raise_counters(
        &mut self,
        path: &ZnodePath,
        version: i32,
        cversion: i32,
        aversion: i32,
    ) -> Result<Planned, TreeError> {
        self.check_session()?;
        path::validate(path)?;
        let mut node = self.node(path)?;
        let raises_counters = version > node.version || cversion > node.cversion;
        if !raises_counters && aversion <= node.aversion {
            return Ok(Planned::Check);
        }
        if node.czxid != self.context.zxid {
            self.check_acl(&node.acl, COUNTER_PERMS)?;
        }
        let (data, mzxid) = (self.data_of(path, &node), node.mzxid);
        if aversion > node.aversion {
            node.aversion = aversion;
            self.acls.push((self.changes.len(), node.acl.clone()));
            let (acl, data) = (node.acl.clone(), data.clone());
            self.push(Change::SetAcl { path: path.clone(), acl, aversion, data, mzxid });
        }
        if raises_counters {
            let (version, cversion) = (version.max(node.version), cversion.max(node.cversion));
            (node.version, node.cversion) = (version, cversion);
            self.note_if_private(&node.acl);
            self.push(Change::SetCounters { path: path.clone(), version, cversion, data, mzxid });
        }
        self.pending.put_node(self.context.zxid, path.clone(), Some(node));
        Ok(Planned::SetData(self.changes.len() - 1))
    }

    /// The data that a node will have.
    fn data_of(&self, path: &str, node: &NodeState) -> Option<Bytes> {
        match &node.data {
            DataState::InFlight(data) => data.clone(),
            DataState::Applied(_) => {
                self.tree.get(path).and_then(|node| node.data()).map(Bytes::copy_from_slice)
            }
        }
    }

    fn check(&mut self, path: &ZnodePath, version: i32) -> Result<Planned, TreeError> {
        self.check_session()?;
        path::validate(path)?;
        let node = self.node(path)?;
        self.check_acl(&node.acl, Perms::READ)?;
        check_version(node.version, version)?;
        Ok(Planned::Check)
    }

    fn put(&mut self, path: &ZnodePath, data: &Option<Bytes>) -> Result<Planned, TreeError> {
        path::validate(path)?;
        if self.pending.exists(self.tree, path) {
            return self.set_data(path, data, ANY_VERSION);
        }
        self.create(&Create {
            path: path.clone(),
            data: data.clone(),
            acl: AclList::open(),
            mode: crate::CreateMode::Persistent,
            ttl_ms: None,
        })
    }

    fn close_session(&mut self, id: SessionId) -> Result<(), TreeError> {
        if !self.pending.session_open(self.tree, id) {
            return Err(TreeError::SessionExpired);
        }
        for path in self.pending.ephemerals(self.tree, id) {
            let (parent_path, _) = path::split_parent(&path).ok_or(TreeError::BadArguments)?;
            let parent = self.node(parent_path)?;
            let node = self.node(&path)?;
            self.do_delete(path.clone(), parent_path, parent, &node)?;
        }
        self.pending.put_session(self.context.zxid, id, false);
        self.push(Change::CloseSession { id });
        Ok(())
    }

    /// Expands a new ACL, unless the request's ACLs grow too much in total.
    fn expand(&mut self, acl: &AclList) -> Result<AclList, TreeError> {
        let expanded = auth::expand(acl, self.context.auth, self.context.options)?;
        let size = |acl: &AclList| acl.entries().iter().map(|entry| entry.id.size()).sum::<usize>();
        let growth = size(&expanded).saturating_sub(size(acl));
        self.acl_room = self.acl_room.checked_sub(growth).ok_or(TreeError::InvalidAcl)?;
        Ok(expanded)
    }

    /// Records a znode's ACL for the next change that is pushed, if the znode is not world-readable.
    #[inline]
    fn note_if_private(&mut self, acl: &AclList) {
        if !auth::is_public(acl) {
            self.acls.push((self.changes.len(), acl.clone()));
        }
    }

    fn push(&mut self, change: Change) -> usize {
        self.changes.push(change);
        self.changes.len() - 1
    }

    fn node(&self, path: &str) -> Result<NodeState, TreeError> {
        self.pending.node(self.tree, path).ok_or(TreeError::NoNode)
    }

    fn check_session(&self) -> Result<(), TreeError> {
        if self.is_session_over { Err(TreeError::SessionExpired) } else { Ok(()) }
    }

    fn check_acl(&self, acl: &AclList, perm: Perms) -> Result<(), TreeError> {
        if auth::permits(acl, self.context.auth, perm, self.context.options) {
            Ok(())
        } else {
            Err(TreeError::NoAuth)
        }
    }

    #[inline]
    fn check_protection(&self, path: &str, name: &str) -> Result<(), TreeError> {
        if self.context.options.protects(self.tree, path, name) && !auth::is_super(self.context.auth) {
            return Err(TreeError::NoAuth);
        }
        Ok(())
    }

    /// Checks and counts a write against the quota that covers the node, if there is one.
    fn use_quota(&mut self, path: &str, usage: Usage) -> Result<(), TreeError> {
        self.check_quota(path, usage)?;
        self.add_usage(path, usage);
        Ok(())
    }

    fn check_quota(&self, path: &str, usage: Usage) -> Result<(), TreeError> {
        if !self.context.options.enforce_quota {
            return Ok(());
        }
        let Some(top) = quota::top_with_limits(self.tree, self.pending, path) else {
            return Ok(());
        };
        let already = self.usage.iter().find(|(counted, _)| **counted == *top).map(|(_, usage)| *usage);
        quota::check(self.tree, self.pending, top, already.unwrap_or_default(), usage)
    }

    fn add_usage(&mut self, path: &str, usage: Usage) {
        let Some(top) = quota::top_with_limits(self.tree, self.pending, path) else {
            return;
        };
        match self.usage.iter_mut().find(|(counted, _)| **counted == *top) {
            Some((_, sum)) => {
                sum.bytes += usage.bytes;
                sum.count += usage.count;
            }
            None => self.usage.push((top.into(), usage)),
        }
    }

    /// Appends the new usage of the affected quotas to the transaction.
    fn log_usage(&mut self) {
        for (top, usage) in std::mem::take(&mut self.usage) {
            let path = quota::stats_path(&top);
            let Some(mut node) = self.pending.node(self.tree, &path) else {
                continue;
            };
            let Some(data) = quota::updated(self.tree, self.pending, &path, usage) else {
                continue;
            };
            if usage == Usage::default() {
                continue;
            }
            let mzxid = node.mzxid;
            node.data = DataState::InFlight(Some(data.clone()));
            self.note_if_private(&node.acl);
            self.pending.put_node(self.context.zxid, path.clone(), Some(node));
            self.push(Change::SetUsage { path, data, mzxid });
        }
    }
}

fn check_version(current: i32, expected: i32) -> Result<(), TreeError> {
    if expected == ANY_VERSION || expected == current { Ok(()) } else { Err(TreeError::BadVersion) }
}
