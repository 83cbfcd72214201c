//! Decides which writes a restore or an undo makes, and which znodes it leaves alone.
//!
//! In a plan, `before` is the current state of a znode and `after` the state to restore.
//!
//! Invariants: a plan never changes ephemeral znodes, Kafka's metadata or the server's own znodes. A znode that
//! already has the state to restore needs no write, so an interrupted request can be repeated.
use crate::access::Access;
use crate::error::Error;
use crate::query::Query;
use crate::replay::{Node, State, is_within};
use crate::response::Item;
use crate::znodes::{QUOTA, QUOTA_STATS, ROOT, ZOOKEEPER, parent_of};
use controller::layout;
use ensemble::{Chroot, ZNODES_TOPIC};
use jute::history::EntryKind;
use std::collections::HashMap;
use std::sync::Arc;
use tree::{AclList, Perms};

/// The subtrees that are never restored.
pub(crate) struct Reserved(Vec<String>);

impl Reserved {
    /// Fails if the request is for one of them.
    pub(crate) fn check(query: &Query<'_>) -> Result<Reserved, Error> {
        let roots = query.access.ensemble.read(|view| {
            let tree = view.tree();
            let chroot = match tree.get(&layout::topic_path(ZNODES_TOPIC)) {
                Some(_) => Some(Chroot::default()),
                None => tree
                    .get(&format!("{ZOOKEEPER}/kafka"))
                    .and_then(|node| Chroot::parse(str::from_utf8(node.data()?).ok()?)),
            };
            chroot
                .iter()
                .flat_map(|chroot| layout::CLOSED_ROOTS.map(|root| chroot.full(root).into_owned()))
                .collect()
        });
        let reserved = Reserved(roots);
        match reserved.find(query.root) {
            Some((root, reason)) => Err(Error::Invalid(format!("{root} is {reason} and cannot be restored"))),
            None => Ok(reserved),
        }
    }

    /// The root of the subtree that contains `path`, and what it is.
    fn find<'p>(&self, path: &'p str) -> Option<(&'p str, &'static str)> {
        if let Some(root) = self.0.iter().find(|root| is_within(path, root)) {
            return Some((&path[..root.len()], "Kafka metadata"));
        }
        (is_within(path, ZOOKEEPER) && !is_within(path, QUOTA)).then_some((path, "maintained by the server"))
    }
}

pub(crate) fn restore(query: &Query<'_>) -> Result<Vec<Item>, Error> {
    let reserved = Reserved::check(query)?;
    let states = State::at_both(&query.log, &query.scope, query.from, query.to)?;
    let [wanted, current] = &states;
    // Deleting the whole subtree is more likely a mistyped point than the intent.
    wanted.get(query.root).ok_or(Error::NoNode(query.from))?;
    let mut items = Vec::new();
    let describe = |path: &str| Item::change(path, current.get(path), wanted.get(path)).and_then(needed);
    query.walk(&states, describe, |item| items.push(item))?;
    Ok(finish(query.access, &reserved, items))
}

/// Whether restoring `wanted` must raise the version or the sequence counter. They restart when a znode is recreated.
pub(crate) fn needs_counters(current: Option<&Node>, wanted: &Node) -> bool {
    let current = current.filter(|node| node.owner == wanted.owner || node.children > 0);
    let stat = current.map(|node| node.stat).unwrap_or_default();
    stat.czxid != wanted.stat.czxid
        && (wanted.stat.version > stat.version || wanted.stat.cversion > stat.cversion)
}

/// The item, unless the znode already has the state to restore.
pub(crate) fn needed(mut item: Item) -> Option<Item> {
    let (Some(current), Some(wanted)) = (&item.before, &item.after) else { return Some(item) };
    if is_within(&item.path, QUOTA) && item.path.ends_with(QUOTA_STATS) {
        return None;
    }
    if item.is_unchanged() && needs_counters(Some(current), wanted) {
        item.detail = "counters".to_owned();
    }
    (!item.is_unchanged()).then_some(item)
}

