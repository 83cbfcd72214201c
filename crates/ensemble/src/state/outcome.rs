//! The result of a write request, and the callback that delivers it.
use crate::state::ReadView;
use tree::{Stat, ZnodePath, Zxid};

/// Called once per submitted request, in the session's submission order. It runs under the tree lock and must not block. The view
/// shows the tree immediately after the request, so that reads pipelined after it can be served in order.
pub type Completion = Box<dyn FnOnce(Outcome, &ReadView<'_>) + Send>;

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The last applied transaction: the request's own, if it was one. Goes into the reply's header.
    pub zxid: Zxid,
    /// One result per operation, or why nothing was done.
    pub result: Result<Vec<OpResult>, Refusal>,
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// A znode was created at this path.
    Created(ZnodePath, Stat),
    /// Its data was set.
    Set(Stat),
    /// Its ACL was set.
    AclSet(Stat),
    /// It was deleted.
    Deleted,
    /// Its version was as expected.
    Checked,
}

/// Why a request was not executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Validation against committed state rejected it.
    #[error("{0}")]
    Tree(#[from] tree::Refused),
    /// The session is attached to another connection. This one is closed without a reply (docs/compatibility/zookeeper.md, 3.19).
    #[error("the session has moved to another connection")]
    SessionMoved,
    /// The node is not the leader, or lost leadership while the request was in flight. The outcome is unknown.
    #[error("the node is not currently accepting writes")]
    NotServing,
}

/// Completes a request.
pub(crate) fn complete(done: Completion, view: &ReadView<'_>, result: Result<Vec<OpResult>, Refusal>) {
    done(Outcome { zxid: view.last_zxid(), result }, view);
}
