//! Runs history requests.
//!
//! Invariants: a node runs one request at a time, and reads files only on a blocking thread. A request sees every
//! write that was acknowledged before it. Its queue, memory and read time are limited.
//! Tested in `crates/node/tests/it/history`.
use crate::access::Access;
use crate::error::Error;
use crate::plan::Plan;
use crate::query::Query;
use crate::response::{Item, ResponseBuilder};
use crate::{accident, apply, changes, plan, reads, undo};
use ensemble::{Ensemble, Identities, Refusal, TxnInfo};
use jute::history::{EntryKind, HistoryRequest, HistoryResponse, Operation, Point, Summary};
use std::io;
use tokio::sync::Semaphore;
use tree::{ANY_VERSION, AuthId, Op, Perms, Request, Zxid};

/// How many requests may run or wait.
const REQUESTS_MAX: usize = 32;
/// How long a request may read.
const READ_SECONDS_MAX: u64 = 300;

/// The history service of a node.
pub struct History {
    ensemble: Ensemble,
    admitted: Semaphore,
    running: Semaphore,
}

impl History {
    /// Starts no thread and reads no file.
    pub fn new(ensemble: Ensemble) -> History {
        History { ensemble, admitted: Semaphore::new(REQUESTS_MAX), running: Semaphore::new(1) }
    }

    /// Runs a request for a client with these identities. `write` must execute a transaction as that client.
    /// To end the request early, return true from `is_cancelled`; do not drop the future.
    pub async fn execute<F: Future<Output = Result<(), Refusal>>>(
        &self,
        identities: Identities,
        request: HistoryRequest,
        write: impl Fn(Vec<Op>) -> F,
        is_cancelled: impl Fn() -> bool + Clone + Send + 'static,
    ) -> HistoryResponse {
        let access = Access::new(self.ensemble.clone(), identities);
        self.run(access, request, write, is_cancelled).await.unwrap_or_else(HistoryResponse::from)
    }

    async fn run<F: Future<Output = Result<(), Refusal>>>(
        &self,
        access: Access,
        request: HistoryRequest,
        write: impl Fn(Vec<Op>) -> F,
        is_cancelled: impl Fn() -> bool + Clone + Send + 'static,
    ) -> Result<HistoryResponse, Error> {
        let (world, operation, path) = (self.ensemble.world(), request.operation, request.path.clone());
        let now_ms = world.clock.wall_ms();
        if !tree::is_valid_path(&path) {
            return Err(Error::Invalid("invalid znode path".to_owned()));
        }
        let writes =
            request.apply && matches!(operation, Operation::Restore | Operation::Undo | Operation::UndoLast);
        let _admitted = self.admitted.try_acquire().map_err(|_| Error::Busy)?;
        let _running = self.running.acquire().await.map_err(|_| Error::Busy)?;
        self.sync().await?;
        if !access.permits_now(&path, Perms::READ) {
            return Err(Error::NoAuth);
        }
        let (reader, cancelled) = (access.clone(), is_cancelled.clone());
        let (mut out, mut plan) =
            world.workers.blocking(move || read(&reader, &request, now_ms, &cancelled)).await??;
        if writes {
            let (operation, zxid) = (operation.name(), Zxid(out.response.to_zxid));
            tracing::info!(operation, path = &*path, previous_state = %zxid, "restoring znodes from history");
            apply::apply(&access, &mut plan, write, is_cancelled).await?;
        }
        let respond = move || {
            let mut items = plan.items;
            plan.final_acls.put_back(&mut items);
            // A truncated response still lists the conflicts.
            items.sort_by_key(|item| !item.kind.is_failure());
            for item in &items {
                out.push(item);
            }
            out.response
        };
        Ok(world.workers.blocking(respond).await?)
    }

    /// Waits until this node has applied what the leader has accepted. A check is not logged.
    async fn sync(&self) -> Result<(), Error> {
        let check = Request::Multi(vec![Op::Check { path: "/".into(), version: ANY_VERSION }]);
        let result = self.ensemble.write(None, &[AuthId::superuser()], check).await;
        result
            .map(drop)
            .map_err(|_| Error::Unavailable("the node has no contact with a quorum leader".to_owned()))
    }
}

/// Returns the response so far, and the plan of a restore or an undo.
fn read(
    access: &Access,
    request: &HistoryRequest,
    now_ms: i64,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<(ResponseBuilder, Plan), Error> {
    let clock = &access.ensemble.world().clock;
    let deadline_ms = clock.monotonic_ms() + READ_SECONDS_MAX * 1_000;
    let check = || match clock.monotonic_ms() > deadline_ms {
        true => Err(io::Error::other(format!(
            "the request exceeded {READ_SECONDS_MAX} s; select a shorter period"
        ))),
        false if is_cancelled() => Err(io::Error::other("the request was cancelled")),
        false => Ok(()),
    };
    let mut query = Query::new(access.ensemble.retained_log(&check)?, access, request, now_ms)?;
    if request.operation == Operation::UndoLast {
        let named =
            request.accident.as_ref().ok_or_else(|| Error::Invalid("no accident is named".to_owned()))?;
        let series = accident::find(&query, named, request.from, now_ms)?;
        (query.from, query.series) = (Zxid(series.first.zxid.0 - 1), Some(series));
    }
    let mut out = ResponseBuilder::new(access, request, query.from, query.to);
    let (mut plan, point) = match request.operation {
        Operation::Read => return reads::read(&query, &mut out).map(|()| (out, Plan::default())),
        Operation::Changes => return changes::list(&query, &mut out).map(|()| (out, Plan::default())),
        Operation::Diff => return reads::diff(&query, &mut out).map(|()| (out, Plan::default())),
        Operation::Restore => {
            let (plan, last) = plan::restore(&query)?;
            let time_ms = match request.from {
                Point::Time(ms) => ms,
                Point::Ago(ms) => now_ms.saturating_sub(ms),
                _ => last.time_ms,
            };
            (plan, TxnInfo { time_ms, ..last })
        }
        Operation::Undo if query.session.is_none() => {
            return Err(Error::Invalid("an undo needs a session ID".to_owned()));
        }
        Operation::Undo | Operation::UndoLast => undo::plan(&query)?,
    };
    if query.series.is_some_and(|series| series.may_be_truncated) {
        let reason =
            "the deletion may have begun before the history of this node; repeat the undo on another node";
        plan.items.push(Item::note(EntryKind::Conflict, query.root, reason));
    }
    out.response.summary = Some(Summary {
        now_ms,
        time_ms: point.time_ms,
        zxid: point.zxid.0,
        last_zxid: query.series.map_or(point, |series| series.last).zxid.0,
        session: point.session.map_or(0, |id| id.0),
        skipped: plan
            .items
            .iter()
            .filter(|item| item.skips_persistent_znode())
            .count()
            .try_into()
            .unwrap_or(i32::MAX),
        has_earlier_deletions: query.series.is_some_and(|series| series.has_earlier_deletions),
    });
    Ok((out, plan))
}
