//! DescribeAcls: lists Kafka ACLs. Without an authorizer it returns `SECURITY_DISABLED`, an error that tools and mirrors handle.
use super::Call;
use super::acls::{NO_AUTHORIZER, filter};
use crate::errors::Failure;
use kafka_wire::Str;
use kafka_wire::messages::describe_acls::{AclDescription, DescribeAclsResource};
use kafka_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};
use security::authorizer::ResourcePattern;

pub(super) async fn handle(call: &Call<'_>, request: DescribeAclsRequest) -> DescribeAclsResponse {
    if !call.permissions().are_limited() {
        return refused(call, request, Failure::from(NO_AUTHORIZER));
    }
    let wanted = filter(
        (request.resource_type_filter, request.resource_name_filter.as_deref(), request.pattern_type_filter),
        (request.principal_filter.as_deref(), request.host_filter.as_deref()),
        (request.operation, request.permission_type),
    );
    let wanted = match wanted {
        Ok(wanted) => wanted,
        Err(failure) => return refused(call, request, failure),
    };
    let view = call.frontend.node.controller.view();
    let bindings = view.access.authorizer.bindings(&wanted).map(|binding| (binding.pattern, binding.entry));
    let resources =
        super::topics::group(bindings, |pattern: ResourcePattern, entries| DescribeAclsResource {
            resource_type: pattern.resource_type.code(),
            pattern_type: pattern.pattern_type.code(),
            resource_name: Str::from(pattern.name),
            acls: entries
                .into_iter()
                .map(|entry| AclDescription {
                    principal: Str::from(entry.principal.to_string()),
                    host: Str::from(entry.host),
                    operation: entry.operation.code(),
                    permission_type: entry.permission_type.code(),
                })
                .collect(),
        });
    DescribeAclsResponse { resources, ..Default::default() }
}

pub(super) fn refused(_: &Call<'_>, _: DescribeAclsRequest, failure: Failure) -> DescribeAclsResponse {
    DescribeAclsResponse { error_code: failure.code, error_message: failure.message, ..Default::default() }
}
