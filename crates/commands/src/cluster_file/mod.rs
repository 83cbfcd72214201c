//! `apply` and `dump`: a cluster as a YAML file.
//!
//! `syntax` parses the file and `wanted` validates it. `state` and `tree` read the cluster, `plan` compares the two, and `steps` makes
//! the changes. `dump` turns the state into a file.
//!
//! Invariants: nothing changes before the whole file is validated. Nothing is deleted without `--prune`, and no data without a
//! confirmation. Tested in `compat/command-line/test_apply.py`.
mod dump;
mod plan;
mod state;
mod steps;
mod syntax;
mod tree;
mod wanted;

pub(crate) use dump::Dump;

use crate::failure::Failure;
use crate::output::{Output, counted, listed, note};
use crate::target::Context;
use crate::terminal::Confirmation;
use plan::{Options, Step};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog dump > cluster.yaml
  zoolog apply cluster.yaml --dry-run
  zoolog apply cluster.yaml --prune";

/// The most errors that are printed.
const ERRORS_MAX: usize = 20;

/// The arguments of `apply`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Apply {
    /// The YAML file, or - for stdin
    #[arg(required_unless_present = "json_schema")]
    file: Option<PathBuf>,
    /// Prints the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exits with 1 if there is any change
    #[arg(long)]
    check: bool,
    /// Also deletes what is missing from the sections that the file has
    #[arg(long)]
    prune: bool,
    /// Also writes the file's sample records into topics that have never had one
    #[arg(long)]
    sample_records: bool,
    /// Prints the JSON Schema of the file, for editors
    #[arg(long, conflicts_with = "file")]
    json_schema: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// An error in the file, at a line; 0 if it is unknown.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Mistake(u64, String);

/// Prints the errors of a file.
fn report(file: &Path, mut mistakes: Vec<Mistake>) -> Failure {
    mistakes.sort();
    for Mistake(line, reason) in mistakes.iter().take(ERRORS_MAX) {
        let line = if *line == 0 { String::new() } else { format!(":{line}") };
        note(&format!("{}{line}: {reason}", file.display()));
    }
    Failure::Failed(format!("{}; nothing was changed", counted(mistakes.len(), "error")))
}

impl Apply {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let Some(path) = self.file else { return out.data(include_bytes!("schema.json")) };
        let file = syntax::read(&path).map_err(|mistake| report(&path, vec![mistake]))?;
        let directory = path.parent().unwrap_or(Path::new(""));
        let wanted = wanted::validate(file, directory).map_err(|mistakes| report(&path, mistakes))?;
        let options = Options { prunes: self.prune, writes_records: self.sample_records };
        let state = state::for_file(context, &wanted, options).await?;
        let (steps, mut mistakes) = plan::plan(&wanted, &state, options);
        mistakes.extend(steps::validate(context, &steps).await?);
        if !mistakes.is_empty() {
            return Err(report(&path, mistakes));
        }
        if steps.is_empty() {
            return out.done("The cluster matches the file.", &json!([]));
        }
        let losses = steps::losses(context, &steps).await?;
        out.show(&steps.iter().map(Step::row).collect::<Value>())?;
        out.flush()?;
        let changes = counted(steps.len(), "change");
        if self.check || self.dry_run {
            losses.iter().for_each(|loss| note(&format!("this would delete {loss}")));
            return match self.check {
                true => {
                    Err(Failure::Failed(format!("the cluster needs {changes} to match {}", path.display())))
                }
                false => Ok(()),
            };
        }
        if !losses.is_empty() {
            self.confirmation.to(&format!("delete {}", listed(losses)))?;
        }
        steps::execute(context, &steps).await.map_err(|Mistake(line, reason)| {
            let place = if line == 0 { String::new() } else { format!("{}:{line}: ", path.display()) };
            Failure::Failed(format!(
                "{place}{reason}; the earlier changes were made, and the command can be repeated"
            ))
        })?;
        note(&format!("made {changes}"));
        Ok(())
    }
}
