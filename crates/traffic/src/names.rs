//! A sample of the topics or paths in a connection's requests.

/// The most names that are kept for a connection or a client.
pub(crate) const NAMES_MAX: usize = 8;
/// Longer names, users and client IDs are truncated. Every valid topic name fits.
const NAME_BYTES_MAX: usize = 256;
/// This many requests are sampled in a row, and then none for [`PAUSE_MS`].
const BURST: u8 = 16;
const PAUSE_MS: u64 = 1_000;

/// The part of a name that is kept.
pub fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The last distinct names in the sampled requests. A slow client is sampled fully, and a busy one costs only a few samples a second.
#[derive(Debug, Default)]
pub struct NameSample {
    names: Vec<String>,
    /// The position that the next name replaces.
    oldest: u8,
    sampled: u8,
}

impl NameSample {
    /// Adds the names of one request. Returns the time before which no further request must be sampled.
    pub fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a str>, now_ms: u64) -> u64 {
        for name in names.into_iter().take(NAMES_MAX).map(shortened) {
            if self.names.iter().any(|known| known == name) {
                continue;
            }
            if self.names.len() < NAMES_MAX {
                self.names.push(name.to_owned());
            } else {
                name.clone_into(&mut self.names[usize::from(self.oldest)]);
                self.oldest = (self.oldest + 1) % NAMES_MAX as u8;
            }
        }
        self.sampled = (self.sampled + 1) % BURST;
        if self.sampled == 0 { now_ms.saturating_add(PAUSE_MS) } else { 0 }
    }

    /// The names, in no particular order.
    pub fn names(&self) -> &[String] {
        &self.names
    }
}

/// Appends the names that are missing, as far as there is room.
pub(crate) fn merge(names: &mut Vec<String>, more: Vec<String>) {
    for name in more {
        if names.len() < NAMES_MAX && !names.contains(&name) {
            names.push(name);
        }
    }
}
