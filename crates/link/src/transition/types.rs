//! The inputs and outputs of the link's state machine.
use crate::advice;
use crate::verify::Step;
use controller::link::{FailoverReport, LinkRecord, LinkState, SourceFence};

/// A command of an operator, or the success of the previous transition's actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Event {
    /// The driver has a record and no other knowledge: it is new, idle, or its last action has failed.
    Found,

    Pause,
    Resume,
    Forward,
    Follow,
    Promote,
    Demote,
    Failover,
    Finalize,

    TopicsLinked,
    TopicsConfirmed,
    ReadyToForward,
    ReadyToPromote,
    SourcePrepared,
    TransactionsEnded,
    WritesPaused,
    MetadataCopied,
    PromotionCut,
    TreeReleased,
    SourceRestored,
    ReadyToDemote,
    DemotionCut,
    LossReported,
    FailoverPlanned,
    FailoverResolved,
    ReadyToFinalize,
}

impl Event {
    /// Whether the actions after this event count against the pause timeout.
    pub(crate) fn is_in_pause(self) -> bool {
        use Event::*;
        matches!(self, SourcePrepared | TransactionsEnded | WritesPaused | MetadataCopied | ReadyToDemote)
    }

    /// Whether a failure after this event cancels a switch. The driver then continues at once with [`Event::Found`].
    pub(crate) fn cancels_on_failure(self) -> bool {
        self.is_in_pause() || self == Event::ReadyToPromote
    }
}

/// What the command and the earlier actions have established.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observation {
    /// Milliseconds since the Unix epoch.
    pub(crate) now_ms: i64,
    /// False if the promotion has `--no-write-back`.
    pub(crate) wants_write_back: bool,
    /// The result of [`Action::ChooseFence`].
    pub(crate) fence: Option<SourceFence>,
    /// The result of [`Action::ListTransactions`].
    pub(crate) has_open_transactions: bool,
    /// The result of [`Action::ChooseEpochFloor`].
    pub(crate) epoch_floor: i32,
    /// The failover's report so far, in the size that can be stored.
    pub(crate) report: FailoverReport,
}

/// Something that the driver does. Each action can fail, and can be repeated or cancelled at any point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Waits until no node acts on an earlier record.
    Confirm,
    /// Discards what the driver remembers of the source.
    ClearCaches,
    CopyMetadata,
    WriteBackMetadata,
    RequireForwardable,
    /// Waits until every partition is nearly up to date.
    RequireLowLag,
    /// Waits until the partition leaders have watched the source for the quiet period, and fails if it has direct clients.
    AwaitQuietSource,
    /// The same without waiting.
    RequireQuietSource,
    /// Compares the clusters, and fails if the step would lose data and the operator has not accepted that.
    Verify(Step),
    ChooseFence {
        writes_back: bool,
    },
    SetFence,
    RemoveFence,
    /// Stores the previous values in the record, and then changes the source's settings.
    DisableTransactionChecks,
    RestoreTransactionChecks,
    /// The same, but only logs a failure, because the source may already be shut down.
    TryRestoreTransactionChecks,
    AwaitTransactions,
    ListTransactions,
    RequireNoTransactions,
    AbortTransactions,
    /// Waits until all partitions have the same end offsets in both clusters.
    FindCut,
    /// Polls the group offsets again if a topic is released, because a truncation may have lowered them since the last poll.
    RepeatOffsetPoll,
    /// With polled offsets, fences the transactional producers that a former source's own coordinators still know.
    FenceEarlierProducers,
    StoreCut,
    ChooseEpochFloor,
    /// Moves the groups of `--local-groups` to the topic that has them in this state.
    MoveLocalGroups,
    RemoveGroupMembers,
    CommitOffsets,
    /// Sets the start offsets of share groups at the source. It needs the result of [`Action::FindCut`].
    WriteBackShareOffsets,
    /// Lets the coordinators' topics, which have diverged since the promotion, be copied again.
    ReleaseCoordinatorTopics,
    ReportMissingData,
    /// Reports the end offsets, and what [`Action::ResolveFailover`] will do.
    PlanFailover,
    /// Ends transactions, fences producers and lowers group offsets.
    ResolveFailover,
    /// Makes the local znodes read-only.
    BeginTree,
    /// Records the promotion at a Zoolog source. If the link copies znodes, it makes them read-only there, and copies the rest.
    CutTree,
    CancelTreeCut,
    /// Makes the local znodes writable.
    ReleaseTree,
    /// The same, after raising their versions and sequence counters.
    FailOverTree,
    DeleteLink,
}

impl Action {
    pub(super) fn is_for_tree(self) -> bool {
        use Action::*;
        matches!(self, BeginTree | CutTree | CancelTreeCut | ReleaseTree | FailOverTree)
    }

    /// Whether the driver must first confirm with the quorum that its record is current. The source cannot reject these requests
    /// of a former controller.
    pub(crate) fn needs_current_record(self) -> bool {
        use Action::*;
        matches!(self, SetFence | RemoveFence | RestoreTransactionChecks | TryRestoreTransactionChecks)
    }
}

/// One step of the state machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transition {
    /// The record to write before the actions. Even an equal one is written, which fails the next write of any other driver.
    pub(crate) record: Option<LinkRecord>,
    pub(crate) actions: Vec<Action>,
    /// The event after all actions have succeeded; `None` if the work is done.
    pub(crate) next: Option<Event>,
}

impl Transition {
    pub(super) fn keep() -> Transition {
        Transition::default()
    }

    pub(super) fn write(record: &LinkRecord, edit: impl FnOnce(&mut LinkRecord)) -> Transition {
        let mut record = record.clone();
        edit(&mut record);
        Transition { record: Some(record), ..Transition::default() }
    }

    pub(super) fn and(mut self, actions: impl IntoIterator<Item = Action>) -> Transition {
        self.actions.extend(actions);
        self
    }

    pub(super) fn then(self, event: Event) -> Transition {
        Transition { next: Some(event), ..self }
    }
}

/// Why the link's state does not allow a command. Each message names a command that it does allow.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "the link is {}, but `zoolog link {command}` requires that it is {}; {advice}",
        .state.as_str(),
        .required.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(" or ")
    )]
    State { command: &'static str, state: LinkState, required: &'static [LinkState], advice: &'static str },
    #[error("the link is {}; run `zoolog link promote` or `zoolog link failover` first", .0.as_str())]
    NotSwitched(LinkState),
    #[error("the link is paused; run `zoolog link resume` first")]
    Paused,
    #[error("the link has not finished its last switch; `zoolog link status` shows what it is waiting for")]
    UnfinishedSwitch,
    #[error(
        "this link does not write back, so it cannot be demoted. If the source is a Zoolog cluster, finalize the link and run \
         `zoolog link start --failback` there"
    )]
    NoWriteBack,
}

impl Refusal {
    pub(super) fn state(
        record: &LinkRecord,
        command: &'static str,
        required: &'static [LinkState],
    ) -> Refusal {
        Refusal::State { command, state: record.state, required, advice: advice::for_state(record) }
    }
}
