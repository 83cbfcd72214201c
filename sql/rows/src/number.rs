//! Decimal numbers of any precision, parsed from text without rounding.
use std::fmt;

/// The value `0.digits * 10^exponent`. The digits have no leading or trailing zeros, so equal numbers have equal fields.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Number {
    pub(crate) is_negative: bool,
    pub(crate) digits: String,
    pub(crate) exponent: i32,
}

impl Number {
    /// Parses decimal or scientific notation.
    pub fn parse(text: &str) -> Option<Number> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, power) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (all, power) = ([integer, fraction].concat(), power.parse::<i16>().ok()?);
        if all.is_empty() || all.len() > 1 << 16 || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        Some(match all.trim_start_matches('0') {
            "" => Number::default(),
            significant => Number {
                is_negative: text.starts_with('-'),
                digits: significant.trim_end_matches('0').to_owned(),
                exponent: significant.len() as i32 - fraction.len() as i32 + i32::from(power),
            },
        })
    }

    /// The number of digits after the decimal point.
    pub fn scale(&self) -> i32 {
        (self.digits.len() as i32 - self.exponent).max(0)
    }

    /// The precision of the smallest DECIMAL type that holds it.
    pub fn precision(&self) -> i32 {
        (self.exponent.max(0) + self.scale()).max(1)
    }

    /// The value times `10^scale`, rounded half away from zero. `None` on overflow.
    pub fn scaled(&self, scale: i32) -> Option<i128> {
        let Ok(count) = usize::try_from(self.exponent + scale) else { return Some(0) };
        let mut digits =
            self.digits.bytes().map(|digit| i128::from(digit - b'0')).chain(std::iter::repeat(0));
        let value =
            digits.by_ref().take(count).try_fold(0_i128, |sum, it| sum.checked_mul(10)?.checked_add(it))?;
        let value = value.checked_add((digits.next() >= Some(5)).into())?;
        Some(if self.is_negative { -value } else { value })
    }

    /// Whether it is the shortest or the 17-digit representation of a DOUBLE.
    pub fn fits_double(&self) -> bool {
        let double: f64 = self.to_string().parse().unwrap_or(f64::NAN);
        let equals = |text: String| Number::parse(&text).as_ref() == Some(self);
        equals(format!("{double:e}")) || (self.scale() > 0 && equals(format!("{double:.16e}")))
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (digits, point) = (&self.digits, self.exponent.unsigned_abs() as usize);
        f.write_str(if self.is_negative { "-" } else { "" })?;
        match self.exponent {
            _ if digits.is_empty() => f.write_str("0"),
            -40..=0 => write!(f, "0.{:0<point$}{digits}", ""),
            1.. if point < digits.len() => write!(f, "{}.{}", &digits[..point], &digits[point..]),
            1..=100 => write!(f, "{digits:0<point$}"),
            exponent => write!(f, "0.{digits}e{exponent}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_parsed_exactly_and_rounded_half_away_from_zero() {
        for (text, printed, cents, fits_double) in [
            ("-0.0", "0", Some(0), true),
            ("1e3", "1000", Some(100_000), true),
            ("-0.005", "-0.005", Some(-1), true),
            ("0.0009", "0.0009", Some(0), true),
            ("0.10000000000000001", "0.10000000000000001", Some(10), true),
            ("1.000000000000000001", "1.000000000000000001", Some(100), false),
            ("9007199254740993", "9007199254740993", Some(900_719_925_474_099_300), false),
            ("1e400", "0.1e401", None, false),
        ] {
            let number = Number::parse(text).expect(text);
            assert_eq!(
                (&*number.to_string(), number.scaled(2), number.fits_double()),
                (printed, cents, fits_double)
            );
        }
        assert!(["", ".", "-", "1e", "1.2.3", "n/a", "1e99999"].iter().all(|it| Number::parse(it).is_none()));
    }
}
