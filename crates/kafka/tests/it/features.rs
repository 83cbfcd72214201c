//! Feature levels, as reported by ApiVersions and changed by UpdateFeatures.
mod cluster_level;

use kafka_wire::ErrorCode;
use kafka_wire::messages::update_features::FeatureUpdateKey;
use kafka_wire::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use testkit::kafka::{Client, Node, call};

const UP: i8 = 1;
const DOWN: i8 = 2;

/// The finalized features epoch and the enabled features.
async fn finalized(client: &mut Client) -> (i64, String) {
    let request =
        ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() };
    let response = call!(client, ApiVersions 3, request);
    let levels =
        response.finalized_features.iter().map(|one| format!("{}={}", one.name, one.max_version_level));
    (response.finalized_features_epoch, levels.collect::<Vec<_>>().join(" ").replace(".version", ""))
}

fn request(updates: &[(&str, i16, i8)]) -> UpdateFeaturesRequest {
    let update = |(name, level, upgrade_type): &(&str, i16, i8)| FeatureUpdateKey {
        feature: format!("{name}.version").into(),
        max_version_level: *level,
        upgrade_type: *upgrade_type,
        ..Default::default()
    };
    UpdateFeaturesRequest { feature_updates: updates.iter().map(update).collect(), ..Default::default() }
}

#[tokio::test]
async fn a_new_cluster_has_the_highest_levels_and_updates_are_atomic() {
    let node = Node::start().await;
    let mut client = node.client().await;
    let highest = (0, "group=1 share=1 streams=1 transaction=2 metadata=30".to_owned());
    assert_eq!(finalized(&mut client).await, highest);
    let lower = [("share", 0, DOWN), ("transaction", 1, DOWN)];
    let dry = UpdateFeaturesRequest { validate_only: true, ..request(&lower) };
    assert_eq!(call!(client, UpdateFeatures 1, dry).results.len(), 2);
    for bad in [("group", 0, UP), ("group", 2, UP), ("group", -1, DOWN), ("group", 1, 9), ("metadata", 1, UP)]
    {
        let refused = call!(client, UpdateFeatures 2, request(&[lower[0], bad]));
        assert_eq!(refused.error_code, ErrorCode::INVALID_UPDATE_VERSION, "{bad:?}");
    }
    assert_eq!(
        call!(client, UpdateFeatures 2, request(&[lower[0]; 2])).error_code,
        ErrorCode::INVALID_REQUEST
    );
    assert_eq!(call!(client, UpdateFeatures 2, request(&[("metadata", 30, UP)])).error_code, ErrorCode::NONE);
    assert_eq!(finalized(&mut client).await, highest);
    assert_eq!(call!(client, UpdateFeatures 2, request(&lower)).error_code, ErrorCode::NONE);
    let (epoch, levels) = finalized(&mut client).await;
    assert_eq!((epoch > 0, levels.as_str()), (true, "group=1 streams=1 transaction=1 metadata=30"));
    let wrong_way = call!(client, UpdateFeatures 2, request(&[("share", 1, DOWN)]));
    assert_eq!(wrong_way.error_code, ErrorCode::INVALID_UPDATE_VERSION);
    assert_eq!(call!(client, UpdateFeatures 0, request(&[("share", 1, UP)])).error_code, ErrorCode::NONE);
    let (next, levels) = finalized(&mut client).await;
    assert_eq!(
        (next > epoch, levels.as_str()),
        (true, "group=1 share=1 streams=1 transaction=1 metadata=30")
    );
}
