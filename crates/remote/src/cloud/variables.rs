//! The `AWS_*` variables for timeouts, and the warnings about variables that have no effect.
use crate::open::Environment;
use object_store::ClientConfigKey as Key;
use object_store::aws::AmazonS3ConfigKey as S3;
use settings::BrokerConfig;
use std::time::Duration;

const IDLE_TIMEOUT_KEY: &str = "remote.log.storage.idle.timeout.ms";
const IDLE_TIMEOUT: &str = "AWS_TIMEOUT";
const CONNECT_TIMEOUT: &str = "AWS_CONNECT_TIMEOUT";
/// The limits of `IDLE_TIMEOUT_KEY`, which also apply to the variables.
const TIMEOUT_MIN_MS: u64 = 100;
const TIMEOUT_MAX_MS: u64 = i32::MAX as u64;

/// The idle timeout of the variable, unless the setting overrides it.
pub(crate) fn idle_timeout(config: &BrokerConfig, environment: &Environment) -> Option<Duration> {
    parse_timeout(environment.get(IDLE_TIMEOUT).filter(|_| config.file_value(IDLE_TIMEOUT_KEY).is_none())?)
}

pub(super) fn connect_timeout(environment: &Environment) -> Option<Duration> {
    parse_timeout(environment.get(CONNECT_TIMEOUT)?)
}

/// One message for each variable that is meant for an S3 client and has no effect. None contains a value.
pub(crate) fn warnings(config: &BrokerConfig, environment: &Environment) -> Vec<String> {
    let reason = |name: &str, value: &str| match name {
        IDLE_TIMEOUT if config.file_value(IDLE_TIMEOUT_KEY).is_some() => {
            Some("remote.log.storage.idle.timeout.ms overrides it")
        }
        IDLE_TIMEOUT | CONNECT_TIMEOUT => {
            parse_timeout(value).is_none().then_some("its value is not a duration such as 90s or 5m")
        }
        "AWS_READ_TIMEOUT" => Some("set remote.log.storage.idle.timeout.ms instead"),
        "AWS_CA_BUNDLE" => Some("set remote.log.storage.ssl.truststore.location instead"),
        "AWS_USE_FIPS_ENDPOINT" => Some("set remote.log.storage.s3.endpoint instead"),
        "AWS_REQUEST_CHECKSUM_CALCULATION" => Some("set remote.log.storage.s3.checksum.algorithm instead"),
        "AWS_PROFILE" | "AWS_DEFAULT_PROFILE" | "AWS_CONFIG_FILE" | "AWS_SHARED_CREDENTIALS_FILE" => {
            Some("AWS configuration and credentials files are not read")
        }
        "AWS_MAX_ATTEMPTS" | "AWS_RETRY_MODE" => Some("retries are not configurable"),
        _ => is_unsupported_http_option(name).then_some("the HTTP client does not have this option"),
    };
    let warning = |(name, value): (&String, &String)| {
        Some(format!("the environment variable {name} has no effect: {}", reason(name, value)?))
    };
    environment.iter().filter(|(name, _)| name.starts_with("AWS_")).filter_map(warning).collect()
}

/// Whether a variable sets an option of the library's HTTP client that `transport` does not implement.
fn is_unsupported_http_option(name: &str) -> bool {
    let Ok(S3::Client(key)) = name.to_ascii_lowercase().parse() else { return false };
    !matches!(
        key,
        Key::AllowHttp
            | Key::AllowInvalidCertificates
            | Key::DefaultContentType
            | Key::ProxyCaCertificate
            | Key::ProxyExcludes
            | Key::ProxyUrl
            | Key::UserAgent
    )
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let ms = u64::try_from(settings::units::parse_duration(text)?).ok()?;
    Some(Duration::from_millis(ms.clamp(TIMEOUT_MIN_MS, TIMEOUT_MAX_MS)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_units_and_the_limits_of_the_setting() {
        for (text, ms) in [("300s", 300_000), ("1.5 min", 90_000), ("1h 30m", 5_400_000), ("5ms", 100)] {
            assert_eq!(parse_timeout(text), Some(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(parse_timeout("999999999d"), Some(Duration::from_millis(TIMEOUT_MAX_MS)));
        for text in ["", "300", "s", "-1s", "1..2s", "1m 30", "5 parsecs"] {
            assert_eq!(parse_timeout(text), None, "{text}");
        }
    }

    #[test]
    fn exactly_the_variables_without_effect_get_a_warning() {
        let warned = |settings: &[(&str, &str)], name: &str, value: &str| {
            let (config, _) = BrokerConfig::from_file(settings.iter().copied()).unwrap();
            let found = warnings(&config, &Environment::from([(name.to_owned(), value.to_owned())]));
            found.iter().any(|warning| warning.contains(name))
        };
        for name in
            ["AWS_READ_TIMEOUT", "AWS_HTTP2_ONLY", "AWS_POOL_IDLE_TIMEOUT", "AWS_PROFILE", "AWS_CA_BUNDLE"]
        {
            assert!(warned(&[], name, "5s"), "{name}");
        }
        for name in
            [IDLE_TIMEOUT, CONNECT_TIMEOUT, "AWS_REGION", "AWS_PROXY_URL", "AWS_EXECUTION_ENV", "TIMEOUT"]
        {
            assert!(!warned(&[], name, "5s"), "{name}");
        }
        assert!(
            warned(&[], IDLE_TIMEOUT, "soon") && warned(&[(IDLE_TIMEOUT_KEY, "500")], IDLE_TIMEOUT, "5s")
        );
    }
}
