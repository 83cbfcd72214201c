//! Connects to the first of several servers that responds.
//!
//! Invariant: an unresponsive server delays the next attempt by at most [`ATTEMPT_DELAY`], and keeps its full timeout.
use crate::Error;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;

const ATTEMPT_DELAY: Duration = Duration::from_millis(500);

/// Returns the first connection with the index of its server, the first permanent error, or else the most specific error.
pub(crate) async fn connect<'a, S, T, F: Future<Output = Result<T, Error>>>(
    servers: &'a [S],
    open: impl Fn(&'a S) -> F,
) -> Result<(usize, T), Error> {
    let mut failure = Error::Settings("no server address was specified".to_owned());
    let (mut waiting, mut attempts) = (servers.iter().enumerate(), FuturesUnordered::new());
    loop {
        if let Some((index, server)) = waiting.next() {
            let attempt = open(server);
            attempts.push(async move { (index, attempt.await) });
        }
        match tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(None) => return Err(failure),
            Ok(Some((index, Ok(connection)))) => return Ok((index, connection)),
            Ok(Some((_, Err(error)))) if !error.is_retriable() => return Err(error),
            // A server that accepts and closes connections, as one without a quorum does, explains more than one that is down.
            Ok(Some(_)) if matches!(failure, Error::Lost { .. }) => {}
            Ok(Some((_, Err(error @ Error::Lost { .. })))) => failure = error,
            Ok(Some((0, Err(error)))) => failure = error,
            Ok(Some(_)) | Err(_) => {}
        }
    }
}
