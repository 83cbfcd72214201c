//! Reads statements from standard input, and executes each in its own process.
//!
//! Invariants: at a terminal, neither Ctrl-C nor a statement that fails ends the prompt; a script stops at its first failure.
use crate::statement::{TEXT_BYTES_MAX, is_whole};
use anyhow::{Context as _, Result, ensure};
use std::io::{self, BufRead as _, IsTerminal as _, Read as _};
use std::process::{ExitCode, Stdio};
use tokio::signal::unix::{SignalKind, signal};

/// Reads and executes statements until the input ends.
pub(crate) async fn run(password: Option<&str>) -> Result<ExitCode> {
    let is_terminal = io::stdin().is_terminal();
    let _interrupts = is_terminal.then(|| signal(SignalKind::interrupt())).transpose()?;
    if is_terminal {
        eprintln!("End a statement with ; and press Ctrl-D to exit. Try SHOW TOPICS;");
    }
    while let Some(text) = next(is_terminal)? {
        let status = crate::again(password).args(["--", &text]).stdin(Stdio::null()).status();
        let status = status.context("the statement cannot be started")?;
        if !status.success() && !is_terminal {
            return Ok(ExitCode::from(status.code().and_then(|code| code.try_into().ok()).unwrap_or(1_u8)));
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn next(is_terminal: bool) -> Result<Option<String>> {
    let mut text = String::new();
    loop {
        if is_terminal {
            eprint!("{}", if text.trim().is_empty() { "sql> " } else { "...> " });
        }
        let has_ended = io::stdin().lock().take(TEXT_BYTES_MAX as u64 + 1).read_line(&mut text)? == 0;
        ensure!(text.len() <= TEXT_BYTES_MAX, "the statement exceeds {TEXT_BYTES_MAX} bytes");
        match is_whole(&text) {
            None if has_ended => return Ok(None),
            Some(is_whole) if is_whole || has_ended => return Ok(Some(text)),
            _ => {}
        }
    }
}
