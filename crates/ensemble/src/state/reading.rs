//! A consistent view of the tree, for reads and completions.
//!
//! Invariant: outboxes are filled under the tree lock, so that a connection's responses and watch events are in log order.
//! Recipients are notified after the lock is released. Tested in `crates/zookeeper/tests/it/watches.rs`.
use crate::state::subscriber::Recipient;
use crate::state::watches::{WatchKind, WatcherId, WatcherType, Watches};
use crate::state::{Completion, Refusal, Shared, complete};
use base::Mutex;
use base::lock::RwLockReadGuard;
use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::sync::Arc;
use tree::{Tree, Zxid};

/// A read lock on the tree.
pub(crate) struct Reading<'a> {
    shared: RwLockReadGuard<'a, Shared>,
    watches: &'a Mutex<Watches>,
}

impl Deref for Reading<'_> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl<'a> Reading<'a> {
    pub(in crate::state) fn new(
        shared: RwLockReadGuard<'a, Shared>,
        watches: &'a Mutex<Watches>,
    ) -> Reading<'a> {
        Reading { shared, watches }
    }

    /// The view for a read or a completion.
    pub(crate) fn view(&self) -> ReadView<'_> {
        ReadView::new(&self.shared, self.watches, None)
    }

    /// Fails pending requests with an unknown outcome.
    pub(crate) fn refuse(&self, waiting: Vec<Completion>) {
        for done in waiting {
            complete(done, &self.view(), Err(Refusal::NotServing));
        }
    }
}

/// The tree and the watches at one moment, for a read.
pub struct ReadView<'a> {
    tree: &'a Tree,
    last_zxid: Zxid,
    watches: &'a Mutex<Watches>,
    recipients: Option<&'a Recipients>,
}

/// The connections that have new responses and are notified after the tree lock is released.
#[derive(Default)]
pub(crate) struct Recipients {
    waiting: RefCell<Vec<Arc<dyn Recipient>>>,
    /// Whether so few requests are in flight that waking tasks would cost more than sending the responses directly.
    pub(crate) is_lightly_loaded: Cell<bool>,
}

impl Recipients {
    /// Notifies the recipients. No lock may be held.
    pub(crate) fn notify(&self) {
        for recipient in self.waiting.borrow_mut().drain(..) {
            match self.is_lightly_loaded.get() {
                true => recipient.deliver(),
                false => recipient.wake(),
            }
        }
    }
}

impl<'a> ReadView<'a> {
    pub(in crate::state) fn new(
        shared: &'a Shared,
        watches: &'a Mutex<Watches>,
        recipients: Option<&'a Recipients>,
    ) -> ReadView<'a> {
        ReadView { tree: &shared.tree, last_zxid: shared.last_zxid(), watches, recipients }
    }

    /// Notifies a recipient of its new responses, if possible after the tree lock is released, because its client's next request
    /// would block on the lock.
    pub fn notify(&self, recipient: Arc<dyn Recipient>) {
        match self.recipients {
            Some(recipients) => recipients.waiting.borrow_mut().push(recipient),
            None => recipient.wake(),
        }
    }

    pub fn tree(&self) -> &Tree {
        self.tree
    }

    /// The last applied transaction, for the reply's header.
    pub fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Sets a watch for a connection.
    pub fn watch(&self, watcher: WatcherId, path: &str, kind: WatchKind) {
        self.watches.lock().add(watcher, path, kind);
    }

    /// Whether the connection has a watch of that type there (checkWatches).
    pub fn has_watch(&self, watcher: WatcherId, path: &str, of: WatcherType) -> bool {
        self.watches.lock().contains(watcher, path, of)
    }

    /// Removes a connection's watches of that type there; false if there was none.
    pub fn remove_watch(&self, watcher: WatcherId, path: &str, of: WatcherType) -> bool {
        self.watches.lock().remove(watcher, path, of)
    }
}
