//! Values: from text to a typed value, checked against the row of its key, and back to Kafka's text form.
use std::fmt;

use super::def::{ConfigDef, ConfigType, ListRule, Validator};
use super::error::ConfigError;
use super::listener::{parse_host_port, parse_quorum_voter};
use super::quantity::Quantity;

/// A value of the type that its key's row names.
#[derive(Clone, PartialEq)]
pub enum ConfigValue {
    /// `true` or `false`.
    Boolean(bool),
    /// Text.
    String(String),
    /// A 32-bit integer.
    Int(i32),
    /// A 16-bit integer.
    Short(i16),
    /// A 64-bit integer.
    Long(i64),
    /// A 64-bit floating point number, always finite.
    Double(f64),
    /// Texts.
    List(Vec<String>),
    /// The name of a Java class.
    Class(String),
    /// Text that `Display` and `Debug` do not show.
    Password(String),
}

/// The placeholder for a password.
const HIDDEN: &str = "[hidden]";

impl fmt::Display for ConfigValue {
    /// Writes the value as `ConfigDef.convertToString` does; a password as `[hidden]`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigValue::Boolean(value) => write!(f, "{value}"),
            ConfigValue::String(value) | ConfigValue::Class(value) => f.write_str(value),
            ConfigValue::Int(value) => write!(f, "{value}"),
            ConfigValue::Short(value) => write!(f, "{value}"),
            ConfigValue::Long(value) => write!(f, "{value}"),
            ConfigValue::Double(value) => f.write_str(&java_double(*value)),
            ConfigValue::List(values) => f.write_str(&values.join(",")),
            ConfigValue::Password(_) => f.write_str(HIDDEN),
        }
    }
}

impl fmt::Debug for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Writes a number as Java's `Double.toString`: plain from 0.001 to 10,000,000, else with `E` and an exponent, always
/// with a digit after the point.
fn java_double(value: f64) -> String {
    let magnitude = value.abs();
    if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        return format!("{value:?}");
    }
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    format!("{digits}{point}E{exponent}")
}

/// Reads `text` as a value of the key `def`.
///
/// White space around the value and around the elements of a list does not count. The error names the key, the value
/// and what is allowed, in the words of Kafka's ConfigException.
pub fn parse_value(def: &ConfigDef, text: &str) -> Result<ConfigValue, ConfigError> {
    let trimmed = text.trim_matches(|c| c <= ' ');
    let not_a_number = || ConfigError::invalid(def.name, text, expected_number(def, trimmed));
    let value = match def.config_type {
        ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => ConfigValue::Boolean(true),
        ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => ConfigValue::Boolean(false),
        ConfigType::Boolean => {
            return Err(ConfigError::invalid(def.name, text, "Expected value to be either true or false"));
        }
        ConfigType::String => ConfigValue::String(trimmed.to_owned()),
        ConfigType::Class => ConfigValue::Class(trimmed.to_owned()),
        ConfigType::Password => ConfigValue::Password(trimmed.to_owned()),
        ConfigType::Int => ConfigValue::Int(trimmed.parse().map_err(|_| not_a_number())?),
        ConfigType::Short => ConfigValue::Short(trimmed.parse().map_err(|_| not_a_number())?),
        ConfigType::Long => ConfigValue::Long(trimmed.parse().map_err(|_| not_a_number())?),
        ConfigType::Double => ConfigValue::Double(parse_finite(trimmed).ok_or_else(not_a_number)?),
        ConfigType::List => ConfigValue::List(list_elements(trimmed, def.validator)),
    };
    validate(def, &value)?;
    Ok(value)
}

/// Kafka's message. If the text looks like a number with a unit or a fraction, it also names the expected form.
fn expected_number(def: &ConfigDef, text: &str) -> String {
    let message = format!("Not a number of type {}", def.config_type.name());
    let has_suffix =
        text.starts_with(|c: char| c.is_ascii_digit()) && text.contains(|c: char| !c.is_ascii_digit());
    match Quantity::of(def.name) {
        _ if !has_suffix => message,
        Some(quantity) => format!("{message}; expected a whole number of {}", quantity.unit()),
        None => format!("{message}; expected a number without a unit"),
    }
}

fn parse_finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// The elements of a list's text. Lists with a rule of their own drop duplicates and keep the first.
fn list_elements(trimmed: &str, validator: Validator) -> Vec<String> {
    if trimmed.is_empty() {
        return Vec::new();
    }
    let elements = trimmed.split(',').map(|element| element.trim_ascii().to_owned());
    if !matches!(validator, Validator::ListOf(_)) {
        return elements.collect();
    }
    let mut seen = std::collections::HashSet::new();
    elements.filter(|element| seen.insert(element.clone())).collect()
}

fn validate(def: &ConfigDef, value: &ConfigValue) -> Result<(), ConfigError> {
    let refuse = |allowed: String| Err(ConfigError::invalid(def.name, value.to_string(), allowed));
    match (def.validator, value) {
        (Validator::Any, _) => Ok(()),
        (Validator::ListOf(rule), ConfigValue::List(elements)) => validate_list(def.name, rule, elements),
        (Validator::ThrottledReplicas, ConfigValue::List(elements)) => validate_throttled(def.name, elements),
        (Validator::QuorumVoters, ConfigValue::List(elements)) => {
            match elements.iter().find(|element| parse_quorum_voter(element).is_none()) {
                Some(bad) => refuse(format!("{bad} should be in the form `{{id}}@{{host}}:{{port}}`")),
                None => Ok(()),
            }
        }
        (Validator::QuorumServers, ConfigValue::List(elements)) => {
            match elements.iter().find(|element| parse_host_port(element).is_none()) {
                Some(bad) => refuse(format!("{bad} should be in the form `{{host}}:{{port}}`")),
                None => Ok(()),
            }
        }
        (Validator::BetweenReal(min, max), ConfigValue::Double(number)) => {
            if *number < min {
                refuse(format!("Value must be at least {min}"))
            } else if *number > max {
                refuse(format!("Value must be no more than {max}"))
            } else {
                Ok(())
            }
        }
        (rule, ConfigValue::Int(number)) => validate_integer(def.name, rule, i64::from(*number)),
        (rule, ConfigValue::Short(number)) => validate_integer(def.name, rule, i64::from(*number)),
        (rule, ConfigValue::Long(number)) => validate_integer(def.name, rule, *number),
        (rule, ConfigValue::String(text)) => validate_text(def.name, rule, text),
        _ => Ok(()),
    }
}

