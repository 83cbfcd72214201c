//! The UTC offsets of time zone abbreviations. `date` prints them, and jiff does not resolve them.
//!
//! Invariant: an abbreviation with several common meanings is accepted only if this host's zone uses it.
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Days in January and July of the year 2100. A zone has its current rule there, and one of them is in its summer time.
const SEASONS: [Timestamp; 2] =
    [Timestamp::constant(4_103_654_400, 0), Timestamp::constant(4_119_292_800, 0)];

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
    pub(super) fn of_system() -> LocalZone {
        match TimeZone::try_system() {
            Ok(zone) => LocalZone::of(&zone),
            Err(_) => LocalZone::of_rule(&std::env::var("TZ").unwrap_or_default()),
        }
    }

    /// Parses a POSIX rule such as `CST6CDT,M3.2.0,M11.1.0`. POSIX allows it to omit the dates, but jiff does not.
    pub(super) fn of_rule(rule: &str) -> LocalZone {
        let zone = TimeZone::posix(rule).or_else(|_| TimeZone::posix(&format!("{rule},M3.2.0,M11.1.0")));
        zone.map(|zone| LocalZone::of(&zone)).unwrap_or_default()
    }

    fn of(zone: &TimeZone) -> LocalZone {
        let names = SEASONS.map(|moment| {
            let info = zone.to_offset_info(moment);
            (info.abbreviation().to_ascii_uppercase(), i64::from(info.offset().seconds() / 60))
        });
        LocalZone(names.into())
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
