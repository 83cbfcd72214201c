//! The `history` request, which only Zoolog serves.
use super::ZooKeeper;
use crate::Error;
use jute::history::{Accident, HistoryRequest, HistoryResponse};
use jute::{ErrorCode, Request, Response};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The minimum time to wait. The server may read gigabytes of log, and runs one request at a time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

impl ZooKeeper {
    /// Sends a request and keeps the session alive until the response, whose `err` the caller must check.
    pub async fn history(&mut self, request: &HistoryRequest) -> Result<HistoryResponse, Error> {
        let path = &*request.path;
        let accident = request.accident.clone().map(|it| Accident { path: self.server_path(&it.path), ..it });
        let request = Request::History(Box::new(HistoryRequest {
            path: self.server_path(path),
            accident,
            ..request.clone()
        }));
        let (xid, deadline) = (self.send(&request), Instant::now() + RESPONSE_TIMEOUT.max(self.time_limit));
        let interval = self.ping_interval.min(self.time_limit / 2);
        loop {
            match timeout(interval, self.receive_response(xid, &request, path)).await {
                Ok(Ok(Response::History(mut response))) => {
                    for entry in &mut response.entries {
                        entry.path = self.within(&entry.path).into();
                    }
                    return Ok(*response);
                }
                Ok(Ok(_)) => return Err(self.invalid_response()),
                Ok(Err(Error::ZooKeeper { code: ErrorCode::Unimplemented, .. })) => {
                    return Err(Error::incompatible(&self.framed.to, crate::REQUIRES_ZOOLOG));
                }
                Ok(Err(error)) => return Err(error),
                Err(_) if Instant::now() > deadline => {
                    return Err(self.framed.lost("the history request timed out"));
                }
                Err(_) if self.last_sent.elapsed() >= self.ping_interval / 2 => {
                    self.send(&Request::Ping);
                }
                Err(_) => {}
            }
        }
    }
}
