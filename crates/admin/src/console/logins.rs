//! Console logins. The browser sends a token with each request. The token stands for the login's claims, from which the node derives
//! the user's identities under its current settings. `login_store` keeps the tokens.
//!
//! Invariant: a login ends with its credential.
use super::login_store::NewLogin;
use super::paging::NoParameters;
use super::problem::{CallResult, Problem};
use super::{Console, RequestContext};
use crate::caller::{Caller, Login, PasswordHashes};
use crate::oidc;
use crate::state::AdminState;
use hyper::StatusCode;
use security::Secret;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// How long a login with a password lasts, unless `connections.max.reauth.ms` is shorter.
const LIFETIME_MS: u64 = 8 * 3_600_000;
/// How long a name and a password may be together.
const CREDENTIALS_BYTES_MAX: usize = 4096;

/// What a node has established when the user logged in. Nodes of different releases read it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Claims {
    Password { name: String, hashes: PasswordHashes, is_known: bool },
    SingleSignOn(oidc::User),
}

impl Claims {
    pub(super) fn into_login(self, lifetime_ms: u64) -> NewLogin {
        let is_known = !matches!(self, Claims::Password { is_known: false, .. });
        NewLogin { claims: json!(self).to_string().into_bytes(), lifetime_ms, is_known }
    }
}

/// The login of a token.
pub(super) async fn resume(
    state: &AdminState,
    console: &Console,
    caller: Caller,
    token: &str,
) -> Result<Login, Problem> {
    let (sources, ended) = (&state.sources, |text| Problem::new(StatusCode::UNAUTHORIZED, text));
    let claims = console.logins.claims(token, &sources.ensemble).await?;
    let claims = claims.and_then(|claims| serde_json::from_slice(&claims).ok());
    let login = match claims.ok_or_else(|| ended("Your session has expired. Log in again."))? {
        Claims::Password { name, hashes, is_known } => {
            caller.resume_login(sources, name, &hashes)?.filter(|login| login.is_known() || !is_known)
        }
        Claims::SingleSignOn(user) => {
            let is_admitted = state.oidc.as_ref().is_some_and(|provider| provider.admits(&user));
            is_admitted.then(|| caller.log_in_verified(sources, user.name))
        }
    };
    login.ok_or_else(|| ended("Your credential is no longer valid. Log in again."))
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
        "has_registry": super::schemas::is_configured(context),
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
    let password = Secret::from(password.as_str());
    let login = caller.log_in(state, name, password.clone()).await;
    let Some(login) = login.filter(|login| digest || login.is_known()) else {
        tracing::info!(remote = %caller.peer(), "console authentication failed");
        return Err(Problem::forbidden("Invalid username or password."));
    };
    let lifetime_ms = login.kafka.as_ref().and_then(|it| it.lifetime_ms).unwrap_or(LIFETIME_MS);
    let (hashes, is_known) = (login.hashes(&password), login.is_known());
    let login =
        Claims::Password { name: login.name, hashes, is_known }.into_login(lifetime_ms.min(LIFETIME_MS));
    // An anonymous client may write a session to the log only if it could open one on the ZooKeeper port.
    let token = match is_known || context.internal_clients.zookeeper.is_some() {
        true => context.console.logins.add(login, &state.sources.ensemble).await?,
        false => context.console.logins.add_local(login, &state.sources.world)?,
    };
    Ok(json!({ "token": token }))
}

pub(super) async fn log_out(context: &RequestContext<'_>, _: NoParameters) -> CallResult {
    if let Some(token) = context.token {
        context.console.logins.remove(token, &context.state.sources.ensemble).await?;
    }
    Ok(json!({}))
}
