//! `snapshot`: saves and restores the znodes with the AdminServer commands of the same names.
//!
//! Invariant: a failed save leaves an existing file unchanged.
use crate::failure::Failure;
use crate::files::NewFile;
use crate::output::{Output, counted, listed, note};
use crate::target::Context;
use crate::terminal::Confirmation;
use base::{Disk as _, SystemDisk};
use bytes::Bytes;
use client::admin_server::{AdminServer, BODY_BYTES_MAX, Response};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

/// A node sends nothing while it copies or restores a large tree.
const TIMEOUT: Duration = Duration::from_secs(600);
/// A ZooKeeper snapshot starts with a magic number and ends with the path `/`.
const START: &[u8] = b"ZKSN";
const END: &[u8] = b"\0\0\0\x01/";
const UNAUTHORIZED: u16 = 401;

/// The arguments of `snapshot`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Snapshots {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Saves all znodes in Apache ZooKeeper's format; topic records are not included
    Save {
        /// The file to write
        file: PathBuf,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Replaces the znodes with those of a snapshot, except for ephemeral znodes and Kafka's metadata
    Restore {
        /// A snapshot of Zoolog or Apache ZooKeeper
        file: PathBuf,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

impl Snapshots {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let servers = context.admin_servers(TIMEOUT)?;
        match self.action {
            Action::Save { file, confirmation } => {
                let name = file.display().to_string();
                if file.is_file() {
                    confirmation.to(&format!("overwrite {name}"))?;
                }
                let server = AdminServer::first_available(&servers).await.map_err(http_failure)?;
                let destination = NewFile::create(&file)?;
                let response = send(context, server, "/commands/snapshot?streaming=true", None).await?;
                check_complete(&response.body, "the response")?;
                destination.commit(&response.body)?;
                let (bytes, zxid) = (response.body.len(), response.header("last_zxid"));
                let sentence = match zxid.and_then(|it| it.parse::<i64>().ok()).filter(|_| out.is_terminal) {
                    Some(zxid) => {
                        format!("Saved {name}: {}, zxid {zxid:#x}.", crate::units::format_bytes(bytes as u64))
                    }
                    None => format!("Saved {name}: {bytes} bytes, zxid {}.", zxid.unwrap_or("unknown")),
                };
                out.done(&sentence, &json!({"file": name, "bytes": bytes, "zxid": zxid}))
            }
            Action::Restore { file, confirmation } => {
                let name = file.display().to_string();
                let content = SystemDisk.read_file(&file, BODY_BYTES_MAX as u64);
                let content =
                    content.map_err(|error| Failure::Failed(format!("{name} cannot be read: {error}")))?;
                check_complete(&content, &name)?;
                let server = AdminServer::first_available(&servers).await.map_err(http_failure)?;
                confirmation.to(&format!("restore the whole tree of {server} from {name}, which deletes newer znodes and reverts data and ACLs"))?;
                let response = send(context, server, "/commands/restore", Some(content.into())).await?;
                let result: Value = serde_json::from_slice(&response.body).unwrap_or_default();
                if result["command"] != "restore" || !result["error"].is_null() {
                    return Err(rejection(server, &response));
                }
                if let Some(paths) = result["left_out"].as_array().filter(|it| !it.is_empty() && !out.is_json)
                {
                    note(&format!(
                        "ephemeral znodes and cluster metadata are unchanged: {}",
                        listed(paths.iter().filter_map(Value::as_str))
                    ));
                }
                let changes = result["changes"].as_u64().map(|it| format!(" with {}", counted(it, "change")));
                out.done(&format!("Restored {name}{}.", changes.unwrap_or_default()), &result)?;
                out.flush()?;
                result["warning"].as_str().into_iter().for_each(crate::output::warn);
                match result["conflicts"].as_array().filter(|paths| !paths.is_empty()) {
                    Some(paths) => Err(Failure::Failed(format!(
                        "ephemeral znodes prevent the restore of {}; stop their clients and repeat the command",
                        listed(paths.iter().filter_map(Value::as_str))
                    ))),
                    None => Ok(()),
                }
            }
        }
    }
}

fn check_complete(content: &[u8], name: &str) -> Result<(), Failure> {
    match (content.starts_with(START), content.ends_with(END)) {
        (true, true) => Ok(()),
        (true, false) => Err(Failure::Failed(format!("{name} is a truncated snapshot"))),
        (false, _) => Err(Failure::Failed(format!("{name} is not an uncompressed ZooKeeper snapshot"))),
    }
}

/// Authenticates as a SASL user or with a certificate, and falls back to ZooKeeper's `digest` and `ip` schemes.
async fn send(
    context: &mut Context,
    server: &AdminServer,
    path: &str,
    body: Option<Bytes>,
) -> Result<Response, Failure> {
    let mut server = server.clone();
    let fallback = context
        .credentials()?
        .map_or("ip".to_owned(), |(name, password)| format!("digest {name}:{password}"));
    if server.access.tls.is_some() {
        server.access.login.get_or_insert("x509".into());
    }
    let mut response = None;
    for login in server.access.login.take().into_iter().chain([fallback.as_str().into()]) {
        server.access.login = Some(login);
        if response.insert(server.request(path, body.clone()).await.map_err(http_failure)?).status
            != UNAUTHORIZED
        {
            break;
        }
    }
    successful(&server, response.expect("at least one scheme is tried"))
}

/// The body of a successful GET request.
pub(crate) async fn get(server: &AdminServer, path: &str) -> Result<String, Failure> {
    let response = successful(server, server.request(path, None).await.map_err(http_failure)?)?;
    Ok(String::from_utf8_lossy(&response.body).into_owned())
}

fn successful(server: &AdminServer, response: Response) -> Result<Response, Failure> {
    if response.status == 200 { Ok(response) } else { Err(rejection(server, &response)) }
}

fn rejection(server: &AdminServer, response: &Response) -> Failure {
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let reason = body["error"].as_str().unwrap_or("unexpected response; check --admin and --user");
    Failure::Failed(format!("{server}: {reason} (HTTP {})", response.status))
}

fn http_failure(error: client::Error) -> Failure {
    match error.is_retriable() {
        true => Failure::Failed(format!(
            "{error}; check --admin, and whether the port requires http:// or https://"
        )),
        false => error.into(),
    }
}
