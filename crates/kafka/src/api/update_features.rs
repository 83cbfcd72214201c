//! UpdateFeatures: atomically upgrades or downgrades feature levels (KIP-584, KIP-1022).
use super::Call;
use crate::errors::Failure;
use controller::admin::FeatureUpdate;
use kafka_wire::ErrorCode;
use kafka_wire::messages::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use kafka_wire::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

const UPGRADE: i8 = 1;
/// No downgrade loses data, so safe and unsafe downgrades are equivalent.
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

fn to_domain(version: i16, update: &FeatureUpdateKey) -> Result<FeatureUpdate, Failure> {
    let is_downgrade = match update.upgrade_type {
        _ if version == 0 => update.allow_downgrade,
        UPGRADE => false,
        SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => true,
        other => {
            return Err(Failure::new(
                ErrorCode::INVALID_UPDATE_VERSION,
                format!("Unknown upgrade type {other}."),
            ));
        }
    };
    Ok(FeatureUpdate {
        name: update.feature.as_str().to_owned(),
        level: update.max_version_level,
        is_downgrade,
    })
}

async fn update(call: &Call<'_>, request: &UpdateFeaturesRequest) -> Result<(), Failure> {
    let updates = request.feature_updates.iter().map(|update| to_domain(call.version, update));
    let updates: Vec<FeatureUpdate> = updates.collect::<Result<_, _>>()?;
    let timeout_ms = u64::try_from(request.timeout_ms).unwrap_or(0);
    Ok(call.frontend.node.controller.update_features(&updates, request.validate_only, timeout_ms).await?)
}

pub(super) async fn handle(call: &Call<'_>, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    if let Err(failure) = update(call, &request).await {
        return refused(call, request, failure);
    }
    let updates = request.feature_updates.into_iter();
    let results = updates.map(|update| UpdatableFeatureResult {
        feature: update.feature,
        error_code: ErrorCode::NONE,
        error_message: None,
    });
    UpdateFeaturesResponse { results: results.collect(), ..Default::default() }
}

pub(super) fn refused(_: &Call<'_>, _: UpdateFeaturesRequest, failure: Failure) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse { error_code: failure.code, error_message: failure.message, ..Default::default() }
}
