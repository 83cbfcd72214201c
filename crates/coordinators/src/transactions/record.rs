//! Records of `__transaction_state`: keys and values in Kafka's own schemas, so that Apache's tools and servers can read them.
use super::api::{Producer, Status, TransactionState};
use crate::machine::{Encoded, Record};
use bytes::Bytes;
use kafka_wire::messages::transaction_log::PartitionsSchema;
use kafka_wire::messages::{TransactionLogKey, TransactionLogValue};
use kafka_wire::{EncodeError, Str, decode_prefixed, encode_prefixed};
use std::sync::Arc;

const KEY_VERSION: i16 = 0;

/// The value of `client_transaction_version` from which on every end raises the epoch.
const VERSION_2: i16 = 2;

/// The complete state of a transactional id, or its tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TransactionRecord {
    pub(super) id: Arc<str>,
    pub(super) status: Option<Status>,
    /// Whether the value has tagged fields: from `transaction.version` 1 on.
    pub(super) is_flexible: bool,
}

impl Record for TransactionRecord {
    fn entity(&self) -> Arc<str> {
        self.id.clone()
    }

    fn encode(&self) -> Result<Encoded, EncodeError> {
        let key = TransactionLogKey { transactional_id: Str::from(&*self.id) };
        let value =
            self.status.as_ref().map(|status| encode_prefixed(&to_wire(status), self.is_flexible.into()));
        Ok(Encoded { key: encode_prefixed(&key, KEY_VERSION)?, value: value.transpose()? })
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<TransactionRecord>, String> {
        if key.first_chunk().is_some_and(|version| i16::from_be_bytes(*version) != KEY_VERSION) {
            return Ok(None);
        }
        let key = decode_prefixed::<TransactionLogKey>(Bytes::copy_from_slice(key));
        let id = Arc::from(key.map_err(|error| error.to_string())?.1.transactional_id.as_str());
        let Some(value) = value else {
            return Ok(Some(TransactionRecord { id, status: None, is_flexible: false }));
        };
        let value = decode_prefixed::<TransactionLogValue>(Bytes::copy_from_slice(value));
        let (version, value) = value.map_err(|error| error.to_string())?;
        Ok(Some(TransactionRecord { id, status: from_wire(value)?, is_flexible: version > 0 }))
    }
}

fn to_wire(status: &Status) -> TransactionLogValue {
    let topics = status.topics.iter().map(|(topic, partitions)| PartitionsSchema {
        topic: Str::from(&**topic),
        partition_ids: partitions.iter().copied().collect(),
    });
    TransactionLogValue {
        producer_id: status.producer.id,
        previous_producer_id: status.previous_id.unwrap_or(-1),
        next_producer_id: status.next_id.unwrap_or(-1),
        producer_epoch: status.producer.epoch,
        transaction_timeout_ms: status.timeout_ms,
        transaction_status: status.state as i8,
        transaction_partitions: (status.state != TransactionState::Empty).then(|| topics.collect()),
        transaction_last_update_timestamp_ms: status.updated_at,
        transaction_start_timestamp_ms: status.started_at,
        client_transaction_version: if status.is_v2 { VERSION_2 } else { 0 },
        ..Default::default()
    }
}

/// None for an id that is dead.
fn from_wire(value: TransactionLogValue) -> Result<Option<Status>, String> {
    let number = value.transaction_status;
    let state = match TransactionState::ALL.into_iter().find(|state| *state as i8 == number) {
        Some(TransactionState::Dead) => return Ok(None),
        Some(TransactionState::PrepareEpochFence) | None => {
            return Err(format!("unknown transaction state {number}"));
        }
        Some(state) => state,
    };
    let topics = value.transaction_partitions.into_iter().flatten();
    // Kafka repeats the current id where there was no other.
    let other = |id: i64| (id >= 0 && id != value.producer_id).then_some(id);
    Ok(Some(Status {
        producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
        previous_id: other(value.previous_producer_id),
        next_id: other(value.next_producer_id),
        timeout_ms: value.transaction_timeout_ms,
        state,
        topics: topics
            .map(|one| (Arc::from(one.topic.as_str()), one.partition_ids.into_iter().collect()))
            .collect(),
        started_at: value.transaction_start_timestamp_ms,
        updated_at: value.transaction_last_update_timestamp_ms,
        is_v2: value.client_transaction_version >= VERSION_2,
    }))
}
