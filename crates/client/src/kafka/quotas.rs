//! Lists and changes client quotas (KIP-546).
use super::{BrokerClient, check, only};
use crate::Error;
use kafka_wire::Str;
use kafka_wire::messages::alter_client_quotas::{AlterClientQuotasRequestEntryData, EntityData, OpData};
use kafka_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use std::collections::BTreeMap;

const SUBJECT: &str = "quotas";

/// The clients that a quota applies to: names by entity type (`user`, `client-id` or `ip`). `None` is the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// An entity, and the keys to set or remove.
type QuotaChanges<'a> = (&'a QuotaEntity, &'a [(String, Option<f64>)]);

impl BrokerClient<'_> {
    /// All quota values, by entity and key.
    pub async fn quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
        let response = self.call(&DescribeClientQuotasRequest::default()).await?;
        check(response.error_code, response.error_message.as_ref(), SUBJECT)?;
        let quotas = response.entries.unwrap_or_default().into_iter().map(|entry| {
            let entity =
                entry.entity.into_iter().map(|it| (it.entity_type.into(), it.entity_name.map(String::from)));
            (entity.collect(), entry.values.into_iter().map(|it| (it.key.into(), it.value)).collect())
        });
        Ok(quotas.collect())
    }

    /// Sets the quotas of an entity atomically. A key without a value is removed.
    pub async fn change_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
    ) -> Result<(), Error> {
        self.change_many_quotas(&[(entity, changes)]).await
    }

    /// The same for several entities, each independently of the others. Returns the first error.
    pub async fn change_many_quotas(&self, entities: &[QuotaChanges<'_>]) -> Result<(), Error> {
        let entries = entities.iter().map(|(entity, changes)| {
            let entity = entity.iter().map(|(kind, name)| EntityData {
                entity_type: kind.into(),
                entity_name: name.as_ref().map(Str::from),
            });
            let ops = changes.iter().map(|(key, value)| OpData {
                key: key.into(),
                value: value.unwrap_or_default(),
                remove: value.is_none(),
            });
            AlterClientQuotasRequestEntryData { entity: entity.collect(), ops: ops.collect() }
        });
        let request = AlterClientQuotasRequest { entries: entries.collect(), validate_only: false };
        let mut results = self.call(&request).await?.entries;
        results.sort_by_key(|result| !result.error_code.is_error());
        let result = only(results, SUBJECT)?;
        check(result.error_code, result.error_message.as_ref(), SUBJECT)
    }
}
