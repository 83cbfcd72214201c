//! Parses dates and times in ISO 8601, and in the formats of `date` and of common logs.
//!
//! Invariant: the whole text is used, and no format has two readings.
use super::zones::LocalZone;
use super::{DAY_MS, MINUTE_MS, in_utc};
use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

/// The formats beside ISO 8601. `%X` stands for each of [`TIMES`], and `%Z` for each of [`ZONES`].
const FORMATS: [&str; 14] = [
    "%F %X %Z",           // Java, Python, PostgreSQL
    "%FT%X %Z",           // ISO 8601 with a separate zone
    "%Y/%m/%d %X %Z",     // Go
    "%a %F %X %Z",        // systemd
    "%a %b %d %X %Z %Y",  // `date`
    "%a %d %b %X %Z %Y",  // `date` in British English
    "%a %d %b %Y %X %Z",  // `date` in American English
    "%a, %d %b %Y %X %Z", // `date -R`
    "%a %b %d %X %Y %Z",  // Git
    "%d %b %Y %X %Z",     // Log4j
    "%d-%b-%Y %X %Z",     // Tomcat
    "%d/%b/%Y:%X %Z",     // nginx
    "%b %d %X %Z",        // syslog
    "%X %Z",
];
/// The 12-hour clock is first, because `PM` would otherwise be the name of a zone.
const TIMES: [&str; 5] = ["%I:%M:%S%.f %p", "%I:%M %p", "%T%.f", "%T,%f", "%R"];
/// `%Q` is a name or `+0100`, and `%:::z` is `+01` or `+01:00`. Go repeats the zone after its offset.
const ZONES: [&str; 4] = ["", "%Q", "%:::z", "%z %Q"];
const EXPECTED: &str = "expected a time such as 2026-03-01T08:30Z, '2026-03-01 09:30:00 +0100' or '10m ago', or the output of `date`";
const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// Returns milliseconds since 1970, and whether the text has a zone.
pub(super) fn parse(text: &str, now_ms: i64, local: &LocalZone) -> Result<(i64, bool), String> {
    // Logs put a time in brackets, and Go appends its monotonic clock.
    let text = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
    let text = text.split_once(" m=").map_or(text, |(time, _)| time);
    let zone_ms = |offset: Option<Offset>, name: Option<&str>| match offset {
        Some(offset) => Ok(Some(i64::from(offset.seconds()) * 1000)),
        None => name.map(|name| local.offset_of(name).map(|minutes| minutes * MINUTE_MS)).transpose(),
    };
    if let Ok(iso) = Pieces::parse(text) {
        let offset_ms = zone_ms(iso.to_numeric_offset(), text.find('[').map(|at| &text[at..]))?;
        return Ok((
            unix_ms(iso.date(), iso.time().unwrap_or_default()) - offset_ms.unwrap_or(0),
            offset_ms.is_some(),
        ));
    }
    let parsed = in_any_format(text).ok_or(EXPECTED)?;
    let offset_ms = zone_ms(parsed.offset(), parsed.iana_time_zone())?;
    let day =
        day_of(&parsed, now_ms.saturating_add(offset_ms.unwrap_or(0))).ok_or("there is no such date")?;
    Ok((unix_ms(day, parsed.to_time().map_err(|_| EXPECTED)?) - offset_ms.unwrap_or(0), offset_ms.is_some()))
}

fn in_any_format(text: &str) -> Option<BrokenDownTime> {
    // `date` prints a zone without a name as `+04`, which jiff accepts only at the end.
    let minutes = |word: &str| if word.len() == 3 && word.starts_with(['+', '-']) { "00" } else { "" };
    let text = Vec::from_iter(text.split_whitespace().map(|word| word.to_owned() + minutes(word))).join(" ");
    let formats = FORMATS.iter().flat_map(|format| TIMES.map(|time| format.replace("%X", time)));
    let formats = formats.flat_map(|format| ZONES.map(|zone| format.replace("%Z", zone)));
    // `%Y` also accepts the first number of `26/12/28`, which may be a day.
    formats
        .filter_map(|format| strtime::parse(format, &text).ok())
        .find(|it| it.year().is_none_or(|year| year >= 1000))
}

/// Without a year, a date is the most recent one. Without a date, it is today.
fn day_of(parsed: &BrokenDownTime, now_ms: i64) -> Option<Date> {
    if parsed.year().is_some() {
        return parsed.to_date().ok();
    }
    let (year, now) = in_utc(now_ms);
    let year = i16::try_from(year).ok()?;
    let (month, day) = parsed.month().zip(parsed.day()).unwrap_or((now.month(), now.day()));
    let mut dates = (year - 1..=year + 1).rev().filter_map(|year| Date::new(year, month, day).ok());
    // A date shortly ahead is more likely a wrong zone than one of last year.
    dates.find(|it| unix_ms(*it, Time::MIN) <= now_ms + 2 * DAY_MS)
}

fn unix_ms(day: Date, time: Time) -> i64 {
    DateTime::from_parts(day, time).duration_since(EPOCH).as_millis() as i64
}
