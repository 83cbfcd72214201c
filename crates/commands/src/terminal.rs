//! Terminal support: colour and prompts.
use crate::failure::Failure;
use crate::output::{printable, warn};
use std::io::{self, IsTerminal as _, Write as _};

/// The flag that skips a confirmation prompt.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Confirmation {
    /// Skips the confirmation prompt
    #[arg(short, long)]
    pub(crate) yes: bool,
}

impl Confirmation {
    /// Succeeds only if the user confirms. `action` is a phrase such as `delete the topic orders`.
    pub(crate) fn to(self, action: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !is_interactive() {
            return Err(Failure::Usage(format!("to {action} non-interactively, add --yes")));
        }
        if confirms(action) { Ok(()) } else { Err(Failure::Failed("nothing was changed".to_owned())) }
    }

    /// For commands that scripts can run without `--yes`: prompts at a terminal, and otherwise prints a warning.
    pub(crate) fn or_warn(self, action: &str) -> Result<(), Failure> {
        if self.yes || !is_interactive() {
            warn(format!("this will {action}"));
            return Ok(());
        }
        self.to(action)
    }
}

/// Prompts the user to confirm an action.
pub fn confirms(action: &str) -> bool {
    prompt(&format!("Do you want to {}? [y/N] ", printable(action.as_bytes(), &[])));
    let mut input = String::new();
    io::stdin().read_line(&mut input).is_ok() && matches!(&*input.trim().to_lowercase(), "y" | "yes")
}

/// Whether to use colour on a stream: yes for a terminal, unless `NO_COLOR` or `TERM` disable it.
pub fn wants_colour(is_terminal: bool) -> bool {
    is_terminal
        && std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty())
        && std::env::var_os("TERM").is_none_or(|it| it != "dumb")
}

/// Whether a terminal is available for prompts.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Writes to the terminal as it is.
pub(crate) fn prompt(text: &str) {
    let _gone = io::stderr().write_all(text.as_bytes());
}

/// Prompts for a password without echo. `None` if the user cancels.
pub(crate) fn prompt_password(label: &str) -> Option<String> {
    rpassword::prompt_password(format!("{label}: ")).ok()
}
