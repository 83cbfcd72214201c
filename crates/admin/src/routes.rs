//! Maps request paths to their handlers.
use crate::backup::{self, LastStarted};
use crate::caller::Caller;
use crate::console::{self, Console};
use crate::http::{ConnectionInfo, HTML, JSON, Page, Response, TEXT, page, pretty, with};
use crate::rejoin::Rejoin;
use crate::state::AdminState;
use crate::{facts, metrics, safe_to_stop};
use base::{Account, MemoryBudget, Threshold};
use http_body_util::Either;
use hyper::body::Incoming;
use hyper::header::{ALLOW, LOCATION, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// How many pages of metrics and commands are made at a time; further ones wait. Health checks never do.
const WORKERS: usize = 2;
/// The content type of the metrics. Prometheus 3 rejects any other.
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What a path leads to.
#[derive(Clone, Copy)]
enum Route<'a> {
    Liveness,
    Readiness,
    IsrReadiness,
    Metrics,
    SafeToStop,
    Sql,
    ConsoleRedirect,
    ConsoleFile(&'a str),
    ConsoleCall(&'a str),
    CommandList,
    Command(&'a str),
    Backup(backup::Command),
}

/// The routes with a fixed path.
const FIXED: &[(&str, Route<'static>)] = &[
    ("/livez", Route::Liveness),
    ("/readyz", Route::Readiness),
    ("/readyz/isr", Route::IsrReadiness),
    ("/metrics", Route::Metrics),
    ("/safe-to-stop", Route::SafeToStop),
    ("/sql", Route::Sql),
    ("/", Route::ConsoleRedirect),
    ("/console", Route::ConsoleRedirect),
];

/// The path of every route under the default settings. The access matrix test requires a row for each.
pub fn routes() -> Vec<String> {
    let fixed = FIXED.iter().map(|(path, _)| *path).chain(["/console/", "/commands"]).map(str::to_owned);
    let calls = console::CALLS.iter().map(|name| format!("/console/api/{name}"));
    fixed.chain(calls).chain(command_names().map(|name| format!("/commands/{name}"))).collect()
}

fn command_names() -> impl Iterator<Item = &'static str> {
    zookeeper::Commands::names().chain(backup::Command::ALL.map(backup::Command::name))
}

/// The handlers of one port, with their state.
pub(crate) struct Router {
    state: Arc<AdminState>,
    console: Console,
    backups: LastStarted,
    /// Limits the concurrent responses whose cost grows with the cluster.
    workers: Semaphore,
    /// The same for safe-to-stop checks, which can wait for the quorum leader.
    stop_checks: Semaphore,
    /// The same for scrapes, which must not keep `/commands/ruok` waiting.
    scrapes: Semaphore,
    collectors: metrics::Collectors,
    rejoin: base::Mutex<Rejoin>,
}

impl Router {
    pub(crate) fn new(state: Arc<AdminState>) -> Router {
        Router {
            state,
            console: Console::default(),
            backups: LastStarted::default(),
            workers: Semaphore::new(WORKERS),
            stop_checks: Semaphore::new(WORKERS),
            scrapes: Semaphore::new(WORKERS),
            collectors: metrics::Collectors::default(),
            rejoin: base::Mutex::default(),
        }
    }

    /// Records the history of the console's charts until the task is aborted.
    pub(crate) async fn sample(self: Arc<Self>) {
        console::sample(&self.state, &self.console).await;
    }

    fn route<'a>(&self, path: &'a str) -> Option<Route<'a>> {
        let config = &self.state.config;
        if let Some(name) = path.strip_prefix("/console/").filter(|_| config.has_console) {
            return Some(name.strip_prefix("api/").map_or(Route::ConsoleFile(name), Route::ConsoleCall));
        }
        // The Prometheus port has neither the TLS settings nor the address of the admin port.
        let command =
            below(&config.commands_path, path).filter(|_| !config.is_for_metrics).map(|name| match name {
                "" => Route::CommandList,
                _ => backup::Command::called(name).map_or(Route::Command(name), Route::Backup),
            });
        match FIXED.iter().find(|(fixed, _)| *fixed == path).map(|(_, route)| *route) {
            Some(Route::Sql | Route::ConsoleRedirect) if !config.has_console => command,
            // `admin.commandURL` may be the root.
            redirect @ Some(Route::ConsoleRedirect) => command.or(redirect),
            fixed => fixed.or(command),
        }
    }

    /// Responds to a request. One that can block or take long runs on the broker's runtime, so that monitoring stays available.
    pub(crate) async fn dispatch(
        self: Arc<Self>,
        connection: ConnectionInfo,
        request: Request<Incoming>,
    ) -> Response {
        if !matches!(
            self.route(request.uri().path()),
            Some(Route::Sql | Route::ConsoleCall(_) | Route::Backup(_))
        ) {
            return self.respond(connection, request).await;
        }
        // Dropping the set cancels the task with its connection.
        let (mut task, runtime) = (JoinSet::new(), self.state.sources.broker_runtime.clone());
        task.spawn_on(async move { self.respond(connection, request).await }, &runtime);
        let stopping =
            || page(StatusCode::SERVICE_UNAVAILABLE, TEXT, "the node is shutting down\n").map(Either::Left);
        task.join_next().await.and_then(Result::ok).unwrap_or_else(stopping)
    }

    async fn respond(&self, connection: ConnectionInfo, request: Request<Incoming>) -> Response {
        let (state, (head, body)) = (&*self.state, request.into_parts());
        let caller = Caller::new(state, connection, &head);
        let page = match self.route(head.uri.path()) {
            Some(Route::Sql) => {
                return console::sql::handle(state, &self.console, caller, &head, body).await;
            }
            Some(Route::ConsoleCall(name)) => {
                console::handle(state, &self.console, caller, name, &head, body).await
            }
            Some(Route::Backup(command)) => command.handle(state, &self.backups, caller, &head, body).await,
            _ if !matches!(head.method, Method::GET | Method::HEAD) => {
                let refused = page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD are allowed\n");
                with(refused, ALLOW, "GET, HEAD")
            }
            Some(Route::Liveness) => page(StatusCode::OK, TEXT, "ok\n"),
            Some(Route::Readiness) => readiness(&facts::missing(state)),
            Some(Route::IsrReadiness) => readiness(&self.rejoin.lock().missing(state)),
            Some(Route::Metrics) => {
                let with_names = caller.may_see_metric_names(state, &head.headers).await;
                let _turn = self.scrapes.acquire().await;
                self.wait_for_memory().await;
                page(StatusCode::OK, METRICS, metrics::text(state, &self.collectors, with_names).await)
            }
            Some(Route::SafeToStop) => {
                // The time in the queue counts, so that the waits of concurrent checks do not add up.
                let requested = tokio::time::Instant::now();
                let _turn = self.stop_checks.acquire().await;
                safe_to_stop::respond(state, requested).await
            }
            Some(Route::ConsoleRedirect) => with(page(StatusCode::FOUND, TEXT, ""), LOCATION, "console/"),
            Some(Route::ConsoleFile(name)) => console::file(name).unwrap_or_else(nothing),
            Some(Route::CommandList) => page(StatusCode::OK, HTML, links(&state.config.commands_path)),
            Some(Route::Command(name)) => self.command(caller, name, &head).await,
            None => nothing(),
        };
        page.map(Either::Left)
    }

    fn is_memory_exhausted(&self) -> bool {
        self.state.sources.world.memory.is_exhausted(Account::Broker, Threshold::High)
    }

    /// Waits until the memory budget has room for a large page.
    async fn wait_for_memory(&self) {
        while self.is_memory_exhausted() {
            tokio::time::sleep(MemoryBudget::RETRY_INTERVAL).await;
        }
    }

    /// Runs an AdminServer command. Errors are reported in the response body, with status 200.
    async fn command(&self, caller: Caller, name: &str, head: &Parts) -> Page {
        let state = &*self.state;
        let Some(commands) = &state.sources.zookeeper else { return nothing() };
        if zookeeper::Commands::is_private(name)
            && !caller.may_run_private_commands(state, &head.headers).await
        {
            let advice = "this node requires authentication; send a username and password with this command";
            let refusal = format!("{}\n", caller.check_site().err().unwrap_or(advice));
            return with(
                page(StatusCode::UNAUTHORIZED, TEXT, refusal),
                WWW_AUTHENTICATE,
                "Basic realm=\"zoolog\"",
            );
        }
        let turn = loop {
            // Only the private commands list sessions or watches. They wait without a turn, so that `ruok` does not wait for them.
            let is_large = zookeeper::Commands::is_private(name);
            let turn = self.workers.acquire().await;
            if !(is_large && self.is_memory_exhausted()) {
                break turn;
            }
            drop(turn);
            self.wait_for_memory().await;
        };
        let Some(mut response) = commands.respond(name, head.uri.query().unwrap_or_default()).await else {
            return nothing();
        };
        drop(turn);
        // These keys of `monitor` contain znode names.
        let has_name = |key: &String| key.ends_with("_per_namespace");
        if let Some(fields) = response.as_object_mut().filter(|fields| fields.keys().any(has_name))
            && !caller.may_see_metric_names(state, &head.headers).await
        {
            fields.retain(|key, _| !has_name(key));
        }
        page(StatusCode::OK, JSON, pretty(&response))
    }
}

fn readiness(reasons: &[String]) -> Page {
    match reasons {
        [] => page(StatusCode::OK, TEXT, "ok\n"),
        _ => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, reasons.join("\n") + "\n"),
    }
}

/// The part of a path below `parent`.
fn below<'a>(parent: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(parent.trim_end_matches('/'))?;
    (rest.is_empty() || rest.starts_with('/')).then(|| rest.trim_matches('/'))
}

/// The names are our own, so that nothing has to be escaped but the path, which an administrator chose.
fn links(path: &str) -> String {
    let path = path.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    let links = command_names().map(|name| format!("<a href=\"{path}/{name}\">{name}</a>\n<br/>\n"));
    links.collect()
}

fn nothing() -> Page {
    page(
        StatusCode::NOT_FOUND,
        TEXT,
        "not found; available paths: /metrics, /livez, /readyz, /commands and /console/\n",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_served_below_any_configured_path() {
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
