//! Console logins. The browser sends a token with each request, and the node keeps the authenticated identity.
//!
//! Invariants: a login ends with its credential; the number of logins is bounded, and one with an unverified digest never evicts an
//! authenticated one.
use super::RequestContext;
use super::blob::hex;
use super::paging::NoParameters;
use super::problem::{CallResult, Problem};
use crate::caller::Login;
use crate::state::Sources;
use base::{Mutex, World};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Arc;

/// How many logins are remembered.
const LOGINS_MAX: usize = 256;
/// How long a login with a password lasts, unless `connections.max.reauth.ms` is shorter.
const LIFETIME_MS: u64 = 8 * 3_600_000;
/// How long a name and a password may be together.
const CREDENTIALS_BYTES_MAX: usize = 4096;

/// The logins by their tokens, each with the monotonic time of its end.
#[derive(Default)]
pub(super) struct Logins(Mutex<HashMap<String, (Arc<Login>, u64)>>);

impl Logins {
    /// The login of a token. Only Kafka's credentials are checked again, because those of ZooKeeper change only with a restart.
    pub(super) fn find(&self, token: &str, sources: &Sources) -> Result<Arc<Login>, Problem> {
        let ended = |text| Problem::new(StatusCode::UNAUTHORIZED, text);
        let login = self.unexpired(token, &sources.world);
        let login = login.ok_or_else(|| ended("Your session has expired. Log in again."))?;
        let kafka = sources.internal_connector.as_ref().zip(login.kafka.as_ref());
        if kafka.is_some_and(|(connector, credentials)| !connector.is_current(credentials)) {
            self.0.lock().remove(token);
            return Err(ended("Your credential is no longer valid. Log in again."));
        }
        Ok(login)
    }

    fn unexpired(&self, token: &str, world: &World) -> Option<Arc<Login>> {
        let logins = self.0.lock();
        let (login, ends_ms) = logins.get(token)?;
        (world.clock.monotonic_ms() < *ends_ms).then(|| login.clone())
    }

    pub(super) fn add(&self, login: Login, lifetime_max_ms: u64, world: &World) -> Result<String, Problem> {
        let (mut logins, now_ms) = (self.0.lock(), world.clock.monotonic_ms());
        logins.retain(|_, (_, ends_ms)| now_ms < *ends_ms);
        if logins.len() >= LOGINS_MAX {
            let lesser = logins.iter().filter(|(_, (other, _))| login.is_known() || !other.is_known());
            let least = lesser.min_by_key(|(_, (other, ends_ms))| (other.is_known(), *ends_ms));
            let token = least.ok_or_else(|| Problem::unavailable("Too many console sessions."))?.0.clone();
            logins.remove(&token);
        }
        let lifetime_ms = login.kafka.as_ref().and_then(|pass| pass.lifetime_ms).unwrap_or(lifetime_max_ms);
        let token = hex(&world.random.bytes16());
        logins.insert(token.clone(), (Arc::new(login), now_ms + lifetime_ms.min(lifetime_max_ms)));
        Ok(token)
    }
}

/// The caller's identity and the features available to it.
pub(super) async fn me(context: &RequestContext<'_>, _: NoParameters) -> CallResult {
    let sources = &context.state.sources;
    Ok(json!({
        "node": sources.ensemble.config().node_id,
        "version": env!("CARGO_PKG_VERSION"),
        "name": context.login.as_ref().map(|login| &login.name),
        "may_write": context.may_write(),
        "demands_login": context.requires_login(),
        "has_oidc": context.state.oidc.is_some(),
        "has_kafka": sources.internal_connector.is_some(),
        "has_zookeeper": sources.zookeeper.is_some(),
        "has_sql": super::sql::sql_program().is_some(),
        "has_built_in_registry": super::schema_changes::writable(context).is_some(),
        "sees_kafka": context.internal_clients.kafka.is_some(),
        "sees_zookeeper": context.internal_clients.zookeeper.is_some(),
    }))
}

#[derive(Deserialize)]
pub(super) struct Credentials {
    name: String,
    password: String,
    /// Whether an unverified digest identity is sufficient, as with `addauth`.
    #[serde(default)]
    digest: bool,
}

pub(super) async fn log_in(
    context: &RequestContext<'_>,
    Credentials { name, password, digest }: Credentials,
) -> CallResult {
    let RequestContext { state, caller, .. } = context;
    if name.len() + password.len() > CREDENTIALS_BYTES_MAX {
        return Err(Problem::bad(format!(
            "The username and password are limited to {CREDENTIALS_BYTES_MAX} bytes."
        )));
    }
    let login = caller.log_in(state, name, password.as_str().into()).await;
    let Some(login) = login.filter(|login| digest || login.is_known()) else {
        tracing::info!(remote = %caller.address(), "console authentication failed");
        return Err(Problem::forbidden("Invalid username or password."));
    };
    Ok(json!({ "token": context.console.logins.add(login, LIFETIME_MS, &state.sources.world)? }))
}

pub(super) async fn log_out(context: &RequestContext<'_>, _: NoParameters) -> CallResult {
    if let Some(token) = context.token {
        context.console.logins.0.lock().remove(token);
    }
    Ok(json!({}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unverified_logins_use_bounded_memory() {
        let (logins, world) = (Logins::default(), World::system());
        let made_up =
            || Login { name: "ann".to_owned(), kafka: None, zookeeper: zookeeper::Credentials::default() };
        let tokens: Vec<String> =
            (0..2 * LOGINS_MAX).map(|_| logins.add(made_up(), LIFETIME_MS, &world).expect("room")).collect();
        assert_eq!(
            tokens.iter().filter(|token| logins.unexpired(token, &world).is_some()).count(),
            LOGINS_MAX
        );
        assert!(logins.unexpired("", &world).is_none());
    }
}
