//! `restore` and `undo`: a preview, a confirmation, and then the writes.
use super::{call, parse_point, parse_session, request, summary_json};
use crate::failure::Failure;
use crate::output::{Output, counted, note};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::znodes::{keep_alive, parse_path};
use jute::history::{HistoryRequest, HistoryResponse, Operation, Point};
use serde_json::{Value, json};

/// How many rows a table shows in addition to the conflicts. `--dry-run` and JSON show all.
const TABLE_ROWS: usize = 50;

/// The arguments of `restore`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Restore {
    /// The root of the subtree; descendants that were created later are deleted
    #[arg(value_parser = parse_path)]
    path: String,
    /// The zxid or time to restore, such as '10m ago'
    #[arg(long, value_name = "POINT", allow_hyphen_values = true, value_parser = parse_point)]
    at: Point,
    #[command(flatten)]
    mode: Mode,
}

/// The arguments of `undo`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Undo {
    /// Reverts only the changes in this subtree
    #[arg(default_value = "/", value_parser = parse_path)]
    path: String,
    /// The session, as `zoolog history` shows it
    #[arg(long, value_name = "ID", value_parser = parse_session)]
    session: i64,
    /// The first zxid or time to revert, such as '10m ago'
    #[arg(long, value_name = "POINT", allow_hyphen_values = true, value_parser = parse_point)]
    since: Point,
    #[command(flatten)]
    mode: Mode,
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct Mode {
    /// Lists all changes without making them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Restore {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        self.mode
            .run(HistoryRequest { from: self.at, ..request(Operation::Restore, &self.path) }, context, out)
            .await
    }
}

impl Undo {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let request = HistoryRequest {
            from: self.since,
            session: self.session,
            ..request(Operation::Undo, &self.path)
        };
        self.mode.run(request, context, out).await
    }
}

impl Mode {
    async fn run(
        self,
        request: HistoryRequest,
        context: &mut Context,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let preview = call(context, &request).await?;
        if !out.is_json {
            print_table(&preview, if self.dry_run { usize::MAX } else { TABLE_ROWS }, out)?;
        }
        if self.dry_run || preview.changes == 0 {
            return report(&preview, false, out);
        }
        let action = format!("change {}", counted(preview.changes, "znode"));
        tokio::select! {
            confirmed = tokio::task::spawn_blocking(move || self.confirmation.to(&action)) => {
                confirmed.map_err(|error| Failure::Failed(error.to_string()))??;
            }
            error = keep_alive(context.zookeeper().await?) => return Err(error.into()),
        }
        // Both points are now zxids, so the server applies exactly the preview.
        let (flag, zxid) = match request.operation {
            Operation::Undo => ("--since", preview.from_zxid.saturating_add(1)),
            _ => ("--at", preview.from_zxid),
        };
        let request = HistoryRequest {
            from: Point::Zxid(zxid),
            to: Point::Zxid(preview.to_zxid),
            apply: true,
            ..request
        };
        let result = call(context, &request).await.inspect_err(|_| {
            note(&format!(
                "some changes may have been made; to finish, repeat the command with {flag} {zxid:#x}"
            ));
        })?;
        if !out.is_json && result.failures != preview.failures {
            print_table(&result, 0, out)?;
        }
        report(&result, true, out)
    }
}

/// Prints the conflicts, which come first, and at most `rows` other entries.
fn print_table(response: &HistoryResponse, rows: usize, out: &mut Output) -> Result<(), Failure> {
    let shown = rows.saturating_add(response.failures.try_into().unwrap_or(0));
    out.show(&response.entries.iter().take(shown).map(summary_json).collect())?;
    out.flush()?;
    if response.truncated {
        note("the list is truncated; preview a smaller subtree to see all of its changes");
    } else if rows > 0 && response.entries.len() > shown {
        note(&format!("{} more rows; --dry-run lists all", response.entries.len() - shown));
    }
    Ok(())
}

fn report(response: &HistoryResponse, applied: bool, out: &mut Output) -> Result<(), Failure> {
    let sentence = match response.changes {
        0 => "No znodes changed".to_owned(),
        count if applied => {
            format!(
                "Changed {}; the previous state is at zxid {:#x}",
                counted(count, "znode"),
                response.to_zxid
            )
        }
        count => format!("Would change {}", counted(count, "znode")),
    };
    let result = json!({
        "applied": applied,
        "restored_zxid": response.from_zxid,
        "previous_zxid": response.to_zxid,
        "changes": response.changes,
        "conflicts": response.failures,
        "truncated": response.truncated,
        "znodes": response.entries.iter().map(summary_json).collect::<Value>(),
    });
    out.done(&sentence, &result)?;
    match response.failures {
        0 => Ok(()),
        count => Err(Failure::Failed(format!(
            "{} cannot be restored; see the conflicts above",
            counted(count, "znode")
        ))),
    }
}
