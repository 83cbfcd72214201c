//! Creates and deletes Kafka ACLs, which are entries in one znode per resource pattern.
//!
//! Invariants: a znode is changed by compare-and-set, so no concurrent change is lost. A znode without entries is deleted. An
//! unparsable znode is left unchanged, because it may contain a Deny.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::AdminError;
use crate::controller::Controller;
use crate::fenced_writes::{set_if_unchanged, unchanged};
use crate::layout;
use crate::reconcile::create;
use crate::registration::create_if_absent;
use crate::view::ClusterView;
use bytes::Bytes;
use ensemble::{Coordinator, CoordinatorError, Write};
use security::authorizer::{AccessControlEntry, AclBinding, AclBindingFilter, ResourcePattern, payload};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::TreeError;

/// A written change of a pattern, used to wait until it takes effect.
struct Change {
    pattern: ResourcePattern,
    /// The previous entries in this node's view and in the znode.
    before: [Entries; 2],
    now: Entries,
}

/// The entries of a pattern, ordered as in the view; `None` if they are unparsable.
type Entries = Option<Vec<AccessControlEntry>>;

impl Controller {
    /// Adds Kafka ACLs. Returns the results in the same order.
    pub async fn create_acls(
        &self,
        bindings: Vec<AclBinding>,
        timeout_ms: u64,
    ) -> Vec<Result<(), AdminError>> {
        let mut wanted: BTreeMap<&ResourcePattern, Vec<&AccessControlEntry>> = BTreeMap::new();
        for AclBinding { pattern, entry } in &bindings {
            wanted.entry(pattern).or_default().push(entry);
        }
        if let Err(error) = self.sync_acls().await {
            return vec![Err(error); bindings.len()];
        }
        let mut changes = Vec::new();
        let mut outcomes = BTreeMap::new();
        for (pattern, new) in wanted {
            let add = |known: &mut Vec<AccessControlEntry>| {
                for entry in &new {
                    if !known.contains(entry) {
                        known.push((*entry).clone());
                    }
                }
            };
            outcomes.insert(pattern, self.change_acls(pattern, add, &mut changes).await);
        }
        let shown = self.wait_for_acls(changes, timeout_ms).await;
        let outcome = |binding: &AclBinding| match outcomes.get(&binding.pattern) {
            Some(Err(error)) => Err(error.clone()),
            _ => shown.clone(),
        };
        bindings.iter().map(outcome).collect()
    }

    /// Deletes the Kafka ACLs that match any of the filters. Returns the deleted ACLs per filter, in order, each under the first
    /// filter that matches it.
    pub async fn delete_acls(
        &self,
        filters: &[AclBindingFilter],
        timeout_ms: u64,
    ) -> Vec<Result<Vec<AclBinding>, AdminError>> {
        let mut results: Vec<Result<Vec<AclBinding>, AdminError>> = vec![Ok(Vec::new()); filters.len()];
        let patterns = match self.acl_patterns(filters).await {
            Ok(patterns) => patterns,
            Err(error) => return vec![Err(error); filters.len()],
        };
        let mut changes = Vec::new();
        for pattern in patterns {
            let fitting = |entry: &AccessControlEntry| {
                filters.iter().position(|filter| filter.fits_pattern(&pattern) && filter.fits_entry(entry))
            };
            let mut removed = Vec::new();
            let remove = |known: &mut Vec<AccessControlEntry>| {
                removed = known.extract_if(.., |entry| fitting(entry).is_some()).collect();
            };
            match self.change_acls(&pattern, remove, &mut changes).await {
                Ok(()) => {
                    for entry in removed {
                        let index = fitting(&entry).unwrap_or_default();
                        if let Some(Ok(deleted)) = results.get_mut(index) {
                            deleted.push(AclBinding { pattern: pattern.clone(), entry });
                        }
                    }
                }
                Err(error) => {
                    let about = filters.iter().zip(&mut results).filter(|(it, _)| it.fits_pattern(&pattern));
                    about.for_each(|(_, result)| *result = Err(error.clone()));
                }
            }
        }
        match self.wait_for_acls(changes, timeout_ms).await {
            Ok(()) => results,
            Err(error) => vec![Err(error); filters.len()],
        }
    }

