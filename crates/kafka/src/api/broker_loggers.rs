//! This broker's log levels as the configuration of the resource BROKER_LOGGER (KIP-412). Levels have Kafka's names, and the
//! loggers are Zoolog's components.
//!
//! A logger without its own level inherits that of `root`. Changes last until the process exits.
use super::Call;
use crate::errors::Failure;
use crate::loggers::{self, Level, Levels};
use controller::config::{AlterOperation, Alteration, ConfigEntry, ConfigSource};
use kafka_wire::ErrorCode;

/// Kafka's name for the root logger.
const ROOT: &str = "root";
/// The levels that can be set, by Kafka's names. FATAL maps to the error level.
const LEVELS: [(&str, Level); 6] = [
    ("ERROR", Level::Error),
    ("FATAL", Level::Error),
    ("WARN", Level::Warn),
    ("INFO", Level::Info),
    ("DEBUG", Level::Debug),
    ("TRACE", Level::Trace),
];

/// The loggers named by `keys`, or all.
///
/// # Errors
/// `INVALID_REQUEST` for another broker's loggers.
pub(super) fn describe(
    call: &Call<'_>,
    broker: &str,
    keys: Option<&[&str]>,
) -> Result<Vec<ConfigEntry>, Failure> {
    check_broker(call, broker)?;
    let Some(levels) = loggers::levels() else { return Ok(Vec::new()) };
    let is_wanted = |name: &&str| keys.is_none_or(|keys| keys.contains(name));
    let names = std::iter::once(ROOT).chain(levels.parts.keys().map(String::as_str)).filter(is_wanted);
    let entry = |name: &str| ConfigEntry {
        name: name.to_owned(),
        value: Some(shown(if name == ROOT { levels.root } else { levels.of(name) }).to_owned()),
        source: ConfigSource::DynamicBrokerLogger,
        is_sensitive: false,
        read_only: false,
        config_type: 0,
        documentation: None,
        synonyms: Vec::new(),
    };
    Ok(names.map(entry).collect())
}

/// Changes levels atomically.
///
/// # Errors
/// `INVALID_CONFIG` for an unknown logger or level, `INVALID_REQUEST` for an unsupported operation.
pub(super) fn alter(
    call: &Call<'_>,
    broker: &str,
    changes: &[Alteration<'_>],
    validate_only: bool,
) -> Result<(), Failure> {
    check_broker(call, broker)?;
    let Some(known) = loggers::levels() else {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, "This process has no loggers."));
    };
    let steps = changes.iter().map(|change| step(&known, change)).collect::<Result<Vec<_>, _>>()?;
    if !validate_only {
        loggers::change(|levels| steps.into_iter().for_each(|(name, level)| set(levels, name, level)));
    }
    Ok(())
}

/// Resolves a change to a logger and its new level.
fn step<'a>(known: &Levels, change: &Alteration<'a>) -> Result<(&'a str, Option<Level>), Failure> {
    let name = change.key;
    let refuse = |code, reason: String| Err(Failure::new(code, reason));
    if name != ROOT && !known.parts.contains_key(name) {
        return refuse(ErrorCode::INVALID_CONFIG, format!("Logger {name} does not exist!"));
    }
    match change.operation {
        AlterOperation::Set => {
            let wanted = change.value.unwrap_or_default();
            match LEVELS.iter().find(|(level, _)| *level == wanted) {
                Some((_, level)) => Ok((name, Some(*level))),
                None => {
                    let all = LEVELS.map(|(level, _)| level).join(", ");
                    let reason = format!(
                        "Cannot set the log level of {name} to {wanted} as it is not a supported log level. Valid log levels are {all}"
                    );
                    refuse(ErrorCode::INVALID_CONFIG, reason)
                }
            }
        }
        AlterOperation::Delete if name == ROOT => {
            let reason = format!("Removing the log level of the {ROOT} logger is not allowed");
            refuse(ErrorCode::INVALID_REQUEST, reason)
        }
        AlterOperation::Delete => Ok((name, None)),
        AlterOperation::Append | AlterOperation::Subtract => {
            let reason = "Only SET and DELETE are allowed for the BROKER_LOGGER resource".to_owned();
            refuse(ErrorCode::INVALID_REQUEST, reason)
        }
    }
}

fn set(levels: &mut Levels, name: &str, level: Option<Level>) {
    if name == ROOT {
        levels.root = level;
    } else {
        levels.parts.insert(name.to_owned(), level);
    }
}

fn shown(level: Option<Level>) -> &'static str {
    let name = LEVELS.iter().find(|(_, known)| Some(*known) == level);
    name.map_or("OFF", |(name, _)| *name)
}

fn check_broker(call: &Call<'_>, broker: &str) -> Result<(), Failure> {
    let own = call.frontend.node.controller.node_id();
    if broker.parse() == Ok(own) {
        return Ok(());
    }
    let reason = match broker {
        "" => "Broker id must not be empty".to_owned(),
        other => format!("Unexpected broker id, expected {own} but received {other}"),
    };
    Err(Failure::new(ErrorCode::INVALID_REQUEST, reason))
}
