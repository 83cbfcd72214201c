//! Runs a statement in a backend process, and passes its messages to the session as fast as the client reads them.
//!
//! Invariants: the messages end with CommandComplete or ErrorResponse, however the process ends. It is killed at its deadline, or
//! when its result is dropped, so a client that stops reading cannot keep others waiting.
use super::backend::Request;
use super::messages::{Failure, ROW_BYTES_MAX};
use super::{OF_NODE, Server};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use pgwire::messages::response::{
    MESSAGE_TYPE_BYTE_COMMAND_COMPLETE as COMPLETE, MESSAGE_TYPE_BYTE_ERROR_RESPONSE as ERROR,
};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;

const READ_BYTES: usize = 64 << 10;
const STDERR_BYTES_MAX: u64 = 2 << 10;
/// How long a process may take to close its ZooKeeper session after its last message.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The messages of a statement that have yet to be sent.
pub(super) struct Messages {
    arrived: Bytes,
    /// Each item has whole messages.
    coming: Option<mpsc::Receiver<Bytes>>,
}

/// The size of the first message, once its header is there.
fn message_size(bytes: &[u8]) -> Option<usize> {
    Some(1 + u32::from_be_bytes(*bytes.get(1..)?.first_chunk()?) as usize)
}

impl Messages {
    /// A result that is complete.
    pub(super) fn of(messages: BytesMut) -> Messages {
        Messages { arrived: messages.freeze(), coming: None }
    }

    /// Starts a backend once fewer than the maximum are running.
    pub(super) fn of_backend(request: Request, time_limit: Duration, server: &Server) -> Messages {
        let (sender, coming) = mpsc::channel(1);
        tokio::task::spawn_local(supervise(request, time_limit, server.queries.clone(), sender));
        Messages { arrived: Bytes::new(), coming: Some(coming) }
    }

    /// The next message, if it has arrived.
    pub(super) fn try_next(&mut self) -> Option<Bytes> {
        Some(self.arrived.split_to(message_size(&self.arrived)?))
    }

    /// Waits for more messages.
    pub(super) async fn fill(&mut self) -> Result<(), Failure> {
        let more = match &mut self.coming {
            Some(coming) => coming.recv().await,
            None => None,
        };
        self.arrived = more.ok_or_else(|| Failure::new("XX000", "the result has ended unexpectedly"))?;
        Ok(())
    }
}

async fn supervise(
    request: Request,
    time_limit: Duration,
    slots: Arc<Semaphore>,
    sender: mpsc::Sender<Bytes>,
) {
    let ended = tokio::select! {
        biased;
        ended = timeout(time_limit, relay(&request, slots, &sender)) => ended,
        () = sender.closed() => return,
    };
    let failure = match ended {
        Ok(Ok((mut child, _slot))) => {
            // Waiting for the process would close its input.
            let _input = child.stdin.take();
            let _killed_otherwise = timeout(EXIT_TIMEOUT, child.wait()).await;
            return;
        }
        Ok(Err(error)) => Failure::new("53000", &crate::sentence(&error)),
        Err(_) => Failure::timeout(),
    };
    let _gone = sender.send(failure.response.freeze()).await;
}

/// Returns after the last message.
async fn relay(
    request: &Request,
    slots: Arc<Semaphore>,
    sender: &mpsc::Sender<Bytes>,
) -> Result<(Child, OwnedSemaphorePermit)> {
    let slot = slots.acquire_owned().await?;
    let mut command = Command::from(crate::again(None));
    command.arg("--backend").env_remove(OF_NODE).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("the query process cannot be started")?;
    let (Some(input), Some(output), Some(errors)) = (&mut child.stdin, &mut child.stdout, &mut child.stderr)
    else {
        bail!("the query process has no pipes");
    };
    // The process exits when its input is closed, so that stays open.
    let _reported_below = input.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await;
    let mut buffer = BytesMut::with_capacity(READ_BYTES);
    while output.read_buf(&mut buffer).await? > 0 {
        let (mut end, mut is_last) = (0, false);
        while let Some(size) = message_size(&buffer[end..]).filter(|size| end + size <= buffer.len()) {
            is_last |= [COMPLETE, ERROR].contains(&buffer[end]);
            end += size;
        }
        ensure!(buffer.len() - end <= 2 * ROW_BYTES_MAX, "the query process has sent an invalid message");
        if end > 0 {
            sender.send(buffer.split_to(end).freeze()).await?;
        }
        if is_last {
            return Ok((child, slot));
        }
        buffer.reserve(READ_BYTES);
    }
    let mut reason = Vec::new();
    errors.take(STDERR_BYTES_MAX).read_to_end(&mut reason).await?;
    match String::from_utf8_lossy(&reason).trim().strip_prefix("zoolog: ") {
        Some(reason) => bail!("{reason}"),
        None => bail!("the query process exited with {}", child.wait().await?),
    }
}
