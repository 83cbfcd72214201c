//! Keeps other sites from making calls through the browser of somebody who reaches the node.
//!
//! A page of another site can't send JSON here without the browser asking first, which is never allowed; the browser names the page in `Origin`;
//! and a site that points its own name at this node's address is known by `Host`.
use super::problem::Problem;
use hyper::header::{CONTENT_TYPE, HOST, HeaderName, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode};
use std::net::IpAddr;

/// Lets a call pass that is a POST of JSON and comes from [this site](check_site).
pub(super) fn check<'a>(head: &Parts, names: impl Iterator<Item = &'a String>) -> Result<(), Problem> {
    if head.method != Method::POST {
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "API requests must use POST."));
    }
    check_site(head, names)?;
    match text(head, CONTENT_TYPE).and_then(|kind| kind.split(';').next()) {
        Some("application/json") => Ok(()),
        _ => Err(Problem::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "API requests must have Content-Type application/json.",
        )),
    }
}

/// Lets a request pass that came from the console's own page, or from no page, and by an address or one of these names.
pub(super) fn check_site<'a>(
    head: &Parts,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), Problem> {
    let asked = text(head, HOST).unwrap_or_default();
    let authority =
        asked.parse::<Authority>().map_err(|_| Problem::bad("The Host header is missing or invalid."))?;
    let host = authority.host().trim_matches(['[', ']']);
    let is_own = host.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case(net::LOCAL_HOST)
        || names.any(|name| name.eq_ignore_ascii_case(host));
    if !is_own {
        return Err(Problem::forbidden(format!(
            "The host name {host} is not allowed. Use the node's IP address, or add the name to admin.console.hosts."
        )));
    }
    let is_same =
        |origin: &str| origin.split_once("://").is_some_and(|(_, from)| from.eq_ignore_ascii_case(asked));
    if !text(head, ORIGIN).is_none_or(is_same) {
        return Err(Problem::forbidden(
            "Cross-origin requests are not allowed. A proxy must forward the Host header.",
        ));
    }
    Ok(())
}

fn text(head: &Parts, name: HeaderName) -> Option<&str> {
    head.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}
