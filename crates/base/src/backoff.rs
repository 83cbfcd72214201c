//! Exponential backoff between the attempts of a retry loop.
//!
//! `backon` is not used: the simulator runs these loops, and could not repeat the jitter of its random number generator.
use std::time::Duration;

/// A sequence of pauses: the first one, then each twice as long as the previous one, up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    last: Option<Duration>,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, last: None }
    }

    /// Counts a failure and returns the pause that follows it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.last.map_or(self.first, |last| last.saturating_mul(2).min(self.max));
        self.last = Some(pause);
        pause
    }

    /// Counts a failure and sleeps for the pause that follows it.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_pause()).await;
    }

    /// The pause after the latest failure; `None` if there was no failure since the start or the last reset.
    pub fn last_pause(&self) -> Option<Duration> {
        self.last
    }

    /// Starts again with the first pause.
    pub fn reset(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(50));
        assert_eq!(backoff.last_pause(), None);
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_millis()), [10, 20, 40, 50, 50]);
        assert_eq!(backoff.last_pause(), Some(Duration::from_millis(50)));
        backoff.reset();
        assert_eq!((backoff.last_pause(), backoff.next_pause().as_millis()), (None, 10));
    }

    #[test]
    fn a_configured_pause_of_any_length_does_not_overflow() {
        let mut backoff = Backoff::new(Duration::MAX, Duration::MAX);
        assert_eq!([backoff.next_pause(), backoff.next_pause()], [Duration::MAX; 2]);
    }
}
