//! The event trace: a hash for comparing two runs, and printed lines for replaying a seed.
use base::Mutex;
use std::fmt::{self, Write};
use tracing_subscriber::fmt::format::Writer;

/// The simulated time and the node that runs, for the nodes' log lines.
static RUNNING: Mutex<(u64, usize)> = Mutex::new((0, 0));

pub(super) fn set_running(now_ms: u64, node: usize) {
    *RUNNING.lock() = (now_ms, node);
}

/// Prints what the nodes log between the events. It is not part of the hash.
fn print_logs() {
    let prefix: fn(&mut Writer<'_>) -> fmt::Result = |line| {
        let (now_ms, node) = *RUNNING.lock();
        write!(line, "{now_ms:6} node {node} logs")
    };
    // It fails if an earlier run of this process has done the same.
    let _installed =
        tracing_subscriber::fmt().with_ansi(false).with_target(false).with_timer(prefix).try_init();
}

/// The trace of a run.
pub(super) struct Trace {
    hash: u64,
    events: u64,
    /// Whether every event is printed.
    loud: bool,
    line: String,
}

impl Trace {
    pub(super) fn new(loud: bool) -> Trace {
        if loud {
            print_logs();
        }
        Trace { hash: 0xcbf2_9ce4_8422_2325, events: 0, loud, line: String::new() }
    }

    /// Adds an event.
    pub(super) fn note(&mut self, now_ms: u64, event: fmt::Arguments<'_>) {
        self.line.clear();
        write!(self.line, "{now_ms:6} {event}").expect("writing to a String cannot fail");
        for byte in self.line.bytes() {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        self.events += 1;
        if self.loud {
            println!("{}", self.line);
        }
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn events(&self) -> u64 {
        self.events
    }
}
