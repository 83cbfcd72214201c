//! Converts between state operations and the five share state APIs, for both client and server.
//!
//! All five have the same structure: a group, topic IDs, and partitions with an operation or a result.
use super::PartitionId;
use super::progress::Progress;
use super::spans::Span;
use super::state::{ANY_EPOCH, NO_EPOCH, StateOperation, StateResult};
use kafka_wire::ErrorCode;
use kafka_wire::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};
use kafka_wire::{Request, Response, Str};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The result of a state operation.
pub(crate) type Outcome = Result<StateResult, ErrorCode>;

/// A request about the state of a share group.
pub trait StateRequest {
    type Response;

    /// The requested operations; `None` for a partition with invalid values.
    fn orders(&self) -> StateOperations;

    /// Builds the response from the outcomes.
    fn response(outcomes: Outcomes) -> Self::Response;

    /// The response that fails all partitions with `error`.
    fn refused(&self, error: ErrorCode) -> Self::Response {
        Self::response(Outcomes(self.orders().orders.into_iter().map(|(id, _)| (id, Err(error))).collect()))
    }
}

/// The operations of a request.
pub struct StateOperations {
    pub(crate) group: Arc<str>,
    pub(crate) orders: Vec<(PartitionId, Option<StateOperation>)>,
}

/// The outcomes in a response.
pub struct Outcomes(pub(crate) Vec<(PartitionId, Outcome)>);

/// Items by topic, in the order of the topics' ids.
fn by_topic<T>(items: impl Iterator<Item = (PartitionId, T)>) -> BTreeMap<uuid::Uuid, Vec<T>> {
    let mut topics: BTreeMap<_, Vec<T>> = BTreeMap::new();
    items.for_each(|((topic, _), item)| topics.entry(topic).or_default().push(item));
    topics
}

/// A progress as the batches of a message.
macro_rules! batches {
    ($module:ident, $progress:expr) => {
        $progress
            .deliveries
            .iter()
            .map(|span| $module::StateBatch {
                first_offset: span.first,
                last_offset: span.last,
                delivery_state: span.value.delivery_state as i8,
                delivery_count: span.value.count,
            })
            .collect()
    };
}

/// The progress in a partition of a message.
macro_rules! progress {
    ($it:ident) => {
        Progress::of(
            $it.start_offset,
            $it.state_batches.iter().map(|batch| {
                Span::from_wire(
                    batch.first_offset,
                    batch.last_offset,
                    batch.delivery_state,
                    batch.delivery_count,
                )
            }),
        )
    };
}

/// The server side. Each row names the messages, converts a request partition to an operation, and lists the response fields for
/// the result.
macro_rules! served {
    ($($module:ident::{$request:ident, $response:ident, $topic:ident}, |$it:pat_param| $order:expr,
       |$found:pat_param| { $($field:ident: $value:expr),* };)*) => {$(
        impl StateRequest for $module::$request {
            type Response = $module::$response;

            fn orders(&self) -> StateOperations {
                let orders = self.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(|requested| {
                        let $it = requested;
                        ((topic.topic_id, requested.partition), $order)
                    })
                });
                StateOperations { group: Arc::from(&*self.group_id), orders: orders.collect() }
            }

            fn response(Outcomes(outcomes): Outcomes) -> $module::$response {
                let partitions = outcomes.into_iter().map(|(id, outcome)| {
                    let error = outcome.as_ref().err().copied();
                    let $found = outcome.unwrap_or_default();
                    let result = $module::PartitionResult {
                        partition: id.1,
                        error_code: error.unwrap_or(ErrorCode::NONE),
                        error_message: error.map(|error| Str::from_static(error.message())),
                        $($field: $value),*
                    };
                    (id, result)
                });
                let topic = |(topic_id, partitions)| $module::$topic { topic_id, partitions };
                $module::$response { results: by_topic(partitions).into_iter().map(topic).collect() }
            }
        }
    )*};
}

