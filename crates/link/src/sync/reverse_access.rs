//! For a demotion: keeps the source from admitting a client that this cluster has excluded since the promotion.
//!
//! Invariants: only DENY ACLs are created at the source. A restriction that cannot be written back stops the demotion.
//! Tested in `compat/links/test_rights.py`.
use super::resources::{ACLS, acl_name, local_acls};
use super::{Report, Result, Round, SyncError, fence_record};
use crate::check::{is_covered, optional};
use client::kafka::BrokerClient;
use security::authorizer::{AclBinding, AclPermissionType, PatternType, ResourceType, WILDCARD};
use std::collections::BTreeSet;
use takeover::examples;

impl Round<'_> {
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
