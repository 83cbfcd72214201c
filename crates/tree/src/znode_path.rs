//! `ZnodePath`: the path type that a write carries from the front end to the tree and on to watches.
//!
//! Several threads clone a write's path, and the last one drops it. A heap allocation would cost more than applying the write, so
//! a path of typical length is stored inline. The small-string crates stop at 23 bytes, which most paths exceed.
#![allow(unsafe_code, reason = "text is validated as UTF-8 only once")]

use std::borrow::{Borrow, Cow};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

/// With its length and its variant tag, such a path takes 48 bytes.
const IN_PLACE_MAX: usize = 46;

/// A path, which need not be valid. It compares and hashes as a `str`.
#[derive(Clone)]
pub struct ZnodePath(Kind);

#[derive(Clone)]
enum Kind {
    InPlace { length: u8, bytes: [u8; IN_PLACE_MAX] },
    Shared(Arc<str>),
}

impl Deref for ZnodePath {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        match &self.0 {
            // SAFETY: these bytes are the copy of a whole `str`, and nothing changes them.
            Kind::InPlace { length, bytes } => unsafe {
                std::str::from_utf8_unchecked(&bytes[..usize::from(*length)])
            },
            Kind::Shared(text) => text,
        }
    }
}

impl From<&str> for ZnodePath {
    #[inline]
    fn from(text: &str) -> ZnodePath {
        let mut bytes = [0; IN_PLACE_MAX];
        let Some(used) = bytes.get_mut(..text.len()) else { return ZnodePath(Kind::Shared(text.into())) };
        used.copy_from_slice(text.as_bytes());
        ZnodePath(Kind::InPlace { length: text.len() as u8, bytes })
    }
}

impl From<String> for ZnodePath {
    fn from(text: String) -> ZnodePath {
        text.as_str().into()
    }
}

impl From<Cow<'_, str>> for ZnodePath {
    fn from(text: Cow<'_, str>) -> ZnodePath {
        (&*text).into()
    }
}

impl Default for ZnodePath {
    fn default() -> ZnodePath {
        "".into()
    }
}

impl AsRef<str> for ZnodePath {
    fn as_ref(&self) -> &str {
        self
    }
}

impl Borrow<str> for ZnodePath {
    fn borrow(&self) -> &str {
        self
    }
}

impl PartialEq for ZnodePath {
    fn eq(&self, other: &ZnodePath) -> bool {
        **self == **other
    }
}

impl Eq for ZnodePath {}

impl PartialOrd for ZnodePath {
    fn partial_cmp(&self, other: &ZnodePath) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ZnodePath {
    fn cmp(&self, other: &ZnodePath) -> Ordering {
        (**self).cmp(other)
    }
}

impl Hash for ZnodePath {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for ZnodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl fmt::Display for ZnodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&**self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeSet, HashSet};

    #[test]
    fn a_path_equals_its_string_in_either_representation() {
        let of_length = |length| ["a".repeat(length), format!("{}ü", "a".repeat(length))];
        let texts: BTreeSet<String> =
            (0..IN_PLACE_MAX + 3).chain([255, 256, 300]).flat_map(of_length).collect();
        let paths: BTreeSet<ZnodePath> = texts.iter().cloned().map(ZnodePath::from).collect();
        assert!(paths.iter().map(|path| &**path).eq(&texts));
        let hashed: HashSet<ZnodePath> = paths.into_iter().collect();
        assert!(texts.iter().all(|text| hashed.contains(text.as_str())));
        assert_eq!(size_of::<ZnodePath>(), 48);
    }
}