served! {
    initialize::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse, InitializeStateResult},
        |it| Some(StateOperation::Initialize { state_epoch: it.state_epoch, start: it.start_offset, offsets_epoch: it.offsets_epoch }),
        |_| {};
    read::{ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadStateResult},
        |it| Some(StateOperation::Read { leader_epoch: it.leader_epoch }),
        |found| {
            state_epoch: found.state_epoch,
            start_offset: found.progress.start,
            state_batches: batches!(read, found.progress),
            offsets_epoch: found.offsets_epoch
        };
    write::{WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStateResult},
        |it| progress!(it).map(|change| StateOperation::Write {
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch,
            offsets_epoch: it.offsets_epoch,
            change,
        }),
        |_| {};
    delete::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, DeleteStateResult},
        |_| Some(StateOperation::Delete),
        |_| {};
    summary::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, ReadStateSummaryResult},
        |_| Some(StateOperation::Summarize),
        |found| {
            state_epoch: found.state_epoch,
            leader_epoch: found.leader_epoch,
            start_offset: found.progress.start,
            delivery_complete_count: found.done_count
        };
}

/// Builds the request for the operations of the same kind as the first.
pub(crate) fn request(group: &str, orders: &[(PartitionId, StateOperation)]) -> Option<Request> {
    macro_rules! of {
        ($module:ident::{$request:ident, $topic:ident}, $order:pat => { $($field:ident: $value:expr),* }) => {{
            let partitions = orders.iter().filter_map(|(id, order)| match order {
                $order => Some((*id, $module::PartitionData { partition: id.1, $($field: $value),* })),
                _ => None,
            });
            let topic = |(topic_id, partitions)| $module::$topic { topic_id, partitions };
            let topics = by_topic(partitions).into_iter().map(topic).collect();
            Request::from($module::$request { group_id: Str::from(group), topics })
        }};
    }
    let request = match orders.first()?.1 {
        StateOperation::Initialize { .. } => {
            of!(initialize::{InitializeShareGroupStateRequest, InitializeStateData},
            StateOperation::Initialize { state_epoch, start, offsets_epoch } => {
                state_epoch: *state_epoch,
                start_offset: *start,
                offsets_epoch: *offsets_epoch
            })
        }
        StateOperation::Read { .. } => of!(read::{ReadShareGroupStateRequest, ReadStateData},
            StateOperation::Read { leader_epoch } => { leader_epoch: *leader_epoch }),
        // The coordinator counts the finished records itself.
        StateOperation::Write { .. } => of!(write::{WriteShareGroupStateRequest, WriteStateData},
        StateOperation::Write { state_epoch, leader_epoch, offsets_epoch, change } => {
            state_epoch: *state_epoch,
            leader_epoch: *leader_epoch,
            start_offset: change.start,
            delivery_complete_count: -1,
            state_batches: batches!(write, change),
            offsets_epoch: *offsets_epoch
        }),
        StateOperation::Delete => {
            of!(delete::{DeleteShareGroupStateRequest, DeleteStateData}, StateOperation::Delete => {})
        }
        StateOperation::Summarize => of!(summary::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData},
            StateOperation::Summarize => { leader_epoch: ANY_EPOCH }),
    };
    Some(request)
}

/// The outcome for each partition of a response.
pub(crate) fn outcomes(response: &Response) -> BTreeMap<PartitionId, Outcome> {
    macro_rules! each {
        ($response:ident, |$it:pat_param| $found:expr) => {{
            let outcomes = $response.results.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let $it = result;
                    let found = $found.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR);
                    let outcome = if result.error_code.is_error() { Err(result.error_code) } else { found };
                    ((topic.topic_id, result.partition), outcome)
                })
            });
            outcomes.collect()
        }};
    }
    match response {
        Response::InitializeShareGroupState(response) => each!(response, |_| Some(StateResult::default())),
        Response::WriteShareGroupState(response) => each!(response, |_| Some(StateResult::default())),
        Response::DeleteShareGroupState(response) => each!(response, |_| Some(StateResult::default())),
        Response::ReadShareGroupState(response) => {
            each!(response, |it| progress!(it).map(|progress| StateResult {
                state_epoch: it.state_epoch,
                leader_epoch: ANY_EPOCH,
                offsets_epoch: it.offsets_epoch,
                done_count: progress.done_count(),
                progress,
            }))
        }
        Response::ReadShareGroupStateSummary(response) => each!(response, |it| Some(StateResult {
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch,
            offsets_epoch: NO_EPOCH,
            progress: Progress::at(it.start_offset),
            done_count: it.delivery_complete_count,
        })),
        _ => BTreeMap::new(),
    }
}