    /// Syncs this node's tree, so that it includes changes made through other nodes.
    async fn sync_acls(&self) -> Result<(), AdminError> {
        Ok(self.coordinator()?.sync().await?)
    }

    /// The patterns that have a znode and match any of the filters.
    async fn acl_patterns(&self, filters: &[AclBindingFilter]) -> Result<Vec<ResourcePattern>, AdminError> {
        self.sync_acls().await?;
        let coordinator = self.coordinator()?;
        let mut patterns = Vec::new();
        for parent in layout::acl_parents() {
            let names = coordinator.children(&parent).await?.unwrap_or_default();
            patterns.extend(names.iter().filter_map(|name| layout::acl_pattern(&format!("{parent}/{name}"))));
        }
        patterns.retain(|pattern| filters.iter().any(|filter| filter.fits_pattern(pattern)));
        Ok(patterns)
    }

    /// Changes the entries of a pattern, retrying on conflicts.
    async fn change_acls(
        &self,
        pattern: &ResourcePattern,
        mut change: impl FnMut(&mut Vec<AccessControlEntry>),
        changes: &mut Vec<Change>,
    ) -> Result<(), AdminError> {
        let coordinator = self.coordinator()?;
        let path = layout::acl_path(pattern);
        loop {
            let shown = shown_entries(&self.view(), pattern);
            let found = coordinator.get(&path).await?;
            let data = found.as_ref().and_then(|(data, _)| data.as_deref()).unwrap_or_default();
            let known = payload::decode(data).map_err(|error| {
                AdminError::InvalidRequest(format!("{path} must be corrected or deleted first: {error}"))
            })?;
            let mut wanted = known.clone();
            change(&mut wanted);
            if wanted == known {
                return Ok(());
            }
            let (data, is_new) = (Bytes::from(payload::encode(&wanted)), found.is_none());
            let writes = match found {
                None => vec![create(path.clone(), Some(data))],
                Some((_, stat)) if wanted.is_empty() => {
                    vec![unchanged(&path, &stat), Write::Delete { path: path.clone(), version: stat.version }]
                }
                Some((_, stat)) => set_if_unchanged(path.clone(), data, &stat).into(),
            };
            match coordinator.multi(writes).await {
                Ok(_) => {
                    let before = [shown, in_order(known)];
                    changes.push(Change { pattern: pattern.clone(), before, now: in_order(wanted) });
                    return Ok(());
                }
                Err(CoordinatorError::Refused { error: TreeError::NoNode, .. }) if is_new => {
                    create_parents(&*coordinator, &path).await?;
                }
                Err(CoordinatorError::Refused {
                    error: TreeError::BadVersion | TreeError::NodeExists | TreeError::NoNode,
                    ..
                }) => coordinator.sync().await?,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits until the local view shows the changes, or later ones.
    async fn wait_for_acls(&self, changes: Vec<Change>, timeout_ms: u64) -> Result<(), AdminError> {
        let is_shown = |view: &ClusterView, Change { pattern, before, now }: &Change| {
            let shown = shown_entries(view, pattern);
            shown == *now || !before.contains(&shown)
        };
        self.wait_until(timeout_ms, |view: &Arc<ClusterView>| {
            changes.iter().all(|change| is_shown(view, change))
        })
        .await
    }
}

fn shown_entries(view: &ClusterView, pattern: &ResourcePattern) -> Entries {
    view.access.authorizer.entries(pattern).map(<[_]>::to_vec)
}

/// Sorts and deduplicates entries as the view does.
fn in_order(mut entries: Vec<AccessControlEntry>) -> Entries {
    entries.sort_unstable();
    entries.dedup();
    Some(entries)
}

/// Creates the missing ancestors of a znode.
async fn create_parents(coordinator: &dyn Coordinator, path: &str) -> Result<(), CoordinatorError> {
    for (at, _) in path.match_indices('/').skip(1) {
        create_if_absent(coordinator, &path[..at], None).await?;
    }
    Ok(())
}
