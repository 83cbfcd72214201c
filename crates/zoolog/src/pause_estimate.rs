//! Estimates how long a rolling replacement of Apache ZooKeeper pauses writes, for `import --check`.
//!
//! The pause starts when the old ensemble loses its majority. It ends when the last converted node has written and loaded its tree,
//! an earlier node has fetched that tree, and clients have reconnected. With `--prepare`, only the election and the reconnect remain.
use std::fmt;

/// The election, and the Java client's delay before it reconnects.
const FIXED_MS: u64 = 1_500;
/// Writing, loading and replicating a tree take about this many times as long as reading Apache's files.
const READS_PER_CONVERSION: u64 = 2;

/// The measurements of a dry run.
pub(crate) struct PauseEstimate {
    /// How long it took to read and verify the files.
    pub(crate) read_ms: u64,
    pub(crate) shortest_session_ms: Option<u32>,
}

impl PauseEstimate {
    fn unprepared_ms(&self) -> u64 {
        FIXED_MS + (1 + READS_PER_CONVERSION) * self.read_ms
    }

    /// What to do if sessions are at risk.
    pub(crate) fn warning(&self) -> Option<&'static str> {
        let timeout_ms = u64::from(self.shortest_session_ms?);
        if FIXED_MS >= timeout_ms {
            Some(
                "the pause may exceed the shortest session timeout, even with `zoolog serve --prepare`; raise the clients' session timeouts first",
            )
        } else if self.unprepared_ms() >= timeout_ms {
            Some(
                "the pause may exceed the shortest session timeout; start each node with `zoolog serve --prepare` before you stop the first server",
            )
        } else {
            None
        }
    }
}

impl fmt::Display for PauseEstimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |ms: u64| ms as f64 / 1_000.0;
        let (unprepared, prepared) = (seconds(self.unprepared_ms()), seconds(FIXED_MS));
        write!(
            f,
            "a rolling replacement would pause writes for about {unprepared:.1} s, or {prepared:.1} s with --prepare; "
        )?;
        match self.shortest_session_ms {
            Some(ms) => write!(f, "the shortest session timeout is {:.1} s", seconds(ms.into())),
            None => f.write_str("there are no sessions"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_depends_on_the_shortest_session_timeout() {
        let warning = |shortest_session_ms| PauseEstimate { read_ms: 2_000, shortest_session_ms }.warning();
        assert_eq!((warning(None), warning(Some(30_000))), (None, None));
        assert!(warning(Some(6_000)).is_some_and(|text| text.contains("start each node with")));
        assert!(
            warning(Some(1_000)).is_some_and(|text| text.contains("raise the clients' session timeouts"))
        );
    }
}
