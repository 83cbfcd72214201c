//! Tests what the source permits the link's principal to do with groups, transactional IDs and transaction markers.
//!
//! Invariant: the requests change nothing. Each names a member, producer or partition that cannot exist, and a broker checks the
//! permission before it finds that out.
//! Tested in `compat/links/test_rights.py`.
use super::{VERIFICATION_KEY, any_broker, optional};
use crate::sync::{PROBE_TOPIC, concurrently};
use client::Error;
use client::kafka::{Kafka, Resource};
use controller::view::TRANSACTIONS_TOPIC;
use kafka_wire::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_wire::messages::{ApiVersionsRequest, EndTxnRequest, HeartbeatRequest, WriteTxnMarkersRequest};
use kafka_wire::{ApiKey, ErrorCode};
use net::Address;
use security::authorizer::{AclBinding, AclPermissionType, PatternType, ResourceType, WILDCARD};
use std::collections::BTreeSet;

/// The transactional ID with which transactional batches are written back.
const LINK_TRANSACTIONAL_ID: &str = "zoolog-link";
/// The most names of one type that are tested.
const NAMES_MAX: usize = 1_000;
/// The version of AddPartitionsToTxn with which brokers verify transactional batches (KIP-890).
const VERIFICATION_SINCE: i16 = 4;

/// The groups or transactional IDs for which requests cannot be forwarded. It tests `listed`, the names in the source's ALLOW
/// ACLs, and one unused name, which is shown as `*`.
pub(super) async fn denied(
    source: &Kafka,
    resource_type: ResourceType,
    listed: Vec<String>,
    acls: &[AclBinding],
) -> Result<Vec<String>, Error> {
    let mut names: BTreeSet<(String, bool)> = listed.into_iter().map(|name| (name, false)).collect();
    for AclBinding { pattern, entry } in acls {
        let is_allowed =
            pattern.resource_type == resource_type && entry.permission_type == AclPermissionType::Allow;
        if is_allowed && pattern.name != WILDCARD {
            names.insert((pattern.name.clone(), pattern.pattern_type == PatternType::Prefixed));
        }
    }
    names.insert((String::new(), true));
    let broker = &any_broker(source).await?.address;
    let tests = names.into_iter().take(NAMES_MAX).map(|(name, is_prefix)| async move {
        let (tested, shown) =
            if is_prefix { (format!("{name}{PROBE_TOPIC}"), name + WILDCARD) } else { (name.clone(), name) };
        Ok::<_, Error>(is_denied(source, broker, resource_type, &tested).await?.then_some(shown))
    });
    let tests: Vec<_> = tests.collect();
    concurrently(tests).await.into_iter().filter_map(Result::transpose).collect()
}

async fn is_denied(
    source: &Kafka,
    broker: &Address,
    resource_type: ResourceType,
    name: &str,
) -> Result<bool, Error> {
    if resource_type == ResourceType::Group {
        let request = HeartbeatRequest {
            group_id: name.into(),
            generation_id: -1,
            member_id: PROBE_TOPIC.into(),
            ..Default::default()
        };
        let response = optional(source.call(broker, &request).await)?;
        return Ok(response.is_some_and(|it| it.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED));
    }
    let request =
        EndTxnRequest { transactional_id: name.into(), producer_id: i64::MAX, ..Default::default() };
    let response = optional(source.call(broker, &request).await)?;
    Ok(response.is_some_and(|it| it.error_code == ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED))
}

/// Why transactions cannot be written back to the source, if there is a reason.
pub(crate) async fn transaction_obstacle(source: &Kafka) -> Result<Option<String>, Error> {
    let reasons = transaction_obstacles(source).await?;
    Ok((!reasons.is_empty()).then(|| format!("transactions cannot be written back: {}", reasons.join("; "))))
}

async fn transaction_obstacles(source: &Kafka) -> Result<Vec<String>, Error> {
    if source.cluster_with(&[]).await?.id.is_some_and(|id| id.starts_with("redpanda.")) {
        return Ok(vec!["Redpanda does not accept commit markers from a client".to_owned()]);
    }
    let broker = any_broker(source).await?;
    let apis = source.call(&broker.address, &ApiVersionsRequest::default()).await?.api_keys;
    let offers =
        |api: ApiKey, version| apis.iter().any(|it| it.api_key == api.key() && it.max_version >= version);
    for api in [ApiKey::WriteTxnMarkers, ApiKey::DescribeProducers] {
        if !offers(api, api.versions().min) {
            return Ok(vec![format!("the source does not support {api}")]);
        }
    }
    let mut reasons = Vec::new();
    if is_marker_denied(source, &broker.address).await? {
        reasons.push("the link's principal needs ClusterAction on the cluster to write markers".to_owned());
    }
    if is_denied(source, &broker.address, ResourceType::TransactionalId, LINK_TRANSACTIONAL_ID).await? {
        reasons.push(format!(
            "the link's principal needs Write on the transactional ID {LINK_TRANSACTIONAL_ID}"
        ));
    }
    let settings = optional(source.settings(Resource::Broker(broker.id)).await)?.unwrap_or_default();
    let shows_check = settings.iter().any(|it| it.key == VERIFICATION_KEY && it.value.is_some());
    if !shows_check && offers(ApiKey::AddPartitionsToTxn, VERIFICATION_SINCE) {
        reasons.push(format!(
            "the source does not show {VERIFICATION_KEY}, which must be disabled; the link's principal needs DescribeConfigs and \
             AlterConfigs on the cluster, and a hosted service may hide the key"
        ));
    }
    Ok(reasons)
}

async fn is_marker_denied(source: &Kafka, broker: &Address) -> Result<bool, Error> {
    let topics = vec![WritableTxnMarkerTopic { name: PROBE_TOPIC.into(), partition_indexes: vec![i32::MAX] }];
    let marker =
        WritableTxnMarker { producer_id: i64::MAX, transaction_result: true, topics, ..Default::default() };
    let response =
        source.call(broker, &WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() }).await?;
    let mut results = response.markers.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    Ok(results.any(|it| it.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED))
}

/// Whether the source has a transactional ID, or may have one that it does not list.
pub(crate) async fn may_have_transactions(source: &Kafka) -> Result<bool, Error> {
    let listed = optional(source.transactions(false).await)?;
    if listed.as_ref().is_some_and(|it| !it.is_empty()) {
        return Ok(true);
    }
    if listed.is_some() && optional(source.may_describe_all_transactions().await)? == Some(true) {
        return Ok(false);
    }
    match source.cluster_with(&[TRANSACTIONS_TOPIC]).await {
        Err(error) if error.is_missing() => Ok(false),
        outcome => optional(outcome).map(|_| true),
    }
}
