//! Converts the quorum's messages to and from Kafka messages with one topic and one partition.
//!
//! This is pure translation. Record bytes are passed separately from the core's messages, and authorization happens
//! elsewhere.
mod requests;
mod responses;

use kafka_wire::{Request, Response, Str};
use uuid::Uuid;

pub(crate) use requests::{leader_named_in, parse_request, request};
pub(crate) use responses::{ErrorResponder, QuorumResponse, parse_response, response};

/// The name of the listener for other nodes.
pub(crate) const LISTENER: &str = "PEERS";
/// The topic ID under which nodes fetch the znode log from each other: Kafka's reserved ID for the metadata topic.
pub(crate) const LOG_ID: Uuid = Uuid::from_u128(1);
/// The znode log has one partition.
const PARTITION: i32 = 0;
/// The first version of DescribeQuorum that includes directory IDs and listeners.
const DESCRIBE_VERSION: i16 = 2;

/// The field with the sender's cluster level. Requests that admin tools also send have none.
pub(crate) fn request_level(request: &mut Request) -> Option<&mut i16> {
    match request {
        Request::Fetch(it) => Some(&mut it.supported_level),
        Request::FetchSnapshot(it) => Some(&mut it.supported_level),
        Request::Vote(it) => Some(&mut it.supported_level),
        Request::BeginQuorumEpoch(it) => Some(&mut it.supported_level),
        Request::EndQuorumEpoch(it) => Some(&mut it.supported_level),
        _ => None,
    }
}

/// The same field of a response.
pub(crate) fn response_level(response: &mut Response) -> Option<&mut i16> {
    match response {
        Response::Fetch(it) => Some(&mut it.supported_level),
        Response::FetchSnapshot(it) => Some(&mut it.supported_level),
        Response::Vote(it) => Some(&mut it.supported_level),
        Response::BeginQuorumEpoch(it) => Some(&mut it.supported_level),
        Response::EndQuorumEpoch(it) => Some(&mut it.supported_level),
        _ => None,
    }
}

fn topic() -> Str {
    Str::from_static(crate::log::ZNODES_TOPIC)
}

/// The only element of a list that must have exactly one.
fn only<T>(list: Vec<T>) -> Option<T> {
    let mut items = list.into_iter();
    let first = items.next()?;
    items.next().is_none().then_some(first)
}
