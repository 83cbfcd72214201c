//! Splits an encoded Protobuf message into its fields, without copying or recursion, and writes fields.
use crate::binary::varint;
use prost_reflect::prost::encoding::{WireType, encode_varint};

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) number: u32,
    pub(super) wire_type: WireType,
    /// The value without its length or group delimiters.
    pub(super) bytes: &'a [u8],
}

fn tag(input: &mut &[u8]) -> Option<(u32, WireType)> {
    let tag = varint(input)?;
    Some((u32::try_from(tag >> 3).ok().filter(|number| *number > 0)?, WireType::try_from(tag & 7).ok()?))
}

/// Reads a value that is not a group.
pub(super) fn value<'a>(input: &mut &'a [u8], wire_type: WireType) -> Option<&'a [u8]> {
    let length = match wire_type {
        WireType::Varint => input.iter().position(|byte| *byte < 0x80)? + 1,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => varint(input)?.try_into().ok()?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    input.split_off(..length)
}

pub(super) fn next<'a>(input: &mut &'a [u8]) -> Option<Entry<'a>> {
    let (number, wire_type) = tag(input)?;
    if wire_type != WireType::StartGroup {
        return Some(Entry { number, wire_type, bytes: value(input, wire_type)? });
    }
    let (body, mut depth) = (*input, 0_usize);
    loop {
        let bytes = &body[..body.len() - input.len()];
        match tag(input)?.1 {
            WireType::EndGroup if depth == 0 => return Some(Entry { number, wire_type, bytes }),
            WireType::EndGroup => depth -= 1,
            WireType::StartGroup => depth += 1,
            other => _ = value(input, other)?,
        }
    }
}

/// The reverse of [`next`].
pub(super) fn put(out: &mut Vec<u8>, number: u32, wire_type: WireType, bytes: &[u8]) {
    let tag = |wire_type: WireType| u64::from(number) << 3 | wire_type as u64;
    encode_varint(tag(wire_type), out);
    if wire_type == WireType::LengthDelimited {
        encode_varint(bytes.len() as u64, out);
    }
    out.extend_from_slice(bytes);
    if wire_type == WireType::StartGroup {
        encode_varint(tag(WireType::EndGroup), out);
    }
}

/// A copy of a message without one of its fields.
pub(super) fn without(mut message: &[u8], number: u32) -> Option<Vec<u8>> {
    let mut copy = Vec::new();
    while !message.is_empty() {
        let start = message;
        if next(&mut message)?.number != number {
            copy.extend_from_slice(&start[..start.len() - message.len()]);
        }
    }
    Some(copy)
}
