//! `POST /sql`: runs a statement in a `zoolog-sql` process and streams its output lines as the response. `relay` forwards the
//! process's requests to the cluster.
//!
//! Invariants: no query runs inside the node. Concurrency is limited. The process ends with the connection. The last line of a
//! response is `end` or `error`, however the process has ended.
use super::problem::Problem;
use super::relay::QueryClients;
use super::{Console, RequestContext, guard, logins, read};
use crate::caller::{self, Caller, Login};
use crate::http::{self, Page, Response};
use crate::state::AdminState;
use futures_util::stream::{self, StreamExt as _};
use http_body_util::{Either, StreamBody};
use hyper::StatusCode;
use hyper::body::{Bytes, Frame, Incoming};
use hyper::http::request::Parts;
use serde::Deserialize;
use serde_json::json;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

/// The error message for a SQL request when the binary is missing.
pub const SQL_IS_MISSING: &str = "SQL requires the zoolog-sql binary, which is not installed. Run \
                                  `cargo xtask build` in the source tree. Then \
                                  copy target/release/zoolog-sql to the directory that contains zoolog";
/// How many queries run at a time; further ones are rejected.
pub(super) const QUERIES_MAX: usize = 4;
/// The limits of a query. They also apply to a query that follows a topic.
const LIMITS: [&str; 3] = ["--max-seconds=30", "--max-rows=10000", "--max-read=1024"];
/// When a process is killed that has outlived its own limit because its client reads the response too slowly.
const LIFETIME: Duration = Duration::from_secs(60);
/// The chunk size for forwarding output, and how much of a process's standard error is kept.
const PIECE_BYTES: usize = 32 << 10;
const STDERR_BYTES_MAX: u64 = 2 << 10;
/// The prefixes of the two kinds of final line.
const LAST: [&[u8]; 2] = [b"{\"end\"", b"{\"erro"];

/// The path of the `zoolog-sql` binary, if it is installed.
pub fn sql_program() -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.with_file_name("zoolog-sql")).filter(|path| path.is_file())
}

#[derive(Deserialize)]
struct SqlRequest {
    sql: String,
}

/// Handles a statement.
pub(crate) async fn handle(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    head: &Parts,
    body: Incoming,
) -> Response {
    match begin(state, console, caller, head, body).await {
        Ok(pieces) => {
            let next = |mut pieces: mpsc::Receiver<Bytes>| async {
                Some((Ok(Frame::data(pieces.recv().await?)), pieces))
            };
            let page: Page = http::page(StatusCode::OK, "application/x-ndjson", "");
            page.map(|_| Either::Right(StreamBody::new(stream::unfold(pieces, next).boxed())))
        }
        Err(Problem { status, text }) => http::page(status, http::JSON, line(&text)).map(Either::Left),
    }
}

fn line(error: &str) -> String {
    format!("{}\n", json!({ "error": error }))
}

async fn begin(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    head: &Parts,
    body: Incoming,
) -> Result<mpsc::Receiver<Bytes>, Problem> {
    guard::check(head, caller)?;
    let question = serde_json::from_slice(&read(state, body).await?);
    let SqlRequest { sql } =
        question.map_err(|error| Problem::bad(format!("Send {{\"sql\": \"SELECT ...\"}}: {error}.")))?;
    let login = login(state, console, caller, head).await?;
    let context = RequestContext::new(state, console, caller, None, login);
    let relay = QueryClients::of(context)?;
    let program = sql_program()
        .ok_or_else(|| Problem::new(StatusCode::NOT_IMPLEMENTED, format!("{SQL_IS_MISSING}.")))?;
    let busy = || {
        Problem::new(
            StatusCode::TOO_MANY_REQUESTS,
            format!("This node is already running {QUERIES_MAX} queries. Retry when one has finished."),
        )
    };
    let turn = console.queries.clone().try_acquire_owned().map_err(|_| busy())?;
    let (child, socket) = start(program)
        .map_err(|error| Problem::unavailable(format!("zoolog-sql cannot be started: {error}.")))?;
    let (sender, pieces) = mpsc::channel(1);
    base::spawn(async move {
        let mut passing = OutputRelay { child, to: &sender, head: Vec::new(), is_mid_line: false };
        let relaying = async {
            // The process reports its own outcome.
            let _ended = relay.serve(socket, &sql).await;
            std::future::pending().await
        };
        let error_output = tokio::select! {
            error_output = tokio::time::timeout(LIFETIME, passing.relay_output()) => error_output,
            never = relaying => never,
            () = sender.closed() => return,
        };
        let last = passing
            .last_line(error_output.unwrap_or_else(|_| format!("the query timed out after {LIFETIME:?}")));
        drop((passing, turn));
        if let Some(last) = last {
            let _gone = sender.send(last.into()).await;
        }
    });
    Ok(pieces)
}

/// The authenticated user, from a console session or from this request's HTTP `Basic` credentials.
async fn login(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    head: &Parts,
) -> Result<Option<Login>, Problem> {
    if let Some(token) = caller::credentials(&head.headers, "bearer") {
        return logins::resume(state, console, caller, token).await.map(Some);
    }
    let Some((name, password)) = caller::basic(&head.headers) else { return Ok(None) };
    let login = caller.log_in(state, name, password).await.filter(Login::is_known);
    login.map(Some).ok_or_else(|| Problem::forbidden("Invalid username or password."))
}

fn start(program: PathBuf) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let mut command = Command::new(program);
    command.args(["--relayed", "--output=events"]).args(LIMITS).kill_on_drop(true);
    let child = command.stdin(OwnedFd::from(theirs)).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    Ok((child, UnixStream::from_std(ours)?))
}

/// The output of a process on its way to the client.
struct OutputRelay<'a> {
    child: Child,
    to: &'a mpsc::Sender<Bytes>,
    /// How the latest line begins.
    head: Vec<u8>,
    is_mid_line: bool,
}

impl OutputRelay<'_> {
    /// Forwards all output, and returns the process's error message.
    async fn relay_output(&mut self) -> String {
        let (Some(mut output), Some(errors)) = (self.child.stdout.take(), self.child.stderr.take()) else {
            return String::new();
        };
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        while output.read_buf(&mut piece).await.is_ok_and(|count| count > 0)
            && self.to.send(Bytes::copy_from_slice(&piece)).await.is_ok()
        {
            self.note(&piece);
            piece.clear();
        }
        let mut message = Vec::new();
        let _as_much_as_there_is = errors.take(STDERR_BYTES_MAX).read_to_end(&mut message).await;
        match (String::from_utf8_lossy(&message).trim().strip_prefix("zoolog: "), self.child.wait().await) {
            (Some(reason), _) => reason.to_owned(),
            (None, Ok(status)) => format!("the query process exited with {status}"),
            (None, Err(error)) => format!("cannot wait for the query process: {error}"),
        }
    }

    fn note(&mut self, piece: &[u8]) {
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            if !self.is_mid_line {
                self.head.clear();
            }
            self.head.extend(part.iter().take(LAST[0].len() - self.head.len()));
            self.is_mid_line = !part.ends_with(b"\n");
        }
    }

    /// The final line to append if the process did not finish its response.
    fn last_line(&self, reason: String) -> Option<String> {
        match self.is_mid_line {
            true => Some(format!("\n{}", line(&reason))),
            false => (!LAST.contains(&&self.head[..])).then(|| line(&reason)),
        }
    }
}
