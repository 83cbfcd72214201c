//! Stores the names and data of neighbouring nodes contiguously in one buffer, because an allocator adds 8 bytes to each
//! allocation and rounds it up to 16.
//!
//! Invariants: every text belongs to one span. Gaps take no more space than the texts plus [`GAPS_BYTES`]. Packing moves texts,
//! so any call that may pack takes all spans.

/// Longer texts get their own allocation, so that packing never moves much and all other texts fit in 64 KiB.
const LONG_BYTES: usize = 512;
/// The gap size that is always tolerated, so that a sparse chunk with frequent creates and deletes is not packed each time.
const GAPS_BYTES: usize = 1024;
/// The spare capacity after packing, in addition to an eighth of the texts' size.
const ROOM_BYTES: usize = 256;

/// Set in the first byte of a text if the data is null.
const NULL_DATA: u8 = 0x80;
/// In the rest of the first byte, this value means that the name's length is in the next four bytes.
const LONG_NAME: u8 = 0x7f;

/// The location of a text.
#[derive(Clone, Copy, Default)]
pub(crate) struct Span {
    start: u16,
    length: u16,
}

impl Span {
    /// The length that marks a text with its own allocation. Its start is then an index into [`Texts::long`].
    const LONG: u16 = u16::MAX;

    fn of(start: usize, length: usize) -> Span {
        let short =
            |number| u16::try_from(number).expect("the texts of a few short spans take less than 64 KiB");
        Span { start: short(start), length: short(length) }
    }
}

/// The texts of a chunk of nodes. Each has a header with the name's length and a null data flag, then the name, then the data.
#[derive(Default)]
pub(crate) struct Texts {
    bytes: Vec<u8>,
    /// Bytes that belong to no span.
    gaps: usize,
    /// An empty entry is unused.
    long: Vec<Box<[u8]>>,
}

impl Texts {
    /// An empty set that uses this buffer until it needs more.
    pub(crate) fn within(mut memory: Vec<u8>) -> Texts {
        memory.clear();
        Texts { bytes: memory, ..Texts::default() }
    }

