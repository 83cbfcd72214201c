//! The administrative requests that need a cluster level above the first.
//!
//! A node of level 1 ignores ACLs, quotas, credentials, tokens and feature levels, so a change would hold on some nodes only. Such a
//! request gets UNSUPPORTED_VERSION, as from a Kafka whose `metadata.version` is too low. Reading them, and removing ACLs and tokens, is
//! always allowed.
use super::Call;
use crate::errors::Failure;
use controller::ClusterLevel;
use kafka_wire::{ApiKey, ErrorCode};

/// Checks that the cluster level allows the request.
pub(super) fn check(call: &Call<'_>) -> Result<(), Failure> {
    let (required, features) = match call.api {
        ApiKey::CreateAcls => (ClusterLevel::TRANSACTIONS, "ACLs"),
        ApiKey::AlterClientQuotas => (ClusterLevel::TRANSACTIONS, "Client quotas"),
        ApiKey::AlterUserScramCredentials => (ClusterLevel::TRANSACTIONS, "SCRAM credentials"),
        ApiKey::CreateDelegationToken => (ClusterLevel::TRANSACTIONS, "Delegation tokens"),
        ApiKey::UpdateFeatures => (ClusterLevel::TRANSACTIONS, "Feature levels"),
        _ => return Ok(()),
    };
    let allowed = call.view().level.require(required, features);
    allowed.map_err(|reason| Failure::new(ErrorCode::UNSUPPORTED_VERSION, reason))
}
