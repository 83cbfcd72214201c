//! Access to the environment variables and files of a container.
use crate::accounts::Account;
use base::properties::{FILE_BYTES_MAX, Properties, PropertiesError, text_of};
use base::{Disk as _, SystemDisk};
use std::collections::BTreeMap;
use std::path::Path;

/// The volume of the image.
pub(super) const VOLUME: &str = "/var/lib/kafka/data";
/// The directory at or below which the volumes of Bitnami's images are mounted. It exists only then.
pub(super) const BITNAMI_VOLUME: &str = "/bitnami";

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

    /// Whether a variable is `yes`, `true` or `1`.
    pub(super) fn is_on(&self, name: &str) -> bool {
        self.get(name).is_some_and(is_yes)
    }

    /// The content of the file that the variable `{name}_FILE` names, or else the variable `name`.
    pub(super) fn secret(&self, name: &str) -> Result<Option<String>, String> {
        match self.get(&format!("{name}_FILE")) {
            Some(file) => self.text(file).map(Some).map_err(|error| format!("{name}_FILE: {error}")),
            None => Ok(self.get(name).map(str::to_owned)),
        }
    }

    /// The account in two variables; none if there is no user.
    pub(super) fn account(&self, user: &str, password: &str) -> Result<Option<Account>, String> {
        let Some(name) = self.secret(user)? else { return Ok(None) };
        let password = self.secret(password)?.ok_or_else(|| format!("{user} requires {password}"))?;
        Ok(Some(Account::new(&name, &password)))
    }

    /// The accounts in two variables that are lists; none if both are missing.
    pub(super) fn accounts(&self, users: &str, passwords: &str) -> Result<Option<Vec<Account>>, String> {
        let (names, secrets) = (self.secret(users)?, self.secret(passwords)?);
        let (names, secrets) = (names.unwrap_or_default(), secrets.unwrap_or_default());
        if items(&names).count() != items(&secrets).count() {
            return Err(format!("{users} and {passwords} must have the same number of entries"));
        }
        let pairs = items(&names).zip(items(&secrets));
        let accounts: Vec<_> = pairs.map(|(name, password)| Account::new(name, password)).collect();
        Ok(Some(accounts).filter(|accounts| !accounts.is_empty()))
    }

    /// The content of a file, without its final line break.
    pub(super) fn text(&self, path: &str) -> Result<String, String> {
        let path = self.path(path);
        let text = SystemDisk.read_file(Path::new(&path), FILE_BYTES_MAX).and_then(|it| Ok(text_of(&it)?));
        let text = text.map_err(|error| format!("{path} cannot be read: {error}"))?;
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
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

/// Whether a value switches something on in Bitnami's images.
pub(super) fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// The entries of a list that commas, semicolons or spaces separate.
pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|item| !item.is_empty())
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