/// Takes items in depth-first order, and returns them in the order of execution, with the predictable conflicts.
pub(crate) fn finish(access: &Access, reserved: &Reserved, mut items: Vec<Item>) -> Vec<Item> {
    for item in &mut items {
        if let Some((root, reason)) = reserved.find(&item.path) {
            *item = Item::note(EntryKind::Skip, root, reason);
        } else if item.after.as_ref().or(item.before.as_ref()).is_some_and(|node| node.owner.is_ephemeral()) {
            *item = Item::note(EntryKind::Skip, &item.path, "ephemeral");
        }
    }
    items.dedup_by(|one, other| one.path == other.path);
    let (mut plan, mut others): (Vec<Item>, Vec<Item>) =
        items.into_iter().partition(|item| item.kind == EntryKind::Delete);
    plan.reverse();
    let mut planner = Planner { access, deleted_children: HashMap::new(), acls: HashMap::new() };
    plan.append(&mut others);
    let mut notes = Vec::new();
    for item in plan.iter_mut().filter(|item| item.kind.is_change()) {
        if let Some((current, deleted)) =
            item.before.as_mut().zip(planner.deleted_children.remove(&item.path))
        {
            Arc::make_mut(current).children = current.children.saturating_sub(deleted);
        }
        match planner.check(item) {
            Ok(None) => {}
            Ok(Some(remainder)) if !matches!(&*item.detail, "type" | "counters") => {
                notes.push(Item::note(EntryKind::Conflict, &item.path, remainder))
            }
            Ok(Some(reason)) | Err(reason) => item.set_conflict(reason),
        }
    }
    plan.append(&mut notes);
    plan
}

/// Tracks the effects of earlier writes of the plan. The quorum leader checks every write again.
struct Planner<'a> {
    access: &'a Access,
    deleted_children: HashMap<Box<str>, usize>,
    /// The ACLs that the plan gives to znodes.
    acls: HashMap<Box<str>, AclList>,
}

impl Planner<'_> {
    /// Fails if the write is impossible. Returns a reason if it restores the znode only in part.
    fn check(&mut self, item: &Item) -> Result<Option<&'static str>, &'static str> {
        let require =
            |acl: &AclList, perm, reason| if self.access.permits(acl, perm) { Ok(()) } else { Err(reason) };
        let parent = parent_of(&item.path).unwrap_or(ROOT);
        let parent_acl = self
            .acls
            .get(parent)
            .cloned()
            .or_else(|| self.access.current_acl(parent))
            .ok_or("the parent does not exist")?;
        let mut remainder = None;
        match (&item.before, &item.after) {
            (Some(current), None) => {
                if current.children > 0 {
                    return Err("it has children that are not deleted");
                }
                require(&parent_acl, Perms::DELETE, "no DELETE permission on the parent")?;
                *self.deleted_children.entry(parent.into()).or_default() += 1;
            }
            (None, _) => require(&parent_acl, Perms::CREATE, "no CREATE permission on the parent")?,
            (Some(current), _) if current.owner.is_ephemeral() => return Err("it is now an ephemeral znode"),
            (Some(current), Some(wanted)) => {
                if current.acl != wanted.acl {
                    require(&current.acl, Perms::ADMIN, "no ADMIN permission")?;
                }
                if current.data != wanted.data && !self.access.permits(&current.acl, Perms::WRITE) {
                    require(&wanted.acl, Perms::WRITE, "no WRITE permission")?;
                }
                if current.owner != wanted.owner && current.children > 0 {
                    remainder = Some("the type is not restored because the znode has children");
                }
            }
        }
        if let Some(wanted) = &item.after {
            self.acls.insert(item.path.clone(), wanted.acl.clone());
            if needs_counters(item.before.as_deref(), wanted)
                && !self.access.permits(&wanted.acl, Perms::ADMIN)
            {
                remainder =
                    Some("the version and sequence counter are not restored without ADMIN permission");
            }
        }
        Ok(remainder)
    }
}
