//! SASL authentication at another node, before any request: PLAIN, SCRAM or OAUTHBEARER.
//!
//! With PLAIN, a listener without SASL is used without authentication. With SCRAM the other node must prove that it knows the password.
use super::connection::BadResponse;
use crate::Stream;
use base::{Random, SystemRandom};
use futures_util::future::BoxFuture;
use kafka_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_wire::{Bytes, ErrorCode, Frames, Request, RequestHeader, Response, Str};
use security::Secret;
use security::sasl::{Mechanism, RANDOM_BYTES, SaslClient, oauthbearer};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::time::Instant;

/// The maximum size of a response during authentication.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The SaslHandshake version after which tokens are sent as SaslAuthenticate requests.
const HANDSHAKE_VERSION: i16 = 1;
/// Later versions add no field, and the source of a cluster link may not support them.
const AUTHENTICATE_VERSION: i16 = 1;
/// The OAUTHBEARER message with which a client acknowledges an error.
const ERROR_ACKNOWLEDGEMENT: u8 = 1;

/// The credentials with which a node authenticates to its peers.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeLogin {
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The user name.
    pub name: String,
    pub password: Secret,
}

/// Provides OAuth tokens for SASL OAUTHBEARER.
pub trait TokenSource: fmt::Debug + Send + Sync {
    /// The client's first message (RFC 7628), with a token that has not expired.
    fn message(&self) -> BoxFuture<'_, io::Result<Secret>>;

    /// Reports that a server has rejected the token.
    fn note_rejection(&self);
}

/// How the connections of a transport authenticate.
#[derive(Clone, Debug)]
pub(crate) enum Credentials {
    Password(NodeLogin),
    Token(Arc<dyn TokenSource>),
}

/// Authenticates a newly opened connection. If the session has a limited lifetime (KIP-368), returns when half of it has passed.
/// The other half is left for the requests that are in flight then.
pub(crate) async fn log_in(stream: &Stream, credentials: &Credentials) -> io::Result<Option<Instant>> {
    let frames = Frames::new(RESPONSE_BYTES_MAX, 0);
    let mut exchange = SaslExchange { stream, frames, last_id: 0, renew_at: None };
    match credentials {
        Credentials::Password(login) => prove_password(&mut exchange, login).await?,
        Credentials::Token(tokens) => present_token(&mut exchange, &**tokens).await?,
    }
    Ok(exchange.renew_at)
}

async fn prove_password(exchange: &mut SaslExchange<'_>, login: &NodeLogin) -> io::Result<()> {
    let response = exchange.handshake(login.mechanism.name()).await?;
    if response.error_code == ErrorCode::ILLEGAL_SASL_STATE && login.mechanism == Mechanism::Plain {
        return Ok(());
    }
    check_handshake(&response, login.mechanism.name())?;
    let mut random = [0; RANDOM_BYTES];
    SystemRandom.fill(&mut random);
    let (mut client, first) = SaslClient::new(login.mechanism, &login.name, &login.password, &random);
    let mut next = Some(first);
    while let Some(token) = next {
        let challenge = exchange.authenticate(token).await?;
        if login.mechanism == Mechanism::Plain {
            break;
        }
        // Hashing the password takes milliseconds, which must not delay the quorum.
        let step = tokio::task::spawn_blocking(move || client.step(&challenge).map(|next| (client, next)));
        (client, next) = step.await?.map_err(|error| refused(error.to_string()))?;
    }
    Ok(())
}

async fn present_token(exchange: &mut SaslExchange<'_>, tokens: &dyn TokenSource) -> io::Result<()> {
    check_handshake(&exchange.handshake(oauthbearer::NAME).await?, oauthbearer::NAME)?;
    let message = tokens.message().await?;
    if exchange.authenticate(message.expose().into()).await?.is_empty() {
        return Ok(());
    }
    tokens.note_rejection();
    // The response to the acknowledgement has the reason.
    exchange.authenticate(vec![ERROR_ACKNOWLEDGEMENT]).await?;
    Err(refused("the token is not accepted".to_owned()))
}

fn check_handshake(response: &SaslHandshakeResponse, mechanism: &str) -> io::Result<()> {
    match response.error_code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::ILLEGAL_SASL_STATE => Err(refused("its listener has no SASL".to_owned())),
        error => {
            let offered: Vec<&str> = response.mechanisms.iter().map(|name| &**name).collect();
            Err(refused(format!("{error}; it offers {}, and this node uses {mechanism}", offered.join(", "))))
        }
    }
}

fn refused(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, format!("authentication failed: {reason}"))
}

fn strange() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "invalid SASL response")
}

struct SaslExchange<'a> {
    stream: &'a Stream,
    frames: Frames,
    last_id: i32,
    /// When half of the session's lifetime has passed, if the peer limits it.
    renew_at: Option<Instant>,
}

impl SaslExchange<'_> {
    async fn handshake(&mut self, mechanism: &'static str) -> io::Result<SaslHandshakeResponse> {
        let request = SaslHandshakeRequest { mechanism: Str::from_static(mechanism) };
        match self.call(HANDSHAKE_VERSION, request.into()).await? {
            Response::SaslHandshake(response) => Ok(response),
            _ => Err(strange()),
        }
    }

    /// Sends a SASL message and returns the peer's.
    async fn authenticate(&mut self, message: Vec<u8>) -> io::Result<Bytes> {
        let (request, sent_at) = (SaslAuthenticateRequest { auth_bytes: message.into() }, Instant::now());
        let Response::SaslAuthenticate(response) = self.call(AUTHENTICATE_VERSION, request.into()).await?
        else {
            return Err(strange());
        };
        if response.error_code.is_error() {
            return Err(refused(
                response.error_message.map_or_else(|| response.error_code.to_string(), |it| it.to_string()),
            ));
        }
        let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        self.renew_at = lifetime_ms.and_then(|ms| sent_at.checked_add(Duration::from_millis(ms) / 2));
        Ok(response.auth_bytes)
    }

    async fn call(&mut self, version: i16, request: Request) -> io::Result<Response> {
        self.last_id += 1;
        let header =
            RequestHeader { api: request.api(), version, correlation_id: self.last_id, client_id: None };
        let frame = request.to_frame(&header).map_err(io::Error::other)?.concat();
        self.stream.write_all(&frame).await?;
        loop {
            if let Some(frame) =
                self.frames.next_frame().map_err(|size| io::Error::other(BadResponse::Size(size)))?
            {
                let (id, response) =
                    kafka_wire::decode_response(request.api(), version, frame).map_err(io::Error::other)?;
                return if id == self.last_id { Ok(response) } else { Err(strange()) };
            }
            self.stream.readable().await?;
            match self.frames.fill(|room| self.stream.try_read_buf(room)) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
    }
}