    /// Adds a text. `spans` are those of all others.
    pub(crate) fn add<'a>(
        &mut self,
        name: &str,
        data: Option<&[u8]>,
        spans: impl Iterator<Item = &'a mut Span>,
    ) -> Span {
        let length = text_length(name, data);
        if length > LONG_BYTES {
            let mut text = Vec::with_capacity(length);
            write(&mut text, name, data);
            let place = self.long.iter().position(|text| text.is_empty()).unwrap_or(self.long.len());
            if place == self.long.len() {
                self.long.push(Box::default());
            }
            self.long[place] = text.into_boxed_slice();
            return Span { length: Span::LONG, ..Span::of(place, 0) };
        }
        if self.bytes.capacity() - self.bytes.len() < length {
            self.pack(spans, length);
        }
        let start = self.bytes.len();
        write(&mut self.bytes, name, data);
        Span::of(start, length)
    }

    /// Removes the text of a span. `spans` are those of all others.
    pub(crate) fn remove<'a>(&mut self, span: Span, spans: impl Iterator<Item = &'a mut Span>) {
        if span.length == Span::LONG {
            self.long[usize::from(span.start)] = Box::default();
            if self.long.iter().all(|text| text.is_empty()) {
                self.long = Vec::new();
            }
            return;
        }
        self.gaps += usize::from(span.length);
        let used = self.bytes.len() - self.gaps;
        if used == 0 {
            (self.bytes, self.gaps) = (Vec::new(), 0);
        } else if self.gaps > used + GAPS_BYTES {
            self.pack(spans, 0);
        }
    }

    /// Packs the texts, leaving room for one of this length and some spare capacity.
    fn pack<'a>(&mut self, spans: impl Iterator<Item = &'a mut Span>, length: usize) {
        let needed = self.bytes.len() - self.gaps + length;
        self.pack_into(spans, Vec::with_capacity(needed + needed / 8 + ROOM_BYTES));
    }

    /// Packs the texts into a buffer of exactly their size, because no more are expected. Returns the previous buffer.
    pub(crate) fn seal<'a>(&mut self, spans: impl Iterator<Item = &'a mut Span>) -> Vec<u8> {
        if self.gaps == 0 {
            let exact = self.bytes.clone();
            return std::mem::replace(&mut self.bytes, exact);
        }
        self.pack_into(spans, Vec::with_capacity(self.bytes.len() - self.gaps))
    }

    fn pack_into<'a>(&mut self, spans: impl Iterator<Item = &'a mut Span>, mut packed: Vec<u8>) -> Vec<u8> {
        // A node without a text has an empty span.
        for span in spans.filter(|span| !matches!(span.length, 0 | Span::LONG)) {
            let start = packed.len();
            packed.extend_from_slice(self.get(*span));
            *span = Span::of(start, packed.len() - start);
        }
        self.gaps = 0;
        std::mem::replace(&mut self.bytes, packed)
    }

    fn get(&self, span: Span) -> &[u8] {
        let start = usize::from(span.start);
        match span.length {
            Span::LONG => &self.long[start],
            length => &self.bytes[start..start + usize::from(length)],
        }
    }

    pub(crate) fn name(&self, span: Span) -> &[u8] {
        let text = self.get(span);
        let (start, end) = name_range(text);
        &text[start..end]
    }

    pub(crate) fn data(&self, span: Span) -> Option<&[u8]> {
        let text = self.get(span);
        if text[0] & NULL_DATA != 0 { None } else { Some(&text[name_range(text).1..]) }
    }

    /// Overwrites the data in place. Returns false unless the new data has the same length.
    pub(crate) fn replace_data(&mut self, span: Span, data: Option<&[u8]>) -> bool {
        let start = usize::from(span.start);
        let text = match span.length {
            Span::LONG => &mut self.long[start],
            length => &mut self.bytes[start..start + usize::from(length)],
        };
        let (is_null, (_, data_start)) = (text[0] & NULL_DATA != 0, name_range(text));
        match data {
            Some(data) if !is_null && data.len() == text.len() - data_start => {
                text[data_start..].copy_from_slice(data);
                true
            }
            _ => false,
        }
    }
}

fn text_length(name: &str, data: Option<&[u8]>) -> usize {
    let head = if name.len() < usize::from(LONG_NAME) { 1 } else { 5 };
    head + name.len() + data.map_or(0, <[u8]>::len)
}

fn write(out: &mut Vec<u8>, name: &str, data: Option<&[u8]>) {
    let null = if data.is_none() { NULL_DATA } else { 0 };
    match u8::try_from(name.len()) {
        Ok(length) if length < LONG_NAME => out.push(length | null),
        _ => {
            let length = u32::try_from(name.len()).expect("a name fits into a frame of less than 2 GiB");
            out.push(LONG_NAME | null);
            out.extend_from_slice(&length.to_ne_bytes());
        }
    }
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(data.unwrap_or_default());
}

