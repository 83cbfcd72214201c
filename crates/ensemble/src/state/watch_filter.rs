//! A filter that rules out most unwatched paths without hashing them. Every write checks its znode and all
//! ancestors.
//!
//! Invariant: a path that was added more often than removed is never ruled out.

/// The number of paths in each bucket.
pub(super) struct WatchFilter([u32; 256]);

impl Default for WatchFilter {
    fn default() -> WatchFilter {
        WatchFilter([0; 256])
    }
}

impl WatchFilter {
    pub(super) fn add(&mut self, path: &str) {
        self.0[kind_of(path)] += 1;
    }

    /// Removes a path that was added.
    pub(super) fn remove(&mut self, path: &str) {
        self.0[kind_of(path)] -= 1;
    }

    pub(super) fn rules_out(&self, path: &str) -> bool {
        self.0[kind_of(path)] == 0
    }
}

/// The bucket of a path, from its length and its last byte.
fn kind_of(path: &str) -> usize {
    let last = path.as_bytes().last().copied().unwrap_or_default();
    usize::from((path.len() as u8).wrapping_mul(37).wrapping_add(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_not_ruled_out_by_the_removal_of_another_in_its_bucket() {
        let mut filter = WatchFilter::default();
        assert_eq!(kind_of("/a/x"), kind_of("/b/x"));
        ["/a/x", "/a/x", "/b/x"].into_iter().for_each(|path| filter.add(path));
        ["/a/x", "/b/x"].into_iter().for_each(|path| filter.remove(path));
        assert!(!filter.rules_out("/a/x"));
        filter.remove("/a/x");
        assert!(filter.rules_out("/a/x"));
    }
}
