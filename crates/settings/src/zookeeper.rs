//! The settings of a ZooKeeper server: from the texts of zoo.cfg and of system properties to typed fields, read as ZooKeeper reads them.
//!
//! Invariant: any value that ZooKeeper accepts or corrects is also accepted or corrected here, with a warning. A value is
//! rejected only if it stops a ZooKeeper server, or if ignoring it would allow access that should be denied.
use std::collections::BTreeMap;

use super::def::{ConfigDef, ConfigType, Origin, Validator};
use super::error::ConfigError;
use super::fields::ServerSettings;
use super::layers::FromValue;
use super::registry::zookeeper_config;
use super::support::{ConfigWarning, refusal};
use super::value::{ConfigValue, parse_value};

/// The ZooKeeper settings from zoo.cfg and the command line.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ZooCfg {
    values: BTreeMap<&'static str, Option<ConfigValue>>,
}

impl ZooCfg {
    /// Applies a setting, if ZooKeeper has the key. The last value of a key wins. The warnings describe what has no effect.
    ///
    /// An empty value resets the key to its default.
    pub fn set(&mut self, key: &str, text: &str) -> Result<Vec<ConfigWarning>, ConfigError> {
        let Some(def) = zookeeper_config(key) else { return Ok(Vec::new()) };
        if text.trim().is_empty() {
            self.values.insert(def.name, None);
            return Ok(Vec::new());
        }
        if let Some(refused) = refusal(def, key, text) {
            return Err(refused);
        }
        // The value of an unused key is not validated.
        if !def.effect.acts() {
            return Ok(ConfigWarning::idle(def, key, text).into_iter().collect());
        }
        let (value, correction) = read(def, key, text)?;
        self.values.insert(def.name, value);
        Ok(correction.into_iter().collect())
    }

    /// Whether the key is set to a value.
    pub fn is_set(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(Option::is_some)
    }

    /// Whether the key was given with an empty value.
    pub fn is_emptied(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(Option::is_none)
    }

    /// All settings with their defaults filled in.
    pub fn settings(&self) -> ServerSettings {
        ServerSettings::read(self)
    }

    pub(super) fn get<T: FromValue>(&self, name: &str) -> T {
        let given = self.values.get(name).cloned().flatten();
        T::from_value(given.or_else(|| default_of(zookeeper_config(name)?)))
            .expect("the row of the key has the type of the field, and a default if the field needs one; a test reads all fields")
    }
}

fn default_of(def: &ConfigDef) -> Option<ConfigValue> {
    parse_value(def, def.default?).ok()
}

/// Reads a value as ZooKeeper does. `None` is the default.
fn read(
    def: &'static ConfigDef,
    key: &str,
    text: &str,
) -> Result<(Option<ConfigValue>, Option<ConfigWarning>), ConfigError> {
    let text = text.trim();
    let counts_as = |value: &str, allowed: &str| {
        Some(ConfigWarning::new(key, format!("{key}={text} is treated as {value}: {allowed}")))
    };
    let is_property = def.origin == Origin::ZooKeeperProperty;
    let decoded = if is_property { decoded(text) } else { None };
    match parse_value(def, decoded.as_deref().unwrap_or(text)) {
        Ok(ConfigValue::Int(number)) => match def.validator {
            Validator::RaisedTo(min) if number < min => {
                Ok((Some(ConfigValue::Int(min)), counts_as(&min.to_string(), "that is the minimum")))
            }
            _ => Ok((Some(ConfigValue::Int(number)), None)),
        },
        Ok(value) => Ok((Some(value), None)),
        // `Boolean.parseBoolean` takes everything but "true" for false.
        Err(_) if is_property && def.config_type == ConfigType::Boolean => {
            Ok((Some(ConfigValue::Boolean(false)), counts_as("false", "it is neither true nor false")))
        }
        Err(ConfigError::InvalidValue { allowed, .. }) if is_property => {
            Ok((None, counts_as(def.default.unwrap_or("no value"), &allowed)))
        }
        Err(ConfigError::InvalidValue { allowed, .. }) => Err(ConfigError::invalid(key, text, allowed)),
        Err(error) => Err(error),
    }
}

/// The decimal form of a number that begins with `0x` or `#`, as `Integer.getInteger` takes it.
fn decoded(text: &str) -> Option<String> {
    let digits = ["0x", "0X", "#"].iter().find_map(|prefix| text.strip_prefix(prefix))?;
    i64::from_str_radix(digits, 16).ok().map(|number| number.to_string())
}
