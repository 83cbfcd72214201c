//! InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and ReadShareGroupStateSummary: what nodes ask the
//! coordinator of a share partition's state (KIP-932). The broker sends these itself, so it also reads and answers them.
use super::Call;
use crate::errors::Failure;
use coordinators::share::StateRequest;

pub(super) async fn handle<R: StateRequest>(call: &Call<'_>, request: R) -> R::Response {
    call.frontend.node.coordinators.shares().serve(request).await
}

pub(super) fn refused<R: StateRequest>(_: &Call<'_>, request: R, failure: Failure) -> R::Response {
    request.refused(failure.code)
}
