//! A subscriber that records its notifications.
use ensemble::{Closed, Identities, Subscriber, WatchEvent};
use std::sync::Mutex;

#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) events: Mutex<Vec<WatchEvent>>,
    pub(crate) closed: Mutex<Vec<Closed>>,
}

impl Subscriber for Seen {
    fn identities(&self) -> Identities {
        Identities::default()
    }

    fn event(&self, event: &WatchEvent) {
        self.events.lock().unwrap().push(event.clone());
    }

    fn closed(&self, reason: Closed) {
        self.closed.lock().unwrap().push(reason);
    }
}
