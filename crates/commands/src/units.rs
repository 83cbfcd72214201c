//! Sizes and durations with units, in arguments and in the values of settings.
//!
//! Invariants: a plain number keeps its meaning. A setting is printed with a unit only if that is exact, so it can be typed back.
use crate::time::parse_duration;
use std::ops::RangeInclusive;

/// The largest first, and binary before decimal.
const BYTE_UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1_000),
    ("B", 1),
];
const TIME_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// What the value of a setting counts.
#[derive(Clone, Copy)]
enum Quantity {
    Bytes,
    /// A time in steps of this many milliseconds.
    Time(u64),
}

impl Quantity {
    /// Kafka's keys name their unit.
    fn of(key: &str) -> Option<Quantity> {
        let is_size = ["byte_rate", "throttled.rate", "buffer.size"].iter().any(|end| key.ends_with(end));
        let named = key.rsplit('.').find_map(|word| match word {
            "bytes" => Some(Quantity::Bytes),
            "ms" => Some(Quantity::Time(1)),
            "seconds" | "secs" => Some(Quantity::Time(1_000)),
            "minutes" => Some(Quantity::Time(60_000)),
            "hours" => Some(Quantity::Time(3_600_000)),
            _ => None,
        });
        named.or(is_size.then_some(Quantity::Bytes))
    }
}

/// Parses a size that has a unit, such as `50MB` or `1.5 GiB`.
pub(crate) fn parse_bytes(text: &str) -> Option<u64> {
    let (number, factor) =
        BYTE_UNITS.iter().find_map(|(unit, factor)| Some((text.strip_suffix(unit)?.trim(), *factor)))?;
    if let Ok(whole) = number.parse::<u64>() {
        return whole.checked_mul(factor);
    }
    let bytes = (number.parse::<f64>().ok()? * factor as f64).round();
    // `1.000B` may mean a thousand.
    (factor > 1 && (1.0..i64::MAX as f64).contains(&bytes)).then_some(bytes as u64)
}

/// A rounded size, as the console shows it.
pub(crate) fn format_bytes(bytes: u64) -> String {
    match BYTE_UNITS.iter().find(|(unit, factor)| unit.ends_with("iB") && bytes >= *factor) {
        Some((unit, factor)) => format!("{:.1} {unit}", bytes as f64 / *factor as f64),
        None => format!("{bytes} B"),
    }
}

/// Parses a duration with units as a whole number of steps.
fn parse_steps(text: &str, step_ms: u64) -> Option<u64> {
    let ms = u64::try_from(parse_duration(text)?).ok()?;
    ms.is_multiple_of(step_ms).then_some(ms / step_ms)
}

/// A parser for a number of seconds, or a duration such as `5m`.
pub(crate) fn seconds(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync {
    move |text| match text.parse().ok().or_else(|| parse_steps(text, 1_000)) {
        Some(seconds) if range.contains(&seconds) => Ok(seconds),
        Some(_) => Err(format!("expected {} to {} seconds", range.start(), range.end())),
        None => Err("expected whole seconds, or a duration such as 5m".to_owned()),
    }
}

/// Parses a duration that must have a unit, as milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<i64, &'static str> {
    parse_duration(text).ok_or("expected a duration such as 30s, 15m, 12h or 7d")
}

/// Parses `KEY=VALUE`, and converts a value with a unit to the plain number that brokers expect. Any other value is left for the
/// broker to validate.
pub(crate) fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = crate::config::parse_setting(text)?;
    let number = Quantity::of(&key).and_then(|quantity| match quantity {
        Quantity::Bytes => parse_bytes(&value),
        Quantity::Time(step_ms) => parse_steps(&value, step_ms),
    });
    Ok((key, number.map_or(value, |number| number.to_string())))
}

/// The value of a setting in the largest unit that is exact; `None` if it is better left as it is.
pub(crate) fn format_setting(key: &str, value: u64) -> Option<String> {
    let (amount, units) = match Quantity::of(key)? {
        Quantity::Bytes => (value, &BYTE_UNITS[..]),
        Quantity::Time(step_ms) => (value.checked_mul(step_ms)?, &TIME_UNITS[..]),
    };
    let (unit, factor) = units.iter().find(|(_, factor)| amount.is_multiple_of(*factor))?;
    (amount > 0 && *factor > 1).then(|| format!("{}{unit}", amount / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_setting_can_be_typed_back() {
        for (key, text, number) in [
            ("retention.ms", "7d", 604_800_000),
            ("log.retention.hours", "7d", 168),
            ("offsets.retention.minutes", "90m", 90),
            ("segment.bytes", "1GiB", 1 << 30),
            ("message.max.bytes", "2MB", 2_000_000),
            ("leader.replication.throttled.rate", "50MB", 50_000_000),
        ] {
            assert_eq!(parse_setting(&format!("{key}={text}")).unwrap().1, number.to_string());
            assert_eq!(format_setting(key, number).unwrap(), text);
        }
        assert_eq!(format_setting("message.max.bytes", 1_048_588), None);
    }

    #[test]
    fn an_ambiguous_or_inexact_value_is_never_converted() {
        for text in [
            "retention.ms=-1",
            "retention.ms=1000",
            "retention.ms=1M",
            "retention.ms=1GB",
            "retention.ms=-7d",
            "retention.bytes=5m",
            "retention.bytes=-1GB",
            "retention.bytes=1,5GB",
            "retention.bytes=1.000B",
            "retention.bytes=NaNGB",
            "retention.bytes=99999999999TiB",
            "log.retention.hours=90m",
            "ssl.key.password=7d",
        ] {
            assert_eq!(parse_setting(text), crate::config::parse_setting(text));
        }
    }

    #[test]
    fn seconds_accept_units_within_their_range() {
        let parsed = ["90", "5m", "0", "1h", "1500ms"].map(|text| seconds(1..=300)(text).ok());
        assert_eq!(parsed, [Some(90), Some(300), None, None, None]);
    }
}
