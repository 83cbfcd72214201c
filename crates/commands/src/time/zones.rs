//! The UTC offsets of time zone abbreviations.
//!
//! Invariant: an abbreviation with several common meanings is accepted only if this host's zone uses it.
use std::path::Path;

const ZONE_FILES: &str = "/usr/share/zoneinfo";
const LOCAL_ZONE_FILE: &str = "/etc/localtime";

/// Minutes east of UTC.
const OFFSETS: &[(i64, &[&str])] = &[
    (-600, &["HST"]),
    (-540, &["AKST"]),
    (-480, &["PST", "AKDT"]),
    (-420, &["MST", "PDT"]),
    (-360, &["MDT"]),
    (-300, &["EST", "CDT"]),
    (-240, &["EDT"]),
    (-210, &["NST"]),
    (-180, &["ADT", "ART", "BRT"]),
    (-150, &["NDT"]),
    (0, &["Z", "UT", "UTC", "GMT", "WET"]),
    (60, &["BST", "CET", "MET", "WAT", "WEST"]),
    (120, &["CAT", "CEST", "EET", "MEST", "SAST"]),
    (180, &["EAT", "EEST", "IDT", "MSK", "TRT"]),
    (300, &["PKT"]),
    (420, &["ICT", "WIB"]),
    (480, &["AWST", "HKT", "SGT", "WITA"]),
    (540, &["JST", "KST", "WIT"]),
    (570, &["ACST"]),
    (600, &["AEST"]),
    (630, &["ACDT"]),
    (660, &["AEDT"]),
    (720, &["NZST"]),
    (780, &["NZDT"]),
];
const AMBIGUOUS: [&str; 5] = ["AST", "CST", "GST", "IST", "SST"];

/// The abbreviations of this host's zone, with their minutes east of UTC.
#[derive(Default)]
pub(super) struct LocalZone(Vec<(String, i64)>);

impl LocalZone {
    /// `TZ` is a zone name or a POSIX rule. A zone file ends with such a rule.
    pub(super) fn of_system() -> LocalZone {
        let name = std::env::var("TZ").unwrap_or_else(|_| LOCAL_ZONE_FILE.to_owned());
        let path = Path::new(ZONE_FILES).join(name.trim_start_matches(':'));
        let content = path.is_file().then(|| std::fs::read(&path).ok()).flatten();
        let rule = content
            .as_ref()
            .and_then(|it| str::from_utf8(it.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?).ok());
        LocalZone::of_rule(rule.unwrap_or(&name))
    }

    /// Parses a rule such as `CST6CDT,M3.2.0,M11.1.0` or `<+04>-4`, whose offsets are west of UTC.
    pub(super) fn of_rule(rule: &str) -> LocalZone {
        let (mut rest, mut names) = (rule.split(',').next().unwrap_or_default(), Vec::<(String, i64)>::new());
        while !rest.is_empty() && names.len() < 2 {
            let (name, after) = match rest.strip_prefix('<').and_then(|quoted| quoted.split_once('>')) {
                Some(parts) => parts,
                None => rest.split_at(rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(rest.len())),
            };
            let offset;
            (offset, rest) = after
                .split_at(after.find(|c: char| c.is_ascii_alphabetic() || c == '<').unwrap_or(after.len()));
            let summer = names.first().map(|(_, standard)| standard + 60);
            let Some(east) = parse_offset(offset).map(|west| -west).or(summer) else { break };
            names.push((name.to_ascii_uppercase(), east));
        }
        LocalZone(names)
    }

    pub(super) fn is_utc(&self) -> bool {
        self.0.iter().all(|(_, minutes)| *minutes == 0)
    }

    /// The minutes east of UTC for an abbreviation.
    pub(super) fn offset_of(&self, name: &str) -> Result<i64, String> {
        let upper = name.to_ascii_uppercase();
        let local = self.0.iter().find(|(known, _)| *known == upper).map(|(_, minutes)| *minutes);
        let common =
            || OFFSETS.iter().find(|(_, names)| names.contains(&&*upper)).map(|(minutes, _)| *minutes);
        local.or_else(common).ok_or_else(|| match AMBIGUOUS.contains(&&*upper) {
            true => format!("the time zone {name} is ambiguous; write its offset instead, such as +01:00"),
            false => format!(
                "{name} is not a known time zone abbreviation; write an offset instead, such as +01:00"
            ),
        })
    }
}

/// Parses `+01:00`, `-0530` or `6` as minutes.
pub(super) fn parse_offset(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() > 2 => digits.split_at_checked(digits.len() - 2)?,
        None => (digits, "0"),
    };
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    let total = i64::from(hours) * 60 + i64::from(minutes);
    (hours < 24 && minutes < 60).then_some(if text.starts_with('-') { -total } else { total })
}
