//! Copies ACLs, client quotas and group configuration.
//!
//! Invariants: the link removes only what the source once had, so this cluster's own entries stay. It records an entry in the tree
//! before it copies it, so a removal at the source is also followed after a change of the controller. While ACLs change, they never
//! allow what neither the old nor the new set allows by an entry.
//! Tested in `compat/links/test_following.py` and `compat/links/test_rights.py`.
use super::configs::{TOPICS_PER_REQUEST, describe};
use super::fence_record::{self, deny, wildcard_fence};
use super::{Report, Result, Round, SyncError, TIMEOUT_MS, broker_address};
use crate::error_code::check;
pub(crate) use crate::follower::PROBE_TOPIC;
pub(super) use crate::follower::{source_acls, source_quotas};
use client::kafka::{BrokerClient, Kafka};
use controller::admin::{AdminError, ConfigResource};
use controller::quotas::QuotaEntity;
use controller::{ClusterView, layout};
use kafka_wire::ApiKey;
use kafka_wire::messages::{ApiVersionsRequest, ListConfigResourcesRequest, MetadataResponse};
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternFilter,
    ResourcePattern, ResourceType,
};
use std::collections::{BTreeMap, BTreeSet};
use takeover::kafka::OF_GROUP;

/// The most bytes that the names of one kind of entry may add to the tree. That is enough for about 200,000 ACLs.
const NAME_BYTES_MAX: usize = 16 << 20;
pub(crate) const ACLS: &str = "acls";
pub(super) const QUOTAS: &str = "quotas";
pub(super) const GROUPS: &str = "group-configs";

pub(crate) fn local_acls(view: &ClusterView) -> BTreeSet<AclBinding> {
    view.access.authorizer.bindings(&AclBindingFilter::default()).collect()
}

/// The groups that have a configuration here.
pub(super) fn local_groups(view: &ClusterView) -> BTreeSet<String> {
    let configured = view.groups.iter().filter(|(_, group)| !group.overrides.is_empty());
    configured.map(|(name, _)| layout::group_of_entity(name)).collect()
}

/// The groups that have a configuration at the source. `None` if it cannot list them, as before Kafka 4.1.
pub(super) async fn source_groups(source: &Kafka) -> Result<Option<BTreeSet<String>>> {
    let apis = source.call_any(&ApiVersionsRequest::default()).await?.api_keys;
    if !apis.iter().any(|api| api.api_key == ApiKey::ListConfigResources.key() && api.max_version > 0) {
        return Ok(None);
    }
    let listed = source.call_any(&ListConfigResourcesRequest { resource_types: vec![OF_GROUP] }).await?;
    check(listed.error_code, "the source")?;
    let names = listed.config_resources.iter().map(|it| it.resource_name.to_string());
    Ok(Some(names.filter(|it| !it.is_empty()).collect()))
}

