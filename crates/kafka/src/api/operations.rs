//! The operations that a client may do, as responses show them on request: a bit for each operation (KIP-430).
use crate::access::Permissions;
use security::authorizer::{AclOperation, CLUSTER_NAME, ResourceType};

/// What responses carry where the client did not ask.
const NOT_ASKED: i32 = i32::MIN;

/// Operations on a topic, if the client asked.
pub(super) fn on_topic(rights: &Permissions<'_>, asked: bool, name: &str) -> i32 {
    if asked { rights.operations(ResourceType::Topic, name) } else { NOT_ASKED }
}

/// Operations on a group, if the client asked.
pub(super) fn on_group(rights: &Permissions<'_>, asked: bool, id: &str) -> i32 {
    if asked { rights.operations(ResourceType::Group, id) } else { NOT_ASKED }
}

/// Operations on the cluster, if the client asked: none for who may not describe it.
pub(super) fn on_cluster(rights: &Permissions<'_>, asked: bool) -> i32 {
    match asked {
        false => NOT_ASKED,
        true if rights.on_cluster(AclOperation::Describe) => {
            rights.operations(ResourceType::Cluster, CLUSTER_NAME)
        }
        true => 0,
    }
}
