//! Decides which writes a restore or an undo makes, and which znodes it leaves alone.
//!
//! In a plan, `before` is the current state of a znode and `after` the state to restore.
//!
//! Invariants: a plan never changes ephemeral znodes, Kafka's metadata or the server's own znodes. A znode that
//! already has the state to restore needs no write, so an interrupted request can be repeated.
//! Tested in `crates/node/tests/it/history`.
use crate::access::Access;
use crate::counters::{Counters, Write};
use crate::error::Error;
use crate::interim_acls::FinalAcls;
use crate::query::Query;
use crate::replay::{Budget, State, is_within};
use crate::reserved::Reserved;
use crate::response::Item;
use crate::znodes::{QUOTA, QUOTA_STATS, ROOT, parent_of};
use ensemble::TxnInfo;
use jute::history::{EPHEMERAL, EntryKind};
use std::collections::HashMap;
use std::sync::Arc;
use tree::{AclList, Op, Perms, RawStat, Zxid};

/// The detail of an update that only raises counters.
pub(crate) const COUNTERS: &str = "counters";

#[derive(Default)]
pub(crate) struct Plan {
    /// In the order of execution.
    pub(crate) items: Vec<Item>,
    /// For each znode to restore, and the parent of each one to create.
    pub(crate) counters: Counters,
    pub(crate) final_acls: FinalAcls,
}

/// The znodes that are never restored. Fails if the request covers nothing else.
pub(crate) fn reserved(query: &Query<'_>) -> Result<Reserved, Error> {
    let reserved = query.access.ensemble.read(|view| Reserved::of(view.tree()));
    match reserved.find(query.root).filter(|(root, _)| reserved.shared.iter().all(|it| it != root)) {
        Some((root, reason)) => Err(Error::Invalid(format!("{root} is {reason} and cannot be restored"))),
        None => Ok(reserved),
    }
}

/// Also returns the transaction that produced the state to restore.
pub(crate) fn restore(query: &Query<'_>) -> Result<(Plan, TxnInfo), Error> {
    let reserved = reserved(query)?;
    let states = State::at_both(&query.log, &query.scope, query.from, query.to)?;
    let [wanted, current] = &states;
    // Deleting the whole subtree is more likely a mistyped point than the intent.
    wanted.get(query.root).ok_or(Error::NoNode(query.from))?;
    let mut items = Vec::new();
    let describe =
        |path: &str| Item::change(path, current.get(path), wanted.get(path)).filter(may_need_write);
    query.walk(&states, &[query.from, query.to], describe, |item| items.push(item))?;
    Ok((finish(query, &reserved, query.from.min(query.to), items)?, wanted.last_change(&query.log)?))
}

/// False if the znode has the state to restore and has not been recreated, or if the server maintains its data.
pub(crate) fn may_need_write(item: &Item) -> bool {
    let (Some(current), Some(wanted)) = (&item.before, &item.after) else { return true };
    let is_usage = is_within(&item.path, QUOTA) && item.path.ends_with(QUOTA_STATS);
    !is_usage && (!item.is_unchanged() || current.stat.czxid != wanted.stat.czxid)
}

/// The operation that gives an item's znode high enough counters, also if the item is a conflict, and whether the
/// client may execute it.
pub(crate) fn raise(access: &Access, counters: &Counters, item: &Item) -> Option<(Op, bool)> {
    let (wanted, mut highest) = (item.after.as_ref()?, *counters.get(&item.path)?);
    let live = access.ensemble.read(|view| {
        let node = view.tree().get(&item.path).filter(|node| !node.owner().is_ephemeral())?;
        Some((node.raw_stat(), node.acl().clone()))
    });
    live.iter().for_each(|(stat, _)| highest.observe(stat));
    let (write, acl) = match &item.before {
        _ if !item.kind.is_change() || item.detail == COUNTERS => {
            let (stat, acl) = live?;
            (Write { kept: Some(stat), restored: None, sets_data: false, sets_acl: false }, acl)
        }
        current => {
            let kept =
                current.as_ref().filter(|current| current.owner == wanted.owner || current.children > 0);
            let write = Write {
                kept: kept.and(live.map(|(stat, _)| stat)),
                restored: Some(wanted.stat),
                sets_data: kept.is_some_and(|current| current.data != wanted.data),
                sets_acl: kept.is_some_and(|current| current.acl != wanted.acl),
            };
            (write, wanted.acl.clone())
        }
    };
    Some((highest.raise(&item.path, write)?, access.may_raise_counters(&acl, write.kept.is_none())))
}

