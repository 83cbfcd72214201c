//! Times as people write them: ISO 8601, in UTC unless they say otherwise.
use time::{Date, Duration, Month, UtcDateTime};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The calendar repeats every 400 years.
const CYCLE_MS: i64 = 146_097 * DAY_MS;

/// Milliseconds since 1970 as `2026-03-01T08:30:00.000Z`.
pub(crate) fn format(ms: i64) -> String {
    // A producer can set any timestamp, and the library ends at the year 9999.
    let time = UtcDateTime::UNIX_EPOCH + Duration::milliseconds(ms % CYCLE_MS);
    let year = i64::from(time.year()) + ms / CYCLE_MS * 400;
    let (month, day) = (u8::from(time.month()), time.day());
    let (hour, minute, second, ms) = time.as_hms_milli();
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}

/// Reads a date with or without a time, a Unix time, or a span before now such as `-15m`.
pub fn parse(text: &str, now_ms: i64) -> Option<i64> {
    if let Some(span) = text.strip_prefix('-') {
        return now_ms.checked_sub(parse_span(span)?);
    }
    if !text.contains('-') {
        return parse_unix(text);
    }
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let [year, month, day] = numbers(date, '-')?[..] else { return None };
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = Date::from_calendar_date((year % 400) as i32, month, day.try_into().ok()?).ok()?;
    let midnight_ms = date.midnight().as_utc().unix_timestamp() * 1000 + year / 400 * CYCLE_MS;
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let ahead = match zone.split_at_checked(1) {
        None | Some(("Z", "")) => 0,
        Some(("+", span)) => time_of_day(span)?,
        Some(("-", span)) => -time_of_day(span)?,
        Some(_) => return None,
    };
    Some(midnight_ms + time_of_day(time)? - ahead)
}

/// Reads a Unix time: seconds if it has 10 digits and no suffix `ms`, otherwise milliseconds.
fn parse_unix(text: &str) -> Option<i64> {
    if let Some(ms) = text.strip_suffix("ms") {
        return ms.parse().ok();
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ms: u16 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    match whole.parse().ok()? {
        seconds @ (0 | 1_000_000_000..10_000_000_000) => Some(seconds * 1000 + i64::from(ms)),
        ms @ 1_000_000_000_000..10_000_000_000_000 => Some(ms),
        ms => (fraction.is_empty() && !is_compact_date(whole)).then_some(ms),
    }
}

/// Whether digits look like `20260301` or `202603010830`, which as milliseconds would be a wrong time.
fn is_compact_date(digits: &str) -> bool {
    [8, 12, 14].contains(&digits.len())
        && digits.starts_with("20")
        && parse(&format!("{}-{}-{}", &digits[..4], &digits[4..6], &digits[6..8]), 0).is_some()
}

/// Reads `500ms`, `30s`, `15m`, `2h` or `7d` as milliseconds.
pub(crate) fn parse_span(text: &str) -> Option<i64> {
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let units = [("ms", 1), ("s", 1000), ("m", MINUTE_MS), ("h", HOUR_MS), ("d", DAY_MS)];
    count.parse::<i64>().ok()?.checked_mul(units.iter().find(|(name, _)| *name == unit)?.1)
}

fn time_of_day(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ms: u16 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let (hour, minute, second) = match numbers(whole, ':')?[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    (hour < 24 && minute < 60 && second < 60)
        .then(|| hour * HOUR_MS + minute * MINUTE_MS + second * 1000 + i64::from(ms))
}

fn numbers(text: &str, separator: char) -> Option<Vec<i64>> {
    text.split(separator).map(|part| part.parse::<u16>().ok().map(i64::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_are_written() {
        assert_eq!(format(1_709_251_199_007), "2024-02-29T23:59:59.007Z");
        assert_eq!(format(-1), "1969-12-31T23:59:59.999Z");
        for day in (0..60_000).step_by(7) {
            assert_eq!(parse(&format(day * DAY_MS + day), 0), Some(day * DAY_MS + day));
        }
        assert!(format(i64::MAX).ends_with('Z') && format(i64::MIN).ends_with('Z'));
    }

    #[test]
    fn people_may_leave_out_what_they_like() {
        for text in [
            "1709251200",
            "1709251200.000123",
            "1709251200000",
            "2024-03-01",
            "2024-03-01 00:00",
            "2024-03-01T02:00+02:00",
            "2024-02-29T19:00:00.0-05:00",
        ] {
            assert_eq!(parse(text, 0), Some(1_709_251_200_000), "{text}");
        }
        assert_eq!((parse("-2m", 200_000), parse("17ms", 0)), (Some(80_000), Some(17)));
        for ms in [0, 17, 2024, 20_000_000, 946_684_800_000, i64::MAX] {
            assert_eq!(parse(&ms.to_string(), 0), Some(ms));
        }
        for wrong in [
            "",
            "-5",
            "-m",
            "2023-02-29",
            "2024-13-01",
            "2024-03-01T24:00",
            "2024-03-01T1:1Zx",
            "noon",
            "20240301",
            "202403010000",
        ] {
            assert_eq!(parse(wrong, 0), None, "{wrong}");
        }
    }
}
