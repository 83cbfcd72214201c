//! The files of `web/`, which are embedded in the binary.
use crate::http::{self, Page};
use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, REFERRER_POLICY};

/// The content security policy: a page loads from and connects to only its own node, runs no inline scripts, cannot turn text
/// into markup, and cannot be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($( $name:literal )+) => { &[$( ($name, include_str!(concat!("../../web/", $name))) ),+] };
}

const FILES: &[(&str, &str)] = files! {
    "index.html" "console.css" "logo.svg" "history.js"
    "balancing.js" "clients.js" "link.js"
    "api.js" "app.js" "changes.js" "dialogs.js" "dom.js" "format.js" "groups.js" "icons.js" "locks.js" "nodes.js" "overview.js" "records.js"
    "schemas.js" "sessions.js" "settings.js" "sql.js" "topics.js" "tree.js" "widgets.js" "znodes.js"
    "charts.js" "partitions.js" "problems.js" "security.js" "single-sign-on.js" "transfer.js" "tree-search.js"
};

/// Looks up a file by name. The index page has the empty name.
pub(crate) fn file(name: &str) -> Option<Page> {
    let name = if name.is_empty() { "index.html" } else { name };
    let (_, content) = FILES.iter().find(|(known, _)| *known == name)?;
    let kind = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => http::HTML,
    };
    let page = http::with(http::page(StatusCode::OK, kind, *content), CONTENT_SECURITY_POLICY, POLICY);
    Some(http::with(page, REFERRER_POLICY, "same-origin"))
}
