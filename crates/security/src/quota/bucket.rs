//! A token bucket that limits changes of topics and partitions (`controller_mutation_rate`).

use super::Windows;

/// A bucket whose capacity is the tokens of all windows. A request that finds any token is executed in full, so the level can
/// become negative.
#[derive(Clone, Debug)]
pub struct TokenBucket {
    windows: Windows,
    tokens: f64,
    /// When it was last filled up; `None` while it is new and full.
    filled_ms: Option<u64>,
}

impl TokenBucket {
    /// A full bucket.
    pub fn new(windows: Windows) -> TokenBucket {
        TokenBucket { windows, tokens: 0.0, filled_ms: None }
    }

    fn room(&self, limit: f64) -> f64 {
        limit * self.windows.all_ms() as f64 / 1000.0
    }

    /// How many tokens are in it at a moment.
    fn level(&self, limit: f64, now_ms: u64) -> f64 {
        let came_in = |last_ms| limit * now_ms.saturating_sub(last_ms) as f64 / 1000.0;
        let room = self.room(limit);
        self.filled_ms.map_or(room, |last_ms| room.min(self.tokens + came_in(last_ms)))
    }

    fn fill(&mut self, limit: f64, now_ms: u64) {
        self.tokens = self.level(limit, now_ms);
        self.filled_ms = Some(now_ms);
    }

    /// Whether it is full, and thus equivalent to a new one.
    pub fn is_full(&self, limit: f64, now_ms: u64) -> bool {
        self.level(limit, now_ms) >= self.room(limit)
    }

    /// The time until the level is no longer negative, in milliseconds.
    fn throttle_ms(&self, limit: f64) -> u64 {
        if self.tokens < 0.0 { (-self.tokens / limit * 1000.0).round() as u64 } else { 0 }
    }

    /// Takes tokens unless the level is negative. For clients that support THROTTLING_QUOTA_EXCEEDED.
    ///
    /// # Errors
    /// After how many milliseconds the client may try again.
    pub fn try_take(&mut self, tokens: f64, limit: f64, now_ms: u64) -> Result<(), u64> {
        self.fill(limit, now_ms);
        if self.tokens < 0.0 {
            return Err(self.throttle_ms(limit));
        }
        self.tokens -= tokens;
        Ok(())
    }

    /// Takes tokens unconditionally. Returns the throttle time in milliseconds.
    pub fn take(&mut self, tokens: f64, limit: f64, now_ms: u64) -> u64 {
        self.fill(limit, now_ms);
        self.tokens -= tokens;
        self.throttle_ms(limit)
    }
}
