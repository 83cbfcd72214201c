//! The quorum's responses to other nodes and to admin tools.
//!
//! Invariant: the records in a response were read during the leader epoch that the response reports.
//! Tested in `testing/sim/tests/nodes.rs`.
use crate::log::{LogIdentity, ZnodeLog};
use crate::replica::driver::QuorumDriver;
use crate::replica::{Consensus, ErrorResponder, Replica, Waiting, comparison, wire};
use kafka_wire::{ErrorCode, Records, Request, Response};
use quorum::{Event, Millis, message};
use tokio::sync::oneshot;

/// A request from another node, parsed for the quorum.
pub(crate) struct QuorumRequest {
    pub(super) request: message::Request,
    /// A follower's description of its log.
    pub(super) identity: Option<Box<LogIdentity>>,
    /// The address that a leader advertises.
    leader: Option<(i32, net::Address)>,
    /// For a pipelined fetch, the time in the last response that its sender has received.
    received_time_ms: i64,
}

impl QuorumRequest {
    /// A request from this node to its local quorum.
    pub(crate) fn own(request: message::Request) -> QuorumRequest {
        QuorumRequest { request, identity: None, leader: None, received_time_ms: 0 }
    }

    /// Whether this is a fetch, before which all sequenced batches are appended.
    pub(crate) fn is_fetch(&self) -> bool {
        matches!(self.request, message::Request::Fetch(_))
    }

    /// The node that has sent the request, if it takes part in an election or in replication.
    pub(crate) fn sender(&self) -> Option<i32> {
        match &self.request {
            message::Request::Vote(it) => Some(it.candidate.id),
            message::Request::BeginQuorumEpoch(it) => Some(it.leader_id),
            message::Request::EndQuorumEpoch(it) => Some(it.leader_id),
            message::Request::Fetch(it) => Some(it.replica.id),
            message::Request::FetchSnapshot(it) => Some(it.replica.id),
            _ => None,
        }
    }

    /// The maximum size of the response in bytes.
    pub(crate) fn room(&self) -> u32 {
        match &self.request {
            message::Request::Fetch(fetch) => fetch.max_bytes,
            _ => 0,
        }
    }
}

impl Replica {
    /// Parses an incoming request. An error is returned as the response.
    pub(crate) fn parse(&self, request: Request) -> Result<QuorumRequest, ErrorCode> {
        let (leader, identity) = (wire::leader_named_in(&request), comparison::attached(&request));
        let received_time_ms =
            if let Request::Fetch(fetch) = &request { fetch.pipelined.received_time_ms } else { 0 };
        let (cluster, request) = wire::parse_request(request).ok_or(ErrorCode::INVALID_REQUEST)?;
        match self.is_of_this_cluster(cluster.as_deref()) {
            true => Ok(QuorumRequest { request, identity, leader, received_time_ms }),
            false => {
                let sender = self.sender_of_former_ensemble(&self.consensus.lock(), &request, 0);
                if let Some(sender) = sender {
                    self.report_second_ensemble(sender);
                }
                Err(ErrorCode::INCONSISTENT_CLUSTER_ID)
            }
        }
    }

