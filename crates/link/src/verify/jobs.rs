//! Runs the verifications that clients have requested. A client repeats its request to get the progress, and then the result.
//!
//! A verification ends when its client stops asking, so an interrupted command leaves no work behind.
use super::Scope;
use super::records::Pace;
use crate::LinkContext;
use base::Mutex;
use broker::Throttle;
use controller::admin::AdminError;
use controller::link::{VerifyOptions, VerifyReport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The most verifications on one node.
const JOBS_MAX: usize = 4;
/// How long a request waits for the result.
const POLL_WAIT: Duration = Duration::from_millis(500);
/// How long a verification continues without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request to the source is retried.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The part of a second whose bytes may be read at once.
const BURST_MS: u64 = 250;

/// The verifications of one node.
#[derive(Default)]
pub(crate) struct Verifications(Arc<Mutex<BTreeMap<VerifyOptions, Arc<Job>>>>);

/// One verification.
pub(super) struct Job {
    pub(super) options: VerifyOptions,
    pub(super) report: Mutex<VerifyReport>,
    context: LinkContext,
    throttle: Throttle,
    outcome: watch::Sender<Option<Result<(), String>>>,
    requested: Notify,
}

impl Pace for Job {
    fn record(&self, offsets: i64, bytes: usize) {
        self.throttle.record(bytes);
        let mut report = self.report.lock();
        report.compared_offsets = report.compared_offsets.saturating_add(offsets.unsigned_abs());
        report.compared_bytes += bytes as u64;
    }

    fn wait_ms(&self) -> u64 {
        let rate = self.options.throttle_bytes_per_second.and_then(|it| i64::try_from(it).ok());
        self.throttle.wait_ms(rate.unwrap_or(i64::MAX), BURST_MS, self.context.world.clock.monotonic_ms())
    }
}

impl Job {
    async fn verify(&self) -> Result<(), String> {
        let context = &self.context;
        let link = context.controller.synced_link().await.map_err(|error| error.to_string())?;
        let link = link.ok_or("this cluster has no link")?;
        let source = context.source(&link).kafka().with_timeout(SOURCE_TIMEOUT);
        let scope = Scope::new(context, &source, &link);
        scope.verify(self).await?;
        // A switch changes what the two clusters should have.
        let now = context.controller.view().link.clone();
        match now.is_some_and(|it| {
            (it.id, it.demotions) == (link.id, link.demotions) && scope.has_relation_of(&it)
        }) {
            true => Ok(()),
            false => Err("the link switched during the verification; run it again".to_owned()),
        }
    }

    async fn run(&self) {
        let work = async {
            self.outcome.send_replace(Some(Box::pin(self.verify()).await));
            std::future::pending().await
        };
        let idle =
            async { while tokio::time::timeout(IDLE_TIMEOUT, self.requested.notified()).await.is_ok() {} };
        tokio::select! {
            biased;
            () = idle => {}
            () = work => {}
        }
    }
}

impl Verifications {
    /// Starts the verification unless it is running, and returns its progress or result.
    pub(crate) async fn poll(
        &self,
        context: &LinkContext,
        options: VerifyOptions,
    ) -> Result<VerifyReport, AdminError> {
        if options.throttle_bytes_per_second == Some(0) {
            return Err(AdminError::InvalidRequest("the throttle must be above 0".to_owned()));
        }
        let job = self.find_or_start(context, options)?;
        job.requested.notify_one();
        let mut outcomes = job.outcome.subscribe();
        let _is_done = tokio::time::timeout(POLL_WAIT, outcomes.wait_for(Option::is_some)).await.is_ok();
        let Some(outcome) = job.outcome.borrow().clone() else { return Ok(job.report.lock().clone()) };
        self.0.lock().remove(&job.options);
        outcome.map_err(AdminError::InvalidRequest)?;
        Ok(VerifyReport { is_done: true, ..job.report.lock().clone() })
    }

    fn find_or_start(&self, context: &LinkContext, options: VerifyOptions) -> Result<Arc<Job>, AdminError> {
        let mut jobs = self.0.lock();
        if let Some(job) = jobs.get(&options) {
            return Ok(job.clone());
        }
        if jobs.len() >= JOBS_MAX {
            return Err(AdminError::InvalidRequest(format!("{JOBS_MAX} verifications are already running")));
        }
        let job = Arc::new(Job {
            options: options.clone(),
            report: Mutex::default(),
            context: context.clone(),
            throttle: Throttle::default(),
            outcome: watch::Sender::default(),
            requested: Notify::new(),
        });
        jobs.insert(options, job.clone());
        let (jobs, running) = (self.0.clone(), job.clone());
        drop(base::spawn(async move {
            running.run().await;
            jobs.lock().retain(|_, other| !Arc::ptr_eq(other, &running));
        }));
        Ok(job)
    }
}
