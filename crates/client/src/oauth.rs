//! Gets OAuth tokens with client credentials (RFC 6749, section 4.4), for cluster links and the command line.
//!
//! The `oauth2` crate is not used, because it always URL-encodes the ID and the secret. Kafka's clients do that only on request, and some
//! providers do not decode them.
//!
//! Invariants: one request to the token endpoint is in progress at a time, and at most one starts per second. While a token is
//! valid, no connection waits for the endpoint. Errors contain no text from the client properties and no token.
use crate::access;
use crate::http::{WebAddress, WebError};
use crate::properties::value;
use base::Mutex;
use base::properties::Properties;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use futures_util::future::BoxFuture;
use net::{TlsClient, TokenSource};
use security::Secret;
use security::jaas::LoginModule;
use security::sasl::oauthbearer::{self, BearerToken};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::time::Instant;

const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";
const TIMEOUT: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The lifetime of a token that states none, and the longest one that is accepted.
const LIFETIME_DEFAULT_SECONDS: u64 = 60;
const LIFETIME_MAX_SECONDS: u64 = 86_400;
/// The error codes of RFC 6749, section 5.2. Other text of a response could repeat the request.
const ERROR_CODES: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// A client of a token endpoint, with its current token.
#[derive(Clone)]
pub(crate) struct ClientCredentials(Arc<Shared>);

struct Shared {
    endpoint: Endpoint,
    token: Mutex<Option<Token>>,
    /// The last request. It is locked while a request is in progress.
    attempt: Arc<tokio::sync::Mutex<Option<Attempt>>>,
}

struct Endpoint {
    url: WebAddress,
    tls: Option<Arc<TlsClient>>,
    authorization: Secret,
    body: String,
    /// The SASL extensions (KIP-342), each followed by the separator.
    extensions: String,
}

#[derive(Clone)]
struct Token {
    message: Secret,
    refresh_at: Instant,
    usable_until: Instant,
}

struct Attempt {
    ended_at: Instant,
    outcome: Result<Secret, String>,
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCredentials").finish_non_exhaustive()
    }
}

impl ClientCredentials {
    pub(crate) fn are_selected(properties: &Properties) -> bool {
        value(properties, "sasl.mechanism").is_some_and(|it| it.eq_ignore_ascii_case(oauthbearer::NAME))
    }

    /// Reads the keys of the Java client and of librdkafka.
    pub(crate) fn new(properties: &Properties) -> Result<ClientCredentials, String> {
        let endpoint = Endpoint::new(properties)?;
        Ok(ClientCredentials(Arc::new(Shared { endpoint, token: Mutex::default(), attempt: Arc::default() })))
    }

    /// Requests a token, unless the last request has only just ended. The task continues if its caller stops waiting.
    fn refresh(
        &self,
        mut last: tokio::sync::OwnedMutexGuard<Option<Attempt>>,
    ) -> tokio::task::JoinHandle<Result<Secret, String>> {
        let shared = self.0.clone();
        base::spawn(async move {
            if let Some(last) = last.as_ref().filter(|it| it.ended_at.elapsed() < REQUEST_INTERVAL_MIN) {
                return last.outcome.clone();
            }
            let outcome = shared.endpoint.request().await.map(|token| {
                *shared.token.lock() = Some(token.clone());
                token.message
            });
            *last = Some(Attempt { ended_at: Instant::now(), outcome: outcome.clone() });
            outcome
        })
    }
}

impl TokenSource for ClientCredentials {
    fn message(&self) -> BoxFuture<'_, io::Result<Secret>> {
        Box::pin(async move {
            let (token, now) = (self.0.token.lock().clone(), Instant::now());
            if let Some(token) = token.filter(|it| now < it.usable_until) {
                if now >= token.refresh_at
                    && let Ok(last) = self.0.attempt.clone().try_lock_owned()
                {
                    drop(self.refresh(last));
                }
                return Ok(token.message);
            }
            self.refresh(self.0.attempt.clone().lock_owned().await).await?.map_err(|reason| {
                io::Error::new(io::ErrorKind::PermissionDenied, format!("no OAuth token: {reason}"))
            })
        })
    }

    fn note_rejection(&self) {
        *self.0.token.lock() = None;
    }
}

