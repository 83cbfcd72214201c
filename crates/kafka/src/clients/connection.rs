//! The traffic of one connection.
//!
//! Only the connection's task writes the counters, so counting needs neither a lock nor an atomic read-modify-write.
use crate::exchange::{Outcome, Peer};
use crate::frontend::Frontend;
use base::Mutex;
use kafka_wire::{ErrorCode, Piece, Request, RequestHeader, Uuid};
use std::net::IpAddr;
use std::sync::atomic::{AtomicI16, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use traffic::{ClientKey, Counters, NameSample, Protocol, Usage, shortened};

/// The counters of a connection, and who its client is.
pub(crate) struct Traffic {
    requests: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    errors: AtomicU64,
    last_error: AtomicI16,
    next_sample_ms: AtomicU64,
    details: Mutex<Details>,
}

/// What only sampled and throttled requests update.
struct Details {
    key: ClientKey,
    /// False until its first request to the broker, and for the connection of another node.
    is_client: bool,
    topics: NameSample,
    /// It includes the whole of the current throttle time.
    throttle_ms: u64,
    muted_until_ms: u64,
}

#[inline]
fn add(counter: &AtomicU64, amount: usize) {
    counter.store(counter.load(Relaxed).wrapping_add(amount as u64), Relaxed);
}

impl Traffic {
    pub(super) fn new(address: IpAddr) -> Traffic {
        let key = ClientKey {
            protocol: Protocol::Kafka,
            user: String::new(),
            client_id: String::new(),
            address: address.to_canonical(),
            software: String::new(),
        };
        let details = Details {
            key,
            is_client: false,
            topics: NameSample::default(),
            throttle_ms: 0,
            muted_until_ms: 0,
        };
        Traffic {
            requests: 0.into(),
            bytes_in: 0.into(),
            bytes_out: 0.into(),
            errors: 0.into(),
            last_error: 0.into(),
            next_sample_ms: 0.into(),
            details: Mutex::new(details),
        }
    }

    /// Counts a request.
    #[inline]
    pub(crate) fn received(&self, bytes: usize) {
        add(&self.requests, 1);
        add(&self.bytes_in, bytes);
    }

    /// Counts the outcome of a request. `error` is the first one in its response.
    #[inline]
    pub(crate) fn responded(&self, outcome: &Outcome, error: ErrorCode) {
        if let Outcome::Respond(pieces) = outcome {
            add(&self.bytes_out, pieces.iter().map(Piece::size).sum());
        }
        if error.is_error() || matches!(outcome, Outcome::End) {
            add(&self.errors, 1);
            self.last_error.store(error.0, Relaxed);
        }
    }

    /// Records that a quota mutes the connection.
    #[cold]
    pub(crate) fn throttled(&self, frontend: &Frontend, pause: Duration) {
        let (clients, pause_ms) = (&frontend.clients, pause.as_millis() as u64);
        clients.throttled_requests.add(1);
        clients.throttle_ms.add(pause_ms);
        let mut details = self.details.lock();
        details.throttle_ms += pause_ms;
        details.muted_until_ms = clients.clock.monotonic_ms() + pause_ms;
    }

    /// Takes the client's identity and topics from a request, if a sample is due.
    #[inline]
    pub(crate) fn sample(
        frontend: &Frontend,
        peer: &Peer,
        header: &RequestHeader,
        request: &Request,
        now_ms: u64,
    ) {
        if let Some(traffic) = peer.traffic.as_ref().filter(|it| now_ms >= it.next_sample_ms.load(Relaxed)) {
            traffic.take_sample(frontend, peer, header, request, now_ms);
        }
    }

    #[cold]
    fn take_sample(
        &self,
        frontend: &Frontend,
        peer: &Peer,
        header: &RequestHeader,
        request: &Request,
        now_ms: u64,
    ) {
        let mut details = self.details.lock();
        let Details { key, is_client, topics, .. } = &mut *details;
        let user = shortened(peer.subject.principal().name());
        // The first client ID stays, because the connection's totals would otherwise move between clients.
        if key.client_id.is_empty() || key.user != user {
            let id = header.client_id.as_deref().unwrap_or_default();
            user.clone_into(&mut key.user);
            shortened(id).clone_into(&mut key.client_id);
            *is_client = !frontend.permissions(peer, header.api).is_broker(id);
        }
        if key.software.is_empty() {
            peer.software.text().clone_into(&mut key.software);
        }
        let view = frontend.view();
        let name = |name, id: Uuid| match view.topic_by_id(id) {
            Some(topic) => Some(&*topic.name),
            None => Some(name).filter(|name: &&str| !name.is_empty()),
        };
        let mut add = |names: &mut dyn Iterator<Item = Option<&str>>| topics.add(names.flatten(), now_ms);
        let next_ms = match request {
            Request::Produce(it) => add(&mut it.topic_data.iter().map(|it| name(&it.name, it.topic_id))),
            Request::Fetch(it) => add(&mut it.topics.iter().map(|it| name(&it.topic, it.topic_id))),
            Request::ShareFetch(it) => add(&mut it.topics.iter().map(|it| name("", it.topic_id))),
            Request::OffsetCommit(it) => add(&mut it.topics.iter().map(|it| name(&it.name, it.topic_id))),
            Request::Metadata(it) => add(&mut it
                .topics
                .iter()
                .flatten()
                .map(|it| name(it.name.as_deref().unwrap_or_default(), it.topic_id))),
            _ => add(&mut std::iter::empty()),
        };
        self.next_sample_ms.store(next_ms, Relaxed);
    }

    /// The totals so far; `None` unless it is a client's connection.
    pub(super) fn usage(&self, now_ms: u64) -> Option<(ClientKey, Usage)> {
        let details = Some(self.details.lock()).filter(|details| details.is_client)?;
        let counters = Counters {
            requests: self.requests.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            errors: self.errors.load(Relaxed),
            throttle_ms: details.throttle_ms.saturating_sub(details.muted_until_ms.saturating_sub(now_ms)),
        };
        let last_error = Some(ErrorCode(self.last_error.load(Relaxed))).filter(|code| code.is_error());
        let (last_error, names) =
            (last_error.map(|code| code.name().to_owned()), details.topics.names().to_vec());
        Some((details.key.clone(), Usage { connections: 1, counters, last_error, names }))
    }
}
