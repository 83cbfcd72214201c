//! The watch invariant: each watch fires once, for the first change after it was set, and before any response that reflects that
//! change or a later one.
//!
//! After a reconnect the client re-registers its watches. Each then fires immediately, without a zxid, if its change happened in
//! the meantime, and otherwise keeps waiting. No watch is lost, and none fires spuriously.
use super::client::{RequestRecord, Seen, SessionHistory};
use super::ledger::Ledger;
use super::{Operation, Waits};
use ensemble::WatchEvent;
use tree::EventKind;

/// A watch that has not fired.
struct Watch {
    path: String,
    waits: Waits,
    set_at: i64,
    /// Whether it is registered at a node. False from a disconnect until it is re-registered.
    is_set: bool,
}

impl Watch {
    /// The first transaction that fires it.
    fn fires_at(&self, ledger: &Ledger) -> Option<i64> {
        let own = ledger.changes(&self.path, self.set_at, i64::MAX);
        match self.waits {
            Waits::Data | Waits::Exist => own.min(),
            Waits::Child => {
                let ends = own.filter(|at| ledger.at(&self.path, *at).is_none());
                ends.chain(ledger.child_changes(&self.path, self.set_at)).min()
            }
        }
    }

    /// The event that it fires if it is re-registered at `zxid`; `None` if its change has not happened.
    fn catches_up(&self, ledger: &Ledger, zxid: i64) -> Option<EventKind> {
        let exists = ledger.at(&self.path, zxid).is_some();
        if self.waits == Waits::Exist {
            return exists.then_some(EventKind::Created);
        }
        self.fires_at(ledger).filter(|at| *at <= zxid)?;
        Some(match (exists, self.waits) {
            (false, _) => EventKind::Deleted,
            (true, Waits::Child) => EventKind::ChildrenChanged,
            (true, _) => EventKind::DataChanged,
        })
    }
}

/// Validates the watch events that a session received.
pub(super) fn check(life: &SessionHistory, ledger: &Ledger) -> Result<(), String> {
    let of = |what: String| format!("client {} (session 0x{:x}): {what}", life.client, life.id);
    let mut watching = Watching { ledger, watches: Vec::new(), caught_up: Vec::new(), last: 0 };
    for seen in &life.seen {
        match seen {
            Seen::Attached { .. } | Seen::Lost { .. } => watching.lose(),
            Seen::Responded { index, .. } => watching.on_response(&life.requests[*index]).map_err(of)?,
            Seen::Event(event) => watching.fired(event).map_err(of)?,
        }
    }
    Ok(())
}

struct Watching<'a> {
    ledger: &'a Ledger,
    watches: Vec<Watch>,
    /// Watches that fired for a missed change, with the event, kept until the response provides the zxid.
    caught_up: Vec<(Watch, EventKind)>,
    last: i64,
}

impl Watching<'_> {
    /// Handles a change of connection.
    fn lose(&mut self) {
        self.caught_up.clear();
        for watch in &mut self.watches {
            watch.is_set = false;
        }
    }

    fn on_response(&mut self, request: &RequestRecord) -> Result<(), String> {
        let Some((zxid, _)) = request.response else { return Ok(()) };
        let ledger = self.ledger;
        if let Operation::SetWatches { .. } = request.operation {
            self.set_again(zxid)?;
        }
        let is_late = |watch: &&Watch| watch.is_set && watch.fires_at(ledger).is_some_and(|at| at <= zxid);
        if let Some(watch) = self.watches.iter().find(is_late) {
            return Err(format!(
                "the watch on {} set at zxid {} should have fired at {:?}, but the answer to {:?} came first, at {zxid}",
                watch.path,
                watch.set_at,
                watch.fires_at(ledger),
                request.operation
            ));
        }
        self.last = self.last.max(zxid);
        if let Some((path, waits)) = request.sets() {
            let of_children = waits == Waits::Child;
            let is_same = |watch: &Watch| watch.path == path && (watch.waits == Waits::Child) == of_children;
            // Setting an existing watch has no effect, so the earlier registration is kept.
            if !self.watches.iter().any(is_same) {
                self.watches.push(Watch { path, waits, set_at: zxid, is_set: true });
            }
        }
        Ok(())
    }

    /// All watches were re-registered as of `zxid`.
    fn set_again(&mut self, zxid: i64) -> Result<(), String> {
        for (watch, kind) in self.caught_up.drain(..) {
            let due = watch.catches_up(self.ledger, zxid);
            if due != Some(kind) {
                return Err(format!(
                    "the watch on {} set at zxid {} was set again at {zxid} and told {kind:?}, where {due:?} is due",
                    watch.path, watch.set_at
                ));
            }
        }
        for watch in self.watches.iter_mut().filter(|watch| !watch.is_set) {
            if let Some(due) = watch.catches_up(self.ledger, zxid) {
                return Err(format!(
                    "the watch on {} set at zxid {} was set again at {zxid} and lost what it had missed, {due:?}",
                    watch.path, watch.set_at
                ));
            }
            (watch.set_at, watch.is_set) = (zxid, true);
        }
        Ok(())
    }

    fn fired(&mut self, event: &WatchEvent) -> Result<(), String> {
        let Some(zxid) = event.zxid.map(|zxid| zxid.0) else { return self.caught_up(event) };
        if zxid < self.last {
            return Err(format!("{event:?} came after zxid {} was shown", self.last));
        }
        self.last = zxid;
        let before = self.watches.len();
        let ledger = self.ledger;
        self.watches.retain(|watch| {
            !watch.is_set
                || watch.path != *event.path
                || watch.fires_at(ledger) != Some(zxid)
                || !fits(watch, event.kind)
        });
        if self.watches.len() == before {
            return Err(format!("{event:?} came, but no watch waits for it"));
        }
        let exists = ledger.at(&event.path, zxid).is_some();
        if exists != (event.kind != EventKind::Deleted) {
            return Err(format!("{event:?} came, but the znode's existence at that zxid is {exists}"));
        }
        Ok(())
    }

    /// Handles an event for a change that a re-registered watch missed. A deletion triggers all of the client's watches on the
    /// path.
    fn caught_up(&mut self, event: &WatchEvent) -> Result<(), String> {
        let waits = |watch: &Watch| !watch.is_set && watch.path == *event.path && fits(watch, event.kind);
        let (fired, rest): (Vec<Watch>, Vec<Watch>) =
            std::mem::take(&mut self.watches).into_iter().partition(waits);
        self.watches = rest;
        let is_second = self.caught_up.iter().any(|(watch, _)| watch.path == *event.path);
        if fired.is_empty() && !(is_second && event.kind == EventKind::Deleted) {
            return Err(format!("{event:?} came, but no watch waits for it"));
        }
        self.caught_up.extend(fired.into_iter().map(|watch| (watch, event.kind)));
        Ok(())
    }
}

fn fits(watch: &Watch, kind: EventKind) -> bool {
    match kind {
        EventKind::Created | EventKind::DataChanged => watch.waits != Waits::Child,
        EventKind::ChildrenChanged => watch.waits == Waits::Child,
        EventKind::Deleted => true,
    }
}
