//! Formats and parses times and durations. `calendar` parses dates, and `zones` the names of time zones.
mod calendar;
mod zones;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
pub(crate) use settings::units::parse_duration;
use zones::LocalZone;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The calendar repeats every 400 years.
const CYCLE_MS: i64 = 146_097 * DAY_MS;

/// Milliseconds since 1970 as `2026-03-01T08:30:00.000Z`.
pub(crate) fn format(ms: i64) -> String {
    let (year, time) = in_utc(ms);
    format!("{year:04}-{}.{:03}Z", time.strftime("%m-%dT%H:%M:%S"), time.millisecond())
}

/// The year, and the rest of the date and time. A producer can set any timestamp, and the library ends at the year 9999.
fn in_utc(ms: i64) -> (i64, DateTime) {
    let moment = Timestamp::from_millisecond(ms % CYCLE_MS).expect("it is within 400 years of 1970");
    let time = TimeZone::UTC.to_datetime(moment);
    (i64::from(time.year()) + ms / CYCLE_MS * 400, time)
}

/// An age such as `42s ago` or `3h 5m ago`.
pub(crate) fn format_age(ms: i64) -> String {
    format!("{} ago", format_duration(ms))
}

/// A duration in its two largest units, such as `42s` or `3h 5m`.
pub(crate) fn format_duration(ms: i64) -> String {
    let ms = ms.max(0);
    match (ms / DAY_MS, ms % DAY_MS / HOUR_MS, ms % HOUR_MS / MINUTE_MS, ms % MINUTE_MS / 1000) {
        (0, 0, 0, seconds) => format!("{seconds}s"),
        (0, 0, minutes, seconds) => format!("{minutes}m {seconds}s"),
        (0, hours, minutes, _) => format!("{hours}h {minutes}m"),
        (days, hours, ..) => format!("{days}d {hours}h"),
    }
}

/// Parses a date with or without a time, a Unix time, or an age such as `-15m` or `2 hours ago`. A time without a zone
/// is in UTC, with a warning if the local zone differs.
pub(crate) fn parse(text: &str, now_ms: i64) -> Result<i64, String> {
    let local = LocalZone::of_system();
    let (ms, has_zone) = parse_in(text, now_ms, &local)?;
    if !has_zone && !local.is_utc() {
        crate::output::warn(format!("{text} has no time zone and is read as UTC, not as local time"));
    }
    Ok(ms)
}

/// Parses a time, as `date`, logs and common tools print it, that must not be after `now_ms`.
///
/// # Errors
/// What is wrong with it, for the user.
pub fn parse_past(text: &str, now_ms: i64) -> Result<i64, String> {
    check_past(parse(text, now_ms)?, now_ms)
}

pub(crate) fn check_past(ms: i64, now_ms: i64) -> Result<i64, String> {
    if ms > now_ms.saturating_add(1000) {
        return Err(format!(
            "{} is in the future; it is now {}. Check the time zone",
            format(ms),
            format(now_ms)
        ));
    }
    Ok(ms)
}

/// Also returns whether the text is independent of the time zone.
fn parse_in(text: &str, now_ms: i64, local: &LocalZone) -> Result<(i64, bool), String> {
    let text = text.trim();
    if let Some(age) = parse_age(text) {
        return Ok((now_ms.saturating_sub(age?), true));
    }
    let unix = text.strip_prefix('@').unwrap_or(text);
    let number = unix.strip_suffix("ms").unwrap_or(unix);
    if number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') && number.matches('.').count() < 2 {
        let ms = parse_unix(unix).ok_or(
            "expected Unix seconds (10 digits) or milliseconds, or a date with separators such as 2026-03-01",
        )?;
        return Ok((ms, true));
    }
    calendar::parse(text, now_ms, local)
}

/// Parses `-15m` or `15 minutes ago` as milliseconds. `None` if the text has neither form.
pub(crate) fn parse_age(text: &str) -> Option<Result<i64, String>> {
    let duration = text.strip_suffix("ago").or(text.strip_prefix('-'))?;
    let expected =
        || "expected a duration in ms, s, m, h, d or weeks, such as '1h30m ago' or -10m".to_owned();
    Some(parse_duration(duration).ok_or_else(expected))
}

/// The time that a number stands for if it has the size of a current Unix time in seconds, milliseconds, microseconds or
/// nanoseconds.
pub(crate) fn of_unix_number(number: i64) -> Option<i64> {
    match number {
        1_000_000_000..4_000_000_000 => Some(number * 1000),
        _ => [1, 1000, 1_000_000]
            .into_iter()
            .map(|unit| number / unit)
            .find(|ms| (1_000_000_000_000..4_000_000_000_000).contains(ms)),
    }
}

