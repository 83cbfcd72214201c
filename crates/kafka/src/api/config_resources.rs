//! Config resources in their wire form: a type code and a name.
use crate::access::Permissions;
use crate::errors::Failure;
use controller::admin::ConfigResource;
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// Parses a resource type and name. An empty name denotes the cluster-wide broker defaults.
pub(super) fn from_wire(resource_type: i8, name: &str) -> Result<ConfigResource, Failure> {
    match resource_type {
        TOPIC => Ok(ConfigResource::Topic(name.to_owned())),
        GROUP => Ok(ConfigResource::Group(name.to_owned())),
        BROKER if name.is_empty() => Ok(ConfigResource::Broker(None)),
        BROKER => name.parse().map(|id| ConfigResource::Broker(Some(id))).map_err(|_| {
            let reason = format!("Node id must be an integer, but it is: {name}");
            Failure::new(ErrorCode::INVALID_REQUEST, reason)
        }),
        CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        other => {
            let reason = format!("Unsupported resource type: {other}");
            Err(Failure::new(ErrorCode::INVALID_REQUEST, reason))
        }
    }
}

/// Authorizes an operation on a resource's configuration. Broker and client configurations require a permission on the cluster.
/// Unknown resource types are rejected elsewhere.
pub(super) fn check(
    permissions: &Permissions<'_>,
    operation: AclOperation,
    resource_type: i8,
    name: &str,
) -> Result<(), Failure> {
    let (is_allowed, error) = match resource_type {
        TOPIC => (permissions.on_topic(operation, name), ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        GROUP => (permissions.on_group(operation, name), ErrorCode::GROUP_AUTHORIZATION_FAILED),
        BROKER | BROKER_LOGGER | CLIENT_METRICS => {
            (permissions.on_cluster(operation), ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
        }
        _ => return Ok(()),
    };
    if is_allowed { Ok(()) } else { Err(Failure::from(error)) }
}

/// The type and name of a resource.
pub(super) fn to_wire(resource: &ConfigResource) -> (i8, Str) {
    match resource {
        ConfigResource::Topic(name) => (TOPIC, Str::from(name.as_str())),
        ConfigResource::Group(name) => (GROUP, Str::from(name.as_str())),
        ConfigResource::ClientMetrics(name) => (CLIENT_METRICS, Str::from(name.as_str())),
        ConfigResource::Broker(Some(id)) => (BROKER, Str::from(id.to_string())),
        ConfigResource::Broker(None) => (BROKER, Str::default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_round_trip_through_the_wire_form() {
        for resource in [
            ConfigResource::Topic("t".to_owned()),
            ConfigResource::Group("g".to_owned()),
            ConfigResource::ClientMetrics("m".to_owned()),
            ConfigResource::Broker(Some(7)),
            ConfigResource::Broker(None),
        ] {
            let (resource_type, name) = to_wire(&resource);
            assert_eq!(from_wire(resource_type, &name), Ok(resource));
        }
        for (resource_type, name) in [(BROKER, "x"), (BROKER_LOGGER, "0"), (0, "")] {
            let refused = from_wire(resource_type, name).err().map(|failure| failure.code);
            assert_eq!(refused, Some(ErrorCode::INVALID_REQUEST));
        }
    }
}
