//! Converts Kafka ACLs from their wire form, whose codes and strings may be invalid.
use crate::errors::Failure;
use kafka_wire::messages::create_acls::AclCreation;
use kafka_wire::{ErrorCode, Str};
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternFilter,
    PatternType, ResourcePattern, ResourceType,
};

/// The error for ACL requests when no authorizer is configured.
pub(super) const NO_AUTHORIZER: ErrorCode = ErrorCode::SECURITY_DISABLED;

/// The ACL binding that a client wants to create.
pub(super) fn binding(wanted: &AclCreation) -> Result<AclBinding, Failure> {
    let pattern = ResourcePattern {
        resource_type: ResourceType::from_code(wanted.resource_type).map_err(invalid)?,
        pattern_type: PatternType::from_code(wanted.resource_pattern_type).map_err(invalid)?,
        name: wanted.resource_name.to_string(),
    };
    let entry = AccessControlEntry {
        principal: wanted.principal.parse().map_err(invalid)?,
        host: wanted.host.to_string(),
        operation: AclOperation::from_code(wanted.operation).map_err(invalid)?,
        permission_type: AclPermissionType::from_code(wanted.permission_type).map_err(invalid)?,
    };
    let binding = AclBinding { pattern, entry };
    binding.check().map_err(invalid)?;
    Ok(binding)
}

/// Builds an ACL filter from its wire fields: resource (type, name, pattern), grantee (principal, host) and access (operation,
/// permission).
pub(super) fn filter(
    (resource_type, name, pattern): (i8, Option<&str>, i8),
    (principal, host): (Option<&str>, Option<&str>),
    (operation, permission_type): (i8, i8),
) -> Result<AclBindingFilter, Failure> {
    Ok(AclBindingFilter {
        resource_type: ResourceType::from_filter_code(resource_type).map_err(invalid)?,
        name: name.map(str::to_owned),
        pattern: PatternFilter::from_code(pattern).map_err(invalid)?,
        principal: principal.map(str::to_owned),
        host: host.map(str::to_owned),
        operation: AclOperation::from_filter_code(operation).map_err(invalid)?,
        permission_type: AclPermissionType::from_filter_code(permission_type).map_err(invalid)?,
    })
}

fn invalid(error: impl std::error::Error) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, error.to_string())
}

/// The error code and error message of a result.
pub(super) fn fields(failure: Option<Failure>) -> (ErrorCode, Option<Str>) {
    failure.map_or((ErrorCode::NONE, None), |failure| (failure.code, failure.message))
}