impl Endpoint {
    fn new(properties: &Properties) -> Result<Endpoint, String> {
        let module = value(properties, "sasl.jaas.config").map(LoginModule::parse).transpose();
        let module = module.map_err(|_| "sasl.jaas.config is not one login module")?;
        let options: Vec<(&str, &Secret)> = module.iter().flat_map(LoginModule::options).collect();
        let get = |keys: &[&str], option: &str| {
            let key = keys.iter().find_map(|key| value(properties, &format!("sasl.oauthbearer.{key}")));
            key.or_else(|| Some(module.as_ref()?.option(option)?.expose())).filter(|it| !it.is_empty())
        };
        let url = value(properties, URL_KEY).and_then(WebAddress::parse);
        let url =
            url.ok_or_else(|| format!("OAUTHBEARER requires an https:// or http:// URL in {URL_KEY}"))?;
        let id = get(&["client.credentials.client.id", "client.id"], "clientId");
        let secret = get(&["client.credentials.client.secret", "client.secret"], "clientSecret");
        let (id, secret) = id.zip(secret).ok_or(
            "OAUTHBEARER requires sasl.oauthbearer.client.credentials.client.id and .client.secret, or clientId and \
             clientSecret in sasl.jaas.config",
        )?;
        let encodes = value(properties, "sasl.oauthbearer.header.urlencode");
        let login = match encodes.is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            true => format!("{}:{}", form_encoded(id), form_encoded(secret)),
            false => format!("{id}:{secret}"),
        };
        let scope = get(&["scope"], "scope").map(|it| format!("&scope={}", form_encoded(it)));
        let listed = value(properties, "sasl.oauthbearer.extensions").unwrap_or_default().split(',');
        let named = options.iter().filter_map(|(key, value)| {
            Some(format!("{}={}", key.strip_prefix("extension_")?, value.expose()))
        });
        let extensions = listed.map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).chain(named);
        // As in the Java client, the options of the login module configure TLS for the endpoint.
        let mut tls = Properties::new();
        if let Some(path) = value(properties, "https.ca.location") {
            tls.push("ssl.truststore.location", path);
        }
        for (key, value) in &options {
            tls.push(*key, value.expose());
        }
        let tls = url.is_encrypted().then(|| access::tls(&tls, "ssl")).transpose();
        let endpoint = Endpoint {
            url,
            tls: tls.map_err(|_| "check https.ca.location and the ssl.* options in sasl.jaas.config")?,
            authorization: format!("Basic {}", STANDARD.encode(login)).as_str().into(),
            body: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
            extensions: extensions.map(|it| it + "\x01").collect(),
        };
        endpoint
            .message("token")
            .ok_or("a SASL extension must be NAME=VALUE, with a unique name of letters")?;
        Ok(endpoint)
    }

    /// The first OAUTHBEARER message; `None` if it would be malformed.
    fn message(&self, token: &str) -> Option<Secret> {
        let message = format!("n,,\x01auth=Bearer {token}\x01{}\x01", self.extensions);
        let parsed = BearerToken::parse(message.as_bytes()).ok()?;
        (parsed.token.expose() == token).then(|| message.as_str().into())
    }

    async fn request(&self) -> Result<Token, String> {
        let headers = [
            ("Authorization", self.authorization.expose()),
            ("Content-Type", "application/x-www-form-urlencoded"),
        ];
        let sent_at = Instant::now();
        let request = self.url.request("POST", &headers, &self.body, self.tls.as_deref(), RESPONSE_BYTES_MAX);
        let body = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(Ok(body)) => body,
            Ok(Err(WebError::Status { status, body, .. })) => {
                let response: Value = serde_json::from_slice(&body).unwrap_or_default();
                let code = ERROR_CODES.iter().find(|code| response["error"] == **code);
                let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
                return Err(format!("the token endpoint returned status {status}{code}"));
            }
            Ok(Err(WebError::Io(error))) => {
                let reason = error.to_string().replace(self.url.host(), "HOST");
                return Err(format!("the request to the token endpoint failed: {reason}"));
            }
            Err(_) => return Err(format!("the token endpoint did not respond within {TIMEOUT:?}")),
        };
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = response["access_token"].as_str().unwrap_or_default();
        let message = self.message(token).ok_or("the token endpoint's response has no valid access_token")?;
        let seconds = lifetime_seconds(&response, token).unwrap_or(LIFETIME_DEFAULT_SECONDS);
        let lifetime = Duration::from_secs(seconds.min(LIFETIME_MAX_SECONDS));
        Ok(Token { message, refresh_at: sent_at + lifetime / 2, usable_until: sent_at + lifetime * 4 / 5 })
    }
}

/// `expires_in`, which some providers send as a string, or else the lifetime of a JWT. Neither depends on this host's clock.
fn lifetime_seconds(response: &Value, token: &str) -> Option<u64> {
    let stated = &response["expires_in"];
    stated.as_u64().or_else(|| stated.as_str()?.parse().ok()).or_else(|| {
        let claims: Value =
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
        claims["exp"].as_u64()?.checked_sub(claims["iat"].as_u64()?)
    })
}

