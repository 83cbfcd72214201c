//! The path below which a client's own paths lie, as a connect string of ZooKeeper ends with it: `localhost:2181/kafka`.
//!
//! Invariant: a [`Chroot`] is the root or a valid path.
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use tree::ZnodePath;

/// Where a client's paths begin; the root unless something else is said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chroot {
    /// What is in front of every path: nothing for the root.
    prefix: Arc<str>,
}

impl Chroot {
    /// Reads what a connect string has behind its servers; slashes at the end say nothing. `None` if it is no path.
    pub fn parse(text: &str) -> Option<Chroot> {
        let prefix = text.trim().trim_end_matches('/');
        (prefix.is_empty() || tree::is_valid_path(prefix)).then(|| Chroot { prefix: prefix.into() })
    }

    /// Whether paths are those of the tree.
    pub fn is_root(&self) -> bool {
        self.prefix.is_empty()
    }

    /// A client's path as the tree has it.
    pub fn full<'p>(&self, path: &'p str) -> Cow<'p, str> {
        match path {
            _ if self.is_root() => path.into(),
            "/" => self.prefix.to_string().into(),
            _ => format!("{}{path}", self.prefix).into(),
        }
    }

    /// A path of the tree, here or below, as the client knows it.
    pub(crate) fn own(&self, full: &ZnodePath) -> ZnodePath {
        match full.strip_prefix(&*self.prefix) {
            _ if self.is_root() => full.clone(),
            None | Some("") => "/".into(),
            Some(own) => own.into(),
        }
    }

    /// The znodes that have to be there, parents first.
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
    fn paths_go_there_and_back() {
        let below = Chroot::parse("/a/kafka/").expect("a path");
        for (own, full) in [("/", "/a/kafka"), ("/brokers/ids", "/a/kafka/brokers/ids")] {
            assert_eq!((&*below.full(own), &*below.own(&full.into())), (full, own));
            assert_eq!((&*Chroot::default().full(own), &*Chroot::default().own(&own.into())), (own, own));
        }
        assert_eq!(below.znodes().collect::<Vec<_>>(), ["/a", "/a/kafka"]);
        assert_eq!(Chroot::default().znodes().count(), 0);
    }

    #[test]
    fn only_paths_are_read() {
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