fn validate_integer(key: &str, rule: Validator, number: i64) -> Result<(), ConfigError> {
    let refuse = |allowed: String| Err(ConfigError::invalid(key, number.to_string(), allowed));
    match rule {
        Validator::AtLeast(min) | Validator::Between(min, _) if number < min => {
            refuse(format!("Value must be at least {min}"))
        }
        Validator::Between(_, max) if number > max => refuse(format!("Value must be no more than {max}")),
        Validator::BetweenOr(min, max, other) if !(min..=max).contains(&number) && number != other => {
            refuse(format!("Value must be between {min} and {max} or equal to {other}"))
        }
        _ => Ok(()),
    }
}

fn validate_text(key: &str, rule: Validator, text: &str) -> Result<(), ConfigError> {
    let refuse = |allowed: String| Err(ConfigError::invalid(key, text, allowed));
    match rule {
        Validator::OneOf(allowed) if !allowed.contains(&text) => {
            refuse(format!("String must be one of: {}", allowed.join(", ")))
        }
        Validator::OneOfIgnoringCase(allowed)
            if !allowed.iter().any(|one| one.eq_ignore_ascii_case(text)) =>
        {
            refuse(format!("String must be one of (case insensitive): {}", allowed.join(", ")))
        }
        Validator::NonEmptyText if text.is_empty() => refuse("String must be non-empty".to_owned()),
        Validator::ShareOffsetReset if ShareOffsetReset::parse(text).is_none() => refuse(
            "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
                .to_owned(),
        ),
        _ => Ok(()),
    }
}

fn validate_list(key: &str, rule: ListRule, elements: &[String]) -> Result<(), ConfigError> {
    if elements.is_empty() && !rule.may_be_empty {
        let allowed = match rule.elements {
            [] => "any non-empty value".to_owned(),
            some => some.join(", "),
        };
        return Err(ConfigError::invalid(
            key,
            "",
            format!("the list must not be empty. Valid values include: {allowed}"),
        ));
    }
    for element in elements {
        if element.is_empty() {
            return Err(ConfigError::invalid(
                key,
                elements.join(","),
                "the elements of the list must not be empty",
            ));
        }
        if !rule.elements.is_empty() && !rule.elements.contains(&element.as_str()) {
            return Err(ConfigError::invalid(
                key,
                element,
                format!("String must be one of: {}", rule.elements.join(", ")),
            ));
        }
    }
    Ok(())
}

/// Empty elements are allowed, as Kafka's ThrottledReplicaListValidator does.
fn validate_throttled(key: &str, elements: &[String]) -> Result<(), ConfigError> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_replica = |element: &String| {
        element.is_empty()
            || element
                .split_once(':')
                .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    if elements.iter().all(is_replica) || elements.concat() == "*" {
        return Ok(());
    }
    Err(ConfigError::invalid(
        key,
        format!("[{}]", elements.join(", ")),
        format!(
            "{key} must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],..."
        ),
    ))
}

/// Where a share group starts on a partition that it has no position for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// At the first record that is kept.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record that is at most so many milliseconds old.
    ByDuration(i64),
}

impl ShareOffsetReset {
    pub(super) fn parse(text: &str) -> Option<ShareOffsetReset> {
        match (text.to_ascii_lowercase().strip_prefix("by_duration:"), text) {
            (Some(duration), _) => iso_duration_ms(duration).map(ShareOffsetReset::ByDuration),
            (None, "earliest") => Some(ShareOffsetReset::Earliest),
            (None, "latest") => Some(ShareOffsetReset::Latest),
            (None, _) => None,
        }
    }
}

/// Reads a duration (in lower case) that is not negative: `PnDTnHnMn.nS` with at least one part.
fn iso_duration_ms(text: &str) -> Option<i64> {
    let rest = text.strip_prefix('p').filter(|rest| !rest.is_empty() && !rest.ends_with('t'))?;
    let (date, time) = rest.split_once('t').unwrap_or((rest, ""));
    let days = parts_in_order(date, &[('d', 86_400_000)])?;
    Some(days.saturating_add(parts_in_order(time, &[('h', 3_600_000), ('m', 60_000), ('s', 1000)])?))
}

/// Adds up numbers that end with the units in order, in milliseconds; each unit may be missing, seconds may have a fraction. `None` if
/// the text is anything else.
fn parts_in_order(text: &str, units: &[(char, i64)]) -> Option<i64> {
    let mut rest = text;
    let mut sum = 0i64;
    for &(unit, unit_ms) in units {
        let Some((number, after)) = rest.split_once(unit) else { continue };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if !is_digits(whole) || !is_digits(fraction) || (number.contains('.') && unit != 's') {
            return None;
        }
        let whole_ms = whole.parse::<i64>().ok()?.saturating_mul(unit_ms);
        sum = sum.saturating_add(whole_ms).saturating_add(format!("{fraction:0<3.3}").parse().ok()?);
        rest = after;
    }
    rest.is_empty().then_some(sum)
}
