//! Creates and deletes Kafka ACLs, which are entries in one znode per resource pattern.
//!
//! The patterns of a request share transactions. A transaction that is rejected is split, so that an error affects only its pattern.
//!
//! Invariants: a znode is changed by compare-and-set, so no concurrent change is lost. A znode without entries is deleted. An
//! unparsable znode is left unchanged, because it may contain a Deny.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::AdminError;
use crate::controller::Controller;
use crate::fenced_writes::{WRITES_MAX, set_if_unchanged, unchanged};
use crate::layout;
use crate::reconcile::create;
use crate::registration::create_if_absent;
use crate::view::ClusterView;
use bytes::Bytes;
use ensemble::{Coordinator, CoordinatorError, Write};
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, PatternFilter, PatternType, ResourcePattern, payload,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::TreeError;

/// The most patterns in a transaction. Each needs up to two writes.
const PATTERNS_MAX: usize = WRITES_MAX / 2;
/// A transaction takes no further pattern beyond this much data.
const BYTES_MAX: usize = 256 << 10;

/// Changes the entries of a pattern, and returns those that it removed.
type Edit<'a> = dyn Fn(&ResourcePattern, &mut Vec<AccessControlEntry>) -> Vec<AccessControlEntry> + Sync + 'a;

/// What happened to the patterns of a request. Those that needed no change are in neither part.
#[derive(Default)]
struct Outcome {
    changes: Vec<Change>,
    errors: BTreeMap<ResourcePattern, AdminError>,
}

