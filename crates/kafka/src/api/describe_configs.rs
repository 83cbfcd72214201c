//! DescribeConfigs: every setting of a resource, with the source of its value.
use super::config_resources::{self, BROKER, BROKER_LOGGER};
use super::{Call, broker_loggers, keep_first};
use crate::errors::Failure;
use controller::config::ConfigEntry;
use kafka_wire::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_wire::{ErrorCode, Str};
use security::authorizer::AclOperation;

/// The maximum number of entries in one response, enough for more than ten thousand topics.
const ENTRIES_MAX: usize = 500_000;
/// The approximate memory of an entry while the response is built. All entries must fit into the memory budget.
const ENTRY_BYTES: usize = 400;

fn entries_max(call: &Call<'_>) -> usize {
    ENTRIES_MAX.min(call.frontend.budget.limit() / ENTRY_BYTES)
}

/// The broker settings that tell where the schema registry is. Like the brokers' addresses, they need no permission.
const PUBLIC_KEYS: [&str; 2] = ["schema.registry.listeners", "schema.registry.url"];

pub(super) async fn handle(call: &Call<'_>, mut request: DescribeConfigsRequest) -> DescribeConfigsResponse {
    keep_first(&mut request.resources, |resource| (resource.resource_type, resource.resource_name.clone()));
    let mut left = entries_max(call);
    let shown =
        DescribeOptions { synonyms: request.include_synonyms, documentation: request.include_documentation };
    let results = request.resources.into_iter().map(|resource| match entries(call, &resource, &mut left) {
        Ok(entries) => DescribeConfigsResult {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs: entries.into_iter().map(|entry| to_wire(entry, shown)).collect(),
            ..Default::default()
        },
        Err(failure) => DescribeConfigsResult {
            error_code: failure.code,
            error_message: failure.message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            ..Default::default()
        },
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }
}

/// What to include besides the values.
#[derive(Clone, Copy)]
struct DescribeOptions {
    synonyms: bool,
    documentation: bool,
}

/// The config entries of a resource. `left` is the number of entries that still fit in the response.
fn entries(
    call: &Call<'_>,
    wanted: &DescribeConfigsResource,
    left: &mut usize,
) -> Result<Vec<ConfigEntry>, Failure> {
    if *left == 0 {
        let reason =
            format!("The response would exceed {} settings; request fewer resources.", entries_max(call));
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, reason));
    }
    let keys: Option<Vec<&str>> =
        wanted.configuration_keys.as_ref().map(|keys| keys.iter().map(|key| &**key).collect());
    let is_public = wanted.resource_type == BROKER
        && keys
            .as_ref()
            .is_some_and(|keys| !keys.is_empty() && keys.iter().all(|key| PUBLIC_KEYS.contains(key)));
    if !is_public {
        let (kind, name) = (wanted.resource_type, &wanted.resource_name);
        config_resources::check(&call.permissions(), AclOperation::DescribeConfigs, kind, name)?;
    }
    let name = &*wanted.resource_name;
    let entries = match wanted.resource_type {
        BROKER_LOGGER => broker_loggers::describe(call, name, keys.as_deref())?,
        kind => {
            let resource = config_resources::from_wire(kind, name)?;
            call.frontend.node.controller.describe_configs(&resource, keys.as_deref())?
        }
    };
    *left = left.saturating_sub(entries.len());
    Ok(entries)
}

fn to_wire(entry: ConfigEntry, shown: DescribeOptions) -> DescribeConfigsResourceResult {
    let synonyms = if shown.synonyms { entry.synonyms } else { Vec::new() };
    DescribeConfigsResourceResult {
        name: Str::from(entry.name),
        value: entry.value.map(Str::from),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.is_sensitive,
        synonyms: synonyms
            .into_iter()
            .map(|synonym| DescribeConfigsSynonym {
                name: Str::from(synonym.name),
                value: synonym.value.map(Str::from),
                source: synonym.source.code(),
            })
            .collect(),
        config_type: entry.config_type,
        documentation: entry.documentation.filter(|_| shown.documentation).map(Str::from_static),
    }
}
