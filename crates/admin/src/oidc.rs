//! The client of an OpenID Connect provider: the authorization code flow with PKCE, and the validation of ID tokens.
//!
//! The node stores nothing for a login in progress. The browser keeps the state and the PKCE verifier, and the nonce is the hash of that
//! verifier. So any node can finish a login. Keys are fetched for each login, so a key rotation takes effect at once. Metadata is fetched
//! on demand and cached, so startup never waits for the provider.
//!
//! `oauth2` implements the flow. `openidconnect` is not used, because it depends on a second cryptography library.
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
    AccessToken, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, HttpRequest,
    HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope,
    StandardRevocableToken, TokenUrl,
};
use security::Principal;
use security::jwt::{self, BadToken, KeySet, Signer, TokenRules};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};

const RESPONSE_BYTES_MAX: usize = 512 << 10;
/// How many requests to the provider run at a time.
const REQUESTS_MAX: usize = 4;
/// The timeout of one request, including the wait for a permit.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long the metadata is cached, and how long a failure to fetch it. Anonymous clients must not use up the provider's rate limit.
const METADATA_CACHE_MS: u64 = 300_000;
const FAILURE_CACHE_MS: u64 = 2_000;
const CLOCK_SKEW_MS: i64 = 30_000;
const CODE_BYTES_MAX: usize = 8 << 10;
/// The length of 32 random bytes in base64url.
const VERIFIER_BYTES: usize = 43;
const EMAIL_VERIFIED_CLAIMS: [&str; 2] = ["email_verified", "xms_edov"];

type Claims = Map<String, Value>;

type Client = oauth2::Client<
    BasicErrorResponse,
    TokenResponse,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

/// The token endpoint's response, without the fields that the node does not use. Some providers send those with other types than
/// RFC 6749 specifies, such as `expires_in` as a string.
#[derive(Debug, Serialize, Deserialize)]
struct TokenResponse {
    access_token: AccessToken,
    id_token: String,
}

impl oauth2::TokenResponse for TokenResponse {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        None
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        None
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}

/// A user whom the provider has authenticated.
#[derive(Serialize, Deserialize)]
pub(crate) struct User {
    /// With the prefix.
    pub(crate) name: String,
    issuer: String,
    /// The user's groups that were among the allowed ones.
    groups: Vec<String>,
}

/// The provider's discovery document.
#[derive(Clone, Debug, Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// Why a login failed.
#[derive(Clone, Debug)]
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
    metadata: Arc<Mutex<Option<CachedMetadata>>>,
}

#[derive(Debug)]
struct CachedMetadata {
    result: Result<Metadata, OidcError>,
    /// On the monotonic clock.
    expires_ms: u64,
}

impl Provider {
    /// Loads the trusted CAs.
    pub(crate) fn new(config: OidcConfig) -> io::Result<Provider> {
        let trust_store = Some(Store {
            setting: "admin.console.oidc.truststore.location".to_owned(),
            source: config.trust_store.clone().map_or(StoreSource::System, StoreSource::File),
            password: None,
            key_password: None,
        });
        let options = TlsOptions { trust_store, checks_names: true, ..TlsOptions::default() };
        let is_encrypted = WebAddress::parse(&config.issuer).is_some_and(|it| it.is_encrypted());
        let tls = is_encrypted.then(|| TlsClient::open(&options)).transpose().map_err(io::Error::other)?;
        Ok(Provider { config, tls, requests: Semaphore::new(REQUESTS_MAX), metadata: Arc::default() })
    }

