//! What a client may see of earlier states.
//!
//! Invariant: a client sees an earlier state of a znode only if it has READ under the ACL of that time, under the
//! current one, and under the last ACL of each znode that has been deleted at that path since. The same holds for
//! each ancestor up to the path that it requested. Digests need ADMIN under all these ACLs.
//! Tested in `crates/node/tests/it/history`.
use crate::error::Error;
use crate::replay::{Budget, Node, State, ancestry};
use base::Mutex;
use ensemble::{Ensemble, Identities, RetainedLog};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use tree::{Acl, AclList, AuthId, Change, Perms, Zxid};

const PERMS: [Perms; 2] = [Perms::READ, Perms::ADMIN];
/// The estimated memory of a [`LastAcls`] without its path.
const ENTRY_BYTES: usize = 96;

/// The later ACLs of a path.
struct LastAcls {
    /// The zxid from which they are known.
    since: Zxid,
    /// For each of [`PERMS`], the zxid before which a znode must have been created to be denied.
    denied_before: [Zxid; 2],
}

type LastAclsByPath = HashMap<Box<str>, LastAcls>;

#[derive(Clone)]
pub(crate) struct Access {
    pub(crate) ensemble: Ensemble,
    identities: Identities,
    last_acls: Arc<Mutex<(LastAclsByPath, Budget)>>,
}

impl Access {
    pub(crate) fn new(ensemble: Ensemble, identities: Identities) -> Access {
        Access { ensemble, identities, last_acls: Arc::default() }
    }

    pub(crate) fn permits(&self, acl: &AclList, perm: Perms) -> bool {
        tree::permits(acl, &self.identities, perm, &self.ensemble.config().tree)
    }

    /// Whether the leader lets the client raise the counters of a znode with this ACL. `is_created` is set if the same
    /// transaction creates the znode.
    pub(crate) fn may_raise_counters(&self, acl: &AclList, is_created: bool) -> bool {
        self.permits(acl, Perms::ADMIN) || is_created || self.permits(acl, tree::COUNTER_PERMS)
    }

    /// An identity of the client that an ACL entry can match: an authenticated one, or else its address.
    pub(crate) fn narrowest_identity(&self) -> Option<AuthId> {
        let is_matched = |id: &&AuthId| {
            self.permits(&vec![Acl { perms: Perms::CREATE, id: (*id).clone() }].into(), Perms::CREATE)
        };
        let usable = self.identities.iter().filter(|id| &*id.scheme != "world").filter(is_matched);
        usable.min_by_key(|id| &*id.scheme == "ip").cloned()
    }

    pub(crate) fn current_acl(&self, path: &str) -> Option<AclList> {
        self.ensemble.read(|view| view.tree().get(path).map(|node| node.acl().clone()))
    }

    /// True if the znode does not exist now.
    pub(crate) fn permits_now(&self, path: &str, perm: Perms) -> bool {
        self.current_acl(path).is_none_or(|acl| self.permits(&acl, perm))
    }

    /// Finds the last ACLs of the znodes that have been deleted at `paths` after `zxid`, the point of `state`. It must
    /// precede the checks of those paths.
    pub(crate) fn read_last_acls<'p>(
        &self,
        log: &RetainedLog<'_>,
        state: &State<'_>,
        zxid: Zxid,
        paths: impl Iterator<Item = &'p str>,
    ) -> Result<(), Error> {
        if self.ensemble.config().tree.skip_acl
            || tree::is_super(&self.identities)
            || log.is_public_after(zxid)
        {
            return Ok(());
        }
        let (known, budget) = &mut *self.last_acls.lock();
        let mut deny = |path: &str, acl: Option<&AclList>, before: Zxid| {
            if !known.contains_key(path) {
                budget.add(ENTRY_BYTES + path.len())?;
            }
            let new = || LastAcls { since: log.last_zxid(), denied_before: [Zxid::NONE; 2] };
            let last = known.entry(path.into()).or_insert_with(new);
            for (perm, denied_before) in PERMS.into_iter().zip(&mut last.denied_before) {
                if acl.is_some_and(|acl| !self.permits(acl, perm)) {
                    *denied_before = before.max(*denied_before);
                }
            }
            let since = last.since;
            last.since = since.min(zxid);
            Ok::<_, Error>(since)
        };
        // The ACL of each path whose znode may have been deleted, while the log is read.
        let (mut acls, mut end) = (HashMap::new(), zxid);
        for path in paths {
            let live = self
                .ensemble
                .read(|view| view.tree().get(path).map(|it| (it.raw_stat().czxid, it.acl().clone())));
            // The current ACL is recorded too, because the znode may be deleted during the request.
            let since = deny(path, live.as_ref().map(|(_, acl)| acl), Zxid(i64::MAX))?;
            if live.is_none_or(|(czxid, _)| czxid > zxid) {
                acls.insert(path, state.get(path).map(|node| node.acl.clone()));
                end = end.max(since);
            }
        }
        let acls = RefCell::new(acls);
        log.read_transactions::<Error>(
            zxid,
            end,
            |path| acls.borrow().contains_key(path),
            |txn| {
                let mut acls = acls.borrow_mut();
                for change in &txn.changes {
                    match (change, change.path().and_then(|path| acls.get_mut(&**path))) {
                        (Change::Create { acl, .. } | Change::SetAcl { acl, .. }, Some(current)) => {
                            *current = Some(acl.clone())
                        }
                        (Change::Delete { path }, Some(current)) => {
                            deny(path, current.take().as_ref(), txn.zxid)?;
                        }
                        _ => {}
                    }
                }
                Ok(())
            },
        )?;
        for (path, acl) in acls.into_inner().into_iter().filter(|_| end == log.last_zxid()) {
            deny(path, acl.as_ref(), Zxid(i64::MAX))?;
        }
        Ok(())
    }

    /// Whether the ACLs that the path has had since a znode was created at `czxid` grant one of [`PERMS`].
    pub(crate) fn permits_since(&self, path: &str, czxid: Zxid, perm: Perms) -> bool {
        let is_denied = |last: &LastAcls| {
            PERMS.into_iter().zip(last.denied_before).any(|(it, before)| it == perm && czxid < before)
        };
        !self.last_acls.lock().0.get(path).is_some_and(is_denied) && self.permits_now(path, perm)
    }

    fn permits_node(&self, path: &str, node: &Node, perm: Perms) -> bool {
        self.permits(&node.acl, perm) && self.permits_since(path, node.stat.czxid, perm)
    }

    /// The topmost znode from `root` down to `path` that the client may not read in one of `states`, or now.
    /// The client may know its name.
    pub(crate) fn first_denied<'p>(
        &self,
        states: &[State<'_>],
        root: &str,
        path: &'p str,
    ) -> Option<&'p str> {
        let is_denied = |path: &&str| {
            states
                .iter()
                .filter_map(|state| state.get(path))
                .any(|node| !self.permits_node(path, node, Perms::READ))
                || !self.permits_now(path, Perms::READ)
        };
        ancestry(path).take_while(|path| path.len() >= root.len()).filter(is_denied).last()
    }

    pub(crate) fn visible_acl(&self, path: &str, node: &Node) -> AclList {
        let is_visible = node.acl.is_open() || self.permits_node(path, node, Perms::ADMIN);
        if is_visible { node.acl.clone() } else { tree::masked(&node.acl) }
    }
}