impl Round<'_> {
    pub(super) async fn copy_resources(&self, metadata: &MetadataResponse, report: &mut Report) {
        // Always asking the same broker keeps a change from being undone by another that has not applied it yet.
        let Some(broker) = metadata.brokers.iter().min_by_key(|it| it.node_id) else { return };
        let broker = self.source.at(broker_address(broker));
        let outcome = self.copy_acls(&broker, report).await;
        report.add("ACLs", outcome);
        report.add("the names of users", self.record_credentials().await);
        let outcome = self.copy_quotas(&broker, report).await;
        report.add("quotas", outcome);
        let outcome = self.copy_group_configs(report).await;
        report.add("group configuration", outcome);
    }

    /// Lets a fail-back treat this cluster's entries as copies, so that it removes those that the source has revoked. A DENY ACL stays.
    pub(super) async fn adopt_resources(&self) -> Result<()> {
        let view = self.context.controller.view();
        let mut acls = local_acls(&view);
        acls.retain(|acl| acl.entry.permission_type == AclPermissionType::Allow);
        self.record(ACLS, acls.iter().map(acl_name).collect()).await?;
        self.record(QUOTAS, view.quotas.entries().map(|(entity, _)| entity.path()).collect()).await?;
        self.record(GROUPS, local_groups(&view)).await.map(drop)
    }

    /// Records the entries that the source has, and returns the recorded ones that it no longer has.
    async fn record(&self, kind: &str, names: BTreeSet<String>) -> Result<BTreeSet<String>> {
        if names.iter().map(String::len).sum::<usize>() > NAME_BYTES_MAX {
            return Err(SyncError::Refused(format!(
                "the source's {} entries exceed {NAME_BYTES_MAX} bytes",
                names.len()
            )));
        }
        Ok(self.context.controller.record_copied(self.link, kind, &names).await?)
    }

    async fn copy_acls(&self, broker: &BrokerClient<'_>, report: &mut Report) -> Result<()> {
        let controller = &self.context.controller;
        fence_record::clear(self.context, self.link).await?;
        let Some(listed) = source_acls(broker).await? else { return Ok(()) };
        let wanted = &listed - &fence_record::added_acls(self.context, self.link, &listed).await?;
        let removed = self.record(ACLS, wanted.iter().map(acl_name).collect()).await?;
        let present = local_acls(&controller.view());
        // Before a fail-back, the link in the other direction has fenced this cluster. It copied this cluster's own entries.
        let is_old_fence = |acl: &AclBinding| {
            let name = &acl.pattern.name;
            wildcard_fence().contains(acl)
                || (self.selects_name(name) && *acl == deny(ResourceType::Topic, name, AclOperation::Write))
        };
        let mut obsolete = Vec::new();
        for acl in present.difference(&wanted) {
            if removed.contains(&acl_name(acl)) || (self.link.is_failback && is_old_fence(acl)) {
                tracing::info!(acl = acl_name(acl), "removing an ACL that the source lacks");
                obsolete.push(acl);
            } else {
                report.warn("these ACLs exist only in this cluster", acl_name(acl));
            }
        }
        let (allow, deny) = (AclPermissionType::Allow, AclPermissionType::Deny);
        for (created, deleted) in [(deny, allow), (allow, deny)] {
            let new: Vec<_> = wanted
                .difference(&present)
                .filter(|it| it.entry.permission_type == created)
                .cloned()
                .collect();
            if !new.is_empty() {
                controller.create_acls(new, TIMEOUT_MS).await.into_iter().collect::<Result<(), _>>()?;
            }
            let old: Vec<_> = obsolete
                .iter()
                .filter(|it| it.entry.permission_type == deleted)
                .map(|it| exact_filter(it))
                .collect();
            if !old.is_empty() {
                controller.delete_acls(&old, TIMEOUT_MS).await.into_iter().collect::<Result<Vec<_>, _>>()?;
            }
        }
        Ok(controller.forget_copied(self.link, ACLS, &removed).await?)
    }

    async fn copy_quotas(&self, broker: &BrokerClient<'_>, report: &mut Report) -> Result<()> {
        let controller = &self.context.controller;
        let mut wanted = source_quotas(broker).await?;
        let removed = self.record(QUOTAS, wanted.keys().map(QuotaEntity::path).collect()).await?;
        wanted.extend(
            removed.iter().filter_map(|path| QuotaEntity::at(path)).map(|entity| (entity, BTreeMap::new())),
        );
        for (entity, values) in &wanted {
            let present = controller.view().quotas.values(entity);
            let mut changes: BTreeMap<&str, Option<f64>> =
                present.iter().map(|(key, _)| (*key, None)).collect();
            changes.extend(values.iter().map(|(key, value)| (key.as_str(), Some(*value))));
            changes.retain(|key, value| !present.iter().any(|it| (it.0, Some(it.1)) == (*key, *value)));
            for change in changes {
                match controller.alter_quotas(entity, &[change], false, TIMEOUT_MS).await {
                    Err(AdminError::InvalidRequest(reason)) => {
                        report.warn(format!("cannot copy a quota ({reason})"), entity.path())
                    }
                    other => other?,
                }
            }
        }
        Ok(controller.forget_copied(self.link, QUOTAS, &removed).await?)
    }

    async fn copy_group_configs(&self, report: &mut Report) -> Result<()> {
        let Some(listed) = source_groups(self.source).await? else { return Ok(()) };
        let names: Vec<&str> = listed.iter().map(String::as_str).collect();
        let removed = self.record(GROUPS, listed.clone()).await?;
        let mut wanted: Vec<_> = removed.iter().map(|name| (name.as_str(), BTreeMap::new())).collect();
        for chunk in names.chunks(TOPICS_PER_REQUEST) {
            for (name, config) in chunk.iter().zip(describe(self.source, OF_GROUP, chunk).await?) {
                report.add("group configuration", config.map(|config| wanted.push((name, config.overrides))));
            }
        }
        let controller = &self.context.controller;
        wanted.retain(|(name, config)| *controller.view().group_overrides(name) != *config);
        for (name, config) in wanted {
            match self.replace_config(ConfigResource::Group(name.to_owned()), &config).await {
                Err(SyncError::Local(AdminError::InvalidConfig(error))) => {
                    report.warn(format!("cannot copy group configuration ({error})"), name)
                }
                other => other?,
            }
        }
        Ok(controller.forget_copied(self.link, GROUPS, &removed).await?)
    }
}

/// Identifies an ACL in messages and in the tree, so the form must not change.
pub(crate) fn acl_name(AclBinding { pattern, entry }: &AclBinding) -> String {
    let ResourcePattern { resource_type, pattern_type, name } = pattern;
    let AccessControlEntry { principal, host, operation, permission_type } = entry;
    format!("{permission_type} {principal} from {host} {operation} on {resource_type}:{pattern_type}:{name}")
}

fn exact_filter(AclBinding { pattern, entry }: &AclBinding) -> AclBindingFilter {
    AclBindingFilter {
        resource_type: Some(pattern.resource_type),
        name: Some(pattern.name.clone()),
        pattern: PatternFilter::Only(pattern.pattern_type),
        principal: Some(entry.principal.to_string()),
        host: Some(entry.host.clone()),
        operation: Some(entry.operation),
        permission_type: Some(entry.permission_type),
    }
}
