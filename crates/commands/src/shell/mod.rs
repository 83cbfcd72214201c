//! `shell`: one command after the other with the same connections, typed or from a script.
//!
//! Invariants: the session lives as long as the shell, and its loss is reported. A script stops at its first failure, with that
//! exit code.
mod complete;
mod editor;

use crate::failure::Failure;
use crate::lines::Lines;
use crate::output::note;
use crate::subcommand::{ClientCommand, Known, until_interrupted};
use crate::target::{Context, Target};
use crate::terminal::{self, prompt};
use crate::znodes::keep_alive;
use base::Mutex;
use clap::{CommandFactory as _, Parser};
use client::zookeeper::ZooKeeper;
use editor::Editor;
use rustyline::error::ReadlineError;
use std::io::Stdin;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The exit code after Ctrl-C.
const INTERRUPTED: u8 = 130;

/// The commands of zoolog, without that word. Tab completes; `exit` or Ctrl-D ends.
#[derive(Debug, Parser)]
#[command(name = "", no_binary_name = true, override_usage = "COMMAND [OPTIONS]")]
struct Line {
    #[command(subcommand)]
    verb: ClientCommand,
}

pub(crate) async fn run(context: &mut Context) -> Result<(), Failure> {
    if context.is_shell {
        return Err(Failure::Usage("already in the shell".to_owned()));
    }
    context.is_shell = true;
    if terminal::is_interactive() {
        return match run_interactive(context).await {
            Ok(()) | Err(ReadlineError::Eof) => Ok(()),
            Err(error) => Err(Failure::Failed(format!("the terminal cannot be read: {error}"))),
        };
    }
    until_interrupted(follow_script(context)).await.unwrap_or(Err(Failure::Reported(INTERRUPTED)))
}

async fn run_interactive(context: &mut Context) -> rustyline::Result<()> {
    prompt("`help` lists the commands, Tab completes, Ctrl-D exits.\n");
    let mut editor = Editor::new()?;
    loop {
        let line = editor.read_line(context).await?;
        if is_end(&line) {
            return Ok(());
        }
        if let Some(Err(failure)) = until_interrupted(execute_line(&line, context)).await {
            failure.report();
        }
    }
}

async fn follow_script(context: &mut Context) -> Result<(), Failure> {
    let lines = Arc::new(Mutex::new(Lines::new(std::io::stdin())));
    while let Some(line) = scripted_line(lines.clone(), context).await?.filter(|line| !is_end(line)) {
        execute_line(&line, context).await?;
    }
    Ok(())
}

fn is_end(line: &str) -> bool {
    matches!(line.trim(), "exit" | "quit")
}

async fn execute_line(line: &str, context: &mut Context) -> Result<(), Failure> {
    let words =
        shlex::split(line).ok_or_else(|| Failure::Usage("unterminated quote or escape".to_owned()))?;
    if words.is_empty() {
        return Ok(());
    }
    let words = crate::normalize(words.into_iter().map(Into::into).collect(), &Line::command());
    let verb = match Line::try_parse_from(words) {
        Ok(line) => line.verb,
        Err(error) => {
            error.print()?;
            return if error.use_stderr() { Err(Failure::Reported(2)) } else { Ok(()) };
        }
    };
    if verb.target().is_some_and(|target| *target != Target::default())
        && !matches!(verb, ClientCommand::Any(Known::Shell(_)))
    {
        return Err(Failure::Usage(
            "connection flags cannot change within a shell; pass them to `zoolog shell`".to_owned(),
        ));
    }
    if verb.uses_session() {
        return verb.execute(context).await;
    }
    // The command gets a context without the session, which is kept alive beside it.
    let mut parked = Parked { session: context.session.take(), context };
    beside(&mut parked.session, verb.execute(parked.context)).await
}

/// Returns the session to the context, even if Ctrl-C interrupts the command.
struct Parked<'a> {
    session: Option<ZooKeeper>,
    context: &'a mut Context,
}

impl Drop for Parked<'_> {
    fn drop(&mut self) {
        self.context.session = self.session.take();
    }
}

/// Runs `work` while keeping the session alive.
async fn beside<T>(session: &mut Option<ZooKeeper>, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    if let Some(living) = session {
        tokio::select! {
            biased;
            error = keep_alive(living) => note(&format!("{error}; the session's ephemeral znodes will be deleted")),
            done = &mut work => return done,
        }
        *session = None;
    }
    work.await
}

async fn scripted_line(
    lines: Arc<Mutex<Lines<Stdin>>>,
    context: &mut Context,
) -> Result<Option<String>, Failure> {
    let read = beside(&mut context.session, spawn_blocking(move || lines.lock().read_text())).await;
    let read = read.map_err(std::io::Error::other).flatten();
    read.map_err(|error| Failure::Failed(format!("the input cannot be read: {error}")))
}
