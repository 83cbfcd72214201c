//! The signals that stop a service.
//!
//! Invariants: once [`Signals`] exists, none of them terminates the process, so its owner must keep polling it. A process that
//! was started with `nohup` outlives its terminal.
use crate::machine;
use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A shell reports a process that a signal killed with this exit code plus the signal's number.
const SIGNAL_EXIT_BASE: u8 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StopRequest {
    /// The signal's name.
    pub(crate) name: &'static str,
    /// The exit code of a process that the signal killed.
    pub(crate) exit_code: u8,
}

/// A listener for SIGTERM, SIGINT and, unless the process was started to ignore it, SIGHUP.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the signal handlers.
    pub(crate) fn listen() -> io::Result<Signals> {
        let hangup = SignalKind::hangup();
        let is_ignored = machine::ignores(hangup.as_raw_value());
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: if is_ignored { None } else { Some(signal(hangup)?) },
        })
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> StopRequest {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        let (name, kind) = tokio::select! {
            _ = self.terminate.recv() => ("SIGTERM", SignalKind::terminate()),
            _ = self.interrupt.recv() => ("SIGINT", SignalKind::interrupt()),
            _ = hangup => ("SIGHUP", SignalKind::hangup()),
        };
        let number = u8::try_from(kind.as_raw_value()).unwrap_or_default();
        StopRequest { name, exit_code: SIGNAL_EXIT_BASE.saturating_add(number) }
    }
}
