//! Lets a plan restore the children of a znode whose restored ACL does not allow the client to create them.
//!
//! The znode first gets an interim ACL, and its own in the transaction that restores its last descendant. That is the same
//! transaction unless the subtree is large. A repeated restore finds an interim ACL that was left behind, and replaces it.
//!
//! Invariants: only a znode that the plan creates, or whose ACL it sets anyway, gets an interim ACL. That ACL adds permissions only
//! for the client, and has no password digest of another user. Tested in `crates/node/tests/it/history`.
use crate::access::Access;
use crate::replay::Node;
use crate::response::Item;
use crate::znodes::parent_of;
use jute::history::EntryKind;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tree::{Acl, AclList, Perms};

/// The ACLs to restore, for the znodes whose items have an interim ACL instead.
#[derive(Default)]
pub(crate) struct FinalAcls(HashMap<Box<str>, AclList>);

impl FinalAcls {
    /// Gives interim ACLs to the items that need one.
    pub(crate) fn defer(access: &Access, items: &mut [Item]) -> FinalAcls {
        let created = items.iter().filter(|item| item.kind == EntryKind::Create);
        let parents: HashSet<Box<str>> =
            created.filter_map(|item| parent_of(&item.path)).map(Box::from).collect();
        let mut acls = HashMap::new();
        for item in items.iter_mut().filter(|item| item.kind.is_change() && parents.contains(&item.path)) {
            if let Some(wanted) = &mut item.after
                && !access.permits(&wanted.acl, Perms::CREATE)
                && item.before.as_ref().is_none_or(|current| current.acl != wanted.acl)
                && let Some(interim) = interim_acl(access, wanted)
            {
                acls.insert(item.path.clone(), std::mem::replace(&mut Arc::make_mut(wanted).acl, interim));
            }
        }
        FinalAcls(acls)
    }

    pub(crate) fn get(&self, path: &str) -> Option<&AclList> {
        self.0.get(path)
    }

    /// Reverts [`FinalAcls::defer`], for the response.
    pub(crate) fn put_back(&self, items: &mut [Item]) {
        for item in items {
            if let Some((wanted, acl)) = item.after.as_mut().zip(self.0.get(&item.path)) {
                Arc::make_mut(wanted).acl = acl.clone();
            }
        }
    }
}

fn interim_acl(access: &Access, wanted: &Node) -> Option<AclList> {
    let granted =
        [Perms::READ, Perms::WRITE, Perms::DELETE].into_iter().filter(|it| access.permits(&wanted.acl, *it));
    let perms = Perms(granted.fold(Perms::CREATE.0 | Perms::ADMIN.0, |all, it| all | it.0));
    // ADMIN would reveal the digests.
    let kept = wanted.acl.entries().iter().filter(|entry| &*entry.id.scheme != "digest").cloned();
    Some(AclList::from(Vec::from_iter(kept.chain([Acl { perms, id: access.narrowest_identity()? }]))))
}
