//! The `from` header of a transaction, which identifies the forwarded request that caused it.

/// Identifies a request that another node forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The node that forwarded it.
    pub(crate) node: i32,
    /// That node's incarnation, chosen randomly at startup.
    pub(crate) incarnation: i64,
    /// The request's sequence number within that incarnation.
    pub(crate) number: i64,
}

/// Formats and parses origins as `node:incarnation:number`. Consecutive origins usually differ only in the number, so the prefix
/// is cached.
#[derive(Default)]
pub(super) struct OriginText {
    /// The node and incarnation of the previous origin.
    run: Option<(i32, i64)>,
    /// Its text, at least up to the number.
    text: String,
    number_at: usize,
}

impl OriginText {
    pub(super) fn write(&mut self, origin: Origin) -> &str {
        self.begin_with(origin);
        self.text.truncate(self.number_at);
        self.text.push_str(itoa::Buffer::new().format(origin.number));
        &self.text
    }

    pub(super) fn read(&mut self, text: &[u8]) -> Option<Origin> {
        if let Some((node, incarnation)) = self.run
            && let Some(number) = text.strip_prefix(&self.text.as_bytes()[..self.number_at])
        {
            return Some(Origin { node, incarnation, number: super::text::decimal(number)? });
        }
        let mut parts = std::str::from_utf8(text).ok()?.split(':');
        let origin = Origin {
            node: parts.next()?.parse().ok()?,
            incarnation: i64::from_str_radix(parts.next()?, 16).ok()?,
            number: parts.next()?.parse().ok()?,
        };
        self.begin_with(origin);
        parts.next().is_none().then_some(origin)
    }

    fn begin_with(&mut self, Origin { node, incarnation, .. }: Origin) {
        if self.run != Some((node, incarnation)) {
            self.run = Some((node, incarnation));
            self.text = format!("{node}:{incarnation:x}:");
            self.number_at = self.text.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cached_prefix_does_not_leak_into_the_next_origin() {
        let (mut writer, mut reader) = (OriginText::default(), OriginText::default());
        for (node, incarnation, number, text) in [
            (1, 0xab, 100, "1:ab:100"),
            (1, 0xab, 7, "1:ab:7"),
            (1, 0xabc, 7, "1:abc:7"),
            (11, 0xabc, i64::MAX, "11:abc:9223372036854775807"),
        ] {
            let origin = Origin { node, incarnation, number };
            assert_eq!((writer.write(origin), reader.read(text.as_bytes())), (text, Some(origin)));
        }
        for wrong in ["11:abc:", "11:abc:1:2", "11:abc:9223372036854775808", "11:abc", "x:1:2", ""] {
            assert_eq!(reader.read(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
