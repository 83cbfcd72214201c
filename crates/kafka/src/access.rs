//! Authorization of operations on topics, groups and the cluster: the Kafka ACL checks that handlers use, and the authorizer log
//! in Kafka's format.
//!
//! Invariants: without an authorizer every operation is allowed and nothing is looked up. Checks use the latest ACLs, even while
//! this node's partitions still follow an older cluster view.
use crate::exchange::Peer;
use crate::rejections::Rejections;
use controller::access::AccessView;
use kafka_wire::{ApiKey, Str};
use security::authorizer::{AclOperation, CLUSTER_NAME, ResourceType};
use std::fmt::{self, Write as _};
use std::sync::Arc;

/// A client's permissions for one request.
#[derive(Clone)]
pub(crate) struct Permissions<'a> {
    /// `None` if ACLs are not enforced.
    access: Option<Arc<AccessView>>,
    peer: &'a Peer,
    api: ApiKey,
    /// None if denials are not logged.
    rejections: Option<&'a Rejections>,
    /// Whether the request has a broker's client id. That proves nothing; it only selects the rule, like the replica id of a fetch.
    claims_broker: bool,
}

impl<'a> Permissions<'a> {
    /// The permissions of `peer` under these ACLs; unrestricted without ACLs.
    pub(crate) fn new(
        access: Option<Arc<AccessView>>,
        peer: &'a Peer,
        api: ApiKey,
        rejections: &'a Rejections,
    ) -> Permissions<'a> {
        Permissions { access, peer, api, rejections: Some(rejections), claims_broker: false }
    }

    /// The same for a request with this client id.
    pub(crate) fn with_client_id(self, id: &Option<Str>) -> Permissions<'a> {
        Permissions { claims_broker: self.are_limited() && id.as_deref().is_some_and(is_of_broker), ..self }
    }

    /// Brokers also send each other some client APIs, to compute lag, to measure disk use and to end hanging transactions. ClusterAction covers those too.
    fn may_as_broker(&self, operation: AclOperation, resource_type: ResourceType, name: &str) -> bool {
        let is_between_brokers = match self.api {
            ApiKey::ListOffsets
            | ApiKey::ListGroups
            | ApiKey::OffsetFetch
            | ApiKey::ListTransactions
            | ApiKey::DescribeTransactions
            | ApiKey::InitProducerId => resource_type != ResourceType::Cluster,
            ApiKey::DescribeLogDirs => operation == AclOperation::Describe,
            ApiKey::Fetch => name == controller::view::TRANSACTIONS_TOPIC,
            _ => false,
        };
        self.claims_broker && is_between_brokers && self.on_cluster(AclOperation::ClusterAction)
    }

    /// Whether a client has the client ID and the permission of a broker.
    pub(crate) fn is_broker(&self, client_id: &str) -> bool {
        is_of_broker(client_id) && self.without_denial_log().on_cluster(AclOperation::ClusterAction)
    }

    /// Whether ACLs are enforced.
    pub(crate) fn are_limited(&self) -> bool {
        self.access.is_some()
    }

    /// Whether both are based on the same ACLs.
    pub(crate) fn have_same_acls(&self, other: &Permissions<'_>) -> bool {
        self.access.as_ref().map(Arc::as_ptr) == other.access.as_ref().map(Arc::as_ptr)
    }

    /// A copy that does not log denials. Used when the client did not name the resource, or another ACL may still allow the
    /// operation.
    pub(crate) fn without_denial_log(&self) -> Permissions<'a> {
        Permissions { rejections: None, ..self.clone() }
    }

    /// Whether the client may do this with a topic.
    pub(crate) fn on_topic(&self, operation: AclOperation, name: &str) -> bool {
        self.may(operation, ResourceType::Topic, name)
    }

    /// Whether the client may do this with a group.
    pub(crate) fn on_group(&self, operation: AclOperation, id: &str) -> bool {
        self.may(operation, ResourceType::Group, id)
    }

    /// Whether the client may do this with a transactional id.
    pub(crate) fn on_transactional_id(&self, operation: AclOperation, id: &str) -> bool {
        self.may(operation, ResourceType::TransactionalId, id)
    }

    /// Whether an ACL allows this operation on a user's delegation tokens, or on one token. Unlike in Kafka, only super users are
    /// allowed when there is no authorizer, because the holder of a token can impersonate its owner.
    pub(crate) fn on_tokens(&self, operation: AclOperation, resource_type: ResourceType, name: &str) -> bool {
        self.peer.subject.is_super() || (self.are_limited() && self.may(operation, resource_type, name))
    }

    /// Whether the client may do this with the cluster.
    pub(crate) fn on_cluster(&self, operation: AclOperation) -> bool {
        self.may(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Whether the operation is allowed on the cluster or on this topic.
    pub(crate) fn on_cluster_or_topic(&self, operation: AclOperation, name: &str) -> bool {
        self.without_denial_log().on_cluster(operation) || self.on_topic(operation, name)
    }

    /// Whether the operation is allowed on at least one topic, which need not exist yet.
    pub(crate) fn on_any_topic(&self, operation: AclOperation) -> bool {
        let Some(access) = &self.access else { return true };
        let Peer { subject, remote, .. } = self.peer;
        access.authorizer.is_allowed_on_any(subject, remote.ip(), operation, ResourceType::Topic)
    }

    /// The authorized operations on a resource, as the bit field used in responses.
    pub(crate) fn operations(&self, resource_type: ResourceType, name: &str) -> i32 {
        match &self.access {
            Some(access) => {
                let Peer { subject, remote, .. } = self.peer;
                access.authorizer.authorized_operations(subject, remote.ip(), resource_type, name)
            }
            None => resource_type.operations().iter().map(|operation| 1 << operation.code()).sum(),
        }
    }

    /// Removes and returns the items that are not allowed.
    pub(crate) fn take_refused<T>(
        &self,
        items: &mut Vec<T>,
        is_allowed: impl Fn(&Permissions<'_>, &T) -> bool,
    ) -> Vec<T> {
        match self.are_limited() {
            true => items.extract_if(.., |item| !is_allowed(self, item)).collect(),
            false => Vec::new(),
        }
    }

    /// Logs a denial that was decided quietly, for a request that is no Kafka API. Without a topic, it is about the cluster.
    pub(crate) fn log_denial(&self, request: &str, operation: AclOperation, topic: Option<&str>) {
        let (resource_type, name) =
            topic.map_or((ResourceType::Cluster, CLUSTER_NAME), |it| (ResourceType::Topic, it));
        let decision =
            Decision { permissions: self, request, is_allowed: false, operation, resource_type, name };
        tracing::info!(target: "kafka.authorizer.logger", "{decision}");
    }

    fn may(&self, operation: AclOperation, resource_type: ResourceType, name: &str) -> bool {
        let Some(access) = &self.access else { return true };
        let Peer { subject, remote, .. } = self.peer;
        let is_allowed = access.authorizer.is_allowed(subject, remote.ip(), operation, resource_type, name)
            || self.may_as_broker(operation, resource_type, name);
        let decision = Decision {
            permissions: self,
            request: self.api.name(),
            is_allowed,
            operation,
            resource_type,
            name,
        };
        if is_allowed {
            tracing::debug!(target: "kafka.authorizer.logger", "{decision}");
        } else if let Some(rejections) = self.rejections {
            if operation == AclOperation::ClusterAction {
                rejections.broker_request(self.peer, self.api);
            }
            tracing::info!(target: "kafka.authorizer.logger", "{decision}");
        } else {
            tracing::trace!(target: "kafka.authorizer.logger", "{decision}");
        }
        is_allowed
    }
}

fn is_of_broker(client_id: &str) -> bool {
    client_id.strip_prefix("broker-").is_some_and(|id| id.parse::<u32>().is_ok())
}

/// An authorization decision in the log format of Kafka's authorizer, which operators search for and tools parse.
struct Decision<'a> {
    permissions: &'a Permissions<'a>,
    request: &'a str,
    is_allowed: bool,
    operation: AclOperation,
    resource_type: ResourceType,
    name: &'a str,
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Decision { permissions: Permissions { peer, .. }, request, resource_type, .. } = self;
        f.write_str("Principal = ")?;
        write_escaped(f, &peer.subject.principal().to_string())?;
        f.write_str(if self.is_allowed { " is Allowed operation = " } else { " is Denied operation = " })?;
        write_upper_snake_case(f, self.operation.name())?;
        write!(f, " from host = {} on resource = {resource_type}:LITERAL:", peer.remote.ip())?;
        write_escaped(f, self.name)?;
        write!(f, " for request = {request} with resourceRefCount = 1")
    }
}

