//! Repeats a request without its checksum header if an S3 server rejects it.
//!
//! Servers describe an unsupported header in many ways, so the result of the second request decides.
//!
//! Invariant: checksums are omitted from later requests only after a request without one has succeeded.
//! Tested in `crates/remote/src/tests/cloud.rs`.
use super::Api;
use super::errors::may_reject_checksum;
use object_store::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Selects the client for one kind of request.
pub(super) struct Fallback {
    preferred: Arc<dyn Api>,
    without_checksums: Option<Arc<dyn Api>>,
    is_active: AtomicBool,
    /// Logged when the fallback becomes active.
    warning: &'static str,
}

impl Fallback {
    pub(super) fn new(
        preferred: &Arc<dyn Api>,
        without_checksums: Option<Arc<dyn Api>>,
        warning: &'static str,
    ) -> Fallback {
        Fallback {
            preferred: preferred.clone(),
            without_checksums,
            is_active: AtomicBool::new(false),
            warning,
        }
    }

    pub(super) async fn run<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        request: impl Fn(&'a dyn Api) -> F,
    ) -> Result<T, Error> {
        let Some(fallback) = self.without_checksums.as_deref() else {
            return request(&*self.preferred).await;
        };
        if self.is_active.load(Ordering::Relaxed) {
            return request(fallback).await;
        }
        let rejection = match request(&*self.preferred).await {
            Err(error) if may_reject_checksum(&error) => error,
            result => return result,
        };
        match request(fallback).await {
            // The checksum was not the cause. A bucket with Object Lock would now report that it is missing.
            Err(error) if may_reject_checksum(&error) => Err(rejection),
            result => {
                if result.is_ok() && !self.is_active.swap(true, Ordering::Relaxed) {
                    tracing::warn!("{}", self.warning);
                }
                result
            }
        }
    }
}
