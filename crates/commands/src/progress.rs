//! A progress line on the terminal, which is cleared when the work ends.
use crate::terminal::prompt;
use std::io::{self, IsTerminal as _};
use std::time::Duration;
use tokio::time::Instant;

/// The delay before the first line, and the interval between updates.
const INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct Progress {
    /// When the next line is due; none if there are no lines.
    due: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    /// `is_wanted` is false where results go to the same terminal.
    pub(crate) fn new(is_wanted: bool) -> Progress {
        let due = (is_wanted && io::stderr().is_terminal()).then(|| Instant::now() + INTERVAL);
        Progress { due, is_shown: false }
    }

    pub(crate) fn show(&mut self, text: impl FnOnce() -> String) {
        if self.due.is_some_and(|due| Instant::now() >= due) {
            prompt(&format!("\r{}\x1b[K", text()));
            (self.due, self.is_shown) = (Some(Instant::now() + INTERVAL), true);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown {
            prompt("\r\x1b[K");
        }
    }
}
