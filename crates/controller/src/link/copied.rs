//! The ACLs, quotas and group configurations that the link has copied: one empty znode each, at `/cluster/link/copied-KIND/NAME`.
//!
//! They distinguish an entry that the source has removed from one that only this cluster ever had.
use super::LinkView;
use crate::admin::AdminError;
use crate::controller::Controller;
use crate::layout::{LINK, desanitized, sanitized};
use crate::reconcile::create_protected;
use ensemble::Write;
use std::collections::BTreeSet;

/// Names can be long, so these transactions have fewer writes than others.
const NAMES_PER_TRANSACTION: usize = 100;

impl Controller {
    /// Records these names, and returns the other recorded names of that kind.
    pub async fn record_copied(
        &self,
        link: &LinkView,
        kind: &str,
        names: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, AdminError> {
        let children = self.coordinator()?.children(&parent(kind)).await?;
        let known: BTreeSet<String> = children.iter().flatten().filter_map(|it| desanitized(it)).collect();
        let missing_parent = (children.is_none() && !names.is_empty()).then(|| parent(kind));
        let paths = missing_parent.into_iter().chain(names.difference(&known).map(|name| path(kind, name)));
        let writes = paths.map(|path| create_protected(path, None)).collect();
        self.write_names(link, writes).await?;
        Ok(known.difference(names).cloned().collect())
    }

    /// Removes recorded names.
    pub async fn forget_copied(
        &self,
        link: &LinkView,
        kind: &str,
        names: &BTreeSet<String>,
    ) -> Result<(), AdminError> {
        let writes = names.iter().map(|name| Write::Delete { path: path(kind, name), version: -1 }).collect();
        self.write_names(link, writes).await
    }

    async fn write_names(&self, link: &LinkView, writes: Vec<Write>) -> Result<(), AdminError> {
        for chunk in writes.chunks(NAMES_PER_TRANSACTION) {
            self.coordinator()?.multi([&[link.check()], chunk].concat()).await?;
        }
        Ok(())
    }
}

fn parent(kind: &str) -> String {
    format!("{LINK}/copied-{kind}")
}

fn path(kind: &str, name: &str) -> String {
    format!("{}/{}", parent(kind), sanitized(name))
}
