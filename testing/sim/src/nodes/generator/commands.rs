//! What the steps for the operator's commands share: where a command applies, its errors, and its attempts without a response.
use super::model::Check;
use super::simulation::{Ended, Simulation};
use controller::link::LinkState;
use std::fmt::Display;

/// How long the network can delay a request.
const DELAY_MS: u64 = 500;
/// A command that takes longer may have had an attempt without a response.
const SLOW_MS: u64 = 1_000;
/// How long such an attempt may still run after the faults have ended.
const UNKNOWN_ATTEMPT_MS: u64 = 3_000;

impl Simulation {
    /// Whether a cluster's clients reach the coordinators of the active cluster.
    pub(super) fn is_active_or_forwards(&self, cluster: usize) -> bool {
        cluster == self.active || self.standby() == Some(LinkState::Forwarding)
    }

    /// Returns the error as the outcome of the step.
    pub(super) fn judge_refusal(&self, error: &impl Display, must_succeed: bool) -> String {
        if must_succeed {
            self.report(Check::NoProgress, format!("without any fault, a command gets: {error}"));
        }
        error.to_string()
    }

    /// Waits until no attempt of a command can take effect any more. If one may have had no response, the operator ends the faults.
    pub(super) fn await_late_attempts(&mut self, began_ms: u64, has_succeeded: bool) -> Result<(), Ended> {
        if !self.is_all_calm() {
            let is_certain = has_succeeded && self.hosts.now_ms < began_ms + SLOW_MS;
            if !is_certain {
                self.heal_all()?;
            }
            self.wait(if is_certain { DELAY_MS } else { UNKNOWN_ATTEMPT_MS })?;
        }
        self.changed_ms = self.hosts.now_ms;
        Ok(())
    }
}
