//! The variable-length integers that Avro and Protobuf share.

pub(crate) fn varint(input: &mut &[u8]) -> Option<u64> {
    let mut bits = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(bits);
        }
    }
    None
}

pub(crate) fn zigzag(input: &mut &[u8]) -> Option<i64> {
    varint(input).map(|bits| (bits >> 1) as i64 ^ -((bits & 1) as i64))
}

/// A zigzag integer that must not be negative.
pub(crate) fn count(input: &mut &[u8]) -> Option<usize> {
    zigzag(input)?.try_into().ok()
}

pub(crate) fn fixed<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}

pub(crate) fn put_zigzag(output: &mut Vec<u8>, number: i64) {
    let mut bits = ((number << 1) ^ (number >> 63)) as u64;
    while bits >= 0x80 {
        output.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    output.push(bits as u8);
}
