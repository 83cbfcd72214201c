//! Parses dates and times as `date`, logs and common tools print them.
//!
//! The time of day, its zone and the date are cut out of the text in turn, wherever they appear. jiff's parsers need a
//! fixed format, and do not resolve zone abbreviations.
//!
//! Invariant: every part of the text is used or known to be redundant, and a text with two readings is rejected.
use super::zones::{LocalZone, parse_offset};
use super::{CYCLE_MS, DAY_MS, HOUR_MS, MINUTE_MS, in_utc};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use regex::bytes::{Regex, RegexBuilder};
use std::cell::RefCell;
use std::collections::HashMap;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const REDUNDANT: [&str; 8] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday", "at"];
const EXPECTED: &str = "expected a time such as 2026-03-01T08:30Z, '2026-03-01 09:30:00 +0100' or '10m ago', or the output of `date`";

thread_local! {
    /// Compiled patterns, by their text.
    static PATTERNS: RefCell<HashMap<String, Regex>> = RefCell::default();
}

/// The text that is not parsed yet.
struct Unparsed(String);

impl Unparsed {
    /// Removes the first match of a case-insensitive pattern and returns its groups. Those that did not match are empty.
    fn cut<const N: usize>(&mut self, pattern: &str) -> Option<[String; N]> {
        let compile = || {
            RegexBuilder::new(pattern)
                .unicode(false)
                .case_insensitive(true)
                .build()
                .expect("the pattern is valid")
        };
        let found = PATTERNS.with_borrow_mut(|known| {
            known.entry(pattern.to_owned()).or_insert_with(compile).captures(self.0.as_bytes())
        })?;
        let range = found.get(0)?.range();
        let groups = std::array::from_fn(|index| {
            found.get(index + 1).map_or("", |group| &self.0[group.range()]).to_owned()
        });
        self.0.replace_range(range, " ");
        Some(groups)
    }
}

/// Returns milliseconds since 1970, and whether the text has a zone.
pub(super) fn parse(text: &str, now_ms: i64, local: &LocalZone) -> Result<(i64, bool), String> {
    let mut rest = Unparsed(text.replace(char::is_whitespace, " "));
    if !rest.0.is_ascii() {
        return Err(EXPECTED.to_owned());
    }
    // Go appends its monotonic clock.
    rest.cut::<0>(r" m=[+-][\d.]+$");
    if rest.cut::<0>(r"Z\[[a-z/_]+\]$").is_some() {
        rest.0.push('Z');
    }
    let mut date = cut_numeric_date(&mut rest)?;
    let clock = cut_time_of_day(&mut rest, date.is_some())?;
    let mut offset = None;
    if clock.is_some()
        && let Some([text]) = rest.cut(r"(?:GMT|UTC)?([+-]\d\d?(?::?\d\d)?)\b")
    {
        offset = Some(parse_offset(&text).ok_or_else(|| format!("{text} is not a valid UTC offset"))?);
        // Java, JavaScript and Go repeat the zone after the offset.
        rest.cut::<0>(r"(?:\[[a-z][\w/+:-]*\]|\([\w :+-]*\)| [+-]\d+| (?-i:[A-Z]{2,5})) *$");
    }
    if date.is_none() {
        date = cut_date_with_month_name(&mut rest);
    }
    for word in rest.0.split([' ', ',', '[', ']']).filter(|word| !word.is_empty()) {
        if REDUNDANT.iter().any(|it| is_abbreviation_of(word, it)) {
            continue;
        }
        let is_name = word.bytes().all(|byte| byte.is_ascii_alphabetic() || matches!(byte, b'/' | b'_'));
        match offset {
            None if is_name && (date.is_some() || clock.is_some()) => offset = Some(local.offset_of(word)?),
            _ => return Err(EXPECTED.to_owned()),
        }
    }
    let (offset_ms, clock_ms) = (offset.unwrap_or(0) * MINUTE_MS, clock.unwrap_or(0));
    let midnight_ms = match date {
        Some((Some(year), month, day)) => midnight(year, month, day),
        Some((None, month, day)) => {
            // A date shortly ahead is more likely a wrong zone than one of last year.
            let (year, _) = in_utc(now_ms);
            let latest_ms = now_ms.saturating_add(2 * DAY_MS);
            (year - 1..=year + 1)
                .rev()
                .filter_map(|year| midnight(year, month, day))
                .find(|ms| *ms <= latest_ms)
        }
        None if clock.is_some() => Some((now_ms + offset_ms).div_euclid(DAY_MS) * DAY_MS),
        None => return Err(EXPECTED.to_owned()),
    };
    Ok((midnight_ms.ok_or("there is no such date")? + clock_ms - offset_ms, offset.is_some()))
}

