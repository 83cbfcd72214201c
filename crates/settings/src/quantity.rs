//! What the value of a key counts, according to its name.
use crate::units::{DURATION_FORMS, SIZE_FORMS};

/// A size or a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    Bytes,
    /// A time in steps of this many milliseconds.
    Time(u64),
}

impl Quantity {
    /// Kafka's keys name their unit.
    pub fn of(key: &str) -> Option<Quantity> {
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

    /// The forms with a unit that [`crate::units::without_unit`] converts, for messages.
    pub fn forms(self) -> &'static str {
        if self == Quantity::Bytes { SIZE_FORMS } else { DURATION_FORMS }
    }

    /// The unit of a plain number, in the plural.
    pub fn unit(self) -> &'static str {
        match self {
            Quantity::Bytes => "bytes",
            Quantity::Time(1) => "milliseconds",
            Quantity::Time(1_000) => "seconds",
            Quantity::Time(60_000) => "minutes",
            Quantity::Time(_) => "hours",
        }
    }
}
