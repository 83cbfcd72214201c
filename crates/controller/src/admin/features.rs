//! Changing the levels of features, by compare-and-set of `/feature`.
use super::AdminError;
use crate::controller::Controller;
use crate::features::{FeatureLevels, METADATA_VERSION, SUPPORTED};
use crate::layout::{self, FEATURES};
use crate::reconcile::create;
use ensemble::Write;
use std::collections::HashSet;
use tree::TreeError;

/// The maximum number of attempts at a change that conflicts with other writes.
const ATTEMPTS_MAX: usize = 5;

/// A level that a feature is to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature.
    pub name: String,
    /// The level; 0 switches it off.
    pub level: i16,
    /// Whether the caller intends a downgrade.
    pub is_downgrade: bool,
}

impl Controller {
    /// Changes all of these levels or none.
    ///
    /// # Errors
    /// `INVALID_UPDATE_VERSION` for an unsupported level, or a change in the wrong direction;
    /// `INVALID_REQUEST` for a feature that is named twice.
    pub async fn update_features(
        &self,
        updates: &[FeatureUpdate],
        validate_only: bool,
        timeout_ms: u64,
    ) -> Result<(), AdminError> {
        let mut names = HashSet::new();
        if let Some(twice) = updates.iter().find(|update| !names.insert(&update.name)) {
            return Err(AdminError::InvalidRequest(format!(
                "The feature {} is specified more than once.",
                twice.name
            )));
        }
        let coordinator = self.coordinator()?;
        for _ in 0..ATTEMPTS_MAX {
            coordinator.sync().await?;
            let found = coordinator.get(FEATURES).await?;
            let before = match found.as_ref().and_then(|(data, _)| data.as_deref()) {
                None | Some([]) => FeatureLevels::default(),
                Some(data) => layout::decode("feature level data", FEATURES, data)
                    .map_err(|error| AdminError::InvalidRequest(format!("{error}; correct or delete it")))?,
            };
            let mut after = before.clone();
            for update in updates.iter().filter(|it| (it.name.as_str(), it.level) != METADATA_VERSION) {
                check(update, before.level(&update.name))?;
                after.set(&update.name, update.level);
            }
            if validate_only || after == before {
                return Ok(());
            }
            let data = Some(layout::encode(&after));
            let write = match &found {
                Some((_, stat)) => Write::Set { path: FEATURES.to_owned(), data, version: stat.version },
                None => create(FEATURES.to_owned(), data),
            };
            match coordinator.multi(vec![write]).await {
                Ok(_) => {
                    let epoch = found.map_or(0, |(_, stat)| stat.mzxid.0);
                    return self.wait_until(timeout_ms, |view| view.features.epoch > epoch).await;
                }
                Err(error) => match error.refused() {
                    Some(TreeError::BadVersion | TreeError::NodeExists | TreeError::NoNode) => {}
                    _ => return Err(error.into()),
                },
            }
        }
        Err(AdminError::Unavailable(format!(
            "the znode {FEATURES} is being modified concurrently; try again"
        )))
    }
}

fn check(update: &FeatureUpdate, current: i16) -> Result<(), AdminError> {
    let FeatureUpdate { name, level, is_downgrade } = update;
    let reason = match SUPPORTED.iter().find(|(known, _)| known == name) {
        None if name == METADATA_VERSION.0 => format!("It is fixed at {}.", METADATA_VERSION.1),
        // An unknown feature that another writer has stored can be removed.
        None if *level != 0 => format!("Supported features: {}.", SUPPORTED.map(|(name, _)| name).join(", ")),
        Some((_, highest)) if !(0..=*highest).contains(level) => {
            format!("Supported levels are 0 to {highest}.")
        }
        _ if *level < current && !is_downgrade => {
            format!("The current level is {current}; request a downgrade.")
        }
        _ if *level > current && *is_downgrade => {
            format!("The current level is {current}; request an upgrade.")
        }
        _ => return Ok(()),
    };
    Err(AdminError::InvalidUpdateVersion(format!(
        "Invalid update version {level} for feature {name}. {reason}"
    )))
}
