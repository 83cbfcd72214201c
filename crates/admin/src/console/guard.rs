//! Protects the console's API against cross-site requests.
//!
//! A page of another site cannot send JSON without a CORS preflight, which is never granted.
use super::problem::Problem;
use crate::caller::Caller;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};

/// Accepts a POST of JSON that does not come from another site.
pub(super) fn check(head: &Parts, caller: Caller) -> Result<(), Problem> {
    if head.method != Method::POST {
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "API requests must use POST."));
    }
    caller.check_site().map_err(Problem::forbidden)?;
    match head.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()?.split(';').next()) {
        Some("application/json") => Ok(()),
        _ => Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "API requests must have Content-Type application/json.",
        )),
    }
}
