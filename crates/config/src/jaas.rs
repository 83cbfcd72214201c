//! Where the JAAS file is, and the Java system properties that its values may refer to as `${name}`.
use super::diagnostic::Entry;
use super::loading::Loading;
use base::Disk;
use base::properties::{FILE_BYTES_MAX, text_of};
use security::Secret;
use security::jaas::JaasFile;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The key that names the JAAS file.
pub(super) const JAAS_KEY: &str = "java.security.auth.login.config";

/// The JAAS file. Errors surface only when a section is needed.
#[derive(Clone, Debug)]
pub(crate) struct JaasSource {
    pub(super) path: PathBuf,
    text: Result<Secret, String>,
    properties: BTreeMap<String, Secret>,
}

impl JaasSource {
    /// Parses the sections that `is_needed` selects.
    pub(super) fn sections(&self, is_needed: &dyn Fn(&str) -> bool) -> Result<JaasFile, String> {
        let shown = self.path.display();
        let text = self
            .text
            .as_ref()
            .map_err(|error| format!("the JAAS file {shown} ({JAAS_KEY}) cannot be read: {error}"))?;
        let property = |name: &str| {
            self.properties.get(name).map(|value| value.expose().to_owned()).or_else(|| built_in(name))
        };
        JaasFile::parse_sections(text.expose(), is_needed, &property)
            .map_err(|error| format!("{shown}: {error}"))
    }
}

/// The properties that a JVM sets by itself and that paths of keytabs use.
fn built_in(name: &str) -> Option<String> {
    match name {
        "user.home" => Some(std::env::home_dir()?.display().to_string()),
        "user.dir" => Some(std::env::current_dir().ok()?.display().to_string()),
        "user.name" => std::env::var("USER").ok(),
        "file.separator" => Some("/".to_owned()),
        _ => None,
    }
}

impl Loading {
    /// Reads the JAAS file. Keys that exist only for it are removed from the entries, so that they are neither shown nor reported as unknown.
    pub(super) fn take_jaas(&mut self, disk: &dyn Disk, is_known: fn(&str) -> bool) -> Option<JaasSource> {
        if let Some(text) = self.jaas.take() {
            let path = PathBuf::from("the accounts in the container's variables");
            return Some(JaasSource { path, text: Ok(text), properties: BTreeMap::new() });
        }
        let entry =
            self.entries.iter().rfind(|entry| entry.key.trim_start_matches("zookeeper.") == JAAS_KEY)?;
        // Java also accepts a file URL, and a leading `=` that excludes other JAAS files.
        let location = entry.value.trim().trim_start_matches('=');
        let path =
            Path::new(Some(location.trim_start_matches("file:")).filter(|path| !path.is_empty())?).to_owned();
        let text = disk.read_file(&path, FILE_BYTES_MAX).and_then(|content| Ok(text_of(&content)?));
        let is_referenced =
            |name: &String| text.as_ref().is_ok_and(|text| text.contains(&format!("${{{name}}}")));
        let mut properties = std::mem::take(&mut self.java_properties);
        self.entries.retain(|Entry { key, value, .. }| {
            // ZooKeeper turns each unknown key of zoo.cfg into a property with its prefix.
            let names: Vec<String> =
                [key.clone(), format!("zookeeper.{key}")].into_iter().filter(is_referenced).collect();
            properties.extend(names.iter().map(|name| (name.clone(), value.as_str().into())));
            names.is_empty() || is_known(key)
        });
        let text = text.map(|text| text.as_str().into()).map_err(|error| error.to_string());
        Some(JaasSource { path, text, properties })
    }
}
