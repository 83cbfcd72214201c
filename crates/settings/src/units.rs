//! Parses the sizes and durations with units that the command line and the console accept. Brokers accept only plain numbers.
//!
//! Durations have their own parser. jiff has no fractions of days, and `humantime` takes `1M` for a month and panics on some overflows.
use crate::Quantity;
use bytesize::{ParseOptions, UnitSystem};

/// The accepted sizes, for messages.
pub const SIZE_FORMS: &str = "a size such as 512kB, 10GB, 10G or 1.5GiB";
/// The accepted durations, for messages.
pub const DURATION_FORMS: &str = "a duration such as 500ms, 30s, 15m, 1.5h, 1h30m, 7d or 2w";

/// Parses a size that has a unit, such as `50MB`, `10G` or `1.5 GiB`. A single letter is binary, as in the options of the JVM.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let bytes = ParseOptions::default().short_units(UnitSystem::Iec).parse(text).ok()?.as_u64();
    let unit = text.trim_matches(|c: char| !c.is_ascii_alphabetic());
    // These may mean minutes and bits, and `1.000B` a thousand. The library saturates, and rounds down.
    let is_ambiguous = ["", "m", "Kb", "Mb", "Gb", "Tb", "Pb", "Eb"].contains(&unit)
        || (text.contains('.') && (bytes == 0 || unit.eq_ignore_ascii_case("B")));
    (!is_ambiguous && bytes < u64::MAX).then_some(bytes)
}

/// Parses `10m`, `1h30m` or `10 minutes` as milliseconds.
fn parse_whole_duration(text: &str) -> Option<i64> {
    let (mut rest, mut total) = (text.trim(), None);
    while !rest.is_empty() {
        let (count, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let unit;
        (unit, rest) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let unit_ms = match unit.trim() {
            "ms" => 1,
            "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
            "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
            "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            "w" | "week" | "weeks" => 604_800_000,
            _ => return None,
        };
        total = Some(count.parse::<i64>().ok()?.checked_mul(unit_ms)?.checked_add(total.unwrap_or(0))?);
    }
    total
}

/// Parses a duration such as `1h30m` or `1.5h` as milliseconds. A fraction must be a whole number of them.
pub fn parse_duration(text: &str) -> Option<i64> {
    let Some((whole, rest)) = text.trim().split_once('.') else { return parse_whole_duration(text) };
    let decimals = rest.find(|c: char| !c.is_ascii_digit()).filter(|count| *count > 0)?;
    let is_one_number = whole.bytes().all(|it| it.is_ascii_digit())
        && !rest[decimals..].contains(|c: char| c.is_ascii_digit());
    let scaled = parse_whole_duration(&format!("{whole}{rest}")).filter(|_| is_one_number)?;
    let scale = 10_i64.checked_pow(u32::try_from(decimals).ok()?)?;
    (scaled % scale == 0).then_some(scaled / scale)
}

/// Parses a duration with units as a whole number of steps.
pub fn parse_steps(text: &str, step_ms: u64) -> Option<u64> {
    let ms = u64::try_from(parse_duration(text)?).ok()?;
    ms.is_multiple_of(step_ms).then_some(ms / step_ms)
}

/// Converts a value with a unit to the plain number that brokers expect for the key. Any other value is returned unchanged.
pub fn without_unit(key: &str, value: String) -> String {
    let number = Quantity::of(key).and_then(|quantity| match quantity {
        Quantity::Bytes => parse_bytes(&value),
        Quantity::Time(step_ms) => parse_steps(&value, step_ms),
    });
    number.map_or(value, |number| number.to_string())
}
