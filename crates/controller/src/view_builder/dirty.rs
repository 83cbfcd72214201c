//! Maps the path of a changed znode to the part of the view that must be read again.
use crate::layout;
use crate::link::LinkItem;
use crate::tiering::RemoteItem;
use security::authorizer::ResourcePattern;
use std::collections::BTreeSet;

/// Something that has to be read again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dirty {
    Registrations,
    Broker(i32),
    Topic(String),
    State(String, i32),
    TopicConfig(String),
    BrokerConfig(String),
    GroupConfig(String),
    Users,
    /// By the name of its znode.
    User(String),
    /// By the path of its znode below `/config`.
    Quota(String),
    Acls(ResourcePattern),
    Token(String),
    ClientMetrics(String),
    DeleteTopic(String),
    Controller,
    ControllerEpoch,
    ClusterId,
    ClusterLevel,
    Features,
    PreferredElection,
    ReassignmentRequest,
    Placement,
    /// This and `Link` sort last, which `refresh` relies on.
    Remote(RemoteItem),
    Link(LinkItem),
}

/// Marks what must be read again after a change of this znode. A registration increments the count in the same transaction, so
/// the two are read together.
pub(super) fn mark(dirty: &mut BTreeSet<Dirty>, path: &str) {
    let item = dirty_of(path);
    if let Some(Dirty::Broker(_)) = item {
        dirty.insert(Dirty::Registrations);
    }
    dirty.extend(item);
}

fn dirty_of(path: &str) -> Option<Dirty> {
    let mut parts = path.split('/').skip(1);
    let (first, second, third) = (parts.next()?, parts.next(), parts.next());
    let below = (parts.next(), parts.next(), parts.next());
    Some(match (first, second, third) {
        ("brokers", Some("ids"), None) => Dirty::Registrations,
        ("brokers", Some("ids"), Some(id)) => Dirty::Broker(id.parse().ok()?),
        ("brokers", Some("topics"), Some(topic)) => match below {
            (None, None, None) => Dirty::Topic(topic.to_owned()),
            (Some("partitions"), Some(partition), Some("state")) => {
                Dirty::State(topic.to_owned(), partition.parse().ok()?)
            }
            _ => return None,
        },
        ("brokers", Some("remote"), Some(topic)) => Dirty::Remote(RemoteItem::of(topic, below.0)?),
        ("config", Some("topics"), Some(topic)) => Dirty::TopicConfig(topic.to_owned()),
        ("config", Some("brokers"), Some(entity)) => Dirty::BrokerConfig(entity.to_owned()),
        ("config", Some("groups"), Some(group)) => Dirty::GroupConfig(group.to_owned()),
        ("config", Some("users"), None) => Dirty::Users,
        ("config", Some("users"), Some(user)) => match below {
            (None, None, None) => Dirty::User(user.to_owned()),
            (Some("clients"), Some(client), None) => Dirty::Quota(format!("users/{user}/clients/{client}")),
            _ => return None,
        },
        ("config", Some(kind @ ("clients" | "ips")), Some(name)) => Dirty::Quota(format!("{kind}/{name}")),
        ("config", Some("client-metrics"), Some(name)) => Dirty::ClientMetrics(name.to_owned()),
        ("kafka-acl" | "kafka-acl-extended", ..) => Dirty::Acls(layout::acl_pattern(path)?),
        ("delegation_token", Some("tokens"), Some(id)) => Dirty::Token(id.to_owned()),
        ("admin", Some("delete_topics"), Some(topic)) => Dirty::DeleteTopic(topic.to_owned()),
        ("admin", Some("preferred_replica_election"), None) => Dirty::PreferredElection,
        ("admin", Some("reassign_partitions"), None) => Dirty::ReassignmentRequest,
        ("admin", Some("node_states" | "balance"), _) => Dirty::Placement,
        ("controller", None, None) => Dirty::Controller,
        ("controller_epoch", None, None) => Dirty::ControllerEpoch,
        ("feature", None, None) => Dirty::Features,
        ("cluster", Some("id"), None) => Dirty::ClusterId,
        ("cluster", Some("link"), child) => Dirty::Link(LinkItem::of(child, below.0)?),
        ("cluster", Some("level"), None) => Dirty::ClusterLevel,
        _ => return None,
    })
}
