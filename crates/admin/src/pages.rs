//! What stands where.
use crate::server::Shown;
use crate::visitor::{Visitor, Way};
use crate::{backup, console, health, metrics};
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;

/// How many pages of metrics and commands are made at a time; further ones wait. Health checks never do.
pub(crate) const WORKERS: usize = 2;
/// Prometheus 3 refuses any other.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const JSON: &str = "application/json; charset=utf-8";
pub(crate) const HTML: &str = "text/html; charset=utf-8";

pub(crate) type Page = Response<Full<Bytes>>;

/// Answers a request.
pub(crate) async fn answer(shown: &Shown, way: Way, request: Request<Incoming>) -> console::sql::Answer {
    if request.uri().path() != "/sql" || !shown.config.has_console {
        return whole(shown, way, request).await.map(Either::Left);
    }
    let (head, body) = request.into_parts();
    console::sql::answer(shown, Visitor::new(way, &head.headers), &head, body).await
}

/// Answers with a page that is whole before it is sent.
async fn whole(shown: &Shown, way: Way, request: Request<Incoming>) -> Page {
    let (head, body) = request.into_parts();
    let (path, visitor) = (head.uri.path(), Visitor::new(way, &head.headers));
    let of_console = path.strip_prefix("/console/").filter(|_| shown.config.has_console);
    if let Some(call) = of_console.and_then(|rest| rest.strip_prefix("api/")) {
        return console::answer(shown, visitor, call, &head, body).await;
    }
    if let Some(command) = below(&shown.config.commands_path, path).and_then(backup::Command::called) {
        return command.answer(shown, visitor, &head, body).await;
    }
    if !matches!(head.method, Method::GET | Method::HEAD) {
        let refused = page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD are allowed\n");
        return with(refused, ALLOW, "GET, HEAD");
    }
    if let Some(name) = of_console {
        return console::file(name).unwrap_or_else(nothing);
    }
    match path {
        "/metrics" => {
            let with_names = shown.config.is_for_metrics || visitor.may_monitor(shown, &head.headers).await;
            let _turn = shown.workers.acquire().await;
            page(StatusCode::OK, METRICS, metrics::text(shown, with_names).await)
        }
        "/livez" => page(StatusCode::OK, TEXT, "ok\n"),
        "/readyz" => match health::missing(shown).as_slice() {
            [] => page(StatusCode::OK, TEXT, "ok\n"),
            reasons => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, reasons.join("\n") + "\n"),
        },
        _ => match below(&shown.config.commands_path, path) {
            Some("") => page(StatusCode::OK, HTML, links(&shown.config.commands_path)),
            None if shown.config.has_console && matches!(path, "/" | "/console") => {
                with(page(StatusCode::FOUND, TEXT, ""), LOCATION, "console/")
            }
            Some(name) => command(shown, visitor, name, &head).await,
            None => nothing(),
        },
    }
}

/// What of a path lies below another one.
fn below<'a>(parent: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(parent.trim_end_matches('/'))?;
    (rest.is_empty() || rest.starts_with('/')).then(|| rest.trim_matches('/'))
}

/// A command of the AdminServer. Its errors stand in the answer, whose status is 200.
async fn command(shown: &Shown, visitor: Visitor, name: &str, head: &Parts) -> Page {
    let Some(commands) = &shown.sources.zookeeper else { return nothing() };
    if zookeeper::Commands::is_private(name) && !visitor.may_monitor(shown, &head.headers).await {
        let refusal = "this node requires authentication; send a username and password with this command\n";
        return with(
            page(StatusCode::UNAUTHORIZED, TEXT, refusal),
            WWW_AUTHENTICATE,
            "Basic realm=\"zoolog\"",
        );
    }
    let _turn = shown.workers.acquire().await;
    match commands.answer(name, head.uri.query().unwrap_or_default()).await {
        Some(answer) => page(StatusCode::OK, JSON, pretty(&answer)),
        None => nothing(),
    }
}

pub(crate) fn pretty(answer: &Value) -> String {
    format!("{answer:#}\n")
}

/// The names are our own, so that nothing has to be escaped but the path, which an administrator chose.
fn links(path: &str) -> String {
    let path = path.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    let links = zookeeper::Commands::names()
        .chain(["restore", "snapshot"])
        .map(|name| format!("<a href=\"{path}/{name}\">{name}</a>\n<br/>\n"));
    links.collect()
}

fn nothing() -> Page {
    page(
        StatusCode::NOT_FOUND,
        TEXT,
        "not found; available paths: /metrics, /livez, /readyz, /commands and /console/\n",
    )
}

pub(crate) fn page(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Page {
    let mut page = Response::new(Full::new(body.into()));
    *page.status_mut() = status;
    let headers = [(CONTENT_TYPE, kind), (CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    headers.into_iter().fold(page, |page, (name, value)| with(page, name, value))
}

pub(crate) fn with(mut page: Page, name: HeaderName, value: &'static str) -> Page {
    page.headers_mut().insert(name, HeaderValue::from_static(value));
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_stand_below_their_path_wherever_that_is() {
        for (parent, path, name) in [
            ("/commands", "/commands", Some("")),
            ("/commands", "/commands/", Some("")),
            ("/commands", "/commands/ruok", Some("ruok")),
            ("/commands", "/commandsruok", None),
            ("/", "/ruok", Some("ruok")),
        ] {
            assert_eq!(below(parent, path), name, "{path}");
        }
    }
}
