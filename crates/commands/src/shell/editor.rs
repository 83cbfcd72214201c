//! Reads the lines that a user types. rustyline provides editing and history; it blocks, so it runs on a thread of its own.
//!
//! Invariant: a redirected standard output gets neither the prompt nor the editor's output.
use super::{beside, complete};
use crate::output::printable;
use crate::target::Context;
use crate::terminal::prompt;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{Behavior, CompletionType, Config, Helper};
use std::io::{self, IsTerminal as _};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

const PROMPT: &str = "zoolog> ";
const HISTORY_MAX: usize = 1000;
/// The values of `TERM` for which rustyline does not edit, and prompts on the standard output.
const PLAIN_TERMINALS: [&str; 3] = ["dumb", "cons25", "emacs"];

/// The text before the cursor, and where to send its completions.
type TabPress = (String, oneshot::Sender<Vec<Pair>>);

pub(super) struct Editor {
    /// `None` without a terminal that supports editing.
    lines: Option<rustyline::Editor<Completion, DefaultHistory>>,
    tab_presses: mpsc::Receiver<TabPress>,
}

impl Editor {
    pub(super) fn new() -> rustyline::Result<Editor> {
        let config = Config::builder()
            .behavior(Behavior::PreferTerm)
            .auto_add_history(true)
            .max_history_size(HISTORY_MAX)?
            // Each pasted line is a command of its own.
            .bracketed_paste(false)
            .completion_type(CompletionType::List)
            .completion_show_all_if_ambiguous(true);
        let mut lines = rustyline::Editor::with_config(config.build())?;
        let (sender, tab_presses) = mpsc::channel(1);
        lines.set_helper(Some(Completion(sender)));
        let is_plain = std::env::var("TERM").is_ok_and(|it| PLAIN_TERMINALS.contains(&&*it.to_lowercase()));
        let can_edit = !is_plain && (io::stdout().is_terminal() || std::fs::File::open("/dev/tty").is_ok());
        Ok(Editor { lines: can_edit.then_some(lines), tab_presses })
    }

    /// The next line, which is empty after Ctrl-C. The session is kept alive meanwhile.
    pub(super) async fn read_line(&mut self, context: &mut Context) -> rustyline::Result<String> {
        let mut lines = self.lines.take();
        let mut reading = spawn_blocking(move || {
            let line = lines.as_mut().map_or_else(plain_line, |lines| lines.readline(PROMPT));
            (lines, line)
        });
        loop {
            tokio::select! {
                read = beside(&mut context.session, &mut reading) => {
                    let line;
                    (self.lines, line) = read.map_err(io::Error::other)?;
                    return if matches!(line, Err(ReadlineError::Interrupted)) { Ok(String::new()) } else { line };
                }
                Some((typed, reply)) = self.tab_presses.recv() => {
                    let (word, choices) = complete::choices(&typed, context).await;
                    let _ended = reply.send(candidates(&word, &choices));
                }
            }
        }
    }
}

fn plain_line() -> rustyline::Result<String> {
    prompt(PROMPT);
    io::stdin().lines().next().ok_or(ReadlineError::Eof)?.map_err(Into::into)
}

/// The text to insert at the cursor or, if there is none, the choices to list. Names can contain control characters.
fn candidates(word: &str, choices: &[String]) -> Vec<Pair> {
    match complete::addition(word, choices) {
        Some(more) => vec![Pair { display: String::new(), replacement: more.replace(char::is_control, "") }],
        None => {
            let shown =
                choices.iter().map(|choice| printable(choice.trim_end().as_bytes(), &[]).into_owned());
            shown.map(|display| Pair { display, replacement: String::new() }).collect()
        }
    }
}

/// Passes Tab to the task that has the connections.
struct Completion(mpsc::Sender<TabPress>);

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (reply, choices) = oneshot::channel();
        let _ended = self.0.blocking_send((line[..at].to_owned(), reply));
        Ok((at, choices.blocking_recv().unwrap_or_default()))
    }
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl Helper for Completion {}
