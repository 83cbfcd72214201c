//! Builds the client of each provider from the settings and the environment.
//!
//! Invariants: nothing here contacts a server. An instance metadata service is used only if a setting enables it.
//! Credentials in the settings replace all credentials in the environment.
use super::Api;
use super::bandwidth::Bandwidth;
use super::errors::describe;
use super::transport::{Connector, is_true};
use super::variables;
use crate::open::Environment;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientConfigKey, gcp::GoogleConfigKey as Gcs};
use reqwest::Url;
use settings::BrokerConfig;
use std::sync::Arc;

/// The library's retries, within about a second. `retry` makes the later ones.
const IMMEDIATE_RETRIES: usize = 3;

/// The sets of options with which the library does not fall back to the instance metadata service.
const S3_CREDENTIALS: [&[S3]; 4] = [
    &[S3::AccessKeyId, S3::SecretAccessKey],
    &[S3::WebIdentityTokenFile, S3::RoleArn],
    &[S3::ContainerCredentialsRelativeUri],
    &[S3::ContainerCredentialsFullUri, S3::ContainerAuthorizationTokenFile],
];
const S3_SECRETS: [S3; 3] = [S3::SecretAccessKey, S3::Token, S3::AccessKeyId];

/// The same for Azure.
const AZURE_CREDENTIALS: [&[Azure]; 4] = [
    &[Azure::AccessKey],
    &[Azure::SasKey],
    &[Azure::ClientId, Azure::AuthorityId, Azure::FederatedTokenFile],
    &[Azure::ClientId, Azure::AuthorityId, Azure::ClientSecret],
];
const AZURE_SECRETS: [Azure; 3] = [Azure::AccessKey, Azure::SasKey, Azure::ClientSecret];
const AZURE_CREDENTIAL_VARIABLES: [(Azure, &str); 7] = [
    (Azure::AccessKey, "AZURE_STORAGE_ACCOUNT_KEY"),
    (Azure::SasKey, "AZURE_STORAGE_SAS_TOKEN"),
    (Azure::ClientId, "AZURE_CLIENT_ID"),
    (Azure::AuthorityId, "AZURE_TENANT_ID"),
    (Azure::ClientSecret, "AZURE_CLIENT_SECRET"),
    (Azure::FederatedTokenFile, "AZURE_FEDERATED_TOKEN_FILE"),
    (Azure::AuthorityHost, "AZURE_AUTHORITY_HOST"),
];

/// The clients of one bucket.
pub(super) struct Clients {
    pub(super) api: Arc<dyn Api>,
    /// For S3, a client whose requests have no `x-amz-checksum-*` header.
    pub(super) without_checksums: Option<Arc<dyn Api>>,
    /// The secrets to remove from their errors.
    pub(super) secrets: Vec<String>,
}

pub(super) fn build(
    scheme: &str,
    bucket: &str,
    config: &BrokerConfig,
    environment: &Environment,
    bandwidth: &Arc<Bandwidth>,
) -> Result<Clients, String> {
    fn shared(api: impl Api) -> Arc<dyn Api> {
        Arc::new(api)
    }
    require_ascii("the bucket's name", Some(bucket))?;
    let connector = Connector::new(config, environment, bandwidth.clone())?;
    // A request that has timed out is not retried here, so that it waits for the link's capacity again.
    let retry = RetryConfig {
        max_retries: IMMEDIATE_RETRIES,
        retry_timeout: bandwidth.timeout,
        ..RetryConfig::default()
    };
    let mut without_checksums = None;
    let (secrets, built): (Vec<String>, _) = match scheme {
        "gs" => {
            let builder = gcs(config, bucket, environment)?;
            (Vec::new(), builder.with_retry(retry).with_http_connector(connector).build().map(shared))
        }
        "az" => {
            let builder = azure(config, bucket, environment)?;
            let secrets = AZURE_SECRETS.iter().filter_map(|key| builder.get_config_value(key)).collect();
            (secrets, builder.with_retry(retry).with_http_connector(connector).build().map(shared))
        }
        _ => {
            let builder = s3(config, bucket, environment)?;
            let secrets = S3_SECRETS.iter().filter_map(|key| builder.get_config_value(key)).collect();
            let connector = connector.with_connect_timeout(variables::connect_timeout(environment));
            let builder = builder.with_retry(retry).with_http_connector(connector);
            let checksum =
                configured_checksum(config, environment).unwrap_or(&config.remote.s3_checksum).trim();
            let preferred = match checksum.eq_ignore_ascii_case("none") {
                true => builder.clone(),
                false => builder.clone().with_config(S3::Checksum, checksum),
            };
            let built = preferred.build().and_then(|api| {
                // The library adds a checksum to every DeleteObjects request.
                let builder =
                    builder.with_credentials(api.credentials().clone()).with_disable_bulk_delete(true);
                without_checksums = Some(shared(builder.build()?));
                Ok(shared(api))
            });
            (secrets, built)
        }
    };
    match built {
        Ok(api) => Ok(Clients { api, without_checksums, secrets }),
        Err(error) => {
            let reason = describe(&error, &secrets);
            let reason = unsupported_google_credentials(&reason).unwrap_or(reason);
            Err(format!("cannot create the client for the bucket: {reason}"))
        }
    }
}