    /// Rejects a request. The response to Vote or Fetch, which a node sends to discover its cluster, includes the current leader.
    pub(crate) fn reject_non_peer(&self, request: Request, version: i16) -> Response {
        let refuser = ErrorResponder::of(&request);
        if !matches!(request, Request::Vote(_) | Request::Fetch(_)) {
            return refuser.with(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
        }
        let parsed = match self.parse(request) {
            Ok(QuorumRequest { request, .. }) => request,
            Err(error) => return refuser.with(error),
        };
        let (leader, voters) = {
            let quorum = &self.consensus.lock().quorum;
            (message::CurrentLeader { id: quorum.leader(), epoch: quorum.epoch() }, quorum.voters().clone())
        };
        let error = message::ErrorCode::NotLeaderOrFollower;
        let response = match parsed {
            message::Request::Vote(_) => message::Response::Vote(message::VoteResponse {
                error,
                leader,
                vote_granted: false,
                allows_majority_bootstrap: false,
                converted_ensemble: None,
            }),
            _ => message::Response::Fetch(message::FetchResponse {
                error,
                leader,
                high_watermark: -1,
                log_start_offset: -1,
                diverging_epoch: None,
                snapshot_id: None,
                records: None,
            }),
        };
        wire::response(version, response, Records::EMPTY, &voters, |at: Millis| at.0 as i64)
    }

    /// Adds the records to a quorum response. If that fails, the response carries the error.
    pub(crate) fn complete(
        &self,
        log: &ZnodeLog,
        version: i16,
        response: message::Response,
        room: u32,
    ) -> Result<Response, ErrorCode> {
        let records = self.read_for(log, &response, room).map_err(|error| {
            tracing::error!(%error, "__znodes can't be read for another node");
            ErrorCode::KAFKA_STORAGE_ERROR
        })?;
        let records = records.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let voters = self.consensus.lock().quorum.voters().clone();
        let ago = self.world.clock.wall_ms() - self.world.clock.monotonic_ms() as i64;
        Ok(wire::response(version, response, records, &voters, |at: Millis| ago + at.0 as i64))
    }

    /// Reads the records that a response refers to. Returns `None` if its leader epoch has ended.
    fn read_for(
        &self,
        log: &ZnodeLog,
        response: &message::Response,
        room: u32,
    ) -> Result<Option<Records>, String> {
        let mut records = Records::EMPTY;
        let epoch = match response {
            message::Response::Fetch(fetch) => {
                let Some(range) = fetch.records else { return Ok(Some(records)) };
                match log.read_tail(range.base_offset, range.end_offset, room as usize) {
                    Ok(chunks) => chunks.into_iter().for_each(|chunk| records.push(chunk)),
                    Err(_) if !self.leads(fetch.leader.epoch) => return Ok(None),
                    Err(error) => return Err(error.to_string()),
                }
                fetch.leader.epoch
            }
            message::Response::FetchSnapshot(fetch) if fetch.bytes > 0 => {
                let piece = log.read_snapshot(fetch.snapshot_id, fetch.position, fetch.bytes);
                let Some(piece) = piece.map_err(|error| error.to_string())? else { return Ok(None) };
                records.push(piece);
                fetch.leader.epoch
            }
            _ => return Ok(Some(records)),
        };
        // The log is truncated only after leadership ends, so what was read before this check belongs to the epoch.
        Ok(self.leads(epoch).then_some(records))
    }
}

impl QuorumDriver<'_> {
    /// Converts a request into a quorum event and a receiver for the response. The sender is dropped when the node stops or
    /// installs a snapshot.
    pub(crate) fn request_event(
        &mut self,
        request: QuorumRequest,
    ) -> (Event, oneshot::Receiver<message::Response>) {
        let (send, receiver) = oneshot::channel();
        let consensus = &mut *self.consensus;
        consensus.routes.learn(request.leader);
        let correlation = consensus.next_correlation;
        consensus.next_correlation += 1;
        consensus.remove_disconnected();
        if let message::Request::Fetch(fetch) = &request.request
            && consensus.leading == Some(fetch.current_leader_epoch)
            && consensus.quorum.voters().contains(fetch.replica)
        {
            consensus.latencies.on_acknowledged(fetch.replica.id, fetch.fetch_offset);
            consensus.routes.on_fetch(fetch.replica.id);
        }
        let fetcher = match &request.request {
            message::Request::Fetch(fetch) if fetch.pipelined.is_some() => {
                let now_ms = self.replica.world.clock.monotonic_ms();
                if consensus.leading == Some(fetch.current_leader_epoch)
                    && consensus.quorum.voters().contains(fetch.replica)
                    && let Some(sent_ms) =
                        u64::try_from(request.received_time_ms).ok().filter(|sent_ms| *sent_ms <= now_ms)
                {
                    consensus.confirmed.has_received(fetch.replica, sent_ms);
                }
                None
            }
            message::Request::Fetch(fetch) => {
                if consensus.leading == Some(fetch.current_leader_epoch) {
                    consensus.confirmed.fetches(fetch.replica);
                }
                Some(fetch.replica)
            }
            _ => None,
        };
        consensus.replies.insert(correlation, Waiting { reply: send, fetcher });
        (Event::Request { correlation, request: request.request }, receiver)
    }
}

impl Consensus {
    /// Drops pending requests whose connections have closed, so that they do not accumulate.
    fn remove_disconnected(&mut self) {
        const CLEANUP_INTERVAL: u64 = 1_024;
        if self.next_correlation.is_multiple_of(CLEANUP_INTERVAL) {
            self.replies.retain(|_, waiting| !waiting.reply.is_closed());
        }
    }
}
