//! Records what a promotion's fence adds at the source, because the source can have equal entries of its own.
//!
//! Invariants: an entry is recorded before the source gets it. Only recorded entries are removed from the source, and all others
//! are copied. Zoolog 0.3.0 records nothing, so all entries of its fence count as added, unless this cluster has them too.
//! Tested in `compat/links/test_rights.py`.
use super::resources::{acl_name, local_acls};
use crate::LinkContext;
use controller::admin::AdminError;
use controller::link::{LinkView, SourceFence};
use controller::view::is_internal_topic;
use security::Principal;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};
use std::collections::BTreeSet;

const KIND: &str = "fence";
/// Distinguishes a fence that adds nothing from one without a record. It is not the name of an ACL or a topic.
const MARKER: &str = "(recorded)";
/// What a fence of the whole source denies.
const DENIED: [(ResourceType, AclOperation); 3] = [
    (ResourceType::Topic, AclOperation::Write),
    (ResourceType::Group, AclOperation::Read),
    (ResourceType::TransactionalId, AclOperation::Write),
];

/// Denies an operation to everyone except super users.
pub(crate) fn deny(resource_type: ResourceType, name: &str, operation: AclOperation) -> AclBinding {
    AclBinding {
        pattern: ResourcePattern { resource_type, pattern_type: PatternType::Literal, name: name.to_owned() },
        entry: AccessControlEntry {
            principal: Principal::wildcard(),
            host: WILDCARD.to_owned(),
            operation,
            permission_type: AclPermissionType::Deny,
        },
    }
}

/// The ACLs that fence a whole cluster.
pub(crate) fn wildcard_fence() -> [AclBinding; 3] {
    DENIED.map(|(resource_type, operation)| deny(resource_type, WILDCARD, operation))
}

/// The ACLs that fence the link's source. A link with a topic filter fences each topic by name.
pub(crate) fn fence_acls(link: &LinkView) -> BTreeSet<AclBinding> {
    if link.topic_filter.is_none() {
        return wildcard_fence().into();
    }
    let topics = link.topics.keys().filter(|name| !is_internal_topic(name));
    topics.map(|name| deny(ResourceType::Topic, name, AclOperation::Write)).collect()
}

/// Adds the names of ACLs or of topics to the record.
pub(crate) async fn add(
    context: &LinkContext,
    link: &LinkView,
    names: Vec<String>,
) -> Result<(), AdminError> {
    // Many names take several transactions, and none may exist without the marker.
    for names in [BTreeSet::from([MARKER.to_owned()]), names.into_iter().collect()] {
        context.controller.record_copied(link, KIND, &names).await?;
    }
    Ok(())
}

/// The recorded names; `None` if the fence has no record.
pub(crate) async fn read(
    context: &LinkContext,
    link: &LinkView,
) -> Result<Option<BTreeSet<String>>, AdminError> {
    let mut names = context.controller.record_copied(link, KIND, &BTreeSet::new()).await?;
    Ok(names.remove(MARKER).then_some(names))
}

/// Deletes the record of a fence that has been removed.
pub(super) async fn clear(context: &LinkContext, link: &LinkView) -> Result<(), AdminError> {
    if link.fence.is_some() {
        return Ok(());
    }
    let names = context.controller.record_copied(link, KIND, &BTreeSet::new()).await?;
    context.controller.forget_copied(link, KIND, &names).await
}

/// The ACLs that the link has added at the source, which lists `listed`. One that this cluster has too is meant to stay.
pub(crate) async fn added_acls(
    context: &LinkContext,
    link: &LinkView,
    listed: &BTreeSet<AclBinding>,
) -> Result<BTreeSet<AclBinding>, AdminError> {
    if link.fence != Some(SourceFence::Acls) {
        return Ok(BTreeSet::new());
    }
    let mut added = fence_acls(link);
    if let Some(names) = read(context, link).await? {
        // A topic may have left the link since it was fenced.
        added.extend(listed.iter().filter(|it| it.entry.permission_type == AclPermissionType::Deny).cloned());
        added.retain(|acl| names.contains(&acl_name(acl)));
    } else {
        base::mark!("link.fence_without_record");
    }
    Ok(&added - &local_acls(&context.controller.view()))
}
