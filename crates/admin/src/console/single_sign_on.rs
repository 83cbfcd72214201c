//! The two calls of a login with OpenID Connect: before the browser goes to the provider, and after it has returned.
use super::RequestContext;
use super::problem::{CallResult, Problem};
use crate::oidc::{Grant, OidcError, Provider};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;

/// The node does not learn that the provider has disabled a user, so these logins are shorter than those with a password.
const LIFETIME_MS: u64 = 3_600_000;

#[derive(Deserialize)]
pub(super) struct Start {
    redirect_uri: oauth2::RedirectUrl,
}

pub(super) async fn start(context: &RequestContext<'_>, Start { redirect_uri }: Start) -> CallResult {
    let authorization = provider(context)?.authorize(redirect_uri, &context.state.sources.world).await;
    Ok(json!(authorization.map_err(|error| report(context, error))?))
}

pub(super) async fn finish(context: &RequestContext<'_>, grant: Grant) -> CallResult {
    let sources = &context.state.sources;
    let name = provider(context)?
        .authenticate(grant, &sources.world)
        .await
        .map_err(|error| report(context, error))?;
    tracing::info!(remote = %context.caller.address(), user = name, "console login with OpenID Connect");
    let login = context.caller.log_in_verified(sources, name);
    Ok(json!({ "token": context.console.logins.add(login, LIFETIME_MS, &sources.world)? }))
}

fn provider<'a>(context: &RequestContext<'a>) -> Result<&'a Provider, Problem> {
    let provider = context.state.oidc.as_ref();
    provider
        .ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "Single sign-on is not configured on this node."))
}

fn report(context: &RequestContext<'_>, error: OidcError) -> Problem {
    let (status, reason) = match error {
        OidcError::Provider(reason) => (StatusCode::BAD_GATEWAY, reason),
        OidcError::Rejected(reason) => (StatusCode::FORBIDDEN, reason),
    };
    tracing::info!(remote = %context.caller.address(), reason, "console authentication failed");
    Problem::new(status, format!("Single sign-on failed: {reason}."))
}
