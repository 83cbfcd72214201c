//! The client of an OpenID Connect provider: the authorization code flow with PKCE, and the validation of ID tokens.
//!
//! The node stores nothing for a login in progress. The browser keeps the state and the PKCE verifier, and the nonce is the hash of that
//! verifier. Metadata and keys are fetched for each login, so a key rotation takes effect at once and startup never waits for the provider.
//!
//! Invariants: only the token endpoint supplies ID tokens, never the browser. The provider's tokens are neither stored nor logged.
use crate::config::OidcConfig;
use base::World;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::http::{WebAddress, WebError};
use net::{Store, StoreSource, TlsClient, TlsOptions};
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, HttpRequest, HttpResponse,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RequestTokenError, Scope, StandardRevocableToken,
    StandardTokenResponse, TokenUrl,
};
use security::Principal;
use security::jwt::{self, BadToken, KeySet, Signer, TokenRules};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io;
use std::time::Duration;
use tokio::sync::Semaphore;

const RESPONSE_BYTES_MAX: usize = 512 << 10;
/// How many requests to the provider run at a time.
const REQUESTS_MAX: usize = 4;
/// The timeout of one request, including the wait for a permit.
const TIMEOUT: Duration = Duration::from_secs(10);
const CLOCK_SKEW_MS: i64 = 30_000;
const CODE_BYTES_MAX: usize = 8 << 10;
/// The length of 32 random bytes in base64url.
const VERIFIER_BYTES: usize = 43;

type Client = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdTokenField, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

#[derive(Debug, Serialize, Deserialize)]
struct IdTokenField {
    id_token: String,
}

impl oauth2::ExtraTokenFields for IdTokenField {}

/// The provider's discovery document.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: String,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// Why a login failed.
pub(crate) enum OidcError {
    /// The provider is unreachable or misconfigured.
    Provider(String),
    /// The provider or this node rejected the login.
    Rejected(String),
}

/// The provider's login page, and the values that the browser keeps until it returns from there.
#[derive(Serialize)]
pub(crate) struct Authorization {
    url: String,
    state: CsrfToken,
    verifier: PkceCodeVerifier,
}

/// What the browser presents after it has returned from the provider.
#[derive(Deserialize)]
pub(crate) struct Grant {
    code: AuthorizationCode,
    verifier: PkceCodeVerifier,
    redirect_uri: RedirectUrl,
}

#[derive(Debug)]
pub(crate) struct Provider {
    config: OidcConfig,
    /// `None` for a local provider without TLS.
    tls: Option<TlsClient>,
    requests: Semaphore,
}

impl Provider {
    /// Loads the trusted CAs.
    pub(crate) fn new(config: OidcConfig) -> io::Result<Provider> {
        let trust_store = config.trust_store.clone().or_else(client::system_authorities).map(|path| Store {
            setting: "admin.console.oidc.truststore.location".to_owned(),
            source: StoreSource::File(path),
            password: None,
            key_password: None,
        });
        let options = TlsOptions { trust_store, checks_names: true, ..TlsOptions::default() };
        let is_encrypted = WebAddress::parse(&config.issuer).is_some_and(|it| it.is_encrypted());
        let tls = is_encrypted.then(|| TlsClient::open(&options)).transpose().map_err(io::Error::other)?;
        Ok(Provider { config, tls, requests: Semaphore::new(REQUESTS_MAX) })
    }

