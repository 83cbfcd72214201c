//! DeleteAcls: deletes and returns all Kafka ACLs that match a filter. An ACL that matches several filters is reported under the
//! first.
use super::Call;
use super::acls::{NO_AUTHORIZER, fields, filter};
use super::alter_configs::TIMEOUT_MS;
use crate::errors::Failure;
use kafka_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::{AclBinding, AclBindingFilter};

pub(super) async fn handle(call: &Call<'_>, request: DeleteAclsRequest) -> DeleteAclsResponse {
    if !call.permissions().are_limited() {
        return refused(call, request, Failure::from(NO_AUTHORIZER));
    }
    // A revocation takes effect at once, and includes the ACLs that only this cluster has.
    let deleted =
        call.destination().administer(&request, |_| false, |it| delete_too(call, &request, it)).await;
    deleted.unwrap_or_else(|failure| refused(call, request, failure))
}

/// Deletes the ACLs here, and combines the response with that of a cluster link's source.
async fn delete_too(
    call: &Call<'_>,
    request: &DeleteAclsRequest,
    at_source: Option<DeleteAclsResponse>,
) -> DeleteAclsResponse {
    let mut response = delete(call, request).await;
    for (local, source) in
        response.filter_results.iter_mut().zip(at_source.unwrap_or_default().filter_results)
    {
        let has_more = !local.error_code.is_error() && source.matching_acls.len() > local.matching_acls.len();
        if has_more || !matches!(source.error_code, ErrorCode::NONE | NO_AUTHORIZER) {
            *local = source;
        }
    }
    response
}

async fn delete(call: &Call<'_>, request: &DeleteAclsRequest) -> DeleteAclsResponse {
    let wanted: Vec<_> = request.filters.iter().map(to_domain).collect();
    let good: Vec<_> = wanted.iter().flatten().cloned().collect();
    let mut deleted = call.frontend.node.controller.delete_acls(&good, TIMEOUT_MS).await.into_iter();
    let filter_results = wanted.into_iter().map(|wanted| {
        let outcome = match wanted {
            Ok(_) => deleted.next().unwrap_or_else(|| Ok(Vec::new())).map_err(Failure::from),
            Err(failure) => Err(failure),
        };
        match outcome {
            Ok(deleted) => DeleteAclsFilterResult {
                matching_acls: deleted.into_iter().map(matching).collect(),
                ..Default::default()
            },
            Err(failure) => failed(failure),
        }
    });
    DeleteAclsResponse { filter_results: filter_results.collect(), ..Default::default() }
}

pub(super) fn refused(_: &Call<'_>, request: DeleteAclsRequest, failure: Failure) -> DeleteAclsResponse {
    let filter_results = vec![failed(failure); request.filters.len()];
    DeleteAclsResponse { filter_results, ..Default::default() }
}

fn failed(failure: Failure) -> DeleteAclsFilterResult {
    let (error_code, error_message) = fields(Some(failure));
    DeleteAclsFilterResult { error_code, error_message, ..Default::default() }
}

fn to_domain(wanted: &DeleteAclsFilter) -> Result<AclBindingFilter, Failure> {
    filter(
        (wanted.resource_type_filter, wanted.resource_name_filter.as_deref(), wanted.pattern_type_filter),
        (wanted.principal_filter.as_deref(), wanted.host_filter.as_deref()),
        (wanted.operation, wanted.permission_type),
    )
}

fn matching(AclBinding { pattern, entry }: AclBinding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: pattern.resource_type.code(),
        pattern_type: pattern.pattern_type.code(),
        resource_name: Str::from(pattern.name),
        principal: Str::from(entry.principal.to_string()),
        host: Str::from(entry.host),
        operation: entry.operation.code(),
        permission_type: entry.permission_type.code(),
        ..Default::default()
    }
}
