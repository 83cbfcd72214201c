//! The rules that relate the keys of tiered storage to each other (KIP-405, KIP-950).
//!
//! Invariant: no error repeats a URL, because it could contain a secret.
use super::broker::BrokerConfig;
use super::error::ConfigError;
use super::layers::ConfigMap;
use super::support::ConfigWarning;
use super::topic::TopicConfig;

const URL: &str = "remote.log.storage.url";
const ENABLE: &str = "remote.log.storage.system.enable";

/// Treats empty bucket keys as unset, and lets the URL imply Kafka's switch, which tools read.
pub(super) fn normalize(mut file: ConfigMap) -> ConfigMap {
    file.retain(|key, value| !(key.starts_with("remote.log.storage.") && value.trim().is_empty()));
    if file.contains_key(URL) {
        file.entry(ENABLE.to_owned()).or_insert_with(|| "true".to_owned());
    }
    file
}

pub(super) fn check_broker(broker: &BrokerConfig) -> Result<(), ConfigError> {
    let remote = &broker.remote;
    require(
        broker.layers().get::<bool>(ENABLE) == remote.url.is_some(),
        "remote.log.storage.system.enable must be true exactly if remote.log.storage.url is set; set the URL or \
         remove the key. Java storage plug-ins cannot be loaded",
    )?;
    require(
        remote.url.as_deref().is_none_or(|url| is_plain_url(url, &["s3://", "gs://", "az://", "file:///"])),
        "remote.log.storage.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH, \
         without credentials or a query",
    )?;
    for (provider, endpoint) in
        [("s3", &remote.s3_endpoint), ("gcs", &remote.gcs_endpoint), ("azure", &remote.azure_endpoint)]
    {
        require(
            endpoint.as_deref().is_none_or(|url| is_plain_url(url, &["https://", "http://"])),
            &format!(
                "remote.log.storage.{provider}.endpoint must be an https:// or http:// URL without credentials or a query"
            ),
        )?;
    }
    Ok(())
}

fn is_plain_url(url: &str, schemes: &[&str]) -> bool {
    let rest = schemes.iter().find_map(|scheme| url.strip_prefix(scheme)).unwrap_or_default();
    !rest.is_empty() && !rest.starts_with('/') && !rest.contains(['@', '?', '#'])
}

pub(super) fn check_topic(broker: &BrokerConfig, topic: &TopicConfig) -> Result<(), ConfigError> {
    if !topic.remote_storage_enable {
        return Ok(());
    }
    require(
        broker.remote.url.is_some(),
        "remote.storage.enable needs remote.log.storage.url on every broker",
    )?;
    require(
        !topic.cleanup_policy.compact,
        "remote.storage.enable cannot be combined with cleanup.policy=compact",
    )?;
    for (unit, local, total) in [
        ("ms", topic.local_retention_ms, topic.retention_ms),
        ("bytes", topic.local_retention_bytes, topic.retention_bytes),
    ] {
        require(
            total < 0 || (0..=total).contains(&local),
            &format!(
                "local.retention.{unit} ({local}) must not be unlimited or exceed retention.{unit} ({total})"
            ),
        )?;
        require(
            !topic.remote_log_copy_disable || local == total,
            &format!(
                "with remote.log.copy.disable=true, local.retention.{unit} must be -2 or equal retention.{unit}"
            ),
        )?;
    }
    Ok(())
}

pub(super) fn check_topic_change(
    broker: &BrokerConfig,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), ConfigError> {
    let [before, after] = [before, after].map(|overrides| TopicConfig::effective(broker, overrides).0);
    require(
        !before.remote_storage_enable || after.remote_storage_enable || after.remote_log_delete_on_disable,
        "disabling remote.storage.enable deletes the records in the bucket: confirm it with \
         remote.log.delete.on.disable=true, or only stop uploads with remote.log.copy.disable=true",
    )
}

/// The warning about `local.retention.*` on a topic that is not tiered.
pub(super) fn ineffective_without_tiering(key: &str, overrides: &ConfigMap) -> Option<ConfigWarning> {
    let is_tiered =
        overrides.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    (key.starts_with("local.retention.") && !is_tiered).then(|| {
        ConfigWarning::new(
            key,
            format!("{key} has no effect: the topic does not have remote.storage.enable=true"),
        )
    })
}

fn require(holds: bool, message: &str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError::Conflict(message.to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_url_is_rejected_without_being_repeated() {
        for url in [
            "s3://key:hunter2@bucket/a",
            "s3://bucket?secret=hunter2",
            "ftp://hunter2",
            "file://hunter2",
            "s3:///hunter2",
        ] {
            let message = BrokerConfig::from_file([(URL, url)]).unwrap_err()[0].to_string();
            assert!(message.contains(URL) && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn the_url_implies_the_switch_and_the_switch_needs_the_url() {
        let (config, warnings) = BrokerConfig::from_file([(URL, "s3://bucket")]).unwrap();
        assert!(config.layers().get::<bool>(ENABLE) && warnings.is_empty());
        assert!(BrokerConfig::from_file([(ENABLE, "true"), (URL, " ")]).is_err());
        assert!(BrokerConfig::from_file([(ENABLE, "false"), (URL, "s3://bucket")]).is_err());
    }
}