/// Takes items in depth-first order, and returns them in the order of execution, with the predictable conflicts.
/// The repair covers the period after `from`.
pub(crate) fn finish(
    query: &Query<'_>,
    reserved: &Reserved,
    from: Zxid,
    mut items: Vec<Item>,
) -> Result<Plan, Error> {
    let access = query.access;
    items.retain(|item| !item.is_unchanged() || reserved.find(&item.path).is_none());
    for item in &mut items {
        if let Some((root, reason)) = reserved.find(&item.path) {
            *item = Item::note(EntryKind::Skip, root, reason);
        } else if item.after.as_ref().or(item.before.as_ref()).is_some_and(|node| node.owner.is_ephemeral()) {
            *item = Item::note(EntryKind::Skip, &item.path, EPHEMERAL);
        }
    }
    items.dedup_by(|one, other| one.path == other.path);
    let restored = items.iter().filter(|item| item.after.is_some());
    let parents =
        restored.clone().filter(|item| item.before.is_none()).filter_map(|item| parent_of(&item.path));
    let paths = restored.map(|item| &*item.path).chain(parents);
    let has_lived_throughout = |_: &str, live: &RawStat| live.czxid <= from;
    let counters = Counters::read(
        &access.ensemble,
        &query.log,
        from,
        paths,
        has_lived_throughout,
        Some(Budget::default()),
    )?;
    items.retain_mut(|item| {
        if !item.is_unchanged() {
            return true;
        }
        item.detail = COUNTERS.to_owned();
        raise(access, &counters, item).is_some()
    });
    let final_acls = FinalAcls::defer(access, &mut items);
    let (mut plan, mut others): (Vec<Item>, Vec<Item>) =
        items.into_iter().partition(|item| item.kind == EntryKind::Delete);
    plan.reverse();
    let mut planner =
        Planner { access, counters: &counters, deleted_children: HashMap::new(), acls: HashMap::new() };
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
            Ok(Some(remainder)) if !matches!(&*item.detail, "type" | COUNTERS) => {
                notes.push(Item::note(EntryKind::Conflict, &item.path, remainder))
            }
            Ok(Some(reason)) | Err(reason) => item.set_conflict(reason),
        }
    }
    let mut items = Vec::with_capacity(plan.len());
    for item in plan {
        // The content of a conflict stays, but its counters are raised.
        if item.kind == EntryKind::Conflict && matches!(raise(access, &counters, &item), Some((_, true))) {
            items.push(Item { kind: EntryKind::Update, detail: COUNTERS.to_owned(), ..item.clone() });
        }
        items.push(item);
    }
    debug_assert!(
        items.iter().all(|item| !item.kind.is_change() || reserved.find(&item.path).is_none()),
        "a plan changes a reserved znode"
    );
    items.append(&mut notes);
    Ok(Plan { items, counters, final_acls })
}

/// Tracks the effects of earlier writes of the plan. The quorum leader checks every write again.
struct Planner<'a> {
    access: &'a Access,
    counters: &'a Counters,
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
            if raise(self.access, self.counters, item).is_some_and(|(_, is_permitted)| !is_permitted) {
                remainder =
                    Some("the versions and the sequence counter are not restored without ADMIN permission");
            }
        }
        Ok(remainder)
    }
}
