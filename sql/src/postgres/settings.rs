//! The run-time parameters of a session, as SET and SHOW see them.
//!
//! Invariant: a value that would change the meaning or the format of results is refused, never ignored.
use super::messages::{Failure, put};
use bytes::BytesMut;
use pgwire::messages::startup::ParameterStatus;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The length of a value.
const VALUE_BYTES_MAX: usize = 256;
pub(super) const READ_ONLY: &str = "transaction_read_only";
pub(super) const READ_ONLY_BY_DEFAULT: &str = "default_transaction_read_only";

/// The settings that clients are told at startup. None of them can change.
const REPORTED: [(&str, &str); 9] = [
    ("server_version", "14.0"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("is_superuser", "off"),
];
/// The other settings that cannot change.
const FIXED: [(&str, &str); 7] = [
    ("server_version_num", "140000"),
    ("transaction_isolation", "read committed"),
    ("default_transaction_isolation", "read committed"),
    ("bytea_output", "hex"),
    ("max_identifier_length", "255"),
    ("max_index_keys", "32"),
    ("default_table_access_method", "heap"),
];
/// The settings that clients may change, with their defaults.
const VARIABLE: [(&str, &str); 9] = [
    ("statement_timeout", "0"),
    (READ_ONLY, "off"),
    (READ_ONLY_BY_DEFAULT, "off"),
    ("application_name", ""),
    ("search_path", "public"),
    ("extra_float_digits", "1"),
    ("client_min_messages", "notice"),
    ("lock_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];
/// Other spellings of the values that cannot change, in lower case.
const SYNONYMS: [(&str, &[&str]); 3] = [
    ("client_encoding", &["utf-8", "unicode"]),
    ("datestyle", &["iso", "iso, dmy", "iso, ymd"]),
    ("timezone", &["etc/utc", "gmt", "etc/gmt", "0", "+00", "+00:00", "z"]),
];

/// The values that differ from their defaults.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Settings(BTreeMap<String, String>);

fn duration(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let units = [("", 1), ("ms", 1), ("s", 1000), ("min", 60_000), ("h", 3_600_000)];
    let (_, ms) = units.into_iter().find(|it| it.0 == unit.trim())?;
    Some(Duration::from_millis(u64::from(count.parse::<u32>().ok()?) * ms))
}

pub(super) fn unknown(name: &str) -> Failure {
    Failure::new("42704", &format!("unrecognized configuration parameter \"{name}\""))
}

pub(super) fn put_reported(out: &mut BytesMut) {
    REPORTED
        .iter()
        .for_each(|(name, value)| put(out, &ParameterStatus::new((*name).to_owned(), (*value).to_owned())));
}

pub(super) fn names() -> impl Iterator<Item = &'static str> {
    REPORTED.iter().chain(&FIXED).chain(&VARIABLE).map(|it| it.0)
}

impl Settings {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let (name, default) =
            REPORTED.iter().chain(&FIXED).chain(&VARIABLE).find(|it| it.0.eq_ignore_ascii_case(name))?;
        Some(self.0.get(*name).map_or(*default, String::as_str))
    }

    /// Sets a parameter, whose name is in lower case. Without a value, it gets its default.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Failure> {
        let current = self.get(name).ok_or_else(|| unknown(name))?;
        let Some(value) = value else {
            self.0.remove(name);
            return Ok(());
        };
        let lower = value.to_lowercase();
        if VARIABLE.iter().all(|it| it.0 != name) {
            let is_same = lower == current.to_lowercase()
                || SYNONYMS.iter().any(|it| it.0 == name && it.1.contains(&lower.as_str()));
            return is_same
                .then_some(())
                .ok_or_else(|| Failure::unsupported(&format!("{name} is always {current}")));
        }
        let valid = match (name, lower.as_str()) {
            ("statement_timeout", _) => duration(value).map(|_| value),
            (READ_ONLY | READ_ONLY_BY_DEFAULT, "on" | "true" | "1") => Some("on"),
            (READ_ONLY | READ_ONLY_BY_DEFAULT, other) => {
                ["off", "false", "0"].contains(&other).then_some("off")
            }
            _ => Some(value).filter(|it| it.len() <= VALUE_BYTES_MAX),
        };
        let valid = valid.ok_or_else(|| {
            Failure::new("22023", &format!("invalid value for parameter \"{name}\": \"{value}\""))
        })?;
        self.0.insert(name.to_owned(), valid.to_owned());
        Ok(())
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.0.get(READ_ONLY).or(self.0.get(READ_ONLY_BY_DEFAULT)).is_some_and(|it| it == "on")
    }

    pub(super) fn statement_timeout(&self) -> Option<Duration> {
        duration(self.0.get("statement_timeout")?).filter(|it| !it.is_zero())
    }
}
