//! OAUTHBEARER authentication: signatures, key sources and token expiry.
use crate::logins::{authenticate, handshake, start};
use crate::tls::TestCa;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base::{Mutex, World};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kafka_wire::ErrorCode;
use kafka_wire::messages::{CreateDelegationTokenRequest, MetadataRequest, SaslAuthenticateResponse};
use net::{Store, StoreSource, Stream, TlsOptions, TlsServer};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use testkit::kafka::{Client, Node, call};
use testkit::{TIMEOUT, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const OAUTH: (&str, &str) = ("sasl.enabled.mechanisms", "OAUTHBEARER");
/// Enables delegation tokens, through which a client can find out its principal.
const SECRET: (&str, &str) = ("delegation.token.secret.key", "secret");
const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const JAAS: &str = "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config";
const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const QUICKLY: (&str, &str) = ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "20");
const HOUR_S: i64 = 3600;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn text(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Claims for a user that are valid for `seconds`. `more` starts with a comma.
fn claims(user: &str, seconds: i64, more: &str) -> String {
    let now = World::system().clock.wall_ms() / 1000;
    text(format!(r#"{{"sub":"{user}","iat":{now},"exp":{}{more}}}"#, now + seconds))
}

fn unsigned(claims: &str) -> String {
    format!("{}.{claims}.", text(r#"{"alg":"none"}"#))
}

/// A signing key of an OAuth provider.
struct Key {
    id: &'static str,
    pair: Ed25519KeyPair,
}

impl Key {
    fn new(id: &'static str) -> Key {
        Key { id, pair: Ed25519KeyPair::generate().expect("a key") }
    }

    /// A key set with only this key.
    fn set(&self) -> String {
        let (id, x) = (self.id, text(self.pair.public_key()));
        format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","kid":"{id}","x":"{x}"}}]}}"#)
    }

    fn sign(&self, claims: &str) -> String {
        let signed = format!("{}.{claims}", text(format!(r#"{{"alg":"EdDSA","kid":"{}"}}"#, self.id)));
        format!("{signed}.{}", text(self.pair.sign(signed.as_bytes())))
    }

    fn token(&self) -> String {
        self.sign(&claims("ann", HOUR_S, ""))
    }
}

/// Sends a token after the handshake and returns the last response.
async fn show(client: &mut Client, token: &str) -> SaslAuthenticateResponse {
    let response = authenticate(client, 2, format!("n,,\x01auth=Bearer {token}\x01\x01").as_bytes()).await;
    if response.auth_bytes.is_empty() {
        return response;
    }
    assert!(response.auth_bytes.starts_with(br#"{"status":"#), "{response:?}");
    authenticate(client, 2, b"\x01").await
}

/// Returns an authenticated client and its session lifetime, or the error message.
async fn log_in(node: &Node, token: &str) -> Result<(Client, i64), String> {
    let mut client = node.client().await;
    assert_eq!(handshake(&mut client, 1, "OAUTHBEARER").await.0, ErrorCode::NONE);
    let response = show(&mut client, token).await;
    if response.error_code == ErrorCode::NONE {
        return Ok((client, response.session_lifetime_ms));
    }
    assert_eq!(response.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
    client.expect_close().await;
    Err(response.error_message.expect("a reason").to_string())
}

async fn principal_of(node: &Node, token: &str) -> Result<String, String> {
    let (mut client, _) = log_in(node, token).await?;
    let request = CreateDelegationTokenRequest::default();
    Ok(call!(client, CreateDelegationToken 2, request).principal_name.to_string())
}

async fn until_taken(node: &Node, token: &str) {
    let taken = async {
        while log_in(node, token).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, taken).await.expect("the key is read in time");
}

/// An HTTP server with a fixed response.
struct Web {
    port: u16,
    response: Mutex<String>,
    requests: AtomicUsize,
}

impl Web {
    async fn start(tls: Option<TlsServer>, keys: &str) -> Arc<Web> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("its address").port();
        let web = Arc::new(Web { port, response: Mutex::default(), requests: AtomicUsize::new(0) });
        web.set_response(200, keys);
        let serving = web.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let stream = match &tls {
                    Some(tls) => tls.accept(socket).await.map(Stream::from),
                    None => Ok(Stream::from(socket)),
                };
                let Ok(stream) = stream else { continue };
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n")
                    && stream.read_buf(&mut request).await.is_ok_and(|n| n > 0)
                {}
                let response = serving.response.lock().clone();
                serving.requests.fetch_add(1, Relaxed);
                // A node that stops doesn't wait for it.
                let _sent = stream.write_all(response.as_bytes()).await;
            }
        });
        web
    }

    fn set_response(&self, status: u16, body: &str) {
        *self.response.lock() =
            format!("HTTP/1.1 {status} x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    }

    /// Waits until the node has fetched the current response.
    async fn wait_until_fetched(&self) {
        let before = self.requests.load(Relaxed);
        wait_until(|| self.requests.load(Relaxed) > before + 1).await;
    }
}

#[tokio::test]
async fn a_signed_token_sets_the_principal_and_an_unknown_key_triggers_a_refresh() {
    let (dir, old, new) = (tempfile::tempdir().expect("a directory"), Key::new("old"), Key::new("new"));
    let file = dir.path().join("keys.json");
    std::fs::write(&file, old.set()).expect("the disk works");
    let handler = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
    let node = start(&[
        OAUTH,
        SECRET,
        QUICKLY,
        (URL, &format!("file://{}", file.display())),
        ("listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class", handler),
        ("listener.name.sasl_plaintext.sasl.oauthbearer.expected.audience", "kafka,log"),
        ("sasl.oauthbearer.expected.issuer", "us"),
        ("sasl.oauthbearer.sub.claim.name", "name"),
    ])
    .await;
    let with = |seconds, iss: &str, aud: &str| {
        claims("7", seconds, &format!(r#","name":"ann","iss":"{iss}","aud":"{aud}""#))
    };
    let good = with(HOUR_S, "us", "log");
    assert_eq!(principal_of(&node, &old.sign(&good)).await.as_deref(), Ok("ann"));
    for (token, why) in [
        (unsigned(&good), "signature"),
        (Key::new("old").sign(&good), "signature"),
        (new.sign(&good), "key"),
        (old.sign(&with(-31, "us", "log")), "expired"),
        (old.sign(&with(HOUR_S, "them", "log")), "issuer"),
        (old.sign(&with(HOUR_S, "us", "web")), "audience"),
    ] {
        let error = principal_of(&node, &token).await.expect_err(why);
        assert!(error.contains(why) && !error.contains(&token), "{error}");
    }
    std::fs::write(&file, new.set()).expect("the disk works");
    until_taken(&node, &new.sign(&good)).await;
    principal_of(&node, &old.sign(&good)).await.expect_err("its key is gone");
    node.stop().await;
}

#[tokio::test]
async fn keys_are_fetched_over_http_and_kept_while_the_endpoint_fails() {
    let (old, new) = (Key::new("old"), Key::new("new"));
    let web = Web::start(None, "").await;
    web.set_response(503, "");
    let url = format!("http://127.0.0.1:{}/keys", web.port);
    let node =
        start(&[OAUTH, QUICKLY, (URL, &url), ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "20")]).await;
    assert!(log_in(&node, &old.token()).await.is_err(), "it has started without keys");
    web.set_response(200, &old.set());
    until_taken(&node, &old.token()).await;
    let endless = new.set() + &" ".repeat(600_000);
    for (status, body) in [(500, new.set()), (200, "<html>".to_owned()), (200, endless)] {
        web.set_response(status, &body);
        web.wait_until_fetched().await;
        assert!(log_in(&node, &old.token()).await.is_ok(), "{status}");
    }
    // The refresh happens without any client request.
    web.set_response(200, &new.set());
    web.wait_until_fetched().await;
    assert!(log_in(&node, &new.token()).await.is_ok());
    assert!(log_in(&node, &old.token()).await.is_err());
    node.stop().await;
}

#[tokio::test]
async fn keys_are_fetched_from_a_trusted_tls_server_and_clients_cannot_force_refreshes() {
    let (ca, other, key) = (TestCa::new(), TestCa::new(), Key::new("k"));
    let source = StoreSource::File(ca.sign("web").into());
    let key_store = Some(Store { setting: "web".to_owned(), source, password: None, key_password: None });
    let tls = TlsServer::open(&TlsOptions { key_store, ..TlsOptions::default() }).expect("a server");
    let web = Web::start(Some(tls), &key.set()).await;
    for (trusted, host, is_taken) in
        [(&other, "127.0.0.1", false), (&ca, "localhost", false), (&ca, "127.0.0.1", true)]
    {
        let jaas = format!(r#"{MODULE} ssl.truststore.location="{}";"#, trusted.path("ca").display());
        let url = format!("https://{host}:{}/keys", web.port);
        let slowly = (QUICKLY.0, "3600000");
        let node = start(&[OAUTH, slowly, (URL, &url), (JAAS, &jaas)]).await;
        assert_eq!(log_in(&node, &key.token()).await.is_ok(), is_taken, "{host}");
        for _ in 0..20 {
            assert!(log_in(&node, &Key::new("unknown").token()).await.is_err());
        }
        assert_eq!(web.requests.load(Relaxed), usize::from(is_taken));
        node.stop().await;
    }
}

#[tokio::test]
async fn unsecured_tokens_follow_the_login_module_options() {
    let jaas =
        format!(r#"{MODULE} unsecuredLoginStringClaim_sub="node" unsecuredValidatorRequiredScope="a b";"#);
    let node = start(&[OAUTH, SECRET, (JAAS, &jaas)]).await;
    let scoped = |scope: &str| claims("bob", HOUR_S, &format!(r#","scope":{scope}"#));
    assert_eq!(principal_of(&node, &unsigned(&scoped(r#"["b","a"]"#))).await.as_deref(), Ok("bob"));
    assert!(
        principal_of(&node, &unsigned(&scoped(r#""a""#))).await.expect_err("b is missing").contains("scope")
    );
    assert!(
        principal_of(&node, &Key::new("k").sign(&scoped(r#""a b""#)))
            .await
            .expect_err("nobody checks it")
            .contains("signed")
    );
    node.stop().await;
}

#[tokio::test]
async fn a_session_expires_with_its_token_unless_reauthenticated() {
    let node = start(&[OAUTH, (JAAS, &format!("{MODULE};"))]).await;
    let token = |user, seconds| unsigned(&claims(user, seconds, ""));
    for (user, is_renewed) in [("ann", true), ("bob", false)] {
        let (mut client, lifetime_ms) = log_in(&node, &token("ann", HOUR_S)).await.expect("it is good");
        assert!((1..=HOUR_S * 1000).contains(&lifetime_ms), "{lifetime_ms}");
        // Re-authentication is accepted one second after the first authentication.
        while handshake(&mut client, 1, "OAUTHBEARER").await.0 == ErrorCode::ILLEGAL_SASL_STATE {
            tokio::time::sleep(10 * POLL_INTERVAL).await;
        }
        let again = show(&mut client, &token(user, 3 * HOUR_S)).await;
        assert_eq!(again.session_lifetime_ms > HOUR_S * 1000, is_renewed, "{again:?}");
        assert_eq!(again.error_code.is_error(), !is_renewed);
    }
    let mut client = loop {
        // On a slow host the token may expire before it is sent.
        if let Ok((client, _)) = log_in(&node, &token("ann", 2)).await {
            break client;
        }
    };
    let frame = client.frame(12, &MetadataRequest::default().into());
    let closed = async {
        let mut responses = [0; 4096];
        while client.stream.write_all(&frame).await.is_ok()
            && client.stream.read(&mut responses).await.is_ok_and(|n| n > 0)
        {
            tokio::time::sleep(10 * POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(TIMEOUT, closed).await.expect("it is closed in the end");
    node.stop().await;
}
