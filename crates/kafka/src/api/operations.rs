//! The authorized operations that responses include on request, with one bit per operation (KIP-430).
use crate::access::Permissions;
use security::authorizer::{AclOperation, CLUSTER_NAME, ResourceType};

/// The value when the client did not request them.
const NOT_ASKED: i32 = i32::MIN;

/// The authorized operations on a topic, if requested.
pub(super) fn on_topic(rights: &Permissions<'_>, asked: bool, name: &str) -> i32 {
    if asked { rights.operations(ResourceType::Topic, name) } else { NOT_ASKED }
}

/// The authorized operations on a group, if requested.
pub(super) fn on_group(rights: &Permissions<'_>, asked: bool, id: &str) -> i32 {
    if asked { rights.operations(ResourceType::Group, id) } else { NOT_ASKED }
}

/// The authorized operations on the cluster, if requested. Empty if the client may not describe the cluster.
pub(super) fn on_cluster(rights: &Permissions<'_>, asked: bool) -> i32 {
    match asked {
        false => NOT_ASKED,
        true if rights.on_cluster(AclOperation::Describe) => {
            rights.operations(ResourceType::Cluster, CLUSTER_NAME)
        }
        true => 0,
    }
}
