//! Time in the model. None passes between two events. A timer may fire at any moment, in any order across nodes and across timer
//! classes.
//!
//! Invariant: every node's clock reads [`NOW`] between two events.

use quorum::{Config, Millis};

/// The reading of every clock.
pub(crate) const NOW: Millis = Millis(10_000);

/// A time before [`NOW`] that is older than any timeout.
const LONG_AGO: Millis = Millis(5_000);
/// The age from which a time counts as long ago.
const AGE_LIMIT_MS: u64 = 500;

/// How far a clock jumps when a timer fires. All timers of the same or a shorter class fire too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Span {
    /// The backoff after a failed request or a lost election.
    Short,
    /// The timeout of an operator's request to add a voter.
    Medium,
    /// All other timeouts: elections, fetches, requests and leader liveness.
    Long,
}

impl Span {
    /// By how much the clock jumps.
    pub(crate) fn ms(self) -> u64 {
        match self {
            Span::Short => 10,
            Span::Medium => 100,
            Span::Long => 3_000,
        }
    }

    /// The class of what is due in `ms`.
    fn of(ms: u64) -> Self {
        match ms {
            ..=10 => Span::Short,
            11..=100 => Span::Medium,
            _ => Span::Long,
        }
    }

    /// The deadline of a timer of this class between two events.
    fn reset(self) -> Millis {
        match self {
            Span::Short => NOW.plus(10),
            Span::Medium => NOW.plus(100),
            Span::Long => NOW.plus(1_000),
        }
    }
}

/// The class of the next timer to fire, if one is set.
pub(crate) fn due(next_tick: Millis) -> Option<Span> {
    (next_tick < Millis::NEVER).then(|| Span::of(next_tick.0.saturating_sub(NOW.0)))
}

/// The core's timeouts, so that each falls into the class that its [`Span`] names. Parked fetches don't expire before
/// their leader's own timeout does.
pub(crate) fn set_timeouts(config: &mut Config) {
    config.retry_backoff_ms = 10;
    config.election_backoff_max_ms = 1;
    config.election_timeout_ms = 300;
    config.request_timeout_ms = 1_000;
    config.fetch_timeout_ms = 1_000;
    config.fetch_max_wait_ms = 400;
}

/// How long an operator's request may take: [`Span::Medium`].
pub(crate) const OPERATOR_TIMEOUT_MS: u64 = 100;

/// Maps a time when the clock is reset from `now` to [`NOW`]. A pending timer gets its class's full duration again, and a past
/// time becomes either just past or long ago.
pub(crate) fn canonical(moment: Millis, now: Millis) -> Millis {
    if moment == Millis::NEVER {
        moment
    } else if moment > now {
        Span::of(moment.0 - now.0).reset()
    } else if now.0 - moment.0 < AGE_LIMIT_MS {
        NOW
    } else {
        LONG_AGO
    }
}
