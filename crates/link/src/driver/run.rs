//! Runs the state machine: writes each record, performs each action, and enforces the pause timeout.
//!
//! Invariant: every write is conditional on the record from which it was computed.
//! Tested in `crates/controller/tests/brokers/single.rs`.
use super::cut::{Cut, LaterStarts};
use super::{
    Driver, DriverError, Result, SOURCE_TIMEOUT, fence, hand_back, share_write_back, transaction_checks,
};
use crate::advice;
use crate::transition::{Action, Event, Observation, transition};
use controller::link::{FailoverReport, LinkRecord, LinkState, LinkView, PromoteOptions};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The options of a command, and what its actions have found.
#[derive(Default)]
pub(super) struct Run {
    pub(super) link: Arc<LinkView>,
    /// Commands other than `promote` set only the options that they have.
    pub(super) options: PromoteOptions,
    /// See `LinkRequest::Demote`.
    pub(super) passwords_updated: bool,
    pub(super) observed: Observation,
    /// What the current action is waiting for.
    pub(super) obstacle: String,
    /// The end of the pause.
    deadline: Option<Instant>,
    /// The differences between start offsets that were verified.
    pub(super) later_starts: LaterStarts,
    cut: Cut,
    /// The offsets that a promotion has deleted without the delete delay, because the source had deleted them.
    pub(super) deleted: Vec<String>,
    /// The complete report of a failover.
    pub(super) report: FailoverReport,
    /// For the response.
    pub(super) warnings: Vec<String>,
}

impl Run {
    pub(super) fn new(link: Arc<LinkView>, options: PromoteOptions) -> Run {
        let observed = Observation { wants_write_back: !options.no_write_back, ..Observation::default() };
        Run { report: link.failover.clone().unwrap_or_default(), link, options, observed, ..Run::default() }
    }

    fn pause_limit(&self) -> Duration {
        Duration::from_millis(self.options.pause_timeout_ms)
    }

    /// The time limit of requests whose failure need not cancel the switch. It leaves time for the later actions.
    pub(super) fn half_of_remaining_pause(&self) -> Instant {
        let now = Instant::now();
        now + self.deadline.map_or(self.pause_limit(), |it| it.saturating_duration_since(now)) / 2
    }
}

impl Driver {
    /// Completes or rolls back whatever was interrupted, and returns the link after that.
    pub(super) async fn recover(&mut self, link: Arc<LinkView>) -> Result<Arc<LinkView>> {
        let mut run = Run::new(link, PromoteOptions::default());
        self.advance(&mut run, Event::Found).await.map_err(|(_, error)| error)?;
        Ok(run.link)
    }

    /// Executes a command, and rolls a switch back if it fails.
    pub(super) async fn command(&mut self, run: &mut Run, command: Event) -> Result<()> {
        let reason = match self.advance(run, command).await {
            Err((event, reason)) if event.cancels_on_failure() => reason,
            outcome => return outcome.map_err(|(_, error)| error),
        };
        base::mark!("link.switch_cancelled");
        let link = self.context.controller.synced_link().await?.ok_or(DriverError::NoLink)?;
        let switch = if command == Event::Demote { "demotion" } else { "promotion" };
        Err(match self.recover(link).await.map(|link| link.state) {
            Ok(LinkState::Promoted) if command == Event::Demote => {
                format!("the demotion was cancelled, and this cluster accepts writes again: {reason}")
            }
            Ok(state) => {
                format!("the {switch} was cancelled, and the link is {} again: {reason}", state.as_str())
            }
            Err(error) => {
                format!("the {switch} was cancelled: {reason}. Its rollback is being retried: {error}")
            }
        }
        .into())
    }

    /// Follows the transitions to their end. An error comes with the event after which it occurred.
    async fn advance(&mut self, run: &mut Run, first: Event) -> Result<(), (Event, DriverError)> {
        let mut next = Some(first);
        while let Some(event) = next {
            next = Box::pin(self.step(run, event)).await.map_err(|error| (event, error))?;
        }
        Ok(())
    }

