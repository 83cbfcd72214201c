//! Access to the environment variables and files of a container.
use base::properties::{Properties, PropertiesError};
use std::collections::BTreeMap;
use std::path::Path;

/// The volume of the image.
pub(super) const VOLUME: &str = "/var/lib/kafka/data";

/// The variables of a container, and its files.
pub(super) struct Container<'a> {
    variables: BTreeMap<String, String>,
    /// The root of its file system.
    root: &'a Path,
}

impl<'a> Container<'a> {
    pub(super) fn new(variables: impl Iterator<Item = (String, String)>, root: &'a Path) -> Container<'a> {
        Container { variables: variables.filter(|(name, value)| !is_link(name, value)).collect(), root }
    }

    /// A variable that isn't empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The variables that start with `prefix`: the name, the name without the prefix, and the value.
    pub(super) fn all(&self, prefix: &str) -> impl Iterator<Item = (&str, &str, &str)> {
        self.variables
            .iter()
            .filter_map(move |(name, value)| Some((&**name, name.strip_prefix(prefix)?, value.trim())))
    }

    pub(super) fn path(&self, path: &str) -> String {
        self.root.join(path.trim_start_matches('/')).display().to_string()
    }

    pub(super) fn has(&self, path: &str) -> bool {
        Path::new(&self.path(path)).exists()
    }
}

/// Applies the escapes and line continuations of a properties file, into which the other images write their variables. A line break without
/// a backslash is kept, so that PEM text works.
pub(super) fn unescape(value: &str) -> Result<String, PropertiesError> {
    if !value.contains('\\') {
        return Ok(value.to_owned());
    }
    let mut text = "value=".to_owned();
    for (index, line) in value.lines().enumerate() {
        if index > 0 {
            let continues = text.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
            text.push_str(if continues { "\n" } else { r"\n" });
        }
        text.push_str(line);
    }
    Ok(Properties::parse(text.as_bytes())?.get("value").unwrap_or_default().to_owned())
}

/// Whether this is a service link, which Kubernetes sets in every pod if there is a service called kafka or zookeeper.
fn is_link(name: &str, value: &str) -> bool {
    let is_of_port = |(_, rest): (&str, &str)| rest.starts_with(|c: char| c.is_ascii_digit());
    value.starts_with("tcp://")
        || value.starts_with("udp://")
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.rsplit_once("_PORT_").is_some_and(is_of_port)
}
