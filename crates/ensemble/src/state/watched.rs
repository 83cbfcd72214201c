//! The paths that one connection watches.
use hashbrown::HashSet;
use std::sync::Arc;

/// A set of paths. Most connections watch at most one path, which needs no allocation.
pub(super) enum Watched {
    One(Arc<str>),
    Several(Option<Box<HashSet<Arc<str>>>>),
}

impl Watched {
    pub(super) const NOTHING: Watched = Watched::Several(None);

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<str>> {
        let (one, several) = match self {
            Watched::One(path) => (Some(path), None),
            Watched::Several(paths) => (None, paths.as_deref()),
        };
        one.into_iter().chain(several.into_iter().flatten())
    }

    pub(super) fn insert(&mut self, path: Arc<str>) {
        *self = match self {
            Watched::Several(Some(paths)) => {
                paths.insert(path);
                return;
            }
            Watched::One(one) if *one == path => return,
            Watched::One(one) => Watched::Several(Some(Box::new([one.clone(), path].into()))),
            Watched::Several(None) => Watched::One(path),
        };
    }

    pub(super) fn remove(&mut self, path: &str) {
        let was_last = match self {
            Watched::One(one) => **one == *path,
            Watched::Several(paths) => {
                paths.as_mut().is_some_and(|paths| paths.remove(path) && paths.is_empty())
            }
        };
        if was_last {
            *self = Watched::NOTHING;
        }
    }
}