/// Where the name in a text begins and ends.
fn name_range(text: &[u8]) -> (usize, usize) {
    match text[0] & !NULL_DATA {
        LONG_NAME => (5, 5 + u32::from_ne_bytes([text[1], text[2], text[3], text[4]]) as usize),
        length => (1, 1 + usize::from(length)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: usize = 64;

    /// Texts and their expected values.
    struct Case {
        texts: Texts,
        spans: Vec<Span>,
        wanted: Vec<Option<(String, Option<Vec<u8>>)>>,
    }

    impl Case {
        fn new() -> Case {
            Case { texts: Texts::default(), spans: vec![Span::default(); NODES], wanted: vec![None; NODES] }
        }

        fn remove(&mut self, at: usize) {
            if self.wanted[at].take().is_some() {
                let span = std::mem::take(&mut self.spans[at]);
                self.texts.remove(span, self.spans.iter_mut());
            }
        }

        fn put(&mut self, at: usize, name: String, data: Option<Vec<u8>>) {
            self.remove(at);
            self.spans[at] = self.texts.add(&name, data.as_deref(), self.spans.iter_mut());
            self.wanted[at] = Some((name, data));
        }

        fn check(&self) {
            for (span, wanted) in self.spans.iter().zip(&self.wanted) {
                let Some((name, data)) = wanted else { continue };
                assert_eq!(
                    (self.texts.name(*span), self.texts.data(*span)),
                    (name.as_bytes(), data.as_deref())
                );
            }
            let used: usize = self
                .spans
                .iter()
                .filter(|span| span.length != Span::LONG)
                .map(|span| usize::from(span.length))
                .sum();
            assert_eq!(self.texts.bytes.len() - self.texts.gaps, used);
            assert!(self.texts.gaps <= used + GAPS_BYTES, "{} bytes of gaps beside {used}", self.texts.gaps);
        }
    }

    #[test]
    fn texts_keep_their_latest_value_across_packing() {
        let mut case = Case::new();
        let mut drawn: u64 = 7;
        let mut draw = |below: u64| {
            drawn = drawn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (drawn >> 33) % below
        };
        for step in 0..50_000 {
            let at = draw(NODES as u64) as usize;
            let name = "n".repeat([draw(20), draw(20), 126, 127, 600][draw(5) as usize] as usize);
            // There are usually many texts, and occasionally few or none.
            match draw(if step / 5_000 % 2 == 0 { 8 } else { 2 }) {
                0 => case.remove(at),
                1 => case.put(at, name, None),
                2 => {
                    let data = vec![step as u8; draw(3) as usize];
                    if case.wanted[at].is_some() && case.texts.replace_data(case.spans[at], Some(&data)) {
                        case.wanted[at].as_mut().expect("it is there").1 = Some(data);
                    }
                }
                _ => case.put(at, name, Some(vec![step as u8; draw(450) as usize])),
            }
            case.check();
        }
    }

    #[test]
    fn removed_texts_free_their_memory() {
        let mut case = Case::new();
        for at in 0..NODES {
            case.put(at, "a".into(), Some(vec![0; if at % 2 == 0 { 400 } else { 4_000 }]));
        }
        assert!(case.texts.bytes.capacity() > NODES / 2 * 400);
        (0..NODES).for_each(|at| case.remove(at));
        assert_eq!((case.texts.bytes.capacity(), case.texts.long.capacity()), (0, 0));
    }

    #[test]
    fn texts_can_be_added_after_all_were_removed() {
        let mut case = Case::new();
        let fill = |case: &mut Case| (0..NODES).for_each(|at| case.put(at, "a".into(), Some(vec![1; 100])));
        fill(&mut case);
        // Removing most of them packs the rest towards the front. Then those are removed too.
        (0..NODES).rev().for_each(|at| case.remove(at));
        fill(&mut case);
        case.check();
    }

    #[test]
    fn sealed_texts_have_no_spare_capacity() {
        let mut case = Case::new();
        (0..NODES).for_each(|at| case.put(at, "a".into(), Some(vec![1; at])));
        case.remove(5);
        let memory = case.texts.seal(case.spans.iter_mut());
        case.check();
        assert_eq!(case.texts.bytes.capacity(), case.texts.bytes.len());
        assert!(Texts::within(memory).bytes.is_empty());
    }

    #[test]
    fn zk_3_34_null_data_is_not_empty() {
        let mut texts = Texts::default();
        for data in [None, Some(&b""[..]), Some(b"x")] {
            let span = texts.add("näme", data, std::iter::empty());
            assert_eq!((texts.name(span), texts.data(span)), ("näme".as_bytes(), data));
        }
    }
}