    /// Starts a login. The provider checks that `redirect_uri` is registered.
    pub(crate) async fn authorize(
        self: &Arc<Self>,
        redirect_uri: RedirectUrl,
        world: &World,
    ) -> Result<Authorization, OidcError> {
        let metadata = self.metadata(world).await?;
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

    /// Exchanges the code for an ID token, and returns its user.
    pub(crate) async fn authenticate(
        self: &Arc<Self>,
        grant: Grant,
        world: &World,
    ) -> Result<User, OidcError> {
        let Grant { code, verifier, redirect_uri } = grant;
        // The library panics if a verifier has an invalid length.
        if verifier.secret().len() != VERIFIER_BYTES || code.secret().len() > CODE_BYTES_MAX {
            return Err(OidcError::Rejected("the code or its verifier has an invalid length".to_owned()));
        }
        let nonce = PkceCodeChallenge::from_code_verifier_sha256(&verifier);
        let metadata = self.metadata(world).await?;
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let has_basic = methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic");
        let client = self
            .client(redirect_uri)
            .set_token_uri(metadata.token_endpoint)
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        let response = client.exchange_code(code).set_pkce_verifier(verifier).request_async(&**self).await;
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
        let claims = self.validate(&response.id_token, &keys, nonce.as_str(), world.clock.wall_ms());
        let mut claims = claims.map_err(OidcError::Rejected)?;
        if let Some(url) = metadata.userinfo_endpoint.filter(|_| self.lacks_claims(&claims)) {
            self.add_user_info(&url, &response.access_token, &mut claims).await?;
        }
        self.user(&claims).map_err(OidcError::Rejected)
    }

    /// Whether the settings need a claim that the ID token lacks. Okta leaves most claims to the UserInfo endpoint.
    fn lacks_claims(&self, claims: &Claims) -> bool {
        let OidcConfig { username_claim, groups_claim, allowed_groups, .. } = &self.config;
        !claims.contains_key(username_claim)
            || (!allowed_groups.is_empty() && !claims.contains_key(groups_claim))
            || (username_claim == "email" && is_email_verified(claims).is_none())
    }

    /// Adds the claims of the UserInfo endpoint (OpenID Connect Core 1.0, section 5.3). Those of the ID token take precedence.
    async fn add_user_info(
        &self,
        url: &str,
        token: &AccessToken,
        claims: &mut Claims,
    ) -> Result<(), OidcError> {
        let authorization = format!("Bearer {}", token.secret());
        if authorization.contains(char::is_control) {
            return Err(failure("the token response", &"its access token is invalid"));
        }
        let body = self.request("GET", url, &[("Authorization", &authorization)], "").await;
        let mut info: Claims =
            serde_json::from_slice(&body.map_err(|it| failure(url, &it))?).map_err(|it| failure(url, &it))?;
        if info.get("sub") != claims.get("sub") {
            return Err(OidcError::Rejected("the UserInfo response belongs to another user".to_owned()));
        }
        if claims.get("email").is_some_and(|email| info.get("email") != Some(email)) {
            info.retain(|claim, _| !EMAIL_VERIFIED_CLAIMS.contains(&claim.as_str()));
        }
        for (claim, value) in info {
            claims.entry(claim).or_insert(value);
        }
        Ok(())
    }

    /// Validates an ID token (OpenID Connect Core 1.0, section 3.1.3.7) and returns its claims.
    fn validate(&self, token: &str, keys: &KeySet, nonce: &str, now_ms: i64) -> Result<Claims, String> {
        let client_id = &self.config.client_id;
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
        let is_only_audience = jwt::texts(claims.get("aud")).all(|it| it == client_id);
        if !text("azp").map_or(is_only_audience, |it| it == client_id) {
            return Err(other_client());
        }
        if text("nonce") != Some(nonce) {
            return Err("the ID token belongs to another login".to_owned());
        }
        Ok(claims)
    }

    /// Applies the settings to the claims of a user.
    fn user(&self, claims: &Claims) -> Result<User, String> {
        let OidcConfig { username_claim, groups_claim, allowed_groups, .. } = &self.config;
        let text = |claim: &str| claims.get(claim).and_then(Value::as_str);
        let name = text(username_claim).filter(|it| !it.is_empty()).ok_or_else(|| {
            format!("the provider has no claim {username_claim}; check admin.console.oidc.username.claim")
        })?;
        let is_email = text("email").is_some_and(|it| it.eq_ignore_ascii_case(name));
        let name = format!("{}{name}", self.config.username_prefix);
        // `User:ANONYMOUS` is a super user wherever nodes do not authenticate.
        if name.contains(char::is_control) || name == Principal::anonymous().name() {
            return Err(format!("{name:?} is not a valid user name"));
        }
        match is_email_verified(claims) {
            // Another claim has the same value where users register with their address as their name.
            Some(false) if is_email => {
                return Err(format!("the provider has not verified the email address of {name}"));
            }
            None if username_claim == "email" => {
                return Err(format!(
                    "the provider does not say that the email address of {name} is verified; make it send \
                     email_verified or xms_edov, or change admin.console.oidc.username.claim"
                ));
            }
            _ => {}
        }
        let mut groups = allowed_groups.clone();
        groups.retain(|group| jwt::texts(claims.get(groups_claim)).any(|it| it == group));
        let user = User { name, issuer: self.config.issuer.clone(), groups };
        if !self.admits(&user) {
            let hint = match claims.contains_key(groups_claim) {
                true => String::new(),
                false => format!("; the provider has no claim {groups_claim}"),
            };
            let name = user.name;
            return Err(format!(
                "{name} is not a member of a group in admin.console.oidc.allowed.groups{hint}"
            ));
        }
        Ok(user)
    }

    /// Whether this node's settings admit a user, who may have logged in on another node or before a restart.
    pub(crate) fn admits(&self, user: &User) -> bool {
        let OidcConfig { issuer, username_prefix, allowed_groups, .. } = &self.config;
        user.issuer == *issuer
            && user.name.starts_with(username_prefix)
            && (allowed_groups.is_empty() || user.groups.iter().any(|group| allowed_groups.contains(group)))
    }

    fn client(&self, redirect_uri: RedirectUrl) -> Client {
        let client = Client::new(ClientId::new(self.config.client_id.clone())).set_redirect_uri(redirect_uri);
        match &self.config.client_secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.expose().to_owned())),
            None => client,
        }
    }

    /// The cached metadata. Concurrent callers share one request.
    async fn metadata(self: &Arc<Self>, world: &World) -> Result<Metadata, OidcError> {
        let mut cache = self.metadata.clone().lock_owned().await;
        if let Some(cached) = cache.as_ref().filter(|it| world.clock.monotonic_ms() < it.expires_ms) {
            return cached.result.clone();
        }
        let (provider, clock) = (self.clone(), world.clock.clone());
        // The task fills the cache even if the client disconnects.
        let fetching = base::spawn(async move {
            let result = provider.discover().await;
            let cache_ms = if result.is_ok() { METADATA_CACHE_MS } else { FAILURE_CACHE_MS };
            *cache =
                Some(CachedMetadata { result: result.clone(), expires_ms: clock.monotonic_ms() + cache_ms });
            result
        });
        fetching.await.map_err(|error| failure("the provider's metadata", &error))?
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

/// Whether the provider has verified the `email` claim; `None` if it does not say. Entra ID has a claim of its own.
fn is_email_verified(claims: &Claims) -> Option<bool> {
    // Some providers send these claims as strings.
    let is_true = |value: &Value| value.as_bool().unwrap_or(value == "true" || value == "1");
    let values = EMAIL_VERIFIED_CLAIMS.into_iter().filter_map(|claim| claims.get(claim));
    values.map(is_true).reduce(|one, other| one && other)
}

fn failure(resource: &str, reason: &dyn std::fmt::Display) -> OidcError {
    OidcError::Provider(format!("cannot use {resource}: {reason}"))
}
