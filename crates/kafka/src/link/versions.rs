//! Limits the advertised API versions and features to those of the source, so that requests can be forwarded unchanged.
//!
//! The limit also applies after a promotion, because clients keep what they negotiated when the link is demoted.
use super::Forwarder;
use super::upstream::Upstream;
use controller::features::METADATA_VERSION;
use controller::link::{LinkState, LinkView};
use kafka_wire::messages::ApiVersionsResponse;
use kafka_wire::{ApiKey, Request};
use std::time::Duration;

/// How often the source's versions are read, so that an upgrade of the source takes effect.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The APIs whose version changes the behavior. Requests of the others are converted to a version of the source.
const LIMITED: [ApiKey; 12] = [
    ApiKey::Produce,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::StreamsGroupHeartbeat,
];

/// Whether the source must receive the request with the client's version.
pub(super) fn must_match(request: &Request) -> bool {
    match request {
        Request::Produce(request) => request.transactional_id.is_some(),
        _ => LIMITED.contains(&request.api()),
    }
}

/// Whether requests may be forwarded now or later.
pub(super) fn apply_to(link: &LinkView) -> bool {
    match link.state {
        LinkState::Promoted => link.writes_back,
        state => state.copies() || matches!(state, LinkState::Starting | LinkState::Demoting),
    }
}

/// What all reachable brokers of the source support; `None` until one has responded.
#[derive(Default)]
pub(super) struct SourceVersions(Option<ApiVersionsResponse>);

impl SourceVersions {
    /// Takes another broker into account.
    pub(super) fn intersect(&mut self, broker: &ApiVersionsResponse) {
        limit(self.0.get_or_insert_with(|| broker.clone()), broker);
    }

    /// Limits this node's response.
    pub(super) fn limit(&self, response: &mut ApiVersionsResponse) {
        match &self.0 {
            Some(source) => limit(response, source),
            // A client can lower an API version by reconnecting, but never returns to the older transaction protocol.
            None => response.finalized_features.retain(|feature| feature.name != "transaction.version"),
        }
    }
}

fn limit(response: &mut ApiVersionsResponse, source: &ApiVersionsResponse) {
    response.api_keys.retain_mut(|api| {
        if LIMITED.iter().any(|limited| limited.key() == api.api_key) {
            let theirs = source.api_keys.iter().find(|it| it.api_key == api.api_key);
            api.max_version = api.max_version.min(theirs.map_or(-1, |it| it.max_version));
        }
        api.min_version <= api.max_version
    });
    response.finalized_features.retain_mut(|feature| {
        if feature.name != METADATA_VERSION.0 {
            let theirs = source.finalized_features.iter().find(|it| it.name == feature.name);
            feature.max_version_level =
                feature.max_version_level.min(theirs.map_or(0, |it| it.max_version_level));
            feature.min_version_level = feature.max_version_level;
        }
        feature.max_version_level > 0
    });
}

/// Keeps the source's versions current. The client also learns the brokers that are not bootstrap servers.
pub(super) async fn monitor(forwarder: &Forwarder, upstream: &Upstream) {
    loop {
        forwarder.while_link(|link| !apply_to(link)).await;
        let mut versions = SourceVersions::default();
        for broker in upstream.kafka.cluster_with(&[]).await.map(|it| it.brokers).unwrap_or_default() {
            if let Ok(connection) = upstream.source.connect(&broker.address).await {
                versions.intersect(connection.versions());
            }
        }
        let is_known = versions.0.is_some();
        if is_known {
            *upstream.versions.lock() = versions;
        }
        tokio::time::sleep(if is_known { REFRESH_INTERVAL } else { RETRY_INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_wire::messages::api_versions::{ApiVersion, FinalizedFeatureKey};

    fn offering(apis: &[(ApiKey, i16)], transaction_version: i16) -> ApiVersionsResponse {
        let api = |&(api, max_version): &(ApiKey, i16)| ApiVersion {
            api_key: api.key(),
            min_version: 0,
            max_version,
        };
        let feature = FinalizedFeatureKey {
            name: "transaction.version".into(),
            max_version_level: transaction_version,
            min_version_level: transaction_version,
        };
        ApiVersionsResponse {
            api_keys: apis.iter().map(api).collect(),
            finalized_features: Vec::from_iter((transaction_version > 0).then_some(feature)),
            ..Default::default()
        }
    }

    #[test]
    fn the_oldest_broker_of_the_source_limits_forwarded_apis_and_features() {
        let own =
            offering(&[(ApiKey::Produce, 13), (ApiKey::Fetch, 18), (ApiKey::StreamsGroupHeartbeat, 0)], 2);
        let limited = |versions: &SourceVersions| {
            let mut response = own.clone();
            versions.limit(&mut response);
            response
        };
        let mut versions = SourceVersions::default();
        assert!(limited(&versions).finalized_features.is_empty());
        versions.intersect(&own);
        assert_eq!(limited(&versions), own);
        versions.intersect(&offering(&[(ApiKey::Produce, 11), (ApiKey::Fetch, 12)], 0));
        assert_eq!(limited(&versions), offering(&[(ApiKey::Produce, 11), (ApiKey::Fetch, 18)], 0));
    }
}
