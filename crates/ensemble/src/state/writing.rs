//! Applies the committed log to the tree, fires watches, and opens and closes sessions.
//!
//! Invariants: the tree changes only here, in log order, one transaction at a time under its write lock. A watch event is in its
//! outbox before the response to the transaction that caused it. Sessions open and close with their transactions.
use crate::log::AclHorizon;
use crate::state::reading::{ReadView, Recipients};
use crate::state::{Shared, State};
use base::lock::RwLockWriteGuard;
use quorum::{LogOffset, VoterSet};
use std::ops::Deref;
use std::sync::atomic::Ordering;
use tree::{Change, Edit, Event, Image, Perms, SessionId, Stat, Txn, View, Zxid};

/// A write lock on the tree.
pub(crate) struct Writing<'a> {
    state: &'a State,
    shared: RwLockWriteGuard<'a, Shared>,
    recipients: &'a Recipients,
}

impl Deref for Writing<'_> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl<'a> Writing<'a> {
    pub(in crate::state) fn new(
        state: &'a State,
        shared: RwLockWriteGuard<'a, Shared>,
        recipients: &'a Recipients,
    ) -> Writing<'a> {
        Writing { state, shared, recipients }
    }

    /// The view for a completion.
    pub(crate) fn view(&self) -> ReadView<'_> {
        ReadView::new(&self.shared, &self.state.watches, Some(self.recipients))
    }

    /// Whether any watch is set. Only a holder of the tree's lock can add one.
    pub(crate) fn has_watches(&self) -> bool {
        !self.state.watches.lock().is_empty()
    }

    /// Applies one transaction. A session that it closes is notified by [`Writing::conclude`], after the response. Stats and
    /// events are computed only if a request or a watch can observe them.
    pub(crate) fn apply(&mut self, txn: &Txn, is_observed: bool) -> Result<(), String> {
        debug_assert!(txn.zxid.0 == self.shared.applied_end, "a transaction is applied out of log order");
        let Shared { tree, applied, .. } = &mut *self.shared;
        applied.clear();
        let result = if is_observed { tree.apply(txn, applied) } else { tree.replay(txn, applied) };
        result.map_err(|mismatch| mismatch.to_string())?;
        self.shared.applied_end = txn.last_offset() + 1;
        if self.shared.applied.secret.all > 0 {
            self.shared.secrecy.secret_below = self.shared.applied_end;
        }
        self.state.applied_count.fetch_add(1, Ordering::Relaxed);
        self.fire();
        self.begin_sessions(txn);
        if let Some(Change::SetData { version: tree::CONFIG_VERSION, .. }) = txn.changes.first() {
            self.state.membership.send_replace(());
        }
        Ok(())
    }

    /// Applies the patch that ends at `end`. The node has not served yet, so there are no watches.
    #[cold]
    pub(crate) fn patch(&mut self, end: LogOffset, edits: &[Edit]) -> Result<(), String> {
        self.shared.tree.patch(Zxid(end.offset - 1), edits).map_err(|mismatch| mismatch.to_string())?;
        (self.shared.applied_end, self.shared.secrecy) = (end.offset, AclHorizon::unknown(end));
        for edit in edits {
            match edit {
                Edit::Put(Image::Session(session)) => {
                    let now = self.state.clock.monotonic_ms();
                    self.state.sessions.lock().track(session.id, session.timeout_ms as u64, now);
                }
                Edit::CloseSession(id) => self.state.end_session(*id),
                _ => {}
            }
        }
        Ok(())
    }

    /// See [`tree::Tree::adopt_offset`].
    pub(crate) fn adopt_offset(&mut self, record: View<'_>, end: i64) {
        self.shared.tree.adopt_offset(record, end);
    }

    /// Records for how many non-public znodes the last transaction logged the ACL. See [`crate::log::AclHorizon`].
    pub(crate) fn note_acls_logged(&mut self, logged: usize) {
        if self.shared.applied.secret.without_acl > logged {
            self.shared.secrecy.told_from = self.shared.applied_end;
        }
    }

    /// The stats from the last transaction, one for each change.
    pub(crate) fn stats(&self) -> &[Option<Stat>] {
        &self.shared.applied.results
    }

    /// Ends the session that the transaction closed, and returns its ID.
    pub(crate) fn conclude(&self, txn: &Txn) -> Option<SessionId> {
        // Only usage updates for the quotas that covered its ephemerals can follow a closeSession.
        let last = txn.changes.iter().rfind(|change| !matches!(change, Change::SetUsage { .. }));
        let Some(Change::CloseSession { id }) = last else { return None };
        self.state.end_session(*id);
        Some(*id)
    }

    /// Skips the quorum's control records, and takes over the voter set among them.
    pub(crate) fn pass(&mut self, end: i64, voters: Option<(i64, VoterSet)>) {
        debug_assert!(end > self.shared.applied_end, "control records are applied out of log order");
        self.shared.applied_end = end;
        if voters.is_some() {
            self.shared.voters = voters;
            self.state.membership.send_replace(());
        }
    }

    /// Records the epoch of the last entry.
    pub(crate) fn set_epoch(&mut self, epoch: i32) {
        self.shared.applied_epoch = epoch;
    }

    fn fire(&self) {
        let events = &self.shared.applied.events;
        if events.is_empty() {
            return;
        }
        let mut watches = self.state.watches.lock();
        for Event { kind, path, zxid, acl } in events {
            watches.fire(*kind, path, *zxid, &|subscriber| {
                acl.is_open()
                    || tree::permits(acl, &subscriber.identities(), Perms::READ, &self.state.options)
            });
        }
    }

    fn begin_sessions(&self, txn: &Txn) {
        for change in &txn.changes {
            if let Change::OpenSession { id, timeout_ms, .. } = change {
                let now = self.state.clock.monotonic_ms();
                self.state.sessions.lock().track(*id, *timeout_ms as u64, now);
            }
        }
    }
}
