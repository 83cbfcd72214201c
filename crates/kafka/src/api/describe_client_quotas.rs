//! DescribeClientQuotas: lists the quotas of users, client IDs and IP addresses (KIP-546).
use super::Call;
use crate::errors::Failure;
use controller::quotas::QuotaEntity;
use kafka_wire::messages::describe_client_quotas::{ComponentData, EntityData, EntryData, ValueData};
use kafka_wire::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_wire::{ErrorCode, Str};
use security::quota::Entity;
use std::collections::BTreeMap;

/// The types of entities on the wire (`ClientQuotaEntity`).
pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";

pub(super) async fn handle(
    call: &Call<'_>,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let filter = match Filter::from_wire(&request) {
        Ok(filter) => filter,
        Err(failure) => return refused(call, request, failure),
    };
    // The controller's view is ahead of the view that the partitions follow, and contains every acknowledged change.
    let quotas = call.frontend.node.controller.view().quotas.clone();
    let mut entries: Vec<_> = quotas.entries().filter(|(entity, _)| filter.fits(entity)).collect();
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    let entries = entries.into_iter().map(|(entity, values)| EntryData {
        entity: parts(&entity).into_iter().map(to_wire).collect(),
        values: values
            .into_iter()
            .map(|(key, value)| ValueData { key: Str::from_static(key), value })
            .collect(),
    });
    DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
}

pub(super) fn refused(
    _: &Call<'_>,
    _: DescribeClientQuotasRequest,
    failure: Failure,
) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse {
        error_code: failure.code,
        error_message: failure.message,
        ..Default::default()
    }
}

/// The components of an entity, by type.
fn parts(entity: &QuotaEntity) -> Vec<(&'static str, &Entity)> {
    match entity {
        QuotaEntity::User(user) => vec![(USER, user)],
        QuotaEntity::UserClient(user, client_id) => vec![(USER, user), (CLIENT_ID, client_id)],
        QuotaEntity::Client(client_id) => vec![(CLIENT_ID, client_id)],
        QuotaEntity::Ip(ip) => vec![(IP, ip)],
    }
}

fn to_wire((entity_type, name): (&'static str, &Entity)) -> EntityData {
    let entity_name = match name {
        Entity::Default => None,
        Entity::Named(name) => Some(Str::from(name.as_str())),
    };
    EntityData { entity_type: Str::from_static(entity_type), entity_name }
}

/// The name to match for an entity type: a specific one, the default, or any if `None`.
type Wanted = Option<Entity>;

/// The filter of a request.
#[derive(Debug)]
struct Filter {
    wanted: BTreeMap<&'static str, Wanted>,
    /// Whether to exclude entities that have other component types.
    is_strict: bool,
}

impl Filter {
    fn from_wire(request: &DescribeClientQuotasRequest) -> Result<Filter, Failure> {
        let invalid = |reason: String| Failure::new(ErrorCode::INVALID_REQUEST, reason);
        let mut wanted = BTreeMap::new();
        for component in &request.components {
            let entity_type = match &*component.entity_type {
                "" => return Err(invalid("Invalid empty entity type.".to_owned())),
                other => match [USER, CLIENT_ID, IP].into_iter().find(|known| *known == other) {
                    Some(known) => known,
                    None => {
                        let reason = format!("Unsupported entity type {other}");
                        return Err(Failure::new(ErrorCode::UNSUPPORTED_VERSION, reason));
                    }
                },
            };
            if wanted.insert(entity_type, wanted_name(component).map_err(invalid)?).is_some() {
                let reason = format!("Entity type {entity_type} cannot appear more than once in the filter.");
                return Err(invalid(reason));
            }
        }
        if wanted.contains_key(IP) && wanted.len() > 1 {
            let reason = "An IP entity cannot be combined with a user or client ID.";
            return Err(invalid(reason.to_owned()));
        }
        Ok(Filter { wanted, is_strict: request.strict })
    }

    fn fits(&self, entity: &QuotaEntity) -> bool {
        let parts = parts(entity);
        let has = |entity_type: &str, wanted: &Wanted| {
            let fits = |name: &Entity| wanted.as_ref().is_none_or(|wanted| wanted == name);
            parts.iter().any(|(of_type, name)| *of_type == entity_type && fits(name))
        };
        self.wanted.iter().all(|(entity_type, wanted)| has(entity_type, wanted))
            && (!self.is_strict || parts.len() == self.wanted.len())
    }
}

fn wanted_name(component: &ComponentData) -> Result<Wanted, String> {
    /// Match types.
    const EXACT: i8 = 0;
    const DEFAULT: i8 = 1;
    const ANY: i8 = 2;
    match (component.match_type, &component.match_) {
        (EXACT, Some(name)) => Ok(Some(Entity::Named(name.to_string()))),
        (EXACT, None) => Err("An exact match requires an entity name.".to_owned()),
        (DEFAULT, None) => Ok(Some(Entity::Default)),
        (ANY, None) => Ok(None),
        (DEFAULT | ANY, Some(_)) => Err("An entity name is allowed only with an exact match.".to_owned()),
        (other, _) => Err(format!("Unknown match type {other}")),
    }
}
