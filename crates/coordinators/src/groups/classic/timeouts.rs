//! The timeouts of a classic group: sessions, pending members, and the two phases of a rebalance.
use super::group::{Effects, Group, InitialDelay, JoinTimer, Limits, State};
use crate::machine::Now;
use std::sync::Arc;

impl Group {
    /// Handles timeouts: removes members whose sessions have expired, and ends rebalance phases.
    pub(crate) fn tick(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        self.expire_pending(now, effects);
        self.expire_members(now, limits, effects);
        if let Some(timer) = self.join_timer.filter(|timer| timer.at <= now.monotonic) {
            self.join_timer_fired(now, limits, timer, effects);
        }
        if self.sync_deadline.is_some_and(|at| at <= now.monotonic) {
            self.sync_deadline = None;
            self.expire_syncs(now, limits, effects);
        }
    }

    fn expire_pending(&mut self, now: Now, effects: &mut Effects) {
        let before = self.pending_joins.len();
        self.pending_joins.retain(|_, at| *at > now.monotonic);
        let lapsed = self.pending_joins.len() < before;
        if lapsed && self.state == State::PreparingRebalance && self.all_joined() {
            self.complete_join(now, effects);
        }
    }

    fn expire_members(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        let due: Vec<Arc<str>> = self
            .members
            .values()
            .filter(|member| member.expires_at.is_some_and(|at| at <= now.monotonic))
            .map(|member| member.id.clone())
            .collect();
        for id in due {
            let Some(member) = self.members.get_mut(&id) else { continue };
            if member.expires_at.is_none_or(|at| at > now.monotonic) {
                // Removing another member completed this one's request, which renewed its session.
                continue;
            }
            member.expires_at = None;
            if member.is_heartbeat_exempt() {
                continue;
            }
            tracing::info!(
                group = &*self.id,
                member = &*id,
                "removed a group member after its session timeout"
            );
            self.remove(&id, effects);
            match self.state {
                State::Stable | State::CompletingRebalance => {
                    self.rebalance_or_complete(now, limits, effects)
                }
                State::PreparingRebalance if self.all_joined() => self.complete_join(now, effects),
                State::PreparingRebalance | State::Empty | State::Dead => {}
            }
        }
    }

    fn join_timer_fired(&mut self, now: Now, limits: &Limits, timer: JoinTimer, effects: &mut Effects) {
        self.join_timer = None;
        if self.state != State::PreparingRebalance {
            return;
        }
        match timer.initial {
            Some(InitialDelay { delay_ms, remaining_ms }) if self.newcomer && remaining_ms > 0 => {
                self.newcomer = false;
                let next_ms = limits.initial_delay_ms.min(remaining_ms);
                self.join_timer = Some(JoinTimer {
                    at: now.plus(next_ms),
                    initial: Some(InitialDelay {
                        delay_ms: next_ms,
                        remaining_ms: (remaining_ms - delay_ms).max(0),
                    }),
                });
            }
            _ => self.complete_join(now, effects),
        }
    }

    fn expire_syncs(&mut self, now: Now, limits: &Limits, effects: &mut Effects) {
        if !matches!(self.state, State::CompletingRebalance | State::Stable) || self.pending_syncs.is_empty()
        {
            return;
        }
        for id in std::mem::take(&mut self.pending_syncs) {
            self.remove(&id, effects);
        }
        self.prepare(now, limits, effects);
    }
}
