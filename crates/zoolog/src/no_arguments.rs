//! `zoolog` without arguments. It starts a node in scripts, and asks first at a terminal.
use std::io::{self, IsTerminal as _};
use std::path::Path;

/// Where a node without settings has its data.
const DATA: &str = "zoolog-data";

/// Whether a node is to start. Scripts, `cargo run` and a folder with a node's data need no question.
pub(crate) fn starts_a_node() -> bool {
    let by_cargo = std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == env!("CARGO_PKG_NAME"));
    if by_cargo || !is_typed() || Path::new(DATA).exists() {
        return true;
    }
    eprintln!("{}", crate::cli::definition().render_help());
    commands::agrees(&format!("start a node here, with its data in ./{DATA}"))
}

/// Whether the process has a terminal to itself; one in the background would be stopped by a question.
fn is_typed() -> bool {
    let is_in_front =
        rustix::termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group == rustix::process::getpgrp());
    is_in_front && io::stderr().is_terminal()
}