/// The year if it is given, the month and the day.
type Day = (Option<i64>, i64, i64);

fn number(digits: &str) -> i64 {
    digits.parse().unwrap_or(0)
}

fn is_abbreviation_of(word: &str, name: &str) -> bool {
    word.len() >= name.len().min(3)
        && name.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
}

fn month_named(word: &str) -> Option<i64> {
    (1..).zip(MONTHS).find(|(_, name)| is_abbreviation_of(word, name)).map(|(month, _)| month)
}

/// Cuts a date whose parts are joined by punctuation, so that they cannot be mistaken for a time or an offset.
fn cut_numeric_date(rest: &mut Unparsed) -> Result<Option<Day>, String> {
    let iso = rest
        .cut(r"\b(\d{4,5})[-/.](\d\d?)[-/.](\d\d?)(?:[T_]|\b)")
        .or_else(|| rest.cut(r"\b(\d{4})(\d\d)(\d\d)T"));
    if let Some([year, month, day]) = iso {
        return Ok(Some((Some(number(&year)), number(&month), number(&day))));
    }
    if let Some([day, month, year]) = rest.cut(r"\b(\d\d?)[-/]([a-z]{3,9})[-/](\d{4})(?::|\b)") {
        return Ok(Some((Some(number(&year)), month_named(&month).ok_or(EXPECTED)?, number(&day))));
    }
    // The header of glog and klog.
    if let Some([month, day]) = rest.cut(r"^[IWEF](\d\d)(\d\d) ") {
        return Ok(Some((None, number(&month), number(&day))));
    }
    match rest.cut(r"\b(\d\d?[-/.]\d\d?[-/.]\d{2,4})\b") {
        Some([date]) => {
            Err(format!("the order of day, month and year in {date} is ambiguous; write YYYY-MM-DD"))
        }
        None => Ok(None),
    }
}

/// Returns milliseconds since midnight.
fn cut_time_of_day(rest: &mut Unparsed, has_date: bool) -> Result<Option<i64>, String> {
    // ISO 8601 also allows `083000` and `08`.
    let compact =
        has_date.then(|| rest.cut(r"^ (\d\d)(\d\d)?(\d\d)?(?:[.,](\d+))?()(Z|[+-][\d:]+)?$")).flatten();
    let full = r"\b(\d\d?):(\d\d?)(?::(\d\d?)(?:[.,](\d+))?)?(?: ?([AP]M)\b)?()";
    let Some([hour, minute, second, fraction, half, zone]) = compact.or_else(|| rest.cut(full)) else {
        return Ok(None);
    };
    rest.0.push_str(&zone);
    let (hour, minute, second) = (number(&hour), number(&minute), number(&second));
    let hour = match half.to_ascii_uppercase().as_str() {
        "" => hour,
        _ if !(1..=12).contains(&hour) => 24,
        "AM" => hour % 12,
        _ => hour % 12 + 12,
    };
    if hour > 23 || minute > 59 || second > 59 {
        return Err("this is not a valid time of day".to_owned());
    }
    Ok(Some(hour * HOUR_MS + minute * MINUTE_MS + second * 1000 + number(&format!("{fraction:0<3}")[..3])))
}

fn cut_date_with_month_name(rest: &mut Unparsed) -> Option<Day> {
    let name =
        rest.0.split(|c: char| !c.is_ascii_alphabetic()).find(|word| month_named(word).is_some())?.to_owned();
    let [day] = rest
        .cut(&format!(r"\b(\d\d?)\.? +{name}\b"))
        .or_else(|| rest.cut(&format!(r"\b{name} +(\d\d?)\b")))?;
    Some((rest.cut(r"\b(\d{4})\b").map(|[year]| number(&year)), month_named(&name)?, number(&day)))
}

fn midnight(year: i64, month: i64, day: i64) -> Option<i64> {
    let date = Date::new((year % 400) as i16, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    Some(TimeZone::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok()?.as_millisecond() + year / 400 * CYCLE_MS)
}
