//! Compares the two clusters of a link.
use crate::LinkContext;
use client::kafka::Kafka;
use controller::link::LinkView;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Promote,
    Demote,
    Finalize,
    FailBack,
}

pub(crate) async fn losses(
    _context: &LinkContext,
    _source: &Kafka,
    _link: &LinkView,
    _step: Step,
) -> Result<Vec<String>, String> {
    Ok(Vec::new())
}
