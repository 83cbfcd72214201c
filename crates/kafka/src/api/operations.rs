//! The authorized operations that responses include on request, with one bit per operation (KIP-430).
use crate::access::Permissions;
use security::authorizer::{AclOperation, CLUSTER_NAME, ResourceType};

/// The value when the client did not request them.
const NOT_REQUESTED: i32 = i32::MIN;

/// The authorized operations on a topic, if requested.
pub(super) fn on_topic(permissions: &Permissions<'_>, is_requested: bool, name: &str) -> i32 {
    if is_requested { permissions.operations(ResourceType::Topic, name) } else { NOT_REQUESTED }
}

/// The authorized operations on a group, if requested.
pub(super) fn on_group(permissions: &Permissions<'_>, is_requested: bool, id: &str) -> i32 {
    if is_requested { permissions.operations(ResourceType::Group, id) } else { NOT_REQUESTED }
}

/// The authorized operations on the cluster, if requested. Empty if the client may not describe the cluster.
pub(super) fn on_cluster(permissions: &Permissions<'_>, is_requested: bool) -> i32 {
    match is_requested {
        false => NOT_REQUESTED,
        true if permissions.on_cluster(AclOperation::Describe) => {
            permissions.operations(ResourceType::Cluster, CLUSTER_NAME)
        }
        true => 0,
    }
}