/// Encodes a value for `application/x-www-form-urlencoded`.
fn form_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const MODULE: &str =
        "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    const CLIENT: &str = "sasl.oauthbearer.client.id=link\nsasl.oauthbearer.client.secret=s3cret";

    fn credentials(url: &str, text: &str) -> Result<ClientCredentials, String> {
        let text = format!("{URL_KEY}={url}\n{text}");
        ClientCredentials::new(&Properties::parse(text.as_bytes()).expect("properties"))
    }

    async fn endpoint() -> (TcpListener, ClientCredentials) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}/token", listener.local_addr().expect("its address"));
        (listener, credentials(&url, CLIENT).expect("valid"))
    }

    /// Responds to one request, and returns it.
    async fn respond(listener: &TcpListener, status: u16, body: &str) -> String {
        let (mut socket, _) = listener.accept().await.expect("a client");
        let mut request = Vec::new();
        while !request.ends_with(b"grant_type=client_credentials") {
            request.push(socket.read_u8().await.expect("a request"));
        }
        let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        socket.write_all(response.as_bytes()).await.expect("the client is connected");
        String::from_utf8(request).expect("text")
    }

    #[test]
    fn the_keys_of_java_and_librdkafka_are_equivalent() {
        for text in [
            format!(r#"{MODULE} clientId="link" clientSecret="s3cret" scope="a b/c" extension_pool="p";"#),
            format!("{CLIENT}\nsasl.oauthbearer.scope=a b/c\nsasl.oauthbearer.extensions=pool=p"),
            format!(
                "{MODULE} extension_pool=\"p\";\nsasl.oauthbearer.scope=a b/c\n{}",
                CLIENT.replace(".client.", ".client.credentials.client.")
            ),
        ] {
            let credentials = credentials("http://127.0.0.1:1", &text).expect("valid");
            let endpoint = &credentials.0.endpoint;
            assert_eq!(endpoint.authorization.expose(), format!("Basic {}", STANDARD.encode("link:s3cret")));
            assert_eq!(endpoint.body, "grant_type=client_credentials&scope=a+b%2Fc");
            let message = endpoint.message("t").expect("a valid token");
            assert_eq!(message.expose(), "n,,\x01auth=Bearer t\x01pool=p\x01\x01");
            assert!(endpoint.message("t\x01other=x").is_none());
        }
    }

    #[test]
    fn errors_name_a_key_and_no_value() {
        for (url, text, key) in [
            ("file:///s3cret", CLIENT.to_owned(), URL_KEY),
            ("http://127.0.0.1:1", "sasl.oauthbearer.client.secret=s3cret".to_owned(), "client.id"),
            ("http://127.0.0.1:1", format!("{MODULE} s3cret"), "sasl.jaas.config"),
            ("http://127.0.0.1:1", format!("{CLIENT}\nsasl.oauthbearer.extensions=s3cret"), "extension"),
            ("https://127.0.0.1:1", format!("{CLIENT}\nhttps.ca.location=/nonexistent/s3cret"), "https.ca"),
        ] {
            let error = credentials(url, &text).expect_err("invalid");
            assert!(error.contains(key) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_lifetime_is_a_number_a_string_or_that_of_the_jwt() {
        let jwt = format!("h.{}.s", URL_SAFE_NO_PAD.encode(r#"{"iat":10,"exp":17}"#));
        for (expires_in, token, seconds) in [
            (Value::from(5), &*jwt, Some(5)),
            (Value::from("3599"), "opaque", Some(3599)),
            (Value::Null, &*jwt, Some(7)),
            (Value::from(-1), "opaque", None),
        ] {
            assert_eq!(lifetime_seconds(&serde_json::json!({"expires_in": expires_in}), token), seconds);
        }
    }

    #[tokio::test]
    async fn connections_share_a_token_and_keep_it_while_the_endpoint_fails() {
        let (listener, credentials) = endpoint().await;
        let response = r#"{"access_token":"first","expires_in":3600}"#;
        let (one, other, request) =
            tokio::join!(credentials.message(), credentials.message(), respond(&listener, 200, response));
        assert!(
            request.starts_with("POST /token ") && request.contains("Authorization: Basic "),
            "{request}"
        );
        let first = one.expect("a token");
        assert_eq!(first.expose(), other.expect("a token").expose());
        for (status, response, expected) in
            [(503, "", "first"), (200, r#"{"access_token":"second"}"#, "second")]
        {
            credentials.0.token.lock().as_mut().expect("a token").refresh_at = Instant::now();
            *credentials.0.attempt.lock().await = None;
            assert_eq!(credentials.message().await.expect("the old token").expose(), first.expose());
            respond(&listener, status, response).await;
            drop(credentials.0.attempt.lock().await);
            let token = credentials.0.token.lock().clone().expect("a token");
            assert!(token.message.expose().contains(expected));
        }
        credentials.note_rejection();
        assert!(credentials.0.token.lock().is_none());
    }

    #[tokio::test]
    async fn a_failure_shows_only_the_status_and_a_standard_error_code() {
        for (status, response, reason) in [
            (
                401,
                r#"{"error":"invalid_client","error_description":"s3cret"}"#,
                "status 401 (invalid_client)",
            ),
            (400, r#"{"error":"s3cret"}"#, "status 400"),
            (200, "[s3cret", "no valid access_token"),
        ] {
            let (listener, credentials) = endpoint().await;
            let (outcome, _) = tokio::join!(credentials.message(), respond(&listener, status, response));
            let error = outcome.expect_err("no token").to_string();
            assert!(error.ends_with(reason), "{error}");
        }
    }
}
