//! CreateAcls: adds Kafka ACLs, each independently of the others.
use super::Call;
use super::acls::{NO_AUTHORIZER, binding, fields};
use super::alter_configs::TIMEOUT_MS;
use crate::errors::Failure;
use controller::ClusterLevel;
use kafka_wire::ErrorCode;
use kafka_wire::messages::create_acls::AclCreationResult;
use kafka_wire::messages::{CreateAclsRequest, CreateAclsResponse};
use security::authorizer::AclBinding;

pub(super) async fn handle(call: &Call<'_>, request: CreateAclsRequest) -> CreateAclsResponse {
    if !call.permissions().are_limited() {
        return refused(call, request, Failure::from(NO_AUTHORIZER));
    }
    // Without an authorizer at the source, the ACLs are this cluster's own.
    let is_final = |it: &CreateAclsResponse| it.results.iter().any(|it| it.error_code != NO_AUTHORIZER);
    let created = call.destination().administer(&request, is_final, |_| create(call, &request)).await;
    created.unwrap_or_else(|failure| refused(call, request, failure))
}

async fn create(call: &Call<'_>, request: &CreateAclsRequest) -> CreateAclsResponse {
    let wanted: Vec<_> =
        request.creations.iter().map(|it| binding(it).and_then(|it| check_level(call, it))).collect();
    let good = wanted.iter().flatten().cloned().collect();
    let mut created = call.frontend.node.controller.create_acls(good, TIMEOUT_MS).await.into_iter();
    let results = wanted.into_iter().map(|wanted| {
        let outcome = match wanted {
            Ok(_) => created.next().unwrap_or(Ok(())).map_err(Failure::from),
            Err(failure) => Err(failure),
        };
        result(outcome.err())
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}

/// Rejects a subnet while some nodes would ignore it.
fn check_level(call: &Call<'_>, binding: AclBinding) -> Result<AclBinding, Failure> {
    if !binding.entry.has_subnet() || call.view().level >= ClusterLevel::CURRENT {
        return Ok(binding);
    }
    let reason =
        format!("ACLs for subnets need cluster level {}. Finish the rolling upgrade.", ClusterLevel::CURRENT);
    Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, reason))
}

pub(super) fn refused(_: &Call<'_>, request: CreateAclsRequest, failure: Failure) -> CreateAclsResponse {
    let results = vec![result(Some(failure)); request.creations.len()];
    CreateAclsResponse { results, ..Default::default() }
}

fn result(failure: Option<Failure>) -> AclCreationResult {
    let (error_code, error_message) = fields(failure);
    AclCreationResult { error_code, error_message }
}
