//! AlterConfigs: replaces the entire configuration of a resource (docs/compatibility/kafka.md, 2.38).
use super::{Call, config_resources};
use crate::errors::Failure;
use controller::admin::{ConfigChanges, ConfigResource};
use controller::config::{AlteredResource, alter_incrementally, replace_all};
use kafka_wire::messages::alter_configs::{AlterConfigsResource, AlterConfigsResourceResponse};
use kafka_wire::messages::{AlterConfigsRequest, AlterConfigsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;
use std::collections::HashSet;
use std::sync::Arc;

/// How long to wait for a change to become visible. These requests have no timeout field.
pub(super) const TIMEOUT_MS: u64 = 30_000;

pub(super) async fn handle(call: &Call<'_>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let named = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = repeated(request.resources.iter().map(named));
    let mut responses = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let outcome = match repeated.contains(&named(&resource)) {
            true => Err(named_twice()),
            false => replace(call, &resource, request.validate_only).await,
        };
        let failure = outcome.err();
        responses.push(AlterConfigsResourceResponse {
            error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
            error_message: failure.and_then(|failure| failure.message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        });
    }
    AlterConfigsResponse { responses, ..Default::default() }
}

async fn replace(call: &Call<'_>, wanted: &AlterConfigsResource, validate_only: bool) -> Result<(), Failure> {
    let (kind, name) = (wanted.resource_type, &wanted.resource_name);
    config_resources::check(&call.permissions(), AclOperation::AlterConfigs, kind, name)?;
    let resource = config_resources::from_wire(kind, name)?;
    let pairs: Vec<(&str, Option<&str>)> =
        wanted.configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect();
    let changes = ConfigChanges::Replacement(&pairs);
    let request = AlterConfigsRequest { resources: vec![wanted.clone()], validate_only };
    let result =
        |mut it: AlterConfigsResponse| it.responses.pop().map(|it| (it.error_code, it.error_message));
    call.destination()
        .alter_config(&resource, request, result, apply(call, &resource, changes, validate_only))
        .await
}

/// Validates and stores a change. When it returns, new connections to this broker use the new TLS and SASL settings.
pub(super) async fn apply(
    call: &Call<'_>,
    resource: &ConfigResource,
    changes: ConfigChanges<'_>,
    validate_only: bool,
) -> Result<(), Failure> {
    let (frontend, controller) = (call.frontend, &call.frontend.node.controller);
    let is_own = *resource == ConfigResource::Broker(Some(controller.node_id()));
    if is_own {
        validate_security(call, &changes)
            .await
            .map_err(|reason| Failure::new(ErrorCode::INVALID_REQUEST, reason))?;
    }
    controller.alter_configs(resource, changes, validate_only, TIMEOUT_MS).await?;
    if is_own && !validate_only {
        frontend.tls.refresh(controller).await;
        frontend.tls.reload_files().await;
    }
    Ok(())
}

/// Checks that the listeners can use the configuration that results from a change.
async fn validate_security(call: &Call<'_>, changes: &ConfigChanges<'_>) -> Result<(), String> {
    let view = call.frontend.node.controller.view();
    let config = &view.broker_config;
    let (kind, stored) = (AlteredResource::Broker, config.per_broker_values());
    let wanted = match changes {
        ConfigChanges::Incremental(changes) => alter_incrementally(config, kind, stored, changes),
        ConfigChanges::Replacement(pairs) => replace_all(config, kind, stored, pairs),
    };
    // The controller reports all other errors.
    let Ok(wanted) = wanted else { return Ok(()) };
    let (wanted, _conflicts) = config.with_dynamic(config.cluster_default_values(), &wanted);
    call.frontend.logins.validate(config, &wanted)?;
    call.frontend.tls.validate(config, &Arc::new(wanted), !view.has_one_broker()).await
}

/// The resources that a request names more than once.
pub(super) fn repeated(resources: impl Iterator<Item = (i8, Str)>) -> HashSet<(i8, Str)> {
    let mut seen = HashSet::new();
    resources.filter(|resource| !seen.insert(resource.clone())).collect()
}

/// The error for a duplicate resource.
pub(super) fn named_twice() -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, "Each resource must appear at most once.")
}