/// The S3 checksum algorithm, unless it is the default.
pub(super) fn configured_checksum<'a>(
    config: &'a BrokerConfig,
    environment: &'a Environment,
) -> Option<&'a str> {
    let variable = environment.get("AWS_CHECKSUM_ALGORITHM").map(String::as_str);
    config.file_value("remote.log.storage.s3.checksum.algorithm").or(variable)
}

/// Explains the library's error for a Google credentials file whose `type` it does not know.
fn unsupported_google_credentials(reason: &str) -> Option<String> {
    let (kind, _) = reason.split_once("unknown variant `")?.1.split_once('`')?;
    let feature = if kind.starts_with("external_account") { " (identity federation)" } else { "" };
    Some(format!(
        "Google credentials files of the type {kind}{feature} are not supported. Set \
         remote.log.storage.gcs.credentials.file to the key file of a service account. On Compute Engine and GKE, you can \
         instead use no file and set remote.log.storage.gcs.instance.credentials.enable=true"
    ))
}

/// For values that become part of URLs and headers.
fn require_ascii(name: &str, value: Option<&str>) -> Result<(), String> {
    match value.is_none_or(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
        true => Ok(()),
        false => Err(format!("{name} must be ASCII text without spaces")),
    }
}

fn s3(config: &BrokerConfig, bucket: &str, environment: &Environment) -> Result<AmazonS3Builder, String> {
    let setting = |name: &str| config.file_value(&format!("remote.log.storage.s3.{name}")).map(str::trim);
    let mut builder = AmazonS3Builder::new();
    for (name, value) in environment.iter().filter(|(name, _)| name.starts_with("AWS_")) {
        if let Ok(key) = name.to_ascii_lowercase().parse()
            && !(setting("access.key.id").is_some() && S3_SECRETS.contains(&key))
            && key != S3::Checksum
        {
            builder = builder.with_config(key, value);
        }
    }
    for (key, value) in [
        (S3::Bucket, Some(bucket)),
        (S3::AccessKeyId, setting("access.key.id")),
        (S3::SecretAccessKey, setting("secret.access.key")),
        (S3::Region, config.remote.s3_region.as_deref().map(str::trim)),
        (S3::S3Endpoint, config.remote.s3_endpoint.as_deref().map(str::trim)),
    ] {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    let value = |key: &S3| builder.get_config_value(key);
    let has_credentials = S3_CREDENTIALS.iter().any(|keys| keys.iter().all(|key| value(key).is_some()));
    if !has_credentials && !config.remote.s3_instance_credentials {
        return Err("remote.log.storage.url needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    remote.log.storage.s3.access.key.id and remote.log.storage.s3.secret.access.key, or use the \
                    instance's role with remote.log.storage.s3.instance.credentials.enable=true".to_owned());
    }
    for key in [S3::Region, S3::Endpoint, S3::S3Endpoint, S3::AccessKeyId, S3::Token] {
        require_ascii(&format!("the S3 option {}", key.as_ref()), value(&key).as_deref())?;
    }
    let is_virtual_hosted = match setting("path.style.access.enable") {
        Some(_) => !config.remote.s3_path_style,
        None => is_true(value(&S3::VirtualHostedStyleRequest)),
    };
    let endpoint = value(&S3::S3Endpoint).or(value(&S3::Endpoint));
    if let Some(endpoint) = endpoint.as_deref().filter(|_| is_virtual_hosted) {
        builder = builder.with_config(S3::S3Endpoint, virtual_host(endpoint, bucket)?);
    }
    Ok(builder
        .with_virtual_hosted_style_request(is_virtual_hosted)
        .with_allow_http(is_http(endpoint.as_deref())))
}

fn is_http(endpoint: Option<&str>) -> bool {
    endpoint.is_some_and(|url| url.starts_with("http://"))
}

/// The endpoint with the bucket's name, which the library adds only to the endpoints of AWS.
fn virtual_host(endpoint: &str, bucket: &str) -> Result<String, String> {
    let endpoint = endpoint.trim_end_matches('/');
    let url = Url::parse(endpoint).map_err(|error| format!("the S3 endpoint is invalid: {error}"))?;
    let starts_with_bucket =
        |host: &str| host.strip_prefix(bucket).is_some_and(|it| it.is_empty() || it.starts_with('.'));
    match url.domain() {
        host if host.is_some_and(starts_with_bucket) || url.path().ends_with(&format!("/{bucket}")) => Ok(endpoint.to_owned()),
        Some(_) => Ok(endpoint.replacen("://", &format!("://{bucket}."), 1)),
        None => Err("virtual-hosted addressing needs an S3 endpoint with a host name instead of an IP address; or set \
                     remote.log.storage.s3.path.style.access.enable=true".to_owned()),
    }
}

fn gcs(
    config: &BrokerConfig,
    bucket: &str,
    environment: &Environment,
) -> Result<GoogleCloudStorageBuilder, String> {
    let endpoint = config.remote.gcs_endpoint.as_deref();
    require_ascii("remote.log.storage.gcs.endpoint", endpoint)?;
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        // Bulk deletion is part of another API than all other requests, which an endpoint may lack.
        .with_disable_bulk_delete(true)
        .with_config(Gcs::Client(ClientConfigKey::AllowHttp), is_http(endpoint).to_string());
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint.trim_end_matches('/'));
    }
    match config.remote.gcs_credentials_file.as_ref().or(environment.get("GOOGLE_APPLICATION_CREDENTIALS")) {
        Some(path) => Ok(builder.with_application_credentials(path)),
        None if config.remote.gcs_instance_credentials => Ok(builder),
        None => {
            Err("remote.log.storage.url needs credentials: set remote.log.storage.gcs.credentials.file or \
                     GOOGLE_APPLICATION_CREDENTIALS, or use the instance's service account with \
                     remote.log.storage.gcs.instance.credentials.enable=true"
                .to_owned())
        }
    }
}

