//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and ReadShareGroupStateSummary:
//! requests from nodes to the share coordinator (KIP-932). The `broker` crate sends them, so it also decodes and handles them.
use super::Call;
use crate::errors::Failure;
use coordinators::share::StateRequest;

pub(super) async fn handle<R: StateRequest>(call: &Call<'_>, request: R) -> R::Response {
    call.frontend.node.coordinators.shares().serve(request).await
}

pub(super) fn refused<R: StateRequest>(_: &Call<'_>, request: R, failure: Failure) -> R::Response {
    request.refused(failure.code)
}
