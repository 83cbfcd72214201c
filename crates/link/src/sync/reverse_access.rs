//! For a demotion: keeps the source from admitting a client that this cluster has excluded since the promotion.
//!
//! Invariants: only DENY ACLs are created at the source, and no credential is deleted there. A restriction that cannot be written
//! back stops the demotion.
use super::resources::{ACLS, acl_name, local_acls};
use super::{Report, Result, Round, SyncError, fence_record};
use crate::check::{LinkLogin, is_covered, optional};
use client::kafka::BrokerClient;
use controller::ClusterLevel;
use security::authorizer::{AclBinding, AclPermissionType, PatternType, ResourceType, WILDCARD};
use std::collections::BTreeSet;
use takeover::examples;

/// The kind of the recorded names of the SCRAM users that this cluster had while it copied the source.
const USERS: &str = "users";

impl Round<'_> {
    fn local_users(&self) -> BTreeSet<String> {
        self.context.controller.view().access.scram_users().map(|(name, _)| name.to_owned()).collect()
    }

    /// Records this cluster's users, so that a demotion recognizes those that were deleted after the promotion.
    pub(super) async fn record_users(&self) -> Result<()> {
        let controller = &self.context.controller;
        if controller.view().level < ClusterLevel::VERIFIED_LINKS {
            return Ok(());
        }
        let deleted = controller.record_copied(self.link, USERS, &self.local_users()).await?;
        Ok(controller.forget_copied(self.link, USERS, &deleted).await?)
    }

    /// Fails if a user that was deleted here can still authenticate at the source.
    pub(super) async fn require_deleted_users(&self, broker: &BrokerClient<'_>) -> Result<()> {
        let recorded = self.context.controller.record_copied(self.link, USERS, &BTreeSet::new()).await?;
        let mut deleted = &recorded - &self.local_users();
        if deleted.is_empty() {
            return Ok(());
        }
        let own = LinkLogin::read(self.context, self.link).await?.scram_user;
        let theirs = optional(broker.scram_users().await)?.unwrap_or_default();
        deleted.retain(|name| own.as_ref() != Some(name) && theirs.iter().any(|it| it.name == *name));
        if deleted.is_empty() {
            return Ok(());
        }
        Err(SyncError::Refused(format!(
            "these SCRAM users were deleted here, but could still authenticate at the source: {}; delete them there, or create them here again",
            examples(deleted)
        )))
    }

    /// Creates this cluster's DENY ACLs at the source. Fails if an ALLOW ACL here closes a resource that is open there.
    pub(super) async fn write_back_restrictions(
        &self,
        broker: &BrokerClient<'_>,
        report: &mut Report,
    ) -> Result<()> {
        let (controller, view) = (&self.context.controller, self.context.controller.view());
        let (ours, access) = (local_acls(&view), &view.broker_config.access);
        let copied = controller.record_copied(self.link, ACLS, &BTreeSet::new()).await?;
        let new = ours.iter().filter(|acl| !copied.contains(&acl_name(acl)) && self.concerns_source(acl));
        let (denying, allowing): (Vec<_>, Vec<_>) =
            new.cloned().partition(|acl| acl.entry.permission_type == AclPermissionType::Deny);
        let closing = if access.allow_everyone_if_no_acl_found { allowing } else { Vec::new() };
        if !access.has_authorizer || (denying.is_empty() && closing.is_empty()) {
            return Ok(());
        }
        let listed: BTreeSet<AclBinding> = match broker.acls().await {
            Err(error) if error.is_security_disabled() => {
                for acl in denying.iter().chain(&closing) {
                    report.warn(
                        "the source has no authorizer, so these ACLs do not restrict its clients",
                        acl_name(acl),
                    );
                }
                return Ok(());
            }
            listed => optional(listed)?.into_iter().flatten().collect(),
        };
        // The demotion removes the fence, and the copied ACLs that were deleted here.
        let mut staying = &listed - &fence_record::added_acls(self.context, self.link, &listed).await?;
        staying.retain(|acl| ours.contains(acl) || !copied.contains(&acl_name(acl)));
        let is_open = |acl: &&AclBinding| !is_covered(staying.iter().chain(&denying), &acl.pattern);
        let open: Vec<String> = closing.iter().filter(is_open).map(acl_name).collect();
        if !open.is_empty() {
            return Err(SyncError::Refused(format!(
                "the source would open the resources of these ACLs to everyone: {}; create them there, or delete them here",
                examples(open)
            )));
        }
        let missing: Vec<AclBinding> = denying.iter().filter(|acl| !listed.contains(acl)).cloned().collect();
        if !missing.is_empty() {
            base::mark!("link.deny_acls_written_back");
            broker.create_acls(&missing).await.map_err(|error| {
                let names = examples(missing.iter().map(acl_name));
                SyncError::Refused(format!("it has not accepted these ACLs ({error}): {names}; create them there, or delete them here"))
            })?;
        }
        controller.record_copied(self.link, ACLS, &denying.iter().map(acl_name).collect()).await?;
        Ok(())
    }

    /// Whether an ACL applies to more than a topic that stays in this cluster.
    fn concerns_source(&self, AclBinding { pattern, .. }: &AclBinding) -> bool {
        pattern.resource_type != ResourceType::Topic
            || pattern.pattern_type != PatternType::Literal
            || pattern.name == WILDCARD
            || self.selects_name(&pattern.name)
    }
}
