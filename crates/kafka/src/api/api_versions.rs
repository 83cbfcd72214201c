//! ApiVersions: the API versions (KIP-35, KIP-511) and features (KIP-584) that this broker supports.
use super::{Call, INTERNAL, SERVED};
use crate::frontend::Frontend;
use crate::quorum;
use controller::features::{Features, METADATA_VERSION, SUPPORTED};
use kafka_wire::messages::api_versions::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_wire::{ApiKey, ErrorCode, Str};

/// From this version on clients understand a feature whose lowest level is 0 (KAFKA-17011).
const LEVEL_ZERO_SINCE: i16 = 4;

pub(super) async fn handle(call: &Call<'_>, request: ApiVersionsRequest) -> ApiVersionsResponse {
    call.peer.software.note(&request);
    respond(call.version, &request, Some(call.frontend))
}

/// Builds the response, which is the same for all clients, authenticated or not. Feature levels are unknown until the node serves
/// clients.
pub(crate) fn respond(
    version: i16,
    request: &ApiVersionsRequest,
    frontend: Option<&Frontend>,
) -> ApiVersionsResponse {
    let features = frontend.map(|frontend| frontend.node.controller.view().features);
    if version >= 3
        && !(is_plain(&request.client_software_name) && is_plain(&request.client_software_version))
    {
        return ApiVersionsResponse { error_code: ErrorCode::INVALID_REQUEST, ..Default::default() };
    }
    let supported = SUPPORTED.iter().filter(|_| version >= LEVEL_ZERO_SINCE).map(|(name, highest)| {
        SupportedFeatureKey { name: Str::from_static(name), min_version: 0, max_version: *highest }
    });
    let levels = features.iter().flat_map(Features::levels).filter(|(_, level)| *level > 0);
    let (name, level) = METADATA_VERSION;
    let supported = supported.chain([SupportedFeatureKey {
        name: Str::from_static(name),
        min_version: level,
        max_version: level,
    }]);
    let levels = levels.chain(features.map(|_| METADATA_VERSION));
    let finalized = levels.map(|(name, level)| FinalizedFeatureKey {
        name: Str::from_static(name),
        max_version_level: level,
        min_version_level: level,
    });
    let mut response = ApiVersionsResponse {
        api_keys: advertised().map(range).collect(),
        supported_features: supported.collect(),
        finalized_features_epoch: features.map_or(-1, |features| features.epoch),
        finalized_features: finalized.collect(),
        ..Default::default()
    };
    if let Some(frontend) = frontend {
        frontend.node.forwarder.limit_versions(&mut response);
    }
    response
}

/// The response to an unsupported version, to be encoded as version 0. It lists the supported versions of this API, so that the
/// client can retry.
pub(super) fn unsupported() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: vec![range(ApiKey::ApiVersions)],
        ..Default::default()
    }
}

/// The advertised APIs in key order: those with a handler, and the quorum APIs that Kafka brokers serve. Inter-node APIs are
/// omitted, as on a Kafka listener that is not a controller listener.
pub fn advertised() -> impl Iterator<Item = ApiKey> {
    let is_advertised =
        |api: &ApiKey| SERVED.contains(api) && !INTERNAL.contains(api) || quorum::CLIENT_APIS.contains(api);
    ApiKey::ALL.iter().copied().filter(is_advertised)
}

fn range(api: ApiKey) -> ApiVersion {
    let versions = api.advertised();
    ApiVersion { api_key: api.key(), min_version: versions.min, max_version: versions.max }
}

/// Whether a client software name or version is safe for logs and metrics: letters and digits, with `.` and `-` in between.
fn is_plain(text: &str) -> bool {
    let is_edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    is_edge(bytes.first())
        && is_edge(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_2_1_an_unknown_version_gets_the_supported_versions() {
        let response = unsupported();
        assert_eq!(response.error_code, ErrorCode::UNSUPPORTED_VERSION);
        let ranges: Vec<_> =
            response.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version)).collect();
        assert_eq!(ranges, [(18, 0, 4)]);
    }

    #[test]
    fn produce_is_advertised_from_version_0_on() {
        assert_eq!((range(ApiKey::Produce).min_version, range(ApiKey::Produce).max_version), (0, 13));
    }

    #[test]
    fn served_apis_are_listed_once_and_in_order() {
        assert!(SERVED.windows(2).all(|pair| pair[0].key() < pair[1].key()));
    }

    #[test]
    fn names_of_client_software() {
        for good in ["a", "apache-kafka-java", "3.9.0", "x.-y"] {
            assert!(is_plain(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ä", "a\n"] {
            assert!(!is_plain(bad), "{bad}");
        }
    }
}
