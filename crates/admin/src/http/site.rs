//! Detects requests that a page of another site sends through the browser of a user who can reach this server.
//!
//! A browser names the page in `Origin`. A site that points its own name at this server's address (DNS rebinding) has
//! the same origin, but its name is in `Host`.
use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use std::net::IpAddr;

/// Why a request may come from another site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForeignSite {
    Host,
    Origin,
}

/// Accepts a request for an IP address, `localhost` or one of `names`, from no page or a page of the same origin.
pub(crate) fn check_site<'a>(
    headers: &HeaderMap,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), ForeignSite> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    // Browsers always send the header; HTTP/1.0 scripts may not.
    let requested = text(HOST).unwrap_or(net::LOCAL_HOST);
    let authority = requested.parse::<Authority>().map_err(|_| ForeignSite::Host)?;
    let host = authority.host().trim_matches(['[', ']']);
    let is_own = host.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case(net::LOCAL_HOST)
        || names.any(|name| name.eq_ignore_ascii_case(host));
    if !is_own {
        return Err(ForeignSite::Host);
    }
    let is_same =
        |origin: &str| origin.split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(requested));
    if text(ORIGIN).is_none_or(is_same) { Ok(()) } else { Err(ForeignSite::Origin) }
}
