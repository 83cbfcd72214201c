//! The highest version, ACL version and sequence counter that a path has had.
//!
//! They restart at 0 whenever a znode is recreated, so neither the state to restore nor the current one need have
//! the highest values.
//!
//! Invariant: after the operation from [`Highest::raise`], a znode never issues a sequence number that its path has
//! issued in the period, and never has a version that meant other content. Tested in `crates/node/tests/it/history`.
use crate::error::Error;
use crate::replay::{Budget, NODE_BYTES};
use crate::znodes::parent_of;
use ensemble::{Ensemble, RetainedLog};
use std::collections::HashMap;
use tree::{Change, Op, RawStat, Zxid};

/// The highest value of a version.
#[derive(Clone, Copy, Debug)]
struct Peak {
    value: i32,
    /// The czxid of the znode that had it, unless several did.
    holder: Option<Zxid>,
}

impl Peak {
    fn observe(&mut self, value: i32, czxid: Zxid) {
        if value > self.value {
            *self = Peak { value, holder: Some(czxid) };
        } else if value == self.value {
            self.holder = self.holder.filter(|holder| *holder == czxid);
        }
    }

    /// The peak can be used again only for the content that it already stands for: that of the current znode, with
    /// the version `kept`, or the `restored` one.
    fn floor(self, kept: Option<i32>, restored: Option<(i32, Zxid)>) -> i32 {
        let is_same = kept >= Some(self.value)
            || restored.is_some_and(|(value, czxid)| (value, Some(czxid)) == (self.value, self.holder));
        self.value.saturating_add((!is_same).into())
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Highest {
    version: Peak,
    aversion: Peak,
    pub(crate) cversion: i32,
}

/// What a repair does to a znode.
#[derive(Clone, Copy)]
pub(crate) struct Write {
    /// The current znode, unless there is none or it is replaced.
    pub(crate) kept: Option<RawStat>,
    /// The znode whose content it has afterwards, unless it keeps another one.
    pub(crate) restored: Option<RawStat>,
    pub(crate) sets_data: bool,
    pub(crate) sets_acl: bool,
}

impl Highest {
    pub(crate) fn of(stat: &RawStat) -> Highest {
        let peak = |value| Peak { value, holder: Some(stat.czxid) };
        Highest { version: peak(stat.version), aversion: peak(stat.aversion), cversion: stat.cversion }
    }

    pub(crate) fn observe(&mut self, stat: &RawStat) {
        self.version.observe(stat.version, stat.czxid);
        self.aversion.observe(stat.aversion, stat.czxid);
        self.cversion = self.cversion.max(stat.cversion);
    }

    /// The lowest version and ACL version after a write.
    fn floor(&self, write: Write) -> (i32, i32) {
        let kept = |is_set: bool| write.kept.filter(|_| !is_set);
        (
            self.version.floor(
                kept(write.sets_data).map(|it| it.version),
                write.restored.map(|it| (it.version, it.czxid)),
            ),
            self.aversion.floor(
                kept(write.sets_acl).map(|it| it.aversion),
                write.restored.map(|it| (it.aversion, it.czxid)),
            ),
        )
    }

    /// The operation that must follow a write, if its counters would otherwise be too low.
    pub(crate) fn raise(&self, path: &str, write: Write) -> Option<Op> {
        let ((version, aversion), cversion) = (self.floor(write), self.cversion);
        let is_needed = match write.kept {
            None => version > 0 || aversion > 0 || cversion > 0,
            Some(kept) => {
                version > kept.version.saturating_add(write.sets_data.into())
                    || aversion > kept.aversion.saturating_add(write.sets_acl.into())
                    || cversion > kept.cversion
            }
        };
        is_needed.then(|| Op::RaiseCounters { path: path.into(), version, cversion, aversion })
    }

    /// The operation that must accompany a restored child. It changes nothing unless the parent has been recreated.
    pub(crate) fn raise_parent(&self, path: &str) -> Op {
        Op::RaiseCounters {
            path: path.into(),
            version: i32::MIN,
            cversion: self.cversion,
            aversion: i32::MIN,
        }
    }
}

/// The highest values of some paths.
#[derive(Default)]
pub(crate) struct Counters(HashMap<Box<str>, Highest>);

/// A path while the log is read.
struct Tracked {
    stat: Option<RawStat>,
    highest: Option<Highest>,
}

impl Counters {
    /// Finds the highest values since the last snapshot up to `from`. The log is read only for the paths whose current znode, if
    /// any, does not pass `has_lived_throughout`.
    pub(crate) fn read<'p>(
        ensemble: &Ensemble,
        log: &RetainedLog<'_>,
        from: Zxid,
        paths: impl Iterator<Item = &'p str>,
        has_lived_throughout: impl Fn(&str, &RawStat) -> bool,
        mut budget: Option<Budget>,
    ) -> Result<Counters, Error> {
        let (mut counters, mut tracked) = (Counters::default(), HashMap::<&str, Tracked>::new());
        for path in paths {
            let live = ensemble.read(|view| view.tree().get(path).map(|node| node.raw_stat()));
            if let Some(live) = live.filter(|live| has_lived_throughout(path, live)) {
                counters.observe(path, &live);
            } else if tracked
                .insert(path, Tracked { stat: None, highest: live.as_ref().map(Highest::of) })
                .is_none()
                && let Some(budget) = &mut budget
            {
                budget.add(NODE_BYTES)?;
            }
        }
        if tracked.is_empty() {
            return Ok(counters);
        }
        let tracked = std::cell::RefCell::new(tracked);
        let is_tracked = |path: &str| tracked.borrow().contains_key(path);
        log.read_snapshot::<Error>(from, is_tracked, |image| {
            tracked.borrow_mut().get_mut(&*image.path).into_iter().for_each(|it| it.stat = Some(image.stat));
            Ok(())
        })?;
        log.read_transactions::<Error>(
            log.snapshot_zxid(from),
            log.last_zxid(),
            |path| is_tracked(path) || parent_of(path).is_some_and(is_tracked),
            |txn| {
                txn.changes.iter().for_each(|change| track(&mut tracked.borrow_mut(), change, txn.zxid));
                Ok(())
            },
        )?;
        for (path, Tracked { stat, highest }) in tracked.into_inner() {
            counters.0.extend(highest.map(|highest| (path.into(), highest)));
            stat.iter().for_each(|stat| counters.observe(path, stat));
        }
        Ok(counters)
    }

    pub(crate) fn observe(&mut self, path: &str, stat: &RawStat) {
        match self.0.get_mut(path) {
            Some(highest) => highest.observe(stat),
            None => drop(self.0.insert(path.into(), Highest::of(stat))),
        }
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Highest> {
        self.0.get(path)
    }
}

/// The counters of one znode only grow, so their last values are recorded when it is deleted.
fn track(tracked: &mut HashMap<&str, Tracked>, change: &Change, zxid: Zxid) {
    let Some(path) = change.path() else { return };
    if matches!(change, Change::Create { .. })
        && let Some(Tracked { stat: Some(parent), .. }) =
            parent_of(path).and_then(|parent| tracked.get_mut(parent))
    {
        parent.cversion = parent.cversion.wrapping_add(1);
    }
    let Some(Tracked { stat, highest }) = tracked.get_mut(&**path) else { return };
    match (change, stat.as_mut()) {
        (Change::Create { .. }, _) => *stat = Some(RawStat { czxid: zxid, ..RawStat::default() }),
        (Change::SetData { version, .. }, Some(stat)) => stat.version = *version,
        (Change::SetAcl { aversion, .. }, Some(stat)) => stat.aversion = *aversion,
        (Change::SetCounters { version, cversion, .. }, Some(stat)) => {
            (stat.version, stat.cversion) = (*version, *cversion)
        }
        (Change::Delete { .. }, _) => {
            if let Some(last) = stat.take() {
                highest.get_or_insert(Highest::of(&last)).observe(&last);
            }
        }
        _ => {}
    }
}
