//! Warns when another node rejects this one: in the TLS handshake, in the SASL exchange or in a response.
//!
//! Invariants: a lane warns at most once in [`WARNING_INTERVAL`]; a node that is only stopping or restarting causes no warning.
use crate::{Address, Lane};
use kafka_wire::{ErrorCode, Response};
use std::fmt::Display;
use std::time::Duration;
use tokio::time::Instant;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long all connections must end without a response before that counts as a rejection.
const UNRESPONSIVE_MAX: Duration = Duration::from_secs(10);

const CHECK_PROTOCOL: &str = "check that both nodes use the same security protocol on this listener and trust each other's certificates and accounts";
const ALLOW_CLUSTER_ACTION: &str =
    "add this node's principal to super.users on all nodes, or allow it ClusterAction on the cluster";
const ADD_SUPER_USER: &str = "add this node's principal to super.users on all nodes, and check that the address is that of the quorum listener; a standalone node needs one in controller.listener.names";

/// The rejections of one lane.
pub(super) struct Rejections {
    by: Address,
    /// False for the brokers of a linked cluster, whose errors the link reports.
    is_node: bool,
    warned_at: Option<Instant>,
    unresponsive_since: Option<Instant>,
}

impl Rejections {
    pub(super) fn new(by: Address, lane: Lane) -> Rejections {
        Rejections { by, is_node: !matches!(lane, Lane::Link(_)), warned_at: None, unresponsive_since: None }
    }

    /// The TLS handshake or the authentication failed.
    pub(super) fn handshake_failed(&mut self, error: &dyn Display) {
        self.warn(error, CHECK_PROTOCOL);
    }

    /// A connection was accepted and then ended without a response.
    pub(super) fn on_no_response(&mut self, reason: &dyn Display) {
        if self.unresponsive_since.get_or_insert_with(Instant::now).elapsed() >= UNRESPONSIVE_MAX {
            self.warn(reason, CHECK_PROTOCOL);
        }
    }

    /// The other node is down, which explains the connections that ended before.
    pub(super) fn unreachable(&mut self) {
        self.unresponsive_since = None;
    }

    /// A response arrived.
    pub(super) fn on_response(&mut self, response: &Response) {
        self.unresponsive_since = None;
        if let Some(fix) = fix_for(response) {
            self.warn(&format_args!("{} is not authorized", response.api()), fix);
        }
    }

    fn warn(&mut self, reason: &dyn Display, fix: &str) {
        if self.is_node && self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(to = %self.by, %reason, "another node rejects this node; {fix}");
        }
    }
}

/// What the operator must do if the response denies an inter-node request. A denial covers all partitions, so the first one is enough.
fn fix_for(response: &Response) -> Option<&'static str> {
    macro_rules! share_state {
        ($response:expr) => {
            ($response.results.first()?.partitions.first()?.error_code, ALLOW_CLUSTER_ACTION)
        };
    }
    let (error, fix) = match response {
        Response::Fetch(it) if it.error_code.is_error() => (it.error_code, ADD_SUPER_USER),
        Response::Vote(it) => (it.error_code, ADD_SUPER_USER),
        Response::BeginQuorumEpoch(it) => (it.error_code, ADD_SUPER_USER),
        Response::Envelope(it) => (it.error_code, ADD_SUPER_USER),
        Response::Fetch(it) => (it.responses.first()?.partitions.first()?.error_code, ALLOW_CLUSTER_ACTION),
        Response::AddPartitionsToTxn(it) => (it.error_code, ALLOW_CLUSTER_ACTION),
        Response::ControlledShutdown(it) => (it.error_code, ALLOW_CLUSTER_ACTION),
        Response::WriteTxnMarkers(it) => {
            (it.markers.first()?.topics.first()?.partitions.first()?.error_code, ALLOW_CLUSTER_ACTION)
        }
        Response::InitializeShareGroupState(it) => share_state!(it),
        Response::ReadShareGroupState(it) => share_state!(it),
        Response::WriteShareGroupState(it) => share_state!(it),
        _ => return None,
    };
    matches!(error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED | ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        .then_some(fix)
}