    /// Starts a login. The provider checks that `redirect_uri` is registered.
    pub(crate) async fn authorize(
        &self,
        redirect_uri: RedirectUrl,
        world: &World,
    ) -> Result<Authorization, OidcError> {
        let metadata = self.discover().await?;
        let random = || URL_SAFE_NO_PAD.encode([world.random.bytes16(), world.random.bytes16()].concat());
        let verifier = PkceCodeVerifier::new(random());
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&verifier);
        let client = self.client(redirect_uri).set_auth_uri(metadata.authorization_endpoint);
        let (url, state) = client
            .authorize_url(|| CsrfToken::new(random()))
            .add_scope(Scope::new("openid".to_owned()))
            .add_scopes(self.config.scopes.iter().filter(|it| *it != "openid").cloned().map(Scope::new))
            .add_extra_param("nonce", challenge.as_str().to_owned())
            .set_pkce_challenge(challenge)
            .url();
        Ok(Authorization { url: url.into(), state, verifier })
    }

    /// Exchanges the code for an ID token, and returns the user name.
    pub(crate) async fn authenticate(&self, grant: Grant, world: &World) -> Result<String, OidcError> {
        let Grant { code, verifier, redirect_uri } = grant;
        // The library panics if a verifier has an invalid length.
        if verifier.secret().len() != VERIFIER_BYTES || code.secret().len() > CODE_BYTES_MAX {
            return Err(OidcError::Rejected("the code or its verifier has an invalid length".to_owned()));
        }
        let nonce = PkceCodeChallenge::from_code_verifier_sha256(&verifier);
        let metadata = self.discover().await?;
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let has_basic = methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic");
        let client = self
            .client(redirect_uri)
            .set_token_uri(metadata.token_endpoint)
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        let response = client.exchange_code(code).set_pkce_verifier(verifier).request_async(self).await;
        let response = response.map_err(|error| match error {
            RequestTokenError::ServerResponse(it) => {
                OidcError::Rejected(format!("the provider returned {it}"))
            }
            RequestTokenError::Request(error) => failure("the token endpoint", &error),
            RequestTokenError::Parse(error, _) => failure("the token response", &error),
            RequestTokenError::Other(reason) => failure("the token response", &reason),
        })?;
        let keys = KeySet::parse(&self.get(&metadata.jwks_uri).await?)
            .map_err(|it| failure(&metadata.jwks_uri, &it))?;
        self.user_name(&response.extra_fields().id_token, &keys, nonce.as_str(), world.clock.wall_ms())
            .map_err(OidcError::Rejected)
    }

    /// Validates an ID token (OpenID Connect Core 1.0, section 3.1.3.7) and applies the settings to its claims.
    fn user_name(&self, token: &str, keys: &KeySet, nonce: &str, now_ms: i64) -> Result<String, String> {
        let OidcConfig { client_id, username_claim, groups_claim, allowed_groups, .. } = &self.config;
        let rules = TokenRules {
            subject_claim: "sub".to_owned(),
            scope_claim: String::new(),
            required_scopes: Vec::new(),
            issuer: Some(self.config.issuer.clone()),
            audiences: vec![client_id.clone()],
            skew_ms: CLOCK_SKEW_MS,
        };
        let other_client = || "the ID token was issued to another client".to_owned();
        let (_, claims) =
            rules.validate_with_claims(token, Signer::Keys(keys), now_ms).map_err(|error| match error {
                BadToken::Audience => other_client(),
                error => format!("the ID token is invalid: {error}"),
            })?;
        let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
        if text("azp").is_some_and(|it| it != client_id) {
            return Err(other_client());
        }
        if text("nonce") != Some(nonce) {
            return Err("the ID token belongs to another login".to_owned());
        }
        let name = text(username_claim).filter(|it| !it.is_empty()).ok_or_else(|| {
            format!("the ID token has no claim {username_claim}; check admin.console.oidc.username.claim")
        })?;
        let name = format!("{}{name}", self.config.username_prefix);
        // `User:ANONYMOUS` is a super user wherever nodes do not authenticate.
        if name.contains(char::is_control) || name == Principal::anonymous().name() {
            return Err(format!("{name:?} is not a valid user name"));
        }
        // Some providers send this claim as a string.
        let is_verified = claims.get("email_verified").is_none_or(|it| it.as_bool().unwrap_or(it == "true"));
        if username_claim == "email" && !is_verified {
            return Err(format!("the provider has not verified the email address of {name}"));
        }
        let is_member =
            jwt::texts(claims.get(groups_claim)).any(|group| allowed_groups.iter().any(|it| it == group));
        if !allowed_groups.is_empty() && !is_member {
            return Err(format!("{name} is not a member of a group in admin.console.oidc.allowed.groups"));
        }
        Ok(name)
    }

    fn client(&self, redirect_uri: RedirectUrl) -> Client {
        let client = Client::new(ClientId::new(self.config.client_id.clone())).set_redirect_uri(redirect_uri);
        match &self.config.client_secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.expose().to_owned())),
            None => client,
        }
    }

    async fn discover(&self) -> Result<Metadata, OidcError> {
        let url = format!("{}/.well-known/openid-configuration", self.config.issuer.trim_end_matches('/'));
        let metadata: Metadata =
            serde_json::from_slice(&self.get(&url).await?).map_err(|it| failure(&url, &it))?;
        if metadata.issuer != self.config.issuer {
            let reason = format!("its issuer {:?} differs from admin.console.oidc.issuer", metadata.issuer);
            return Err(failure(&url, &reason));
        }
        self.address(&metadata.authorization_endpoint)
            .map_err(|it| failure("the authorization endpoint", &it))?;
        Ok(metadata)
    }

    /// An endpoint must be as secure as the issuer.
    fn address(&self, url: &str) -> io::Result<WebAddress> {
        WebAddress::parse(url)
            .filter(|it| it.is_encrypted() || (self.tls.is_none() && net::is_loopback(it.host())))
            .ok_or_else(|| io::Error::other("it is not an HTTPS URL"))
    }

    async fn get(&self, url: &str) -> Result<Vec<u8>, OidcError> {
        self.request("GET", url, &[], "").await.map_err(|it| failure(url, &it))
    }

    async fn request(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Vec<u8>, WebError> {
        let address = self.address(url)?;
        let request = async {
            let _permit = self.requests.acquire().await;
            address.request(method, headers, body, self.tls.as_ref(), RESPONSE_BYTES_MAX).await
        };
        tokio::time::timeout(TIMEOUT, request).await.map_err(io::Error::from)?
    }
}

impl<'c> oauth2::AsyncHttpClient<'c> for Provider {
    type Error = WebError;
    type Future = futures_util::future::BoxFuture<'c, Result<HttpResponse, WebError>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let headers: Vec<_> = request
                .headers()
                .iter()
                .filter_map(|(name, it)| Some((name.as_str(), it.to_str().ok()?)))
                .collect();
            let (url, body) = (request.uri().to_string(), String::from_utf8_lossy(request.body()));
            let (status, body) = match self.request(request.method().as_str(), &url, &headers, &body).await {
                // The library parses these error responses (RFC 6749, section 5.2).
                Err(WebError::Status { status: status @ (400 | 401 | 403), body, .. }) => (status, body),
                response => (200, response?),
            };
            Ok(hyper::Response::builder().status(status).body(body).map_err(io::Error::other)?)
        })
    }
}

fn failure(resource: &str, reason: &dyn std::fmt::Display) -> OidcError {
    OidcError::Provider(format!("cannot use {resource}: {reason}"))
}