    async fn step(&mut self, run: &mut Run, event: Event) -> Result<Option<Event>> {
        run.observed.now_ms = self.context.world.clock.wall_ms();
        let step = transition(&run.link, event, &run.observed)?;
        let limit = run.pause_limit();
        let deadline = event.is_in_pause().then(|| *run.deadline.get_or_insert(Instant::now() + limit));
        if let Some(record) = &step.record {
            run.link = self.write(&run.link, record).await?;
        }
        for action in step.actions {
            obstacle_of(action).clone_into(&mut run.obstacle);
            let performed = Box::pin(self.perform(run, action));
            let outcome = match deadline {
                Some(deadline) => timeout_at(deadline, performed).await,
                None => Ok(performed.await),
            };
            outcome.map_err(|_| format!("after {limit:?}, {}", run.obstacle))??;
        }
        Ok(step.next)
    }

    async fn write(&self, link: &LinkView, record: &LinkRecord) -> Result<Arc<LinkView>> {
        let written = self.context.controller.update_link(link, record).await?;
        if record.state != link.state {
            let (from, to) = (link.state.as_str(), record.state.as_str());
            tracing::info!(from, to, "the cluster link changed its state");
        }
        Ok(written)
    }

    async fn perform(&mut self, run: &mut Run, action: Action) -> Result<()> {
        let link = run.link.clone();
        if action.needs_current_record() {
            self.context.controller.synced_link().await?;
            self.current(&link)?;
        }
        let (source, tree) = (self.source(&link), self.runtime.tree.clone());
        match action {
            Action::Confirm => self.confirm(&link).await?,
            Action::ClearCaches => self.reset(),
            Action::CopyMetadata => {
                let copied = self.copy_metadata(&link).await.map_err(|error| match error {
                    DriverError::Failed(reason) if link.state.copies() => {
                        format!("{reason}. {}", advice::IF_SOURCE_IS_LOST).into()
                    }
                    error => error,
                })?;
                run.link = self.store_missing_topics(&copied).await?;
            }
            Action::WriteBackMetadata => {
                let mut warnings = self.sync.write_back(&source, &link, true).await?;
                if link.state == LinkState::Promoted {
                    warnings
                        .extend(self.sync.check_credentials(&source, &link, run.passwords_updated).await?);
                }
                warnings.retain(|warning| !run.warnings.contains(warning));
                run.warnings.extend(warnings);
                run.link = self.current(&link)?;
            }
            Action::RequireForwardable => self.require_forwardable(&link).await?,
            Action::RequireLowLag => run.link = self.require_low_lag(&link, run.pause_limit()).await?,
            Action::AwaitQuietSource => {
                run.link = self.await_quiet_source(link, run.options.quiet_ms).await?
            }
            Action::RequireQuietSource => self.require_quiet_source(&link, run.options.quiet_ms).await?,
            Action::Verify(step) => self.verify(&source, run, step).await?,
            Action::ChooseFence { .. } if run.options.no_fence => {}
            Action::ChooseFence { writes_back } => {
                run.observed.fence = fence::choose(&source, writes_back).await?
            }
            Action::SetFence => fence::set(&self.context, &source, &link, true).await?,
            Action::RemoveFence => fence::set(&self.context, &source, &link, false).await?,
            Action::DisableTransactionChecks => run.link = self.disable_transaction_checks(link).await?,
            Action::RestoreTransactionChecks => transaction_checks::restore(&source, &link).await?,
            Action::TryRestoreTransactionChecks => {
                let restored = timeout(SOURCE_TIMEOUT, transaction_checks::restore(&source, &link)).await;
                if let Err(error) = restored.unwrap_or_else(|elapsed| Err(elapsed.to_string().into())) {
                    transaction_checks::warn_not_restored(&link, &error.to_string());
                }
            }
            Action::AwaitTransactions => self.await_transactions(&source, &link, &mut run.obstacle).await,
            Action::ListTransactions => {
                run.observed.has_open_transactions =
                    self.has_open_transactions(&source, &link, &mut run.obstacle).await;
            }
            Action::RequireNoTransactions => {
                if self.has_open_transactions(&source, &link, &mut run.obstacle).await {
                    return Err(run.obstacle.clone().into());
                }
            }
            Action::AbortTransactions => self.abort_transactions(&link, &mut run.obstacle).await,
            Action::FindCut => run.cut = self.find_cut(&source, run).await?,
            Action::RepeatOffsetPoll if link.topics.values().any(|it| it.is_released) => {
                self.sync.copy_offsets(&source, &link).await?
            }
            Action::RepeatOffsetPoll => {}
            Action::FenceEarlierProducers => run.warnings.extend(self.fence_earlier_producers(&link).await?),
            Action::StoreCut => self.store_cut(&link, std::mem::take(&mut run.cut)).await?,
            Action::ChooseEpochFloor => {
                run.observed.epoch_floor = self.runtime.epoch_floor_above(link.leader_epoch_floor)?;
            }
            Action::MoveLocalGroups => crate::local_groups::settle(&self.context, &link).await?,
            Action::RemoveGroupMembers => {
                let groups = self.groups_to_hand_back(run).await?;
                hand_back::remove_members(&self.context.local, &source, &link, groups).await?
            }
            Action::CommitOffsets => {
                let groups = self.groups_to_hand_back(run).await?;
                hand_back::commit_offsets(&self.context.local, &source, &link, groups).await?
            }
            Action::WriteBackShareOffsets => {
                let (limit, accepts_loss) = (run.half_of_remaining_pause(), run.options.accept_data_loss);
                let written =
                    share_write_back::write_back(&self.context, &source, &run.cut, limit, accepts_loss);
                let warnings = Box::pin(written).await?;
                run.warnings.extend(warnings);
            }
            Action::ReleaseCoordinatorTopics => self.release_coordinator_topics(&link).await?,
            Action::ReportMissingData => {
                run.link = self.store_topic_check(link).await?;
                let report = self.runtime.missing_data(&run.link).await;
                run.set_report(report);
            }
            Action::PlanFailover => self.plan_failover(run).await?,
            Action::ResolveFailover => self.resolve_failover(run).await?,
            Action::BeginTree => tree.begin(&source, &link.source_cluster_id).await?,
            Action::CutTree if !link.follows_tree && run.options.no_fence => {}
            Action::CutTree if !link.follows_tree => tree.claim(&source, link.generation).await?,
            Action::CancelTreeCut if !link.follows_tree => {
                tree.cancel_claim(&source, link.generation).await?
            }
            Action::CutTree => tree.cut(&source, link.generation).await?,
            Action::CancelTreeCut => tree.cancel_cut(&source, link.generation).await?,
            Action::ReleaseTree => tree.release(None).await?,
            Action::FailOverTree => tree.release(Some(link.leader_epoch_floor)).await?,
            Action::DeleteLink => {
                // The failover may be stored only in the link.
                self.context.controller.store_failover_epoch(link.failover_epoch()).await?;
                self.context.controller.delete_link(&link).await?
            }
        }
        Ok(())
    }
}

/// What the operator is told if the pause times out in an action, unless the action knows more.
fn obstacle_of(action: Action) -> &'static str {
    match action {
        Action::Confirm => "a node has not confirmed the pause",
        Action::CopyMetadata => "the source's metadata has not been copied",
        Action::WriteBackMetadata => "the source has not received the metadata",
        Action::SetFence => "the source has not applied the fence",
        Action::AwaitTransactions | Action::ListTransactions | Action::RequireNoTransactions => {
            "the source has not listed its transactions"
        }
        Action::AbortTransactions => "open transactions have not been aborted",
        Action::MoveLocalGroups => "the local groups have not been moved",
        Action::CommitOffsets | Action::WriteBackShareOffsets => {
            "the source has not received the group offsets"
        }
        Action::FindCut => "the source has not reported its end offsets",
        Action::RepeatOffsetPoll => "the source's group offsets have not been copied",
        Action::RequireQuietSource => "a node has not reported its direct clients",
        Action::FenceEarlierProducers => {
            "a node has not fenced this cluster's earlier transactional producers"
        }
        Action::CutTree => "the znodes have not been copied completely",
        _ => "the cut has not been stored",
    }
}
