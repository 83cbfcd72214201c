//! Changes of the link's znodes, which only nodes and super users can access.
//!
//! Invariants: every change of a link is conditional on the znode and version from which it was computed. The failover epoch,
//! which remains after the link is deleted, never decreases.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::{LinkRecord, LinkView, LinkedTopic};
use crate::admin::AdminError;
use crate::controller::Controller;
use crate::fenced_writes::WRITES_MAX;
use crate::layout::{self, CLUSTER_ID, ClusterId, LINK, LINK_TOPICS};
use crate::reconcile::create_protected;
use ensemble::Write;
use log::id::parse_id;
use std::sync::Arc;
use tree::Zxid;

/// How long a change may take to appear in this node's view.
const VIEW_TIMEOUT_MS: u64 = 30_000;

impl LinkView {
    /// The write that fails a transaction if the record has changed since this view, or is that of another link.
    pub fn check(&self) -> Write {
        Write::CheckCreated { path: LINK.to_owned(), version: self.znode_version, czxid: Zxid(self.id) }
    }

    /// The write that links a topic or changes its entry; with `None`, the write that removes the entry.
    pub fn topic_write(&self, name: &str, topic: Option<&LinkedTopic>) -> Write {
        let path = layout::linked_topic_path(name);
        match topic.map(layout::encode) {
            None => Write::Delete { path, version: -1 },
            data if self.links(name) => Write::Set { path, data, version: -1 },
            data => create_protected(path, data),
        }
    }
}

impl Controller {
    /// Creates the link, and returns it once the view shows it.
    pub async fn create_link(&self, record: &LinkRecord) -> Result<Arc<LinkView>, AdminError> {
        let coordinator = self.coordinator()?;
        if coordinator.get(LINK).await?.is_some() && coordinator.get(LINK_TOPICS).await?.is_none() {
            return Err(AdminError::InvalidRequest(format!(
                "The znode {LINK} is reserved for the link, but holds an application's data. Delete it as a ZooKeeper super user."
            )));
        }
        let link = create_protected(LINK.to_owned(), Some(layout::encode(record)));
        self.write_link(vec![link, create_protected(LINK_TOPICS.to_owned(), None)]).await
    }

    /// Replaces the record unless it has changed since `link`, and returns the link once the view shows the change.
    pub async fn update_link(
        &self,
        link: &LinkView,
        record: &LinkRecord,
    ) -> Result<Arc<LinkView>, AdminError> {
        let (data, version) = (Some(layout::encode(record)), link.znode_version);
        self.write_link(vec![link.check(), Write::Set { path: LINK.to_owned(), data, version }]).await
    }

    async fn write_link(&self, writes: Vec<Write>) -> Result<Arc<LinkView>, AdminError> {
        let (zxid, _) = self.coordinator()?.multi(writes).await?;
        self.wait_until(VIEW_TIMEOUT_MS, |view| view.link.as_ref().is_some_and(|it| it.generation >= zxid.0))
            .await?;
        let written = self.view().link.clone().filter(|link| link.generation == zxid.0);
        written.ok_or_else(|| AdminError::Unavailable("another node has changed the cluster link".to_owned()))
    }

    /// Sets or removes the entries of topics, and waits until the view shows them. Many entries take several transactions.
    pub async fn update_linked_topics(
        &self,
        link: &LinkView,
        topics: &[(Arc<str>, Option<LinkedTopic>)],
    ) -> Result<(), AdminError> {
        for chunk in topics.chunks(WRITES_MAX) {
            let writes = chunk.iter().map(|(name, topic)| link.topic_write(name, topic.as_ref()));
            self.coordinator()?.multi(std::iter::once(link.check()).chain(writes).collect()).await?;
        }
        self.wait_until(VIEW_TIMEOUT_MS, |view| {
            view.link.as_ref().is_none_or(|link| {
                topics.iter().all(|(name, topic)| link.topics.get(name).map(|it| &**it) == topic.as_ref())
            })
        })
        .await
    }

