//! The quota for the topic and partition changes of one request (`controller_mutation_rate`, KIP-599).
use super::{Client, Quotas, to_wire};
use crate::errors::Failure;
use kafka_wire::ErrorCode;
use security::quota::ClientQuotaType;

/// The changes of one request.
pub(crate) struct Mutations<'a> {
    quotas: &'a Quotas,
    client: Client<'a>,
    /// Whether the client supports THROTTLING_QUOTA_EXCEEDED. Older clients are served and throttled afterwards.
    is_strict: bool,
    /// When the client's throttling ends.
    until_ms: u64,
}

impl<'a> Mutations<'a> {
    pub(super) fn new(quotas: &'a Quotas, client: Client<'a>, is_strict: bool) -> Mutations<'a> {
        Mutations { quotas, client, is_strict, until_ms: 0 }
    }

    /// Whether a mutation quota applies.
    pub(crate) fn are_limited(&self) -> bool {
        self.quotas.has(ClientQuotaType::ControllerMutation)
    }

    /// Counts partitions that are about to be created or deleted.
    ///
    /// # Errors
    /// THROTTLING_QUOTA_EXCEEDED: the change must not be made.
    pub(crate) fn take(&mut self, partitions: i32) -> Result<(), Failure> {
        let Some(rule) = self.quotas.rule(ClientQuotaType::ControllerMutation, self.client) else {
            return Ok(());
        };
        let (partitions, now_ms) = (f64::from(partitions), self.quotas.clock.monotonic_ms());
        let taken = self.quotas.buckets.with(rule.who, rule.limit, now_ms, |bucket| match self.is_strict {
            true => bucket.try_take(partitions, rule.limit, now_ms).map(|()| 0),
            false => Ok(bucket.take(partitions, rule.limit, now_ms)),
        });
        let (Ok(wait_ms) | Err(wait_ms)) = taken.unwrap_or(Ok(0));
        if wait_ms > 0 {
            self.until_ms = now_ms.saturating_add(wait_ms);
        }
        match taken {
            Some(Err(_)) => Err(Failure::from(ErrorCode::THROTTLING_QUOTA_EXCEEDED)),
            _ => Ok(()),
        }
    }

    /// The throttle time for the response, reduced by the time since the last mutation.
    pub(crate) fn wait_ms(&self) -> i32 {
        match self.until_ms {
            0 => 0,
            until_ms => to_wire(until_ms.saturating_sub(self.quotas.clock.monotonic_ms())),
        }
    }
}
