//! Opens the bucket of `remote.log.storage.url`.
//!
//! Nothing here contacts the bucket.
use crate::backup::BackupKeys;
use crate::bucket::Bucket;
use crate::cloud::{Cloud, variables};
use crate::directory::Directory;
use crate::runner::{Reporter, Runner};
use crate::store::Store;
use object_store::path::Path;
use settings::BrokerConfig;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The environment variables that are not blank.
pub(crate) type Environment = BTreeMap<String, String>;

/// The bucket of a node. Without a URL this starts no thread.
pub fn open(config: &BrokerConfig) -> Result<Store, String> {
    open_in(config, &process_environment(), None)
}

/// The bucket for a restore, which retries temporary failures for minutes and reports them and its progress.
pub fn open_for_restore(config: &BrokerConfig, reporter: Reporter) -> Result<Store, String> {
    open_in(config, &process_environment(), Some(reporter))
}

fn process_environment() -> Environment {
    environment(
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())),
    )
}

pub(crate) fn environment(variables: impl Iterator<Item = (String, String)>) -> Environment {
    variables
        .map(|(name, value)| (name, value.trim().to_owned()))
        .filter(|(_, value)| !value.is_empty())
        .collect()
}

pub(crate) fn open_in(
    config: &BrokerConfig,
    environment: &Environment,
    reporter: Option<Reporter>,
) -> Result<Store, String> {
    let Some(url) = &config.remote.url else { return Ok(Store::new(None)) };
    let (scheme, location) = url.split_once("://").unwrap_or_default();
    let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
    let prefix = Path::from_url_path(prefix).map_err(|error| format!("remote.log.storage.url: {error}"))?;
    // An empty value is an error, so that an unset variable in a template does not turn encryption off.
    let key_file = config.file_value("remote.backup.encryption.key.file");
    let keys = key_file.map(|path| BackupKeys::read(path, reporter.is_some())).transpose()?;
    let mut idle_timeout = Duration::from_millis(config.remote.idle_timeout_ms.unsigned_abs().into());
    if scheme == "s3" {
        idle_timeout = variables::idle_timeout(config, environment).unwrap_or(idle_timeout);
        for warning in variables::warnings(config, environment) {
            tracing::warn!("{warning}");
        }
    }
    let runner = Runner::start(idle_timeout)
        .map_err(|error| format!("cannot start the threads for tiered storage: {error}"))?;
    if let Some(reporter) = &reporter {
        runner.report_to(reporter.clone());
    }
    let bucket: Arc<dyn Bucket> = match scheme {
        "file" => Arc::new(Directory::new(format!("/{prefix}").into(), runner)),
        _ => Arc::new(Cloud::new((scheme, bucket, prefix), config, environment, runner, reporter)?),
    };
    Ok(Store::new(Some(bucket)).with_backup_keys(keys))
}
