//! IncrementalAlterConfigs: changes individual settings (KIP-339).
use super::alter_configs::{apply, repeated};
use super::config_resources::{self, BROKER_LOGGER};
use super::{Call, broker_loggers};
use crate::errors::Failure;
use controller::admin::ConfigChanges;
use controller::config::{AlterOperation, Alteration};
use kafka_wire::ErrorCode;
use kafka_wire::messages::incremental_alter_configs::{AlterConfigsResource, AlterConfigsResourceResponse};
use kafka_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use security::authorizer::AclOperation;

pub(super) async fn handle(
    call: &Call<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let named = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = repeated(request.resources.iter().map(named));
    let mut responses = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let outcome = match repeated.contains(&named(&resource)) {
            true => Err(super::alter_configs::named_twice()),
            false => alter(call, &resource, request.validate_only).await,
        };
        let failure = outcome.err();
        responses.push(AlterConfigsResourceResponse {
            error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
            error_message: failure.and_then(|failure| failure.message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        });
    }
    IncrementalAlterConfigsResponse { responses, ..Default::default() }
}

/// Whether a key refers to the brokers or the bucket of one cluster, so that a cluster link does not forward it.
fn is_per_cluster(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas") || key == "remote.storage.enable"
}

async fn alter(call: &Call<'_>, wanted: &AlterConfigsResource, validate_only: bool) -> Result<(), Failure> {
    let (kind, name) = (wanted.resource_type, &wanted.resource_name);
    config_resources::check(&call.permissions(), AclOperation::AlterConfigs, kind, name)?;
    let mut changes = Vec::with_capacity(wanted.configs.len());
    for config in &wanted.configs {
        let operation = AlterOperation::from_code(config.config_operation).ok_or_else(|| {
            let reason = format!(
                "Unknown operation {} for the configuration {}.",
                config.config_operation, config.name
            );
            Failure::new(ErrorCode::INVALID_REQUEST, reason)
        })?;
        changes.push(Alteration { key: &config.name, operation, value: config.value.as_deref() });
    }
    if kind == BROKER_LOGGER {
        return broker_loggers::alter(call, name, &changes, validate_only);
    }
    let resource = config_resources::from_wire(kind, name)?;
    let changes = ConfigChanges::Incremental(&changes);
    let local = apply(call, &resource, changes, validate_only);
    if wanted.configs.iter().all(|it| is_per_cluster(&it.name)) {
        return local.await;
    }
    let request = IncrementalAlterConfigsRequest { resources: vec![wanted.clone()], validate_only };
    let result = |mut it: IncrementalAlterConfigsResponse| {
        it.responses.pop().map(|it| (it.error_code, it.error_message))
    };
    call.destination().alter_config(&resource, request, result, local).await
}
