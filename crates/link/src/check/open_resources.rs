//! Finds out whether a source opens the resources without an ACL to everyone. Apache Kafka hides the value of
//! `allow.everyone.if.no.acl.found`, but its responses show it to every principal that is no super user.
//!
//! Invariant: the requests change nothing.
use super::optional;
use crate::sync::PROBE_TOPIC;
use client::Error;
use client::kafka::Kafka;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{DescribeClusterRequest, EndTxnRequest, HeartbeatRequest};
use security::authorizer::{
    AclBinding, AclOperation, CLUSTER_NAME, PatternType, ResourcePattern, ResourceType, WILDCARD,
};

/// For each type of resource in a forwarded request, a name that no client uses, if the type has several.
const PROBES: [(ResourceType, &str); 4] = [
    (ResourceType::Topic, PROBE_TOPIC),
    (ResourceType::Group, PROBE_TOPIC),
    (ResourceType::Cluster, CLUSTER_NAME),
    (ResourceType::TransactionalId, PROBE_TOPIC),
];

/// Whether every resource that `pattern` names has one of the ACLs, so that the setting does not apply to it.
pub(crate) fn is_covered<'a>(
    acls: impl IntoIterator<Item = &'a AclBinding>,
    pattern: &ResourcePattern,
) -> bool {
    let is_wildcard = |it: &ResourcePattern| it.pattern_type == PatternType::Literal && it.name == WILDCARD;
    acls.into_iter().map(|acl| &acl.pattern).filter(|it| it.resource_type == pattern.resource_type).any(
        |it| {
            let is_prefix = it.pattern_type == PatternType::Prefixed && pattern.name.starts_with(&it.name);
            is_wildcard(it) || it == pattern || (is_prefix && !is_wildcard(pattern))
        },
    )
}

fn literal(resource_type: ResourceType, name: &str) -> ResourcePattern {
    ResourcePattern { resource_type, pattern_type: PatternType::Literal, name: name.to_owned() }
}

/// Whether these ACLs leave no resource of a forwarded request to the setting.
pub(super) fn covers_everything(acls: &[AclBinding]) -> bool {
    PROBES.into_iter().all(|(resource_type, name)| {
        is_covered(
            acls,
            &literal(resource_type, if resource_type == ResourceType::Cluster { name } else { WILDCARD }),
        )
    })
}

/// Whether the link may use a resource that none of the source's ACLs covers; `None` if no response shows that.
pub(super) async fn is_open_to_link(source: &Kafka, acls: &[AclBinding]) -> Result<Option<bool>, Error> {
    let uncovered =
        PROBES.into_iter().find(|(resource_type, name)| !is_covered(acls, &literal(*resource_type, name)));
    let Some((resource_type, name)) = uncovered else { return Ok(None) };
    Ok(match resource_type {
        ResourceType::Topic => match source.cluster_with(&[name]).await {
            Err(Error::Kafka { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, .. }) => Some(false),
            Err(error) if error.is_missing() => Some(true),
            outcome => optional(outcome)?.map(|_| true),
        },
        ResourceType::Group => {
            let request = HeartbeatRequest {
                group_id: name.into(),
                generation_id: -1,
                member_id: name.into(),
                ..Default::default()
            };
            let response = optional(source.call_any(&request).await)?;
            response.map(|it| it.error_code != ErrorCode::GROUP_AUTHORIZATION_FAILED)
        }
        ResourceType::Cluster => {
            let request =
                DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
            let operations =
                optional(source.call_any(&request).await)?.map(|it| it.cluster_authorized_operations);
            operations.filter(|it| *it >= 0).map(|it| !super::lacks(it, AclOperation::Alter))
        }
        _ => {
            let request =
                EndTxnRequest { transactional_id: name.into(), producer_id: i64::MAX, ..Default::default() };
            let response = optional(source.call_any(&request).await)?;
            response.map(|it| it.error_code != ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::fence_record::{deny, wildcard_fence};

    /// A name that ends with `+` is a prefix.
    fn on_topic(name: &str) -> AclBinding {
        let mut acl = deny(ResourceType::Topic, name.trim_end_matches('+'), AclOperation::Write);
        if name.ends_with('+') {
            acl.pattern.pattern_type = PatternType::Prefixed;
        }
        acl
    }

    #[test]
    fn a_pattern_is_covered_only_if_all_its_resources_are() {
        for (existing, wanted, expected) in [
            ("*", "a+", true),
            ("a", "a", true),
            ("a+", "ab", true),
            ("a+", "ab+", true),
            ("a", "a+", false),
            ("ab+", "a", false),
            ("*+", "*", false),
        ] {
            assert_eq!(
                is_covered(&[on_topic(existing)], &on_topic(wanted).pattern),
                expected,
                "{existing} {wanted}"
            );
        }
        let mut acls = wildcard_fence().to_vec();
        assert!(!covers_everything(&acls));
        acls.push(deny(ResourceType::Cluster, CLUSTER_NAME, AclOperation::Alter));
        assert!(covers_everything(&acls));
    }
}