/// Writes untrusted text with control characters escaped, so that it cannot end the log line.
fn write_escaped(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    text.chars().try_for_each(|c| match c.is_control() {
        true => write!(f, "{}", c.escape_default()),
        false => f.write_char(c),
    })
}

/// Writes `ClusterAction` as `CLUSTER_ACTION`.
fn write_upper_snake_case(f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
    name.char_indices().try_for_each(|(at, letter)| {
        if at > 0 && letter.is_ascii_uppercase() {
            f.write_char('_')?;
        }
        f.write_char(letter.to_ascii_uppercase())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listeners::Listeners;
    use controller::config::BrokerConfig;

    #[test]
    fn a_decision_is_one_line_in_kafkas_format() {
        let listeners = Listeners::new(&BrokerConfig::default(), &[]);
        let peer = Peer::anonymous(([10, 0, 0, 7], 5).into(), "PLAINTEXT".into(), &listeners);
        let permissions = Permissions {
            access: None,
            peer: &peer,
            api: ApiKey::Fetch,
            rejections: None,
            claims_broker: false,
        };
        let line = |is_allowed, operation, resource_type, name| {
            Decision {
                permissions: &permissions,
                request: permissions.api.name(),
                is_allowed,
                operation,
                resource_type,
                name,
            }
            .to_string()
        };
        assert_eq!(
            line(false, AclOperation::Read, ResourceType::Topic, "a\nb"),
            "Principal = User:ANONYMOUS is Denied operation = READ from host = 10.0.0.7 on resource = Topic:LITERAL:a\\nb for request = Fetch \
             with resourceRefCount = 1"
        );
        let allowed = line(true, AclOperation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
        assert!(allowed.contains(" is Allowed operation = CLUSTER_ACTION from "), "{allowed}");
    }
}
