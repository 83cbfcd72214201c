//! Builds the client for `remote.log.storage.url` from the settings and the `AWS_*` environment variables.
//!
//! Invariants: nothing here contacts the bucket. The instance metadata service is used only if a setting enables it.
use crate::backend::{Backend, describe};
use crate::store::Store;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use settings::BrokerConfig;
use std::sync::Arc;
use std::time::Duration;

/// The sets of options with which `object_store` does not fall back to the instance metadata service.
const CREDENTIAL_SOURCES: [&[Key]; 4] = [
    &[Key::AccessKeyId, Key::SecretAccessKey],
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
];
const SECRETS: [Key; 3] = [Key::SecretAccessKey, Key::Token, Key::AccessKeyId];

/// The configured bucket. Without a URL this starts no thread.
///
/// # Errors
/// What is wrong with the configuration.
pub fn open(config: &BrokerConfig) -> Result<Store, String> {
    let Some(url) = &config.remote.url else { return Ok(Store::new(None)) };
    let location = url.split_once("://").map_or("", |(_, location)| location);
    let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
    let prefix = Path::from_url_path(prefix).map_err(|error| format!("remote.log.storage.url: {error}"))?;
    let mut secrets = Vec::new();
    let store: Box<dyn ObjectStore> = if url.starts_with("file:") {
        Box::new(LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true))
    } else {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let builder = s3_builder(config, bucket, environment)?;
        secrets.extend(SECRETS.iter().filter_map(|key| builder.get_config_value(key)));
        Box::new(
            builder
                .build()
                .map_err(|error| format!("cannot create the S3 client: {}", describe(&error, &secrets)))?,
        )
    };
    let backend = Backend::start(Arc::new(PrefixStore::new(store, prefix)), secrets)
        .map_err(|error| format!("cannot start the threads for tiered storage: {error}"))?;
    Ok(Store::new(Some(Arc::new(backend))))
}

fn s3_builder(
    config: &BrokerConfig,
    bucket: &str,
    environment: impl Iterator<Item = (String, String)>,
) -> Result<AmazonS3Builder, String> {
    let key_id = config.file_value("remote.log.storage.s3.access.key.id");
    let mut builder = AmazonS3Builder::new();
    for (name, value) in
        environment.filter(|(name, value)| name.starts_with("AWS_") && !value.trim().is_empty())
    {
        if let Ok(key) = name.to_ascii_lowercase().parse()
            && !(key_id.is_some() && SECRETS.contains(&key))
        {
            builder = builder.with_config(key, value.trim());
        }
    }
    for (key, value) in [
        (Key::Bucket, Some(bucket)),
        (Key::AccessKeyId, key_id),
        (Key::SecretAccessKey, config.file_value("remote.log.storage.s3.secret.access.key")),
        (Key::Region, config.remote.s3_region.as_deref()),
        (Key::S3Endpoint, config.remote.s3_endpoint.as_deref()),
    ] {
        if let Some(value) = value {
            builder = builder.with_config(key, value.trim());
        }
    }
    let value = |key: &Key| builder.get_config_value(key);
    let has_credentials = CREDENTIAL_SOURCES.iter().any(|keys| keys.iter().all(|key| value(key).is_some()));
    if !has_credentials && !config.remote.s3_instance_credentials {
        return Err("remote.log.storage.url needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    remote.log.storage.s3.access.key.id and remote.log.storage.s3.secret.access.key, or use the \
                    instance's role with remote.log.storage.s3.instance.credentials.enable=true".to_owned());
    }
    // These become part of URLs and headers.
    for key in [Key::Bucket, Key::Region, Key::Endpoint, Key::S3Endpoint, Key::AccessKeyId, Key::Token] {
        if value(&key).is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(format!("the S3 option {} must be ASCII text without spaces", key.as_ref()));
        }
    }
    let endpoint = value(&Key::S3Endpoint).or(value(&Key::Endpoint)).unwrap_or_default();
    // Callers retry as well, and report each failure.
    let retry =
        RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(60), ..RetryConfig::default() };
    Ok(builder.with_allow_http(endpoint.starts_with("http://")).with_retry(retry))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn builder(settings: &[(&str, &str)], environment: &[(&str, &str)]) -> Result<AmazonS3Builder, String> {
        let settings = settings.iter().map(|(key, value)| (format!("remote.log.storage.s3.{key}"), *value));
        let (config, _) = BrokerConfig::from_file(settings).unwrap();
        s3_builder(
            &config,
            "bucket",
            environment.iter().map(|(name, value)| (name.to_string(), value.to_string())),
        )
    }

    #[test]
    fn incomplete_credentials_do_not_select_the_instance_metadata_service() {
        let empty = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
        for environment in
            [&[][..], &[("AWS_ROLE_ARN", "role")], &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "x")], &empty]
        {
            assert!(builder(&[], environment).unwrap_err().contains("needs credentials"), "{environment:?}");
        }
        assert!(builder(&[], &[("AWS_ROLE_ARN", "role"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "token")]).is_ok());
        assert!(builder(&[("instance.credentials.enable", "true")], &[]).is_ok());
    }

    #[test]
    fn keys_in_the_file_replace_all_credentials_of_the_environment() {
        let environment = [("AWS_ACCESS_KEY_ID", "other"), ("AWS_SESSION_TOKEN", "token")];
        let built =
            builder(&[("access.key.id", "id "), ("secret.access.key", "secret")], &environment).unwrap();
        assert_eq!(
            SECRETS.map(|key| built.get_config_value(&key)),
            [Some("secret".into()), None, Some("id".into())]
        );
    }
}
