//! Code shared by the share group APIs.
use super::{Call, nodes};
use crate::errors::Failure;
use broker::TopicKey;
use controller::ClusterView;
use coordinators::delivery::SharedRecords;
use coordinators::share::PartitionId;
use kafka_wire::{ErrorCode, Str, Uuid};
use security::authorizer::AclOperation;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum length of a member ID: a UUID in text form.
const MEMBER_ID_BYTES_MAX: usize = 36;

/// The request's group ID, if share groups are enabled and the operation is authorized.
pub(super) fn group(call: &Call<'_>, operation: AclOperation, id: &str) -> Result<Arc<str>, Failure> {
    if !call.permissions().on_group(operation, id) {
        return Err(ErrorCode::GROUP_AUTHORIZATION_FAILED.into());
    }
    let view = call.view();
    if view.features.share_version < 1 {
        let reason = "Share groups are disabled; enable them with kafka-features.sh upgrade --feature share.version=1.";
        return Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, reason));
    }
    call.destination().check_share_group()?;
    if id.is_empty() {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, "GroupId can't be empty."));
    }
    Ok(Arc::from(id))
}

/// Validates the request's member ID.
pub(super) fn member(id: &str) -> Result<Arc<str>, Failure> {
    if !(1..=MEMBER_ID_BYTES_MAX).contains(&id.len()) {
        let reason = format!("MemberId must have 1 to {MEMBER_ID_BYTES_MAX} bytes.");
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
    }
    Ok(Arc::from(id))
}

/// Converts a coordinator error for a group.
pub(super) fn failure(error: ErrorCode, group: &str) -> Failure {
    match error {
        ErrorCode::GROUP_ID_NOT_FOUND => {
            Failure::new(error, format!("Group {group} is not a share group or does not exist."))
        }
        _ => error.into(),
    }
}

/// The error message for a code.
pub(super) fn message(error: ErrorCode) -> Option<Str> {
    error.is_error().then(|| Str::from_static(error.message()))
}

/// Whether the client may currently read a topic. Unknown topic IDs pass, because the broker reports the error for them.
pub(super) fn may_read(call: &Call<'_>, topic: Uuid) -> bool {
    let permissions = call.permissions();
    !permissions.are_limited()
        || call
            .view()
            .topic_by_id(topic)
            .is_none_or(|topic| permissions.on_topic(AclOperation::Read, &topic.name))
}

/// The leaders to which a response redirects the client (KIP-951).
pub(super) struct Leaders<'a> {
    call: &'a Call<'a>,
    view: &'a ClusterView,
    named: BTreeSet<i32>,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(call: &'a Call<'a>, view: &'a ClusterView) -> Leaders<'a> {
        Leaders { call, view, named: BTreeSet::new() }
    }

    /// A partition's leader and leader epoch if the client contacted the wrong node, otherwise -1 for both.
    pub(super) fn of(&mut self, (topic, index): PartitionId, shared: &SharedRecords) -> (i32, i32) {
        let leader = |error| nodes::leader(self.call, self.view, error, None, &TopicKey::Id(topic), index);
        let found = leader(shared.error).or_else(|| leader(shared.acknowledge_error));
        self.named.extend(found.map(|(leader, _)| leader));
        found.unwrap_or((-1, -1))
    }

    /// The addresses of the leaders returned so far.
    pub(super) fn addresses(&self, listener: &str) -> impl Iterator<Item = nodes::NodeAddress> {
        self.named.iter().filter_map(move |id| nodes::one(self.view, listener, *id))
    }
}

/// Groups items by topic ID.
pub(super) fn by_topic<T>(items: impl Iterator<Item = (Uuid, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics: BTreeMap<Uuid, Vec<T>> = BTreeMap::new();
    items.for_each(|(topic, item)| topics.entry(topic).or_default().push(item));
    topics.into_iter()
}

/// Converts a ShareFetch or ShareAcknowledge request to the broker's type. Both have the same field names.
macro_rules! share_request {
    ($call:ident, $request:ident) => {{
        let group = $request.group_id.as_deref().unwrap_or_default();
        let group = share::group($call, security::authorizer::AclOperation::Read, group)?;
        let member = share::member($request.member_id.as_deref().unwrap_or_default())?;
        let mut partitions = std::collections::BTreeMap::<_, Vec<_>>::new();
        for topic in $request.topics {
            for partition in topic.partitions {
                let acknowledgements = partition.acknowledgement_batches.into_iter().map(|batch| {
                    coordinators::delivery::Acknowledgement {
                        first: batch.first_offset,
                        last: batch.last_offset,
                        types: batch.acknowledge_types,
                    }
                });
                partitions
                    .entry((topic.topic_id, partition.partition_index))
                    .or_default()
                    .extend(acknowledgements);
            }
        }
        let (epoch, is_renewal) = ($request.share_session_epoch, $request.is_renew_ack);
        coordinators::delivery::ShareRequest { group, member, epoch, is_renewal, partitions }
    }};
}
pub(super) use share_request;
