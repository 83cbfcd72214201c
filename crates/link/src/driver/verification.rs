//! Compares the clusters before a step that gives one of them up.
//!
//! Invariant: it runs before writes pause. The cut repeats only the comparison of offsets and topic IDs.
//! Tested in `crates/link/src/transition/tests.rs`.
use super::run::Run;
use super::{Driver, DriverError, Result, SOURCE_TIMEOUT, logged_and_listed};
use crate::verify::{self, Step};

use client::kafka::Kafka;
use controller::link::LinkView;
use std::time::Duration;
use tokio::time::Instant;

/// How long a finalization waits for a source that may be shut down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Repeats an attempt that has failed, because a leader election in either cluster must not fail the command.
pub(super) async fn with_retries<T, E, F: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> F,
) -> Result<T, E> {
    let deadline = Instant::now() + SOURCE_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => {}
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Logs the offsets that a step gives up because retention may have deleted them in the other cluster, and returns a warning.
pub(super) fn warn_of_tolerated(offsets: &[String]) -> Option<String> {
    (!offsets.is_empty()).then(|| {
        let text = "the cluster that takes over the writes lacks records that retention or a DeleteRecords request may have deleted there";
        format!("{text}: {}", logged_and_listed(text, offsets))
    })
}

/// Logs the records that a promotion has deleted within the delete delay, and returns a warning. A topic with retention usually has some.
pub(super) fn warn_of_deleted(offsets: &[String]) -> Option<String> {
    const TEXT: &str = "the records that the source had deleted are now deleted here too";
    (!offsets.is_empty()).then(|| format!("{TEXT}: {}", logged_and_listed(TEXT, offsets)))
}

impl Driver {
    pub(super) async fn verify(&self, source: &Kafka, run: &mut Run, step: Step) -> Result<()> {
        let link = self.current(&run.link)?;
        if matches!(step, Step::Promote | Step::Demote) && !run.options.accept_data_loss {
            // First, so that the cut finds every difference that the comparison has not seen.
            run.later_starts = with_retries(|| self.later_starts(source, &link)).await?;
        }
        let accepted = self.refuse_losses(source, &link, step, run.options.accept_data_loss).await?;
        run.warnings.extend(accepted);
        if step == Step::Promote {
            // The status no longer compares these after the switch.
            run.warnings.extend(self.sync.weaker_guarantees.clone());
        }
        Ok(())
    }

    /// Returns a warning for each loss that the operator has accepted, and one for the records that retention may have deleted.
    pub(super) async fn refuse_losses(
        &self,
        source: &Kafka,
        link: &LinkView,
        step: Step,
        is_accepted: bool,
    ) -> Result<Vec<String>> {
        let compared = async {
            if step == Step::Finalize {
                let probe = tokio::time::timeout(PROBE_TIMEOUT, source.cluster_with(&[])).await;
                probe.map_err(|_| "the source does not respond")?.map_err(|error| error.to_string())?;
            }
            let compare = || Box::pin(verify::losses(&self.context, source, link, step));
            if is_accepted { compare().await } else { with_retries(compare).await }
        };
        let mut tolerated = None;
        let mut warnings: Vec<String> = match compared.await {
            Ok(losses) if losses.data.is_empty() || is_accepted => {
                tolerated = warn_of_tolerated(&losses.tolerated);
                losses.data.iter().map(|loss| format!("accepted a loss of data: {loss}")).collect()
            }
            Ok(losses) => {
                base::mark!("link.loss_refused");
                return Err(DriverError::DataLoss(losses.data));
            }
            // A finalization deletes no records, and its source is often shut down.
            Err(reason) if is_accepted || step == Step::Finalize => {
                vec![format!("the clusters were not compared: {reason}")]
            }
            Err(reason) => {
                return Err(
                    format!("cannot compare the clusters (--accept-data-loss skips this): {reason}").into()
                );
            }
        };
        for warning in &warnings {
            tracing::warn!(?step, warning, "a step of the cluster link continues without a verified copy");
        }
        warnings.extend(tolerated);
        Ok(warnings)
    }
}
