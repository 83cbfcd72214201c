//! `restore` and `undo`: a preview, a confirmation, and then the writes.
use super::{PointArgument, call, parse_point, parse_session, request, summary_json};
use crate::failure::Failure;
use crate::output::{Output, counted, note, warn};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::time;
use crate::znodes::{keep_alive, parse_path};
use jute::history::{
    Accident, AccidentKind, EPHEMERAL, EntryKind, HistoryRequest, HistoryResponse, Operation, Point,
};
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
    at: PointArgument,
    #[command(flatten)]
    mode: Mode,
}

/// The arguments of `undo`.
#[derive(Clone, Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("selection").required(true).multiple(true)))]
pub(crate) struct Undo {
    /// The znode; only its subtree is repaired. With --session, the default is /
    #[arg(value_parser = parse_path)]
    path: Option<String>,
    /// Reverts the last deletion of the znode, including a recursive one, or the last update of its data or ACL
    #[arg(long, value_name = "CHANGE", group = "selection", requires = "path")]
    last: Option<Last>,
    /// With --last: also searches the changes of the descendants
    #[arg(short, short_alias = 'R', long, requires = "last")]
    recursive: bool,
    /// With --last: reverts everything that the accident changed below this ancestor
    #[arg(long, value_name = "PATH", requires = "last", value_parser = parse_path)]
    within: Option<String>,
    /// With --last: ignores changes after this zxid or time in the search
    #[arg(long, value_name = "POINT", requires = "last", allow_hyphen_values = true, value_parser = parse_point)]
    until: Option<PointArgument>,
    /// The session, as `zoolog history` shows it. Without --last, all of its changes are reverted
    #[arg(long, value_name = "ID", group = "selection", value_parser = parse_session)]
    session: Option<i64>,
    /// The first zxid or time to revert, such as '10m ago'
    #[arg(long, value_name = "POINT", required_unless_present = "last", allow_hyphen_values = true, value_parser = parse_point)]
    since: Option<PointArgument>,
    #[command(flatten)]
    mode: Mode,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Last {
    #[value(alias = "deletion")]
    Delete,
    #[value(alias = "change")]
    Update,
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
        let from = self.at.resolve(context, &self.path).await?;
        self.mode.run(HistoryRequest { from, ..request(Operation::Restore, &self.path) }, context, out).await
    }
}

impl Undo {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let path = self.path.as_deref().unwrap_or("/");
        let from = self.since.unwrap_or(PointArgument::Exact(Point::Oldest)).resolve(context, path).await?;
        let until = self.until.unwrap_or(PointArgument::Exact(Point::Now)).resolve(context, path).await?;
        let accident = self.last.map(|last| Accident {
            kind: match last {
                Last::Delete => AccidentKind::Delete,
                Last::Update => AccidentKind::Update,
            },
            path: path.into(),
            recursive: self.recursive,
            until,
        });
        let operation = if accident.is_some() { Operation::UndoLast } else { Operation::Undo };
        let request = HistoryRequest {
            from,
            session: self.session.unwrap_or(0),
            accident,
            ..request(operation, self.within.as_deref().unwrap_or(path))
        };
        self.mode.run(request, context, out).await
    }
}

impl Mode {
    async fn run(
        self,
        mut request: HistoryRequest,
        context: &mut Context,
        out: &mut Output,
    ) -> Result<(), Failure> {
        let preview = call(context, &request).await?;
        print_point(&request, &preview, out)?;
        if !out.is_json {
            print_table(&preview, if self.dry_run { usize::MAX } else { TABLE_ROWS }, out)?;
        }
        if self.dry_run || preview.changes == 0 {
            return report(&request, &preview, false, out);
        }
        let action = format!("change {}", counted(preview.changes, "znode"));
        tokio::select! {
            confirmed = tokio::task::spawn_blocking(move || self.confirmation.to(&action)) => {
                confirmed.map_err(|error| Failure::Failed(error.to_string()))??;
            }
            error = keep_alive(context.zookeeper().await?) => return Err(error.into()),
        }
        // All points are now zxids, so the server applies exactly the preview.
        let first = preview.from_zxid.saturating_add(1);
        let flags = match &mut request.accident {
            None if request.operation == Operation::Restore => format!("--at {:#x}", preview.from_zxid),
            None => format!("--since {first:#x}"),
            Some(Accident { until, .. }) => {
                let last = preview.summary.as_ref().map_or(preview.to_zxid, |it| it.last_zxid);
                *until = Point::Zxid(last);
                format!("--until {last:#x}")
            }
        };
        request.from = match request.from {
            Point::Oldest if request.accident.is_some() => Point::Oldest,
            _ if request.operation == Operation::Restore => Point::Zxid(preview.from_zxid),
            _ => Point::Zxid(first),
        };
        (request.to, request.apply) = (Point::Zxid(preview.to_zxid), true);
        let result = call(context, &request).await.inspect_err(|_| {
            note(&format!("some changes may have been made; to finish, repeat the command with {flags}"));
        })?;
        if !out.is_json && result.failures != preview.failures {
            print_table(&result, 0, out)?;
        }
        report(&request, &result, true, out)
    }
}