/// A written change of a pattern, used to wait until it takes effect.
struct Change {
    pattern: ResourcePattern,
    /// The previous entries in this node's view and in the znode.
    before: [Entries; 2],
    now: Entries,
    removed: Vec<AccessControlEntry>,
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
        let add = |pattern: &ResourcePattern, known: &mut Vec<AccessControlEntry>| {
            for entry in wanted.get(pattern).into_iter().flatten() {
                if !known.contains(entry) {
                    known.push((*entry).clone());
                }
            }
            Vec::new()
        };
        let Outcome { changes, errors } =
            self.change_acls(&Vec::from_iter(wanted.keys().copied()), &add).await;
        let shown = self.wait_for_acls(&changes, timeout_ms).await;
        let result = |binding: &AclBinding| errors.get(&binding.pattern).cloned().map_or(shown.clone(), Err);
        bindings.iter().map(result).collect()
    }

    /// Deletes the Kafka ACLs that match any of the filters. Returns the deleted ACLs per filter, in order, each under the first
    /// filter that matches it.
    pub async fn delete_acls(
        &self,
        filters: &[AclBindingFilter],
        timeout_ms: u64,
    ) -> Vec<Result<Vec<AclBinding>, AdminError>> {
        let patterns = match self.acl_patterns(filters).await {
            Ok(patterns) => patterns,
            Err(error) => return vec![Err(error); filters.len()],
        };
        let positions = |pattern: &ResourcePattern| patterns.get(pattern).map_or(&[][..], Vec::as_slice);
        let first_filter = |pattern: &ResourcePattern, entry: &AccessControlEntry| {
            positions(pattern).iter().copied().find(|index| filters[*index].fits_entry(entry))
        };
        let remove = |pattern: &ResourcePattern, known: &mut Vec<AccessControlEntry>| {
            known.extract_if(.., |entry| first_filter(pattern, entry).is_some()).collect()
        };
        let Outcome { changes, errors } = self.change_acls(&Vec::from_iter(patterns.keys()), &remove).await;
        if let Err(error) = self.wait_for_acls(&changes, timeout_ms).await {
            return vec![Err(error); filters.len()];
        }
        let mut results = vec![Ok(Vec::new()); filters.len()];
        for Change { pattern, removed, .. } in changes {
            for entry in removed {
                if let Some(Ok(deleted)) = first_filter(&pattern, &entry).map(|index| &mut results[index]) {
                    deleted.push(AclBinding { pattern: pattern.clone(), entry });
                }
            }
        }
        for (pattern, error) in errors {
            positions(&pattern).iter().for_each(|index| results[*index] = Err(error.clone()));
        }
        results
    }

    /// Syncs this node's tree, so that it includes changes made through other nodes.
    async fn sync_acls(&self) -> Result<(), AdminError> {
        Ok(self.coordinator()?.sync().await?)
    }

    /// The patterns that may have matching ACLs, each with the ascending positions of its filters. The znodes are listed only for filters
    /// that do not name their resource.
    async fn acl_patterns(
        &self,
        filters: &[AclBindingFilter],
    ) -> Result<BTreeMap<ResourcePattern, Vec<usize>>, AdminError> {
        self.sync_acls().await?;
        let coordinator = self.coordinator()?;
        let mut stored = Vec::new();
        if filters.iter().any(|filter| named_patterns(filter).is_none()) {
            for parent in layout::acl_parents() {
                let names = coordinator.children(&parent).await?.unwrap_or_default();
                stored
                    .extend(names.iter().filter_map(|name| layout::acl_pattern(&format!("{parent}/{name}"))));
            }
        }
        let mut patterns: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (index, filter) in filters.iter().enumerate() {
            let named = named_patterns(filter);
            for pattern in named.as_ref().unwrap_or(&stored).iter().filter(|it| filter.fits_pattern(it)) {
                patterns.entry(pattern.clone()).or_default().push(index);
            }
        }
        Ok(patterns)
    }

    /// Changes the entries of patterns, retrying on conflicts.
    async fn change_acls(&self, mut patterns: &[&ResourcePattern], edit: &Edit<'_>) -> Outcome {
        let (mut outcome, mut count_max) = (Outcome::default(), PATTERNS_MAX);
        while !patterns.is_empty() {
            let batch = &patterns[..count_max.min(patterns.len())];
            match self.commit_acls(batch, edit, &mut outcome).await {
                Ok(0) => count_max = batch.len().div_ceil(2),
                Ok(count) => (patterns, count_max) = (&patterns[count..], PATTERNS_MAX.min(2 * count_max)),
                Err(error) => {
                    // The remaining patterns would each wait for the same failure.
                    outcome.errors.extend(patterns.iter().map(|pattern| ((*pattern).clone(), error.clone())));
                    break;
                }
            }
        }
        outcome
    }

    /// Attempts one transaction for the first of the patterns. Returns how many now have their outcome, which is 0 if the attempt must be
    /// repeated with fewer.
    async fn commit_acls(
        &self,
        patterns: &[&ResourcePattern],
        edit: &Edit<'_>,
        outcome: &mut Outcome,
    ) -> Result<usize, AdminError> {
        let (coordinator, view) = (self.coordinator()?, self.view());
        let (mut writes, mut changes, mut bytes, mut count) = (Vec::new(), Vec::new(), 0, 0);
        let mut new_paths = Vec::new();
        for &pattern in patterns {
            if bytes > BYTES_MAX {
                break;
            }
            count += 1;
            let path = layout::acl_path(pattern);
            let found = coordinator.get(&path).await?;
            let known = match payload::decode(
                found.as_ref().and_then(|(data, _)| data.as_deref()).unwrap_or_default(),
            ) {
                Ok(known) => known,
                Err(error) => {
                    let reason = format!("{path} must be corrected or deleted first: {error}");
                    outcome.errors.insert(pattern.clone(), AdminError::InvalidRequest(reason));
                    continue;
                }
            };
            let mut wanted = known.clone();
            let removed = edit(pattern, &mut wanted);
            if wanted == known {
                continue;
            }
            let data = Bytes::from(payload::encode(&wanted));
            bytes += path.len() + data.len();
            match found {
                None => {
                    writes.push(create(path.clone(), Some(data)));
                    new_paths.push(path);
                }
                Some((_, stat)) if wanted.is_empty() => {
                    writes.extend([unchanged(&path, &stat), Write::Delete { path, version: stat.version }]);
                }
                Some((_, stat)) => writes.extend(set_if_unchanged(path, data, &stat)),
            }
            let before = [shown_entries(&view, pattern), in_order(known)];
            changes.push(Change { pattern: pattern.clone(), before, now: in_order(wanted), removed });
        }
        if writes.is_empty() {
            return Ok(count);
        }
        match coordinator.multi(writes).await {
            Ok(_) => outcome.changes.extend(changes),
            Err(CoordinatorError::Refused {
                error: TreeError::BadVersion | TreeError::NodeExists | TreeError::NoNode,
                ..
            }) => {
                coordinator.sync().await?;
                create_parents(&*coordinator, &new_paths).await?;
                return Ok(0);
            }
            Err(CoordinatorError::Refused { .. }) if changes.len() > 1 => return Ok(0),
            Err(error @ CoordinatorError::Refused { .. }) => {
                outcome.errors.extend(changes.pop().map(|change| (change.pattern, error.into())));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(count)
    }

    /// Waits until the local view shows the changes, or later ones.
    async fn wait_for_acls(&self, changes: &[Change], timeout_ms: u64) -> Result<(), AdminError> {
        let is_shown = |view: &ClusterView, Change { pattern, before, now, .. }: &Change| {
            let shown = shown_entries(view, pattern);
            shown == *now || !before.contains(&shown)
        };
        self.wait_until(timeout_ms, |view: &Arc<ClusterView>| {
            changes.iter().all(|change| is_shown(view, change))
        })
        .await
    }
}

/// The only patterns that a filter can match, if it names its resource.
fn named_patterns(filter: &AclBindingFilter) -> Option<Vec<ResourcePattern>> {
    let name =
        filter.name.as_ref().filter(|name| !name.is_empty() && filter.pattern != PatternFilter::Match)?;
    let resource_type = filter.resource_type?;
    let pattern =
        |&pattern_type: &PatternType| ResourcePattern { resource_type, pattern_type, name: name.clone() };
    Some(PatternType::VALUES.iter().map(pattern).collect())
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

/// Creates the missing ancestors of znodes.
async fn create_parents(coordinator: &dyn Coordinator, paths: &[String]) -> Result<(), CoordinatorError> {
    let mut ancestors = BTreeSet::new();
    for path in paths {
        ancestors.extend(path.match_indices('/').skip(1).map(|(at, _)| &path[..at]));
    }
    for ancestor in ancestors {
        if coordinator.get(ancestor).await?.is_none() {
            create_if_absent(coordinator, ancestor, None).await?;
        }
    }
    Ok(())
}
