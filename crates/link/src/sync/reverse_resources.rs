//! For a demotion: repeats this cluster's changes of ACLs, quotas and group configuration at the source.
//!
//! Invariants: only what was copied is removed at the source. `reverse_access` adds ACLs there. A change is written back or reported.
//! Tested in `compat/links/test_rights.py`.
use super::configs::describe;
use super::offsets::SHARE;
use super::resources::{
    ACLS, GROUPS, QUOTAS, acl_name, local_acls, local_groups, source_acls, source_quotas,
};
use super::{Report, Result, Round, SyncError, TIMEOUT_MS, concurrently, fence_record};
use crate::check::optional;
use client::kafka::{BrokerClient, Resource};
use controller::link::SourceFence;
use controller::quotas::QuotaEntity;
use security::authorizer::AclPermissionType;
use security::quota::Entity;
use std::collections::BTreeSet;
use takeover::kafka::OF_GROUP;

const UNRECORDED_FENCE: &str = "the link has not recorded whether the source had these ACLs before the promotion, and a demotion \
                                removes them there. To keep one, create it on this cluster first";

impl Round<'_> {
    pub(super) async fn write_back_resources(
        &self,
        broker: &BrokerClient<'_>,
        report: &mut Report,
    ) -> Result<()> {
        self.write_back_acls(broker).await?;
        self.write_back_quotas(broker, report).await?;
        self.write_back_group_configs(report).await
    }

    async fn recorded(&self, kind: &str) -> Result<BTreeSet<String>> {
        Ok(self.context.controller.record_copied(self.link, kind, &BTreeSet::new()).await?)
    }

    /// Reports the ACLs that the source lacks. It sends no request to the source.
    pub(super) async fn report_acls(&self, is_demotion: bool, report: &mut Report) -> Result<()> {
        let copied = self.recorded(ACLS).await?;
        for acl in local_acls(&self.context.controller.view()) {
            match (acl_name(&acl), acl.entry.permission_type) {
                (name, _) if copied.contains(&name) => {}
                (name, AclPermissionType::Allow) => report
                    .warn("new ALLOW ACLs are not written back, so these exist only in this cluster", name),
                (_, AclPermissionType::Deny) if is_demotion => {}
                (name, AclPermissionType::Deny) => {
                    report.warn("only a demotion writes these DENY ACLs back", name)
                }
            }
        }
        if self.link.topic_filter.is_none() && fence_record::read(self.context, self.link).await?.is_none() {
            for acl in fence_record::added_acls(self.context, self.link, &BTreeSet::new()).await? {
                report.warn(UNRECORDED_FENCE, acl_name(&acl));
            }
        }
        Ok(())
    }

    /// Reports the differences in users and groups.
    pub(super) async fn report_users_and_groups(
        &self,
        broker: &BrokerClient<'_>,
        report: &mut Report,
    ) -> Result<()> {
        let view = self.context.controller.view();
        if let Some(theirs) = optional(broker.scram_users().await)? {
            for (name, _) in view.access.scram_users() {
                if !theirs.iter().any(|it| it.name == name) {
                    report
                        .warn("passwords are not written back, so the source lacks these SCRAM users", name);
                }
            }
        }
        if self.link.copies_coordinators {
            let ours: BTreeSet<String> =
                self.context.local.groups().await?.into_iter().map(|it| it.name).collect();
            let mut comparisons = Vec::new();
            for group in optional(self.source.groups().await)?.unwrap_or_default() {
                if !ours.contains(&group.name) {
                    report.warn(
                        "groups are not deleted at the source, so these keep their old offsets",
                        group.name,
                    );
                } else if group.kind != SHARE && !self.link.is_local_group(&group.name) {
                    comparisons.push(self.offsets_only_at_source(group.name));
                }
            }
            for offset in concurrently(comparisons).await.into_iter().flatten() {
                report.warn("offsets are not deleted at the source, so groups keep these although this cluster has none", offset);
            }
        }
        Ok(())
    }

    /// A group's committed offsets in linked topics that this cluster lacks. A group that cannot be read is omitted.
    async fn offsets_only_at_source(&self, group: String) -> Vec<String> {
        let Ok(ours) = self.context.local.committed(&group).await else { return Vec::new() };
        let mut theirs = self.source.committed(&group).await.unwrap_or_default();
        theirs.retain(|key, _| self.link.links(&key.0) && !ours.contains_key(key));
        theirs
            .into_iter()
            .map(|((topic, index), it)| format!("{group} in {topic}-{index} at {}", it.offset))
            .collect()
    }

    /// Deletes the ACLs that were copied from the source and have been deleted here.
    async fn write_back_acls(&self, broker: &BrokerClient<'_>) -> Result<()> {
        let mut deleted = self.recorded(ACLS).await?;
        for acl in local_acls(&self.context.controller.view()) {
            deleted.remove(&acl_name(&acl));
        }
        let listed = if_readable(source_acls(broker).await)?.flatten().unwrap_or_default();
        let mut acls: Vec<_> = listed.into_iter().filter(|acl| deleted.contains(&acl_name(acl))).collect();
        // The demotion can still fail, so an entry that the fence needs is removed only with the fence.
        if self.link.fence == Some(SourceFence::Acls) {
            let fence = fence_record::fence_acls(self.link);
            let needed: Vec<_> =
                acls.extract_if(.., |acl| fence.contains(acl)).map(|it| acl_name(&it)).collect();
            if !needed.is_empty() && fence_record::read(self.context, self.link).await?.is_some() {
                fence_record::add(self.context, self.link, needed).await?;
            }
        }
        if !acls.is_empty() {
            broker.delete_acls(&acls).await?;
        }
        Ok(())
    }

    async fn write_back_quotas(&self, broker: &BrokerClient<'_>, report: &mut Report) -> Result<()> {
        let (controller, copied) = (&self.context.controller, self.recorded(QUOTAS).await?);
        let quotas = controller.view().quotas.clone();
        let at_source = if_readable(source_quotas(broker).await)?.unwrap_or_default();
        let mut entities: BTreeSet<QuotaEntity> = quotas.entries().map(|(entity, _)| entity).collect();
        entities.extend(at_source.keys().filter(|it| copied.contains(&it.path())).cloned());
        for entity in entities {
            let (ours, theirs) =
                (quotas.values(&entity), at_source.get(&entity).cloned().unwrap_or_default());
            let changed = ours.iter().filter(|(key, value)| theirs.get(*key) != Some(value));
            let mut changes: Vec<_> = changed.map(|(key, value)| ((*key).to_owned(), Some(*value))).collect();
            for (key, value) in &theirs {
                // A quota that this cluster rejects was never copied.
                if ours.iter().all(|it| it.0 != key)
                    && controller
                        .alter_quotas(&entity, &[(key.as_str(), Some(*value))], true, TIMEOUT_MS)
                        .await
                        .is_ok()
                {
                    changes.push((key.clone(), None));
                }
            }
            if !changes.is_empty() {
                match broker.change_quotas(&wire_entity(&entity), &changes).await {
                    // The demotion would revert a changed quota, but it keeps a new one in this cluster.
                    Err(error) if !error.is_retriable() && theirs.is_empty() => report
                        .warn(format!("the source has not accepted a new quota ({error})"), entity.path()),
                    outcome => outcome?,
                }
            }
        }
        Ok(())
    }

    async fn write_back_group_configs(&self, report: &mut Report) -> Result<()> {
        let copied = self.recorded(GROUPS).await?;
        for group in &copied | &local_groups(&self.context.controller.view()) {
            match self.write_back_group_config(&group).await {
                Err(error) if error.is_limitation() && !copied.contains(&group) => {
                    report.warn("the source has not accepted the configuration of these groups", group)
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    async fn write_back_group_config(&self, group: &str) -> Result<()> {
        let ours = self.context.controller.view().group_overrides(group);
        for config in describe(self.source, OF_GROUP, &[group]).await? {
            let theirs = config?.overrides;
            let mut keys: BTreeSet<&String> = theirs.keys().chain(ours.keys()).collect();
            keys.retain(|key| theirs.get(*key) != ours.get(*key));
            let changes: Vec<_> = keys.into_iter().map(|key| (key.clone(), ours.get(key).cloned())).collect();
            if !changes.is_empty() {
                self.source.change_settings(Resource::Group(group), &changes).await?;
            }
        }
        Ok(())
    }
}

fn wire_entity(entity: &QuotaEntity) -> client::kafka::QuotaEntity {
    let parts = match entity {
        QuotaEntity::User(user) => vec![("user", user)],
        QuotaEntity::UserClient(user, client) => vec![("user", user), ("client-id", client)],
        QuotaEntity::Client(client) => vec![("client-id", client)],
        QuotaEntity::Ip(ip) => vec![("ip", ip)],
    };
    let name = |entity: &Entity| match entity {
        Entity::Named(name) => Some(name.clone()),
        Entity::Default => None,
    };
    parts.into_iter().map(|(kind, entity)| (kind.to_owned(), name(entity))).collect()
}

/// What the link cannot read at the source is not copied after a demotion either.
fn if_readable<T>(outcome: Result<T, impl Into<SyncError>>) -> Result<Option<T>> {
    let outcome: Result<T> = outcome.map_err(Into::into);
    if outcome.as_ref().is_err_and(SyncError::is_limitation) { Ok(None) } else { outcome.map(Some) }
}
