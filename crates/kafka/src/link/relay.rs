//! The access to the source of a cluster link, for one request or one run of produce requests.
//!
//! Invariant: a request is sent, and its response returned, only if this broker still has its lease and the registration under which
//! the request was admitted. Otherwise a promotion may have chosen its cut without waiting for this node.
use super::upstream::{Sent, Upstream, unavailable};
use super::{Forwarder, Mode, versions};
use crate::api::HandlerResult;
use crate::errors::Failure;
use client::kafka::{Call, SourceConnection};
use controller::ClusterView;
use controller::link::{LinkState, LinkView};
use controller::view::is_internal_topic;
use kafka_wire::{ErrorCode, Request, Response, Str};
use net::Address;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of a forwarded request. It is below the default request timeout of clients, so that they receive the error.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a request may wait for a connection to the source, however short its own timeout is.
const CONNECTION_WAIT_MIN: Duration = Duration::from_secs(1);

/// Forwards or refuses the parts of a request that concern the source.
pub(crate) struct Relay<'a> {
    pub(super) forwarder: &'a Forwarder,
    pub(super) upstream: Arc<Upstream>,
    pub(super) link: Arc<LinkView>,
    pub(super) mode: Mode,
    /// The client ID that the source sees.
    pub(crate) client_id: Str,
    broker_epoch: Option<i64>,
    admitted_at: Instant,
    has_version_mismatch: AtomicBool,
    /// The highest throttle time in the source's responses.
    throttle_ms: Arc<AtomicI32>,
}

impl<'a> Relay<'a> {
    pub(super) fn new(
        forwarder: &'a Forwarder,
        view: &ClusterView,
        link: Arc<LinkView>,
        mode: Mode,
    ) -> Relay<'a> {
        Relay {
            forwarder,
            upstream: forwarder.upstream(&link),
            link,
            mode,
            client_id: Str::default(),
            broker_epoch: view.brokers.get(&forwarder.node_id).map(|broker| broker.epoch),
            admitted_at: Instant::now(),
            has_version_mismatch: AtomicBool::new(false),
            throttle_ms: Arc::default(),
        }
    }

    /// Whether requests about an existing topic go through the relay. Internal topics do not: the local rules refuse writes.
    pub(crate) fn handles(&self, topic: &str) -> bool {
        // The topic may be newer than the request's admission.
        self.forwarder.views.borrow().link.as_ref().is_some_and(|link| link.links(topic))
            && !is_internal_topic(topic)
    }

    /// Whether the client used a version that the source lacks, and must reconnect to learn the current ones.
    pub(crate) fn has_version_mismatch(&self) -> bool {
        self.has_version_mismatch.load(Relaxed)
    }

    /// Checks that a request may be sent, or its response returned. `retriable` is the API's code for a temporary failure.
    pub(super) fn check(&self, retriable: ErrorCode) -> Result<(), Failure> {
        let forwarder = self.forwarder;
        let is_current = || {
            // The lease comes first, because it applies to the view that was current when it was granted.
            forwarder.broker.has_lease() && {
                let view = forwarder.views.borrow();
                view.brokers.get(&forwarder.node_id).map(|broker| broker.epoch) == self.broker_epoch
                    && view
                        .link
                        .as_ref()
                        .is_some_and(|it| it.state.copies() || it.state == LinkState::Starting)
            }
        };
        match self.mode {
            Mode::Forward if is_current() => Ok(()),
            Mode::Forward => Err(retriable.into()),
            Mode::Paused => {
                Err(Failure::new(retriable, "Writes are paused while the cluster link switches."))
            }
            Mode::ReadOnly => Err(self.read_only()),
        }
    }

    /// Whether a request may still be sent after the wait for a connection. After `timeout_ms` its client has stopped waiting and
    /// has usually retried, so it would take effect after later requests, possibly in a new topic of the same name.
    pub(super) fn may_still_send(&self, timeout_ms: Option<i32>) -> bool {
        let limit = |ms: i32| Duration::from_millis(ms.max(0) as u64).max(CONNECTION_WAIT_MIN);
        timeout_ms.is_none_or(|ms| self.admitted_at.elapsed() <= limit(ms))
            && self.check(ErrorCode::NOT_LEADER_OR_FOLLOWER).is_ok()
    }

    /// The error for a write to a standby.
    pub(super) fn read_only(&self) -> Failure {
        let message = format!(
            "This cluster is a read-only standby that follows {} through a cluster link. Write to that cluster, or run \
             `zoolog link forward`, `promote` or `failover`.",
            self.link.source
        );
        Failure::new(ErrorCode::POLICY_VIOLATION, message)
    }

    /// Queues a request with the highest common version up to `version_max`.
    pub(super) fn send(
        &self,
        connection: &SourceConnection,
        version_max: i16,
        request: Request,
        timeout: Duration,
    ) -> Result<Sent, client::Error> {
        let api = request.api();
        let version = connection.version(api, version_max);
        if versions::must_match(&request) && version != Ok(version_max) {
            self.upstream.versions.lock().intersect(connection.versions());
            self.has_version_mismatch.store(true, Relaxed);
            return Err(client::Error::Missing(format!("version {version_max} of {api} at the source")));
        }
        let sent = connection.forward(self.client_id.clone(), version?, request, timeout);
        let throttle_ms = self.throttle_ms.clone();
        Ok(Box::pin(async move {
            let mut response = sent.await?;
            throttle_ms.fetch_max(response.throttle_time_ms().map_or(0, |ms| *ms), Relaxed);
            Ok(response)
        }))
    }

    /// Passes the source's throttle time on, so that the client waits as it would at the source.
    pub(crate) fn add_throttle_time(&self, result: &mut HandlerResult) {
        let throttle_ms = self.throttle_ms.swap(0, Relaxed);
        let field = match result {
            HandlerResult::Response(response) => response.throttle_time_ms(),
            HandlerResult::NoResponse(wait_ms) => Some(wait_ms),
            HandlerResult::Close(_) => None,
        };
        if let Some(ms) = field {
            *ms = throttle_ms.max(*ms);
        }
    }

    /// Sends a request to one broker and waits for the response.
    pub(super) async fn exchange(
        &self,
        to: &Address,
        version_max: i16,
        request: Request,
        timeout: Duration,
        retriable: ErrorCode,
    ) -> Result<Response, Failure> {
        let connection = self.upstream.source.connect(to).await.map_err(|it| unavailable(retriable, &it))?;
        self.check(retriable)?;
        let sent = self.send(&connection, version_max, request, timeout);
        let sent = sent.map_err(|error| Failure::new(ErrorCode::UNSUPPORTED_VERSION, error.to_string()))?;
        let response = self.unless_failing_over(sent).await.ok_or(retriable)?;
        self.check(retriable)?;
        response.map_err(|error| unavailable(retriable, &error))
    }

    /// Stops waiting for the source when a failover begins, because the source is then usually unreachable.
    pub(super) async fn unless_failing_over<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.forwarder.while_link(|link| link.state != LinkState::Detaching) => None,
        }
    }
}

/// Converts a response to the type of its request.
pub(super) fn typed<C: Call>(response: Response) -> Result<C::Reply, Failure> {
    C::from_response(response).ok_or_else(|| ErrorCode::UNKNOWN_SERVER_ERROR.into())
}