/// Reads a Unix time: seconds if it has 10 digits and no suffix `ms`, microseconds or nanoseconds if it has their
/// size, otherwise milliseconds.
fn parse_unix(text: &str) -> Option<i64> {
    if let Some(ms) = text.strip_suffix("ms") {
        return ms.parse().ok();
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let ms: u16 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    match whole.parse().ok()? {
        seconds @ (0 | 1_000_000_000..10_000_000_000) => Some(seconds * 1000 + i64::from(ms)),
        ms @ 1_000_000_000_000..10_000_000_000_000 => Some(ms),
        ms => (fraction.is_empty() && !is_compact_date(whole)).then(|| of_unix_number(ms).unwrap_or(ms)),
    }
}

/// Whether digits look like `20260301` or `202603010830`, which as milliseconds would be a wrong time.
fn is_compact_date(digits: &str) -> bool {
    [8, 12, 14].contains(&digits.len()) && digits.starts_with("20") && digits[..8].parse::<Date>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-28T06:37:21Z.
    const MOMENT: i64 = 1_798_439_841_000;

    fn parse(text: &str, now_ms: i64) -> Option<i64> {
        parse_in(text, now_ms, &LocalZone::default()).ok().map(|(ms, _)| ms)
    }

    #[test]
    fn times_are_read_as_tools_and_logs_print_them() {
        let whole_seconds = [
            "Mon Dec 28 06:37:21 UTC 2026",
            "Mon Dec 28 07:37:21 CET 2026",
            "Mon Dec 28 10:37:21 +04 2026",
            "Sun Dec 27 10:37:21 PM PST 2026",
            "Mon 28 Dec 2026 12:37:21 AM CST",
            "Mon, 28 Dec 2026 12:07:21 +0530",
            "Mon, 28 Dec 2026 06:37:21 GMT",
            "Mon Dec 28 07:37:21 2026 +0100",
            "Mon 28 Dec 06:37:21 GMT 2026",
            "Mon 2026-12-28 06:37:21 UTC",
            "2026-12-28T07:37:21+0100",
            "2026-12-28t06:37:21z",
            "2026-12-28 01:37:21-05",
            "2026-12-28T07:37:21+01:00[Europe/Berlin]",
            "2026-12-28T06:37:21Z[Etc/UTC]",
            "20261228T063721Z",
            "20261228T073721+0100",
            "2026/12/28 06:37:21",
            "[28/Dec/2026:01:37:21 -0500]",
            "Dec 28 06:37:21",
            "06:37:21",
            "1798439841",
            "@1798439841",
            "1798439841000000000",
            "1 hour ago",
        ];
        let with_milliseconds = [
            "2026-12-28 06:37:21,123",
            "[2026-12-28 06:37:21,123]",
            "2026-12-28 07:37:21,123 +0100",
            "28 Dec 2026 06:37:21,123",
            "28-Dec-2026 06:37:21.123",
            "2026-12-28T07:37:21,123456789+01:00",
            "2026-12-28 07:37:21.123456 +0100 CET m=+0.000012",
            "2026-12-28 10:37:21.123 +0400 +04",
            "Mon Dec 28 06:37:21.123456 2026",
            "1798439841123456",
        ];
        let local = LocalZone::of_rule("CST6CDT,M3.2.0,M11.1.0");
        for (texts, expected) in [(&whole_seconds[..], MOMENT), (&with_milliseconds, MOMENT + 123)] {
            for text in texts {
                assert_eq!(
                    parse_in(text, MOMENT + HOUR_MS, &local).map(|(ms, _)| ms),
                    Ok(expected),
                    "{text}"
                );
            }
        }
        assert_eq!(parse("Dec 28 06:37:21", MOMENT + 5 * DAY_MS), Some(MOMENT), "the year has changed");
        assert_eq!(parse("2026-12-28T07+01:00", 0), Some(MOMENT - 37 * MINUTE_MS - 21_000));
        for (rule, text) in [("CST-8", "2026-12-28 14:37:21 CST"), ("IST-5:30", "2026-12-28 12:07:21 IST")] {
            assert_eq!(parse_in(text, 0, &LocalZone::of_rule(rule)), Ok((MOMENT, true)), "{text}");
        }
    }

    #[test]
    fn both_abbreviations_of_the_local_zone_are_known_in_every_season() {
        for (rule, standard, summer) in [
            ("CST6CDT", ("CST", -360), ("CDT", -300)),
            ("XST-10XDT,M10.1.0,M4.1.0/3", ("xst", 600), ("XDT", 660)),
        ] {
            let local = LocalZone::of_rule(rule);
            for (name, minutes) in [standard, summer] {
                assert_eq!(local.offset_of(name), Ok(minutes), "{rule}");
            }
        }
        assert!(LocalZone::of_rule("UTC0").is_utc() && LocalZone::of_rule("no zone").is_utc());
        assert!(!LocalZone::of_rule("GMT0BST,M3.5.0/1,M10.5.0").is_utc());
    }

    #[test]
    fn an_error_names_what_is_wrong() {
        for (text, part) in [
            ("2026-12-28 06:37:21 IST", "IST is ambiguous"),
            ("2026-12-28 06:37:21 XYZ", "XYZ is not a known"),
            ("2026-12-28 06:37:21 Europe/Berlin", "offset"),
            ("2026-02-30 06:37", "no such date"),
            ("2026-12-28 25:00", "expected a time"),
            ("2026-12-28 13:00 PM", "PM is not a known"),
            ("12/11/2026 06:37", "expected a time"),
            ("26/12/28 06:37:21", "expected a time"),
            ("2026-12-28T06:37[Europe/Berlin]", "offset"),
            ("2 months ago", "duration"),
            ("2026-12-28 06:37 07:37", "expected a time"),
        ] {
            let error = parse_in(text, MOMENT, &LocalZone::default()).expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
        assert!(
            parse_past("2026-12-28 07:37:21Z", MOMENT).expect_err("it is ahead").contains("in the future")
        );
    }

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
    fn parts_of_a_time_can_be_omitted() {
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