    /// Deletes the link's znode and everything below it. The topics stay.
    pub async fn delete_link(&self, link: &LinkView) -> Result<(), AdminError> {
        self.delete_below_link(link, vec![LINK.to_owned()]).await?;
        self.wait_until(VIEW_TIMEOUT_MS, |view| view.link.as_ref().is_none_or(|it| it.id != link.id)).await
    }

    /// The IDs of the topics from which the previous release had yet to remove deleted keys, and the znodes that list them.
    pub async fn unfinished_key_repairs(&self) -> Result<(Vec<uuid::Uuid>, Vec<String>), AdminError> {
        let (mut ids, mut paths) = (Vec::new(), Vec::new());
        for path in ["copied-unchecked-gaps", "key-removals"].map(|name| format!("{LINK}/{name}")) {
            let Some(names) = self.coordinator()?.children(&path).await? else { continue };
            // Each name begins with a topic ID.
            ids.extend(names.iter().filter_map(|name| parse_id(name.get(..22)?)));
            paths.push(path);
        }
        Ok((ids, paths))
    }

    /// Deletes subtrees of the link's znode, or that znode.
    pub async fn delete_below_link(&self, link: &LinkView, mut paths: Vec<String>) -> Result<(), AdminError> {
        let (coordinator, mut visited) = (self.coordinator()?, 0);
        while let Some(parent) = paths.get(visited).cloned() {
            let children = coordinator.children(&parent).await?.unwrap_or_default();
            paths.extend(children.iter().map(|child| format!("{parent}/{child}")));
            visited += 1;
        }
        // The last transaction deletes the link's znode together with its direct children.
        for chunk in paths.chunks(WRITES_MAX).rev() {
            let writes = chunk.iter().rev().map(|path| Write::Delete { path: path.clone(), version: -1 });
            coordinator.multi(std::iter::once(link.check()).chain(writes).collect()).await?;
        }
        Ok(())
    }

    /// Raises the stored [failover epoch](crate::ClusterView::failover_epoch) to at least `epoch`, and waits until the view shows it.
    pub async fn store_failover_epoch(&self, epoch: i32) -> Result<(), AdminError> {
        if self.view().stored_failover_epoch >= epoch {
            return Ok(());
        }
        let coordinator = self.coordinator()?;
        let found = coordinator.get(CLUSTER_ID).await?.and_then(|(data, stat)| {
            Some((layout::decode::<ClusterId>("cluster id", CLUSTER_ID, &data?).ok()?, stat.version))
        });
        // An invalid znode must not prevent a failover.
        let Some((stored, version)) = found else {
            tracing::warn!(
                "cannot record the failover, because {CLUSTER_ID} is missing or invalid. Correct it before you finalize the link, \
                 or schema IDs can be assigned again"
            );
            return Ok(());
        };
        if stored.failover_epoch < Some(epoch) {
            let data = Some(layout::encode(&ClusterId { failover_epoch: Some(epoch), ..stored }));
            coordinator.multi(vec![Write::Set { path: CLUSTER_ID.to_owned(), data, version }]).await?;
        }
        self.wait_until(VIEW_TIMEOUT_MS, |view| view.stored_failover_epoch >= epoch).await
    }

    /// The link, at least as new as the quorum's at the time of the call.
    pub async fn synced_link(&self) -> Result<Option<Arc<LinkView>>, AdminError> {
        let coordinator = self.coordinator()?;
        coordinator.sync().await?;
        let (Some((_, stat)), Some(_)) = (coordinator.get(LINK).await?, coordinator.get(LINK_TOPICS).await?)
        else {
            return Ok(None);
        };
        self.wait_until(VIEW_TIMEOUT_MS, |view| {
            view.link.as_ref().is_some_and(|it| it.generation >= stat.mzxid.0)
        })
        .await?;
        Ok(self.view().link.clone())
    }
}
