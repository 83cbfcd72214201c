//! Adapts the JSON of a record's own schema to the columns that read it: fields get the names of their aliases, and annotated times
//! become ISO 8601 text.
//!
//! Invariant: a schema that needs neither has no [`Resolution`], so its records are not parsed again.
use crate::{Field, Kind, json};
use arrow::temporal_conversions::timestamp_s_to_datetime;
use schemas::{TimeEncoding, Type};
use std::ops::RangeInclusive;

const DAY_SECONDS: i64 = 86_400;
/// The years 1 to 9999. A time outside them stays a number.
const CALENDAR_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// The changes to a value.
#[derive(Debug)]
pub(crate) enum Resolution {
    Time(TimeEncoding),
    /// To each item of an array.
    Items(Box<Resolution>),
    /// To each value of a map.
    Values(Box<Resolution>),
    /// To some members of a record.
    Members(Vec<Member>),
}

#[derive(Debug)]
pub(crate) struct Member {
    written: String,
    /// The names under which it is read.
    names: Vec<String>,
    value: Option<Resolution>,
}

impl Resolution {
    /// The changes to a value of type `written` that is read as `read`, if there are any.
    pub(crate) fn new(written: &Type, read: &Kind, converts_times: bool) -> Option<Resolution> {
        let inner = |written| {
            let read = if let Kind::Array(item) | Kind::Map(item) = read { item } else { &Kind::Json };
            Resolution::new(written, read, converts_times).map(Box::new)
        };
        match (written, read) {
            (Type::Encoded(TimeEncoding::Text), _) | (_, Kind::Bigint | Kind::Double | Kind::Decimal(..)) => {
                None
            }
            (Type::Encoded(encoding), _) => converts_times.then_some(Resolution::Time(*encoding)),
            (Type::Array(item), _) => inner(item).map(Resolution::Items),
            (Type::Map(value), _) => inner(value).map(Resolution::Values),
            (Type::Record(fields), Kind::Object(read) | Kind::Struct(read)) => {
                Resolution::of_record(fields, read, converts_times)
            }
            (Type::Record(fields), _) => Resolution::of_record(fields, &[], converts_times),
            _ => None,
        }
    }

    /// Aliases count in both directions, because a stored job may be older than the schema of a record.
    pub(crate) fn of_record(
        written: &[schemas::Field],
        read: &[Field],
        converts_times: bool,
    ) -> Option<Resolution> {
        let missing: Vec<&Field> =
            read.iter().filter(|it| written.iter().all(|own| own.name != it.name)).collect();
        let member = |field: &schemas::Field| {
            let is_alias = |it: &&Field| it.aliases.contains(&field.name) || field.aliases.contains(&it.name);
            let mut readers: Vec<&Field> = missing.iter().copied().filter(is_alias).collect();
            // After a renaming, the old name may belong to a new field.
            let is_reused = |same: &Field| {
                readers.iter().any(|it| it.aliases.contains(&same.name) && !same.aliases.contains(&it.name))
            };
            let same = read.iter().find(|it| it.name == field.name).filter(|it| !is_reused(it));
            let is_renamed = !readers.is_empty();
            readers.extend(same);
            let value = Resolution::new(
                &field.kind,
                readers.first().map_or(&Kind::Json, |it| &it.kind),
                converts_times,
            );
            let names = match is_renamed {
                true => readers.iter().map(|it| it.name.clone()).collect(),
                false => vec![field.name.clone()],
            };
            (is_renamed || value.is_some()).then(|| Member { written: field.name.clone(), names, value })
        };
        let members: Vec<Member> = written.iter().filter_map(member).collect();
        (!members.is_empty()).then_some(Resolution::Members(members))
    }

    /// The changed JSON. `None` if the value has another form, such as null.
    pub(crate) fn apply(&self, value: &str) -> Option<String> {
        let changed = |resolution: Option<&Resolution>, value: &str| {
            resolution.and_then(|it| it.apply(value)).unwrap_or_else(|| value.to_owned())
        };
        let pair = |name: &str, value: &str| format!("{}:{value}", serde_json::Value::from(name));
        let mut parts = Vec::new();
        match self {
            Resolution::Time(encoding) => {
                return time(value.parse().ok()?, *encoding).map(|it| format!("\"{it}\""));
            }
            Resolution::Items(item) => {
                parts.extend(json::items(value)?.into_iter().map(|it| changed(Some(item), it.get())));
                return Some(format!("[{}]", parts.join(",")));
            }
            Resolution::Values(item) => {
                parts.extend(
                    json::members(value)?.iter().map(|(name, it)| pair(name, &changed(Some(item), it))),
                );
            }
            Resolution::Members(members) => {
                for (name, value) in json::members(value)? {
                    match members.iter().find(|it| it.written == name) {
                        Some(member) => {
                            let value = changed(member.value.as_ref(), value);
                            parts.extend(member.names.iter().map(|name| pair(name, &value)));
                        }
                        None => parts.push(pair(&name, value)),
                    }
                }
            }
        }
        Some(format!("{{{}}}", parts.join(",")))
    }
}

/// A time of day may be negative or exceed 24 hours, as in MySQL.
fn time(count: i64, encoding: TimeEncoding) -> Option<String> {
    let calendar = |seconds| timestamp_s_to_datetime(seconds).filter(|_| CALENDAR_SECONDS.contains(&seconds));
    let fraction = |units: i64, per_second: i64| {
        format!(".{:09}", units.abs() * (1_000_000_000 / per_second))
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    Some(match encoding {
        TimeEncoding::Days => calendar(count.checked_mul(DAY_SECONDS)?)?.date().to_string(),
        TimeEncoding::SinceEpoch(per_second) => {
            let time = calendar(count.div_euclid(per_second))?;
            format!("{}T{}{}Z", time.date(), time.time(), fraction(count.rem_euclid(per_second), per_second))
        }
        TimeEncoding::SinceMidnight(per_second) => {
            let (sign, seconds) = (if count < 0 { "-" } else { "" }, (count / per_second).abs());
            let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
            format!("{sign}{hour:02}:{minute:02}:{second:02}{}", fraction(count % per_second, per_second))
        }
        TimeEncoding::Text => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotated_times_become_text() {
        use TimeEncoding::{Days, SinceEpoch, SinceMidnight};
        for (count, encoding, text) in [
            (20513, Days, Some("2026-03-01")),
            (i64::MAX, Days, None),
            (-1, SinceEpoch(1_000_000), Some("1969-12-31T23:59:59.999999Z")),
            (1_772_353_800_000, SinceEpoch(1_000), Some("2026-03-01T08:30:00Z")),
            (i64::MAX, SinceEpoch(1_000_000), None),
            (-90_000_500, SinceMidnight(1_000), Some("-25:00:00.5")),
        ] {
            assert_eq!(time(count, encoding).as_deref(), text);
        }
    }

    #[test]
    fn a_reused_name_does_not_read_the_renamed_field() {
        let written =
            [schemas::Field { name: "a".into(), kind: Type::Integer, default: None, aliases: Vec::new() }];
        let read = [
            Field { aliases: vec!["a".into()], ..Field::new("b", Kind::Bigint) },
            Field::new("a", Kind::Text),
        ];
        let resolution = Resolution::of_record(&written, &read, false).expect("a renaming");
        assert_eq!(resolution.apply(r#"{"a":1}"#).as_deref(), Some(r#"{"b":1}"#));
        assert!(Resolution::of_record(&written, &read[1..], false).is_none());
    }
}
