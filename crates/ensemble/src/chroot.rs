//! The chroot: the path prefix at the end of a ZooKeeper connect string, as in `localhost:2181/kafka`.
//!
//! Invariant: a [`Chroot`] is the root or a valid path.
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use tree::ZnodePath;

/// The prefix of a client's paths. The default is the root.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chroot {
    /// The prefix of every path; empty for the root.
    prefix: Arc<str>,
}

impl Chroot {
    /// Parses the part of a connect string after the servers, ignoring trailing slashes. Returns `None` if it is not a valid
    /// path.
    pub fn parse(text: &str) -> Option<Chroot> {
        let prefix = text.trim().trim_end_matches('/');
        (prefix.is_empty() || tree::is_valid_path(prefix)).then(|| Chroot { prefix: prefix.into() })
    }

    /// Whether this is the root, so that client paths equal server paths.
    pub fn is_root(&self) -> bool {
        self.prefix.is_empty()
    }

    /// Converts a client path to a server path.
    pub fn full<'p>(&self, path: &'p str) -> Cow<'p, str> {
        match path {
            _ if self.is_root() => path.into(),
            "/" => self.prefix.to_string().into(),
            _ => format!("{}{path}", self.prefix).into(),
        }
    }

    /// Converts a server path at or below the chroot to a client path.
    pub(crate) fn own(&self, full: &ZnodePath) -> ZnodePath {
        match full.strip_prefix(&*self.prefix) {
            _ if self.is_root() => full.clone(),
            None | Some("") => "/".into(),
            Some(own) => own.into(),
        }
    }

    /// The znodes that must exist for this chroot, parents first.
    pub(crate) fn znodes(&self) -> impl Iterator<Item = &str> {
        let ends = self.prefix.match_indices('/').skip(1).map(|(end, _)| end);
        let ends = ends.chain((!self.is_root()).then_some(self.prefix.len()));
        ends.map(|end| &self.prefix[..end])
    }
}

impl fmt::Display for Chroot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_root() { "/" } else { &self.prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_round_trip() {
        let below = Chroot::parse("/a/kafka/").expect("a path");
        for (own, full) in [("/", "/a/kafka"), ("/brokers/ids", "/a/kafka/brokers/ids")] {
            assert_eq!((&*below.full(own), &*below.own(&full.into())), (full, own));
            assert_eq!((&*Chroot::default().full(own), &*Chroot::default().own(&own.into())), (own, own));
        }
        assert_eq!(below.znodes().collect::<Vec<_>>(), ["/a", "/a/kafka"]);
        assert_eq!(Chroot::default().znodes().count(), 0);
    }

    #[test]
    fn only_valid_paths_are_parsed() {
        for root in ["", "/", " / "] {
            assert_eq!(Chroot::parse(root), Some(Chroot::default()));
        }
        assert_eq!(Chroot::parse("/kafka").map(|it| it.to_string()).as_deref(), Some("/kafka"));
        assert_eq!(Chroot::default().to_string(), "/");
        for bad in ["kafka", "/a//b", "/a/../b", "/a\u{1}"] {
            assert_eq!(Chroot::parse(bad), None, "{bad}");
        }
    }
}
