//! Copies ACLs, client quotas and group configuration.
//!
//! Invariants: the link removes only what the source once had, so this cluster's own entries stay. It records an entry in the tree
//! before it copies it, so a removal at the source is also followed after a change of the controller. While ACLs change, they never
//! allow what neither the old nor the new set allows by an entry.
use super::configs::{TOPICS_PER_REQUEST, describe};
use super::{Report, Result, Round, SyncError, TIMEOUT_MS, broker_address};
use crate::error_code::check;
use client::Error;
use client::kafka::BrokerClient;
use controller::admin::{AdminError, ConfigResource};
use controller::quotas::QuotaEntity;
use kafka_wire::ApiKey;
use kafka_wire::messages::{ApiVersionsRequest, ListConfigResourcesRequest, MetadataResponse};
use security::authorizer::{
    AccessControlEntry, AclBinding, AclBindingFilter, AclOperation, AclPermissionType, PatternFilter,
    PatternType, ResourcePattern, ResourceType,
};
use std::collections::{BTreeMap, BTreeSet};
use takeover::kafka::{OF_GROUP, quota_entity};

/// The most bytes that the names of one kind of entry may add to the tree. That is enough for about 200,000 ACLs.
const NAME_BYTES_MAX: usize = 16 << 20;
/// The name in the temporary ACL that shows whether DENY ACLs apply to the link's principal. That ACL is never copied.
pub(crate) const PROBE_TOPIC: &str = "__zoolog_link_probe";
pub(super) const ACLS: &str = "acls";
const QUOTAS: &str = "quotas";
pub(super) const GROUPS: &str = "group-configs";

/// The ACLs with which a promotion fences the source. They are never copied.
pub fn fence_acls() -> Vec<AclBinding> {
    let deny = |(resource_type, operation)| AclBinding {
        pattern: ResourcePattern { resource_type, pattern_type: PatternType::Literal, name: "*".to_owned() },
        entry: AccessControlEntry {
            principal: "User:*".parse().expect("the wildcard principal is valid"),
            host: "*".to_owned(),
            operation,
            permission_type: AclPermissionType::Deny,
        },
    };
    let (read, write) = (AclOperation::Read, AclOperation::Write);
    [(ResourceType::Topic, write), (ResourceType::Group, read), (ResourceType::TransactionalId, write)]
        .map(deny)
        .into()
}

impl Round<'_> {
    pub(super) async fn copy_resources(&self, metadata: &MetadataResponse, report: &mut Report) {
        // Always asking the same broker keeps a change from being undone by another that has not applied it yet.
        let Some(broker) = metadata.brokers.iter().min_by_key(|it| it.node_id) else { return };
        let broker = self.source.at(broker_address(broker));
        let outcome = self.copy_acls(&broker, report).await;
        report.add("ACLs", outcome);
        let outcome = self.copy_quotas(&broker, report).await;
        report.add("quotas", outcome);
        let outcome = self.copy_group_configs(report).await;
        report.add("group configuration", outcome);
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
        let (controller, fence) = (&self.context.controller, fence_acls());
        let mut wanted: BTreeSet<AclBinding> = match broker.acls().await {
            Err(error) if error.is_security_disabled() => return Ok(()),
            listed => listed?.into_iter().collect(),
        };
        wanted.retain(|acl| !fence.contains(acl) && acl.pattern.name != PROBE_TOPIC);
        let removed = self.record(ACLS, wanted.iter().map(acl_name).collect()).await?;
        let present: BTreeSet<AclBinding> =
            controller.view().access.authorizer.bindings(&AclBindingFilter::default()).collect();
        let mut obsolete = Vec::new();
        for acl in present.difference(&wanted) {
            // A link with a topic filter fences each topic by name.
            let is_fence =
                fence.contains(acl) || (acl.entry == fence[0].entry && self.link.links(&acl.pattern.name));
            if removed.contains(&acl_name(acl)) || (self.link.is_failback && is_fence) {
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
        let mut wanted = BTreeMap::new();
        for (entity, values) in broker.quotas().await? {
            wanted.insert(quota_entity(entity.into_iter().collect()).map_err(Error::Settings)?, values);
        }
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

    /// Only Kafka 4.1 and later can list the groups that have a configuration.
    async fn copy_group_configs(&self, report: &mut Report) -> Result<()> {
        let apis = self.source.call_any(&ApiVersionsRequest::default()).await?.api_keys;
        if !apis.iter().any(|api| api.api_key == ApiKey::ListConfigResources.key() && api.max_version > 0) {
            return Ok(());
        }
        let listed =
            self.source.call_any(&ListConfigResourcesRequest { resource_types: vec![OF_GROUP] }).await?;
        check(listed.error_code, "the source")?;
        let names: Vec<&str> =
            listed.config_resources.iter().map(|it| &*it.resource_name).filter(|it| !it.is_empty()).collect();
        let removed = self.record(GROUPS, names.iter().map(ToString::to_string).collect()).await?;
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
pub(super) fn acl_name(AclBinding { pattern, entry }: &AclBinding) -> String {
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