/// Prints what the request has been resolved to.
fn print_point(request: &HistoryRequest, preview: &HistoryResponse, out: &mut Output) -> Result<(), Failure> {
    let Some(summary) = &preview.summary else { return Ok(()) };
    let age = time::format_age(summary.now_ms.saturating_sub(summary.time_ms));
    let client = match summary.session {
        0 => "no session".to_owned(),
        id => format!("session {id:#x}"),
    };
    let point = format!("{} ({age}), zxid {:#x}, {client}", time::format(summary.time_ms), summary.zxid);
    let line = match &request.accident {
        Some(accident) => {
            let place = if accident.recursive { "in" } else { "of" };
            format!("Last {} {place} {}: {point}", accident.kind.name(), accident.path)
        }
        None if request.operation == Operation::Restore => format!("State to restore: {point}"),
        None => format!("First change to revert in {}: {point}", request.path),
    };
    if out.is_json {
        return Ok(());
    }
    // A pipe gets only the table, unless the server has chosen the change.
    if out.is_terminal || request.accident.is_some() {
        out.done(&line, &Value::Null)?;
        out.flush()?;
    } else {
        note(&line);
    }
    if summary.has_earlier_deletions {
        note(
            "znodes that were deleted here shortly before are not included; --since includes those of the same session",
        );
    }
    Ok(())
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

fn report(
    request: &HistoryRequest,
    response: &HistoryResponse,
    applied: bool,
    out: &mut Output,
) -> Result<(), Failure> {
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
    let summary = response.summary.as_ref();
    let skips = |is_ephemeral: bool| {
        response
            .entries
            .iter()
            .filter(|it| it.kind == EntryKind::Skip && (*it.detail == *EPHEMERAL) == is_ephemeral)
            .count()
    };
    let skipped = summary.map_or_else(|| skips(false), |it| it.skipped.unsigned_abs() as usize);
    let result = json!({
        "applied": applied,
        "restored_zxid": response.from_zxid,
        "previous_zxid": response.to_zxid,
        "changes": response.changes,
        "conflicts": response.failures,
        "skipped": skipped,
        "time": summary.map(|it| time::format(it.time_ms)),
        "age_ms": summary.map(|it| it.now_ms.saturating_sub(it.time_ms)),
        "zxid": summary.map(|it| it.zxid),
        "session": summary.filter(|it| it.session != 0).map(|it| format!("{:#x}", it.session)),
        "truncated": response.truncated,
        "znodes": response.entries.iter().map(summary_json).collect::<Value>(),
    });
    out.done(&sentence, &result)?;
    out.flush()?;
    if skips(true) > 0 && !out.is_json {
        warn(format!(
            "skipped {}, which only their sessions can create or remove",
            counted(skips(true), "ephemeral znode")
        ));
    }
    if skipped > 0 {
        warn(format!(
            "skipped {} of Kafka or the server, which restore and undo never change",
            counted(skipped, "path")
        ));
    }
    match response.failures {
        0 => Ok(()),
        count => Err(Failure::Failed(format!(
            "{} cannot be restored; see the conflicts above{}",
            counted(count, "znode"),
            completion(request, response).unwrap_or_default()
        ))),
    }
}

/// The command that overrides the first conflict of an undo.
fn completion(request: &HistoryRequest, response: &HistoryResponse) -> Option<String> {
    let zxid = response.summary.as_ref().filter(|_| request.operation != Operation::Restore)?.zxid - 1;
    let conflict = response.entries.iter().find(|it| it.kind == EntryKind::Conflict && it.after.is_some())?;
    let is_plain = conflict.path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte));
    let path = if is_plain {
        conflict.path.to_string()
    } else {
        format!("'{}'", conflict.path.replace('\'', r"'\''"))
    };
    Some(format!(
        ". To revert the later changes of other clients in a subtree too, run: zoolog restore {path} --at {zxid:#x}"
    ))
}
