//! `quota`: lists, sets and deletes client quotas.
use crate::config::parse_setting;
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, listed};
use crate::target::Context;
use crate::terminal::Confirmation;
use client::kafka::{Kafka, QuotaEntity};
use serde_json::{Value, json};

/// The name of the default entity, as Kafka's tools print it.
pub(crate) const DEFAULT: &str = "<default>";

/// The arguments of `quota`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Quotas {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the quotas
    #[command(aliases = ["ls", "describe"])]
    List(Entity),
    /// Sets quotas for a user, a client ID, both, or an IP address
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate or connection_creation_rate
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_quota)]
        quotas: Vec<(String, Option<f64>)>,
        #[command(flatten)]
        entity: Entity,
    },
    /// Deletes quotas
    #[command(alias = "rm")]
    Delete {
        /// The quotas [default: all of the entity]
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Entity {
    /// The user that the quota applies to
    #[arg(long, value_name = "USER")]
    principal: Option<String>,
    /// The client ID
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The IP address
    #[arg(long)]
    ip: Option<String>,
    /// The default for entities of this type
    #[arg(long, value_name = "TYPE", value_delimiter = ',', value_parser = ["user", "client-id", "ip"])]
    default: Vec<String>,
}

pub(crate) fn parse_quota(text: &str) -> Result<(String, Option<f64>), String> {
    let (key, value) = parse_setting(text)?;
    let number = match key.ends_with("byte_rate") {
        true => parse_byte_rate(&value)? as f64,
        false => value
            .parse()
            .ok()
            .filter(|it: &f64| it.is_finite() && *it > 0.0)
            .ok_or("expected a positive number")?,
    };
    Ok((key, Some(number)))
}

/// Reads bytes per second. A fraction needs a unit, because `1.000` may mean a thousand.
pub(crate) fn parse_byte_rate(text: &str) -> Result<u64, &'static str> {
    let rate = crate::units::parse_bytes(text.trim_end_matches("/s")).or(text.parse().ok());
    let rate = rate.filter(|it| (1..=i64::MAX as u64).contains(it));
    rate.ok_or("expected a positive number of bytes, optionally with kB, MB, GB, KiB, MiB or GiB")
}

impl Entity {
    fn names(self) -> Result<QuotaEntity, Failure> {
        let mut entity: QuotaEntity = self.default.into_iter().map(|kind| (kind, None)).collect();
        let user = self.principal.map(|name| name.strip_prefix("User:").unwrap_or(&name).to_owned());
        for (kind, name) in [("user", user), ("client-id", self.client_id), ("ip", self.ip)] {
            if name.is_some() && entity.insert(kind.to_owned(), name.filter(|it| it != DEFAULT)).is_some() {
                return Err(Failure::Usage(format!("--default {kind} conflicts with a name of that type")));
            }
        }
        Ok(entity)
    }

    fn required(self) -> Result<QuotaEntity, Failure> {
        let missing = || Failure::Usage("specify --principal, --client-id, --ip or --default".to_owned());
        Some(self.names()?).filter(|it| !it.is_empty()).ok_or_else(missing)
    }
}

pub(crate) fn describe(entity: &QuotaEntity) -> String {
    listed(entity.iter().rev().map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or(DEFAULT))))
}

impl Quotas {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, matches!(self.action, Action::List(_))).await?;
        let (entity, changes) = match self.action {
            Action::List(entity) => return out.show(&list(&kafka, &entity.names()?).await?),
            Action::Set { quotas, entity } => {
                let entity = entity.required()?;
                if entity.values().any(|name| name.as_deref() == Some("*")) {
                    return Err(Failure::Usage("* is not a wildcard in quotas; use --default".to_owned()));
                }
                client::names::check_quota_entity(&entity).map_err(Failure::Usage)?;
                (entity, quotas)
            }
            Action::Delete { keys, entity, confirmation } => {
                let entity = entity.required()?;
                let mut found = kafka
                    .on_controller(async |broker| broker.quotas().await)
                    .await?
                    .remove(&entity)
                    .unwrap_or_default();
                let missing = keys.iter().find(|key| !found.contains_key(*key)).map(String::as_str);
                if let Some(key) = missing.or(found.is_empty().then_some("quota")) {
                    return Err(Failure::Missing(format!("there is no {key} for {}", describe(&entity))));
                }
                found.retain(|key, _| keys.is_empty() || keys.contains(key));
                let values = listed(found.iter().map(|(key, value)| format!("{key}={value}")));
                confirmation.to(&format!("delete {values} for {}", describe(&entity)))?;
                (entity, found.into_keys().map(|key| (key, None)).collect())
            }
        };
        kafka.on_controller(async |broker| broker.change_quotas(&entity, &changes).await).await?;
        out.done(
            &format!("Changed the quotas of {}.", describe(&entity)),
            &json!({"entity": entity, "changed": true}),
        )
    }
}

/// The quotas of the entities that include all names of `filter`.
pub(crate) async fn list(kafka: &Kafka, filter: &QuotaEntity) -> Result<Value, Failure> {
    let mut quotas = kafka.on_controller(async |broker| broker.quotas().await).await?;
    quotas.retain(|entity, _| filter.iter().all(|(kind, name)| entity.get(kind) == Some(name)));
    let rows = quotas.iter().flat_map(|(entity, values)| {
        values.iter().map(move |(key, &value)| {
            let name = |kind: &str| entity.get(kind).map(|name| name.as_deref().unwrap_or(DEFAULT));
            let value = if value as i64 as f64 == value { json!(value as i64) } else { json!(value) };
            json!({"user": name("user"), "client_id": name("client-id"), "ip": name("ip"), "key": key, "value": value})
        })
    });
    Ok(rows.collect())
}
