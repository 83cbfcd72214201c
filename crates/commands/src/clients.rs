//! `client list`: the clients of both protocols on all nodes, with their rates.
use crate::diagnosis;
use crate::failure::{Failure, explained};
use crate::output::{Output, note, warn};
use crate::subcommand::until_interrupted;
use crate::target::Context;
use client::kafka::{ClientList, Kafka};
use serde_json::Value;
use std::cmp::Ordering;
use std::time::Duration;

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog client list
  zoolog client list --sort requests -n 10 --watch";

/// The shorter names that fields have in the table.
const HEADINGS: [(&str, &str); 4] = [
    ("requests_per_second", "requests/s"),
    ("in_bytes_per_second", "bytes_in/s"),
    ("out_bytes_per_second", "bytes_out/s"),
    ("errors_per_second", "errors/s"),
];

/// The arguments of `client`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Clients {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Lists the clients of all nodes, the busiest first
    #[command(alias = "ls", after_help = EXAMPLES)]
    List(List),
}

#[derive(Clone, Debug, clap::Args)]
struct List {
    /// The column to sort by; numbers descend and text ascends
    #[arg(long, value_name = "COLUMN", default_value = "bytes")]
    sort: Column,
    /// Only this many clients
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: Option<usize>,
    /// How long to measure
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = crate::units::seconds(1..=60))]
    interval: u64,
    /// Repeats the measurement until Ctrl-C
    #[arg(short, long)]
    watch: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Column {
    Bytes,
    BytesIn,
    BytesOut,
    Requests,
    Errors,
    Throttle,
    Connections,
    Protocol,
    User,
    ClientId,
    Address,
    Software,
    #[value(alias = "paths")]
    Topics,
}

impl Column {
    fn compare(self, one: &Value, other: &Value) -> Ordering {
        let number = |field: &str| {
            let of = |row: &Value| row[field].as_f64().unwrap_or(0.0);
            of(other).total_cmp(&of(one))
        };
        // Missing values are last.
        let text = |one: &Value, other: &Value| {
            (one.is_null(), one.as_str()).cmp(&(other.is_null(), other.as_str()))
        };
        let field = |name: &str| text(&one[name], &other[name]);
        let address = |row: &Value| row["address"].as_str()?.parse::<std::net::IpAddr>().ok();
        match self {
            // This is the order of the response.
            Column::Bytes => Ordering::Equal,
            Column::BytesIn => number("in_bytes_per_second"),
            Column::BytesOut => number("out_bytes_per_second"),
            Column::Requests => number("requests_per_second"),
            Column::Errors => number("errors_per_second"),
            Column::Throttle => number("throttle_ms"),
            Column::Connections => number("connections"),
            Column::Protocol => field("protocol"),
            Column::User => field("user"),
            Column::ClientId => field("client_id"),
            Column::Address => address(one).cmp(&address(other)),
            Column::Software => field("software"),
            Column::Topics => text(&one["topics_or_paths"][0], &other["topics_or_paths"][0]),
        }
    }
}

impl Clients {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (Action::List(list), kafka) = (self.action, diagnosis::client(context, true).await?);
        match list.watch {
            true => until_interrupted(list.repeat(&kafka, out)).await.unwrap_or(Ok(())),
            false => list.print(kafka.clients(list.interval()).await?, out),
        }
    }
}

impl List {
    fn interval(&self) -> Duration {
        Duration::from_secs(self.interval)
    }

    /// Only the first measurement may fail, so that the view outlasts a restart.
    async fn repeat(&self, kafka: &Kafka, out: &mut Output) -> Result<(), Failure> {
        let mut measured = Ok(kafka.clients(self.interval()).await?);
        loop {
            match measured {
                Ok(list) => self.print(list, out)?,
                Err(error) if client::Error::is_retriable(&error) => {
                    note(&format!("{}; retrying", explained(&error)));
                    tokio::time::sleep(self.interval()).await;
                }
                Err(error) => return Err(error.into()),
            }
            measured = kafka.clients(self.interval()).await;
        }
    }

    fn print(
        &self,
        ClientList { mut clients, warnings }: ClientList,
        out: &mut Output,
    ) -> Result<(), Failure> {
        clients.sort_by(|one, other| self.sort.compare(one, other));
        let (mut count, total) = (self.count, clients.len());
        let redraws = self.watch && out.is_terminal && !out.is_json;
        if redraws {
            out.clear_screen()?;
            count = count.or(rows_on_screen(warnings.len()));
        }
        clients.truncate(count.unwrap_or(usize::MAX));
        let hidden = total - clients.len();
        out.show(
            &clients.into_iter().map(|row| if out.is_json { row } else { with_headings(row) }).collect(),
        )?;
        if self.watch && !redraws && !out.is_json {
            out.line(&[])?;
        }
        out.flush()?;
        warnings.iter().for_each(warn);
        if hidden > 0 && self.count.is_none() {
            note(&format!("{hidden} more do not fit on the screen"));
        }
        Ok(())
    }
}

/// How many clients fit on the terminal beside the heading and the warnings. A row takes two lines if the terminal is narrow.
fn rows_on_screen(warnings: usize) -> Option<usize> {
    const ROW_WIDTH: u16 = 220;
    let size = rustix::termios::tcgetwinsize(std::io::stdout())
        .ok()
        .filter(|size| size.ws_row > 0 && size.ws_col > 0)?;
    let rows = usize::from(size.ws_row / ROW_WIDTH.div_ceil(size.ws_col));
    Some(rows.saturating_sub(2 + warnings).max(1))
}

fn with_headings(row: Value) -> Value {
    let Value::Object(fields) = row else { return row };
    let heading = |name: String| {
        HEADINGS.iter().find(|(field, _)| *field == name).map_or(name, |(_, short)| (*short).to_owned())
    };
    Value::Object(fields.into_iter().map(|(name, value)| (heading(name), value)).collect())
}
