//! `history`: the changes to a znode or a subtree.
use super::{PointArgument, call, check_complete, entry_json, parse_point, parse_session, request};
use crate::failure::Failure;
use crate::output::{Output, note, printable};
use crate::target::Context;
use crate::time;
use crate::znodes::parse_path;
use jute::history::{Entry, HistoryRequest, Operation};
use serde_json::{Value, json};

/// How much of a value the table shows.
const TABLE_DATA_BYTES: i32 = 40;

/// The arguments of `history`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct History {
    /// The znode, which may have been deleted
    #[arg(value_parser = parse_path)]
    path: String,
    /// Includes all descendants
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// The first zxid or time to include, such as '10m ago'
    #[arg(long, value_name = "POINT", default_value = "oldest", allow_hyphen_values = true, value_parser = parse_point)]
    since: PointArgument,
    /// The last zxid or time to include
    #[arg(long, value_name = "POINT", default_value = "now", allow_hyphen_values = true, value_parser = parse_point)]
    until: PointArgument,
    /// Only the changes of this session
    #[arg(long, value_name = "ID", value_parser = parse_session)]
    session: Option<i64>,
    /// The maximum number of changes
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(i32).range(1..))]
    limit: i32,
}

impl History {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let request = HistoryRequest {
            depth: if self.recursive { -1 } else { 0 },
            from: self.since.resolve_past(context, &self.path).await?,
            to: self.until.resolve(context, &self.path).await?,
            session: self.session.unwrap_or(0),
            limit: self.limit,
            data_bytes_max: if out.is_json { i32::MAX } else { TABLE_DATA_BYTES },
            ..request(Operation::Changes, &self.path)
        };
        let response = call(context, &request).await?;
        let rows = response.entries.iter().map(if out.is_json { json_row } else { table_row });
        out.show(&rows.collect())?;
        out.flush()?;
        match response.entries.len() {
            count if response.truncated && count < self.limit as usize => {
                return check_complete(&response, out);
            }
            0 if !out.is_json => {
                note(&format!("{} has no readable changes after zxid {:#x}", self.path, response.from_zxid))
            }
            _ if response.truncated => note("there are older changes; use --limit or --until to see them"),
            _ => {}
        }
        Ok(())
    }
}

fn session(entry: &Entry) -> Option<String> {
    (entry.session != 0).then(|| format!("{:#x}", entry.session))
}

fn json_row(entry: &Entry) -> Value {
    let mut row = entry_json(entry);
    row["zxid"] = entry.zxid.into();
    row["time"] = time::format(entry.time_ms).into();
    row["session"] = session(entry).into();
    row
}

fn table_row(entry: &Entry) -> Value {
    let data = entry.after.as_ref().map(|znode| {
        let ellipsis = if znode.stat.data_length > TABLE_DATA_BYTES { "..." } else { "" };
        format!("{}{ellipsis}", printable(znode.data.as_deref().unwrap_or_default(), &[]))
    });
    json!({
        "zxid": format!("{:#x}", entry.zxid),
        "time": time::format(entry.time_ms),
        "session": session(entry),
        "change": entry.kind.name(),
        "path": &*entry.path,
        "detail": &*entry.detail,
        "data": data,
    })
}
