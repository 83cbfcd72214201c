//! `zoolog` without arguments. It starts a node in scripts, and prompts first on a terminal.
use std::io::{self, IsTerminal as _};
use std::path::Path;

/// The data directory of a node without settings.
const DATA: &str = "zoolog-data";

/// Whether to start a node. There is no prompt in scripts, under `cargo run`, or in a directory with a node's data.
pub(crate) fn starts_a_node() -> bool {
    let by_cargo = std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == env!("CARGO_PKG_NAME"));
    if by_cargo || !is_typed() || Path::new(DATA).exists() {
        return true;
    }
    eprintln!("{}", crate::cli::definition().render_help());
    commands::confirms(&format!("start a node here, with its data in ./{DATA}"))
}

/// Whether the process is in the foreground of a terminal. A prompt would suspend a background process.
fn is_typed() -> bool {
    let is_in_front =
        rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group == rustix::process::getpgrp());
    is_in_front && io::stderr().is_terminal()
}