fn azure(
    config: &BrokerConfig,
    container: &str,
    environment: &Environment,
) -> Result<MicrosoftAzureBuilder, String> {
    let setting = |name: &str| config.file_value(&format!("remote.log.storage.azure.{name}")).map(str::trim);
    let variable = |name: &str| environment.get(name).map(String::as_str);
    let account = setting("account.name").or(variable("AZURE_STORAGE_ACCOUNT_NAME")).ok_or(
        "remote.log.storage.url needs the storage account: set remote.log.storage.azure.account.name or \
         AZURE_STORAGE_ACCOUNT_NAME",
    )?;
    let endpoint = setting("endpoint").or(variable("AZURE_STORAGE_ENDPOINT"));
    require_ascii("the name of the storage account", Some(account))?;
    require_ascii("the Azure endpoint", endpoint)?;
    let mut options = vec![(Azure::AccessKey, setting("account.key")), (Azure::SasKey, setting("sas.token"))];
    if options.iter().all(|(_, value)| value.is_none()) {
        options.extend(AZURE_CREDENTIAL_VARIABLES.map(|(key, name)| (key, variable(name))));
    }
    options.push((Azure::Endpoint, endpoint.map(|url| url.trim_end_matches('/'))));
    let mut builder = MicrosoftAzureBuilder::new().with_account(account).with_container_name(container);
    for (key, value) in options {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    let has_credentials =
        AZURE_CREDENTIALS.iter().any(|keys| keys.iter().all(|key| builder.get_config_value(key).is_some()));
    if !has_credentials && !config.remote.azure_instance_credentials {
        return Err("remote.log.storage.url needs credentials: set remote.log.storage.azure.account.key, \
                    remote.log.storage.azure.sas.token or the variables of a workload identity, or use the managed \
                    identity with remote.log.storage.azure.instance.credentials.enable=true".to_owned());
    }
    Ok(builder.with_allow_http(is_http(endpoint)))
}

/// These tests create no client, so nothing can contact a server.
#[cfg(test)]
mod tests {
    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn builder<T>(
        provider: fn(&BrokerConfig, &str, &Environment) -> Result<T, String>,
        settings: Pairs<'_>,
        variables: Pairs<'_>,
    ) -> Result<T, String> {
        let endpoints =
            ["s3.endpoint", "gcs.endpoint", "azure.endpoint"].map(|key| (key, "http://localhost:1"));
        let settings = endpoints
            .iter()
            .chain(settings)
            .map(|(key, value)| (format!("remote.log.storage.{key}"), *value));
        let (config, _) = BrokerConfig::from_file(settings).unwrap();
        let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        provider(&config, "bucket", &crate::open::environment(variables))
    }

    #[test]
    fn incomplete_credentials_do_not_select_the_instance_metadata_service() {
        let empty = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
        for variables in
            [&[][..], &[("AWS_ROLE_ARN", "role")], &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "x")], &empty]
        {
            assert!(builder(s3, &[], variables).unwrap_err().contains("needs credentials"), "{variables:?}");
        }
        assert!(
            builder(s3, &[], &[("AWS_ROLE_ARN", "role"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "token")]).is_ok()
        );
        assert!(builder(s3, &[("s3.instance.credentials.enable", "true")], &[]).is_ok());

        assert!(
            builder(gcs, &[], &[("GOOGLE_APPLICATION_CREDENTIALS", " ")])
                .unwrap_err()
                .contains("needs credentials")
        );
        assert!(builder(gcs, &[], &[("GOOGLE_APPLICATION_CREDENTIALS", "key.json")]).is_ok());
        assert!(builder(gcs, &[("gcs.instance.credentials.enable", "true")], &[]).is_ok());

        let account = [("azure.account.name", "account"), ("azure.instance.credentials.enable", "true")];
        let identity =
            [("AZURE_CLIENT_ID", "id"), ("AZURE_TENANT_ID", "id"), ("AZURE_FEDERATED_TOKEN_FILE", "token")];
        for variables in [&[][..], &identity[..2], &identity[1..]] {
            assert!(builder(azure, &account[..1], variables).unwrap_err().contains("needs credentials"));
        }
        assert!(builder(azure, &account[..1], &identity).is_ok() && builder(azure, &account, &[]).is_ok());
        assert!(builder(azure, &[], &identity).unwrap_err().contains("needs the storage account"));
    }

    #[test]
    fn keys_in_the_file_replace_all_credentials_of_the_environment() {
        let variables = [("AWS_ACCESS_KEY_ID", "other"), ("AWS_SESSION_TOKEN", "token")];
        let built =
            builder(s3, &[("s3.access.key.id", "id "), ("s3.secret.access.key", "secret")], &variables)
                .unwrap();
        assert_eq!(
            S3_SECRETS.map(|key| built.get_config_value(&key)),
            [Some("secret".into()), None, Some("id".into())]
        );
        let settings = [("azure.account.name", "account"), ("azure.sas.token", "sig=x")];
        let built = builder(azure, &settings, &[("AZURE_STORAGE_ACCOUNT_KEY", "key")]).unwrap();
        assert_eq!(AZURE_SECRETS.map(|key| built.get_config_value(&key)), [None, Some("sig=x".into()), None]);
    }

    #[test]
    fn a_virtual_host_has_the_name_of_the_bucket_once() {
        for endpoint in ["https://s3.example.com:9000/", "https://logs.s3.example.com:9000"] {
            assert_eq!(virtual_host(endpoint, "logs").unwrap(), "https://logs.s3.example.com:9000");
        }
        assert_eq!(
            virtual_host("https://logsearch.example", "logs").unwrap(),
            "https://logs.logsearch.example"
        );
        assert_eq!(virtual_host("http://127.0.0.1/logs", "logs").unwrap(), "http://127.0.0.1/logs");
        assert!(virtual_host("http://127.0.0.1", "logs").unwrap_err().contains("IP address"));
    }
}
