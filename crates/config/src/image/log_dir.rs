//! Chooses the log directory of a container whose configuration names none.
//!
//! Invariant: no data in a default directory of this image or of a replaced one is ignored.
use super::container::{BITNAMI_VOLUME, Container, VOLUME};
use crate::sources::ConfigSources;
use base::properties::{FILE_BYTES_MAX, Properties};
use base::{Disk as _, SystemDisk};

/// The default directories of apache/kafka, with and without variables. They exist only if they are mounted.
const APACHE_DIRS: [&str; 2] = ["/tmp/kafka-logs", "/tmp/kraft-combined-logs"];
const BITNAMI_DIR: &str = "/bitnami/kafka/data";
const KEYS: [&str; 2] = ["log.dirs", "log.dir"];

/// The default directories that Kafka or a node has used.
pub(super) fn used(container: &Container<'_>) -> Vec<String> {
    let dirs = APACHE_DIRS.into_iter().chain([BITNAMI_DIR, VOLUME]);
    dirs.filter(|dir| container.has(&format!("{dir}/meta.properties")))
        .map(|dir| container.path(dir))
        .collect()
}

/// The directory to use if none has data. A mounted one comes first, because the image's volume may be anonymous.
pub(super) fn for_new_node(container: &Container<'_>) -> String {
    let other = if container.has(BITNAMI_VOLUME) { BITNAMI_DIR } else { VOLUME };
    container.path(APACHE_DIRS.into_iter().find(|dir| container.has(dir)).unwrap_or(other))
}

/// Fails if several default directories have data and the configuration does not choose.
pub(super) fn check(used: &[String], given: &ConfigSources) -> Result<(), String> {
    // An unreadable file is reported when the configuration is loaded.
    let mut files = given
        .files
        .iter()
        .filter_map(|path| Properties::parse(&SystemDisk.read_file(path, FILE_BYTES_MAX).ok()?).ok());
    let mut keys = given.variables.iter().map(|it| &it.key).chain(given.overrides.iter().map(|(key, _)| key));
    if used.len() < 2
        || keys.any(|key| KEYS.contains(&key.as_str()))
        || files.any(|file| KEYS.iter().any(|key| file.get(key).is_some()))
    {
        return Ok(());
    }
    Err(format!("{} each contain data; set KAFKA_LOG_DIRS to the one to use", used.join(" and ")))
}
