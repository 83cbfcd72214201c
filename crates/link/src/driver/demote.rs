//! Returns the writes to the source after a promotion.
//!
//! Invariant: the source orders writes again only when it has every record at the same offset, and every group offset. Any
//! failure before that leaves this cluster promoted.
use super::cut::{POLL_INTERVAL, pause_limit};
use super::{Driver, Result, hand_back, require, require_resumed};
use controller::link::{LinkRecord, LinkState, LinkView, LinkedTopic, NodeRequest};
use controller::view::is_coordinator_topic;
use std::sync::Arc;

impl Driver {
    pub(super) async fn demote(&mut self, link: Arc<LinkView>, pause_timeout_ms: u64) -> Result<()> {
        let limit = pause_limit(pause_timeout_ms)?;
        let link = self.recover(link).await?;
        if link.state == LinkState::Forwarding && link.demotions > 0 {
            return Ok(());
        }
        require(&link, "demote", &[LinkState::Promoted])?;
        if !link.writes_back {
            return Err("this link does not write back, so it cannot be demoted. If the source is a Zoolog cluster, finalize the \
                        link and run `zoolog link start --failback` there"
                .into());
        }
        require_resumed(&link)?;
        self.require_forwardable(&link).await?;
        let source = self.source(&link);
        self.sync.write_back(&source, &link, true).await?;
        self.require_low_lag(&link, limit).await?;
        let leader_epoch_floor = self.runtime.epoch_floor_above(link.leader_epoch_floor)?;
        hand_back::remove_members(&self.context.local, &source, &link).await?;
        let link = self.change(&link, |it| it.state = LinkState::Demoting).await?;
        let mut obstacle = String::new();
        let drained = tokio::time::timeout(limit, self.drain(&link, &mut obstacle)).await;
        if let Err(reason) = drained.unwrap_or_else(|_| Err(format!("after {limit:?}, {obstacle}").into())) {
            self.change(&link, |it| it.state = LinkState::Promoted).await?;
            return Err(format!(
                "the demotion was cancelled, and this cluster accepts writes again: {reason}"
            )
            .into());
        }
        let demoted = LinkRecord {
            state: LinkState::Forwarding,
            fallback_state: Some(LinkState::Forwarding),
            demotions: link.demotions.saturating_add(1),
            leader_epoch_floor,
            ..link.record.clone()
        };
        self.reset();
        let link = self.change_everywhere(&link, |it| *it = demoted).await?;
        self.return_to_source(link).await.map(drop)
    }

    /// Brings the source up to date while writes are paused. `obstacle` has what it is waiting for.
    async fn drain(&mut self, link: &LinkView, obstacle: &mut String) -> Result<()> {
        let (source, local) = (self.source(link), self.context.local.clone());
        "a node has not confirmed the pause".clone_into(obstacle);
        self.confirm(link).await?;
        "open transactions have not been aborted".clone_into(obstacle);
        while let Err(error) = self.context.call_nodes::<()>(link, NodeRequest::PrepareDemotion).await {
            *obstacle = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        "the source has not received the metadata".clone_into(obstacle);
        self.sync.write_back(&source, link, true).await?;
        let link = &*self.current(link)?;
        "the source has not received the group offsets".clone_into(obstacle);
        hand_back::commit_offsets(&local, &source, link).await?;
        let cut = self.find_cut(link, obstacle).await;
        self.store_cut(link, cut).await?;
        // The coordinators' topics have diverged since the promotion, and are copied again.
        let diverged = link.topics.iter().filter(|(name, _)| is_coordinator_topic(name));
        let released: Vec<_> = diverged
            .map(|(name, topic)| {
                (name.clone(), Some(LinkedTopic { is_released: true, ..LinkedTopic::clone(topic) }))
            })
            .collect();
        Ok(self.context.controller.update_linked_topics(link, &released).await?)
    }
}
