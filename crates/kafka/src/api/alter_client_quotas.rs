//! AlterClientQuotas: changes the quotas of users, client IDs and IP addresses (KIP-546).
use super::Call;
use super::alter_configs::TIMEOUT_MS;
use super::describe_client_quotas::{CLIENT_ID, IP, USER};
use crate::errors::Failure;
use controller::admin::QuotaChange;
use controller::quotas::QuotaEntity;
use futures_util::{StreamExt as _, stream};
use kafka_wire::ErrorCode;
use kafka_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequestEntryData, AlterClientQuotasResponseEntryData, EntityData,
};
use kafka_wire::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use security::quota::Entity;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

/// The maximum number of entities that are written concurrently.
const IN_FLIGHT_MAX: usize = 64;

pub(super) async fn handle(call: &Call<'_>, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let altered =
        call.destination().administer(&request, |_| true, |_| alter_all(call, request.clone())).await;
    altered.unwrap_or_else(|failure| refused(call, request, failure))
}

async fn alter_all(call: &Call<'_>, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let mut times: HashMap<QuotaEntity, usize> = HashMap::new();
    for entity in request.entries.iter().filter_map(|entry| entity(&entry.entity).ok()) {
        *times.entry(entity).or_default() += 1;
    }
    // The entities of one user share znodes, so they are changed in turn. The others share commits.
    let mut sequences: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, entry) in request.entries.iter().enumerate() {
        let entity = entity(&entry.entity).and_then(|entity| match times.get(&entity) {
            Some(2..) => Err(invalid("Each entity must appear at most once.")),
            _ => Ok(entity),
        });
        let owner = entity.as_ref().ok().map(|entity| match entity {
            QuotaEntity::UserClient(user, _) => QuotaEntity::User(user.clone()),
            other => other.clone(),
        });
        sequences.entry(owner).or_default().push((index, entity));
    }
    let altered =
        stream::iter(sequences.into_values()).map(|sequence| alter_in_turn(call, &request, sequence));
    let mut failures: BTreeMap<usize, Failure> =
        altered.buffered(IN_FLIGHT_MAX).concat().await.into_iter().collect();
    let entries = request.entries.into_iter().enumerate().map(|(index, entry)| {
        let failure = failures.remove(&index);
        AlterClientQuotasResponseEntryData {
            error_code: failure.as_ref().map_or(ErrorCode::NONE, |failure| failure.code),
            error_message: failure.and_then(|failure| failure.message),
            entity: entry.entity,
        }
    });
    let entries = entries.collect();
    // The new quotas take effect before the response is sent.
    call.frontend.quotas.refresh(&call.frontend.node.controller).await;
    AlterClientQuotasResponse { entries, ..Default::default() }
}

/// Changes the entities at these positions of the request. Returns the failures with their positions.
async fn alter_in_turn(
    call: &Call<'_>,
    request: &AlterClientQuotasRequest,
    entities: Vec<(usize, Result<QuotaEntity, Failure>)>,
) -> Vec<(usize, Failure)> {
    let mut failures = Vec::new();
    for (index, entity) in entities {
        let altered = match entity {
            Ok(entity) => alter(call, &entity, &request.entries[index], request.validate_only).await,
            Err(failure) => Err(failure),
        };
        failures.extend(altered.err().map(|failure| (index, failure)));
    }
    failures
}

pub(super) fn refused(
    _: &Call<'_>,
    request: AlterClientQuotasRequest,
    failure: Failure,
) -> AlterClientQuotasResponse {
    let entries = request.entries.into_iter().map(|entry| AlterClientQuotasResponseEntryData {
        error_code: failure.code,
        error_message: failure.message.clone(),
        entity: entry.entity,
    });
    AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
}

fn invalid(reason: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, reason)
}

async fn alter(
    call: &Call<'_>,
    entity: &QuotaEntity,
    entry: &AlterClientQuotasRequestEntryData,
    validate_only: bool,
) -> Result<(), Failure> {
    if let QuotaEntity::Ip(Entity::Named(ip)) = entity
        && !is_address(ip).await
    {
        return Err(invalid(format!("{ip} is not a valid IP or resolvable host.")));
    }
    let mut keys = HashSet::new();
    if let Some(again) = entry.ops.iter().find(|op| !keys.insert(&*op.key)) {
        return Err(invalid(format!("Duplicate quota key {}", again.key)));
    }
    let changes: Vec<QuotaChange<'_>> =
        entry.ops.iter().map(|op| (&*op.key, (!op.remove).then_some(op.value))).collect();
    let altered =
        call.frontend.node.controller.alter_quotas(entity, &changes, validate_only, TIMEOUT_MS).await;
    Ok(altered?)
}

/// Whether `text` is an IP address or a resolvable host name.
async fn is_address(text: &str) -> bool {
    // Other characters are invalid in host names and may be invalid in znode names.
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte));
    text.parse::<IpAddr>().is_ok() || (is_plain && tokio::net::lookup_host((text, 0)).await.is_ok())
}

/// Builds the quota entity from its components.
fn entity(parts: &[EntityData]) -> Result<QuotaEntity, Failure> {
    let (mut user, mut client_id, mut ip) = (None, None, None);
    for EntityData { entity_type, entity_name } in parts {
        let place = match &**entity_type {
            USER => &mut user,
            CLIENT_ID => &mut client_id,
            IP => &mut ip,
            other => return Err(invalid(format!("Unhandled client quota entity type: {other}"))),
        };
        let name = match entity_name.as_deref() {
            None => Entity::Default,
            Some("") => return Err(invalid(format!("Empty {entity_type} not supported"))),
            Some(name) => Entity::Named(name.to_owned()),
        };
        if place.replace(name).is_some() {
            return Err(invalid(format!(
                "Invalid client quota entity, duplicate entity entry {entity_type}"
            )));
        }
    }
    match (user, client_id, ip) {
        (Some(user), Some(client_id), None) => Ok(QuotaEntity::UserClient(user, client_id)),
        (Some(user), None, None) => Ok(QuotaEntity::User(user)),
        (None, Some(client_id), None) => Ok(QuotaEntity::Client(client_id)),
        (None, None, Some(ip)) => Ok(QuotaEntity::Ip(ip)),
        (None, None, None) => Err(invalid("Invalid empty client quota entity")),
        (_, _, Some(_)) => Err(invalid("An IP entity cannot be combined with a user or client ID.")),
    }
}
