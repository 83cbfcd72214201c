//! Sizes and durations with units, in arguments and in the values of settings.
//!
//! Invariants: a plain number keeps its meaning. A setting is printed with a unit only if that is exact, so it can be typed back.
use bytesize::{ByteSize, GB, GIB, KB, KIB, MB, MIB, TB, TIB};
use settings::Quantity;
pub(crate) use settings::units::parse_bytes;
use settings::units::{DURATION_FORMS, SIZE_FORMS, parse_duration, parse_steps};
use std::ops::RangeInclusive;

/// The largest first, and binary before decimal.
const BYTE_UNITS: [(&str, u64); 8] =
    [("TiB", TIB), ("TB", TB), ("GiB", GIB), ("GB", GB), ("MiB", MIB), ("MB", MB), ("KiB", KIB), ("kB", KB)];
const TIME_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// A rounded size, as the console shows it.
pub(crate) fn format_bytes(bytes: u64) -> String {
    ByteSize(bytes).to_string()
}

/// A parser for a number of seconds, or a duration such as `5m`.
pub fn seconds(range: RangeInclusive<u64>) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync {
    move |text| match text.parse().ok().or_else(|| parse_steps(text, 1_000)) {
        Some(seconds) if range.contains(&seconds) => Ok(seconds),
        Some(_) => Err(format!("expected {} to {} seconds", range.start(), range.end())),
        None => Err("expected whole seconds, or a duration such as 30s, 5m, 1.5h or 1h30m".to_owned()),
    }
}

/// Parses a duration that must have a unit, as milliseconds.
pub(crate) fn milliseconds(text: &str) -> Result<i64, String> {
    parse_duration(text).ok_or_else(|| format!("expected {DURATION_FORMS}"))
}

/// Parses a number of MiB, or a size such as `2GiB`, which is rounded up.
///
/// # Errors
/// The accepted forms.
pub fn mebibytes(text: &str) -> Result<u64, String> {
    let parsed = text.parse().ok().or_else(|| Some(parse_bytes(text)?.div_ceil(1 << 20)));
    parsed.ok_or_else(|| format!("expected a number of MiB, or {SIZE_FORMS}"))
}

/// The other forms that this program accepts, if a broker's message says that a size or a duration is not a number.
pub(crate) fn accepted_forms(message: &str) -> Option<&'static str> {
    let (key, _) = message.split_once(" for configuration ")?.1.split_once(": Not a number")?;
    Quantity::of(key).map(Quantity::forms)
}

/// Parses `KEY=VALUE`, and converts a value with a unit to the plain number that brokers expect. Any other value is left for the
/// broker to validate.
pub(crate) fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = crate::config::parse_setting(text)?;
    let value = settings::units::without_unit(&key, value);
    Ok((key, value))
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
    fn common_spellings_are_converted() {
        for (text, number) in [
            ("retention.bytes=10G", 10_u64 << 30),
            ("retention.bytes=10g", 10 << 30),
            ("retention.bytes=10Gi", 10 << 30),
            ("retention.bytes=512M", 512 << 20),
            ("retention.bytes=1.5 gib", 3 << 29),
            ("retention.bytes=10gb", 10_000_000_000),
            ("retention.bytes=64KB", 64_000),
            ("retention.ms=1.5h", 5_400_000),
            ("retention.ms=.25 s", 250),
            ("log.retention.hours=1.5d", 36),
        ] {
            assert_eq!(parse_setting(text).unwrap().1, number.to_string(), "{text}");
        }
        assert_eq!(["512", "2G", "1kB"].map(|text| mebibytes(text).ok()), [Some(512), Some(2048), Some(1)]);
    }

    #[test]
    fn the_forms_are_listed_for_sizes_and_durations() {
        let forms = |key| {
            accepted_forms(&format!("Invalid value 1x for configuration {key}: Not a number of type LONG"))
        };
        let keys = ["retention.bytes", "retention.ms", "min.insync.replicas"];
        assert_eq!(keys.map(forms), [Some(SIZE_FORMS), Some(DURATION_FORMS), None]);
    }

    #[test]
    fn an_ambiguous_or_inexact_value_is_never_converted() {
        for text in [
            "retention.ms=-1",
            "retention.ms=1000",
            "retention.ms=1M",
            "retention.ms=1GB",
            "retention.ms=-7d",
            "retention.ms=1.5ms",
            "retention.ms=1.5h30m",
            "retention.ms=1h1.5m",
            "retention.bytes=1000",
            "retention.bytes=5m",
            "retention.bytes=100Mb",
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
