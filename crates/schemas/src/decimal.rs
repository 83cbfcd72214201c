//! Exact conversion between decimal text and unscaled big-endian two's complement integers.

/// The number of digits in a decimal, and its largest scale.
pub(crate) const DIGITS_MAX: usize = 1_000;

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// The sign and the decimal digits of an integer.
pub(crate) fn digits(bytes: &[u8]) -> Option<(&'static str, String)> {
    const GROUP: u64 = 10_000_000_000_000_000;
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    let mut rest = (bytes.len() <= DIGITS_MAX / 2).then(|| bytes.to_vec())?;
    if is_negative {
        negate(&mut rest);
    }
    let mut digits = String::new();
    loop {
        let mut remainder = 0;
        for byte in &mut rest {
            let dividend = remainder << 8 | u64::from(*byte);
            (*byte, remainder) = ((dividend / GROUP) as u8, dividend % GROUP);
        }
        if rest.iter().all(|byte| *byte == 0) {
            return Some((if is_negative { "-" } else { "" }, format!("{remainder}{digits}")));
        }
        digits = format!("{remainder:016}{digits}");
    }
}

/// A parsed decimal number.
#[derive(PartialEq)]
pub(crate) struct Decimal {
    is_negative: bool,
    digits: String,
    pub(crate) scale: i32,
}

impl std::fmt::Display for Decimal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{:0>1}e{}", if self.is_negative { "-" } else { "" }, self.digits, -self.scale)
    }
}

impl Decimal {
    pub(crate) fn parse(text: &str) -> Option<Decimal> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        ((1..=DIGITS_MAX).contains(&digits.len()) && digits.bytes().all(|it| it.is_ascii_digit()))
            .then_some(())?;
        let scale = fraction.len() as i32 - i32::from(exponent.parse::<i16>().ok()?);
        Some(Decimal { is_negative: unsigned.len() < text.len(), digits, scale })
    }

    /// The same number without leading and trailing zeros. Equal numbers have equal reduced forms.
    pub(crate) fn reduced(&self) -> Decimal {
        let significant = self.digits.trim_end_matches('0');
        let scale = self.scale - (self.digits.len() - significant.len()) as i32;
        match significant.trim_start_matches('0') {
            "" => Decimal { is_negative: false, digits: String::new(), scale: 0 },
            digits => Decimal { is_negative: self.is_negative, digits: digits.to_owned(), scale },
        }
    }

    pub(crate) fn digit_count(&self) -> usize {
        self.digits.len()
    }

    /// The value, if it is an integer in the range of the result.
    pub(crate) fn integer(&self) -> Option<i128> {
        let Decimal { is_negative, digits, scale } = self.reduced();
        let factor = 10_i128.checked_pow((-scale).try_into().ok()?)?;
        let magnitude = format!("0{digits}").parse::<i128>().ok()?.checked_mul(factor)?;
        Some(if is_negative { -magnitude } else { magnitude })
    }

    /// The shortest unscaled integer at `scale`. `None` if digits would be lost or it has more than `precision` digits.
    pub(crate) fn unscaled(&self, precision: usize, scale: i32) -> Option<Vec<u8>> {
        let mut digits = self.digits.clone();
        digits.extend((self.scale..scale).map(|_| '0'));
        (scale..self.scale).all(|_| digits.pop().is_none_or(|digit| digit == '0')).then_some(())?;
        let digits = Some(digits.trim_start_matches('0')).filter(|digits| digits.len() <= precision)?;
        let mut bytes = vec![0; digits.len() / 2 + 1];
        for digit in digits.bytes() {
            let mut carry = u16::from(digit - b'0');
            for byte in bytes.iter_mut().rev() {
                carry += u16::from(*byte) * 10;
                (*byte, carry) = (carry as u8, carry >> 8);
            }
        }
        if self.is_negative {
            negate(&mut bytes);
        }
        let padding =
            bytes.windows(2).take_while(|pair| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff])).count();
        Some(bytes.split_off(padding))
    }
}
