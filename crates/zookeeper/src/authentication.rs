//! Enforces required authentication on a connection, and runs its SASL exchange.
//!
//! Invariants: a request from a client that lacks the required authentication is rejected unprocessed and
//! closes the connection. An exchange holds little state, and each message costs a few hashes or one ticket
//! check.
use crate::auth;
use crate::frontend::Frontend;
use crate::request::{Body, Read, Refused};
use bytes::Bytes;
use jute::{AuthPacket, ErrorCode, OpCode};
use security::Proof;
use security::sasl::gssapi::GssapiServer;
use security::sasl::{DigestMd5Server, DigestSecret, RANDOM_BYTES, SaslError, Step};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

/// The scheme of SASL-authenticated clients.
pub(crate) const SASL: &str = "sasl";

/// The authentication state of one connection.
#[derive(Debug, Default)]
pub(crate) struct Authentication {
    /// Whether the client may send requests other than authentication.
    is_open: bool,
    /// The SASL exchange in progress.
    login: Option<Box<Login>>,
}

/// The server side of a SASL exchange.
#[derive(Debug)]
enum Login {
    Digest(DigestMd5Server),
    Gssapi(GssapiServer),
}

impl Login {
    /// Starts an exchange from its first message; `None` if SASL is not configured. Clients do not specify a mechanism, but only
    /// Kerberos sends a non-empty first message.
    fn begin(message: &[u8], frontend: &Frontend) -> Option<Login> {
        match (&frontend.config.kerberos, &frontend.config.logins) {
            (Some(kerberos), passwords) if !message.is_empty() || passwords.is_none() => {
                Some(Login::Gssapi(GssapiServer::new(kerberos)))
            }
            (_, passwords) => passwords.as_ref().map(|_| {
                let mut random = [0; RANDOM_BYTES];
                frontend.world.random.fill(&mut random);
                Login::Digest(DigestMd5Server::new(&random))
            }),
        }
    }

    fn step(&mut self, message: &[u8], frontend: &Frontend) -> Result<Step, SaslError> {
        match self {
            Login::Digest(server) => {
                let passwords = frontend.config.logins.as_ref().ok_or(SaslError::Over)?;
                server.step_with(message, passwords, &|name| stored_secret(frontend, name))
            }
            Login::Gssapi(server) => server.step(message),
        }
    }
}

/// The secret of a user that is stored in the tree, if such users may authenticate.
pub(crate) fn stored_secret(frontend: &Frontend, name: &str) -> Option<DigestSecret> {
    let find = frontend.config.stored_users?;
    frontend.ensemble.read(|view| find(view.tree(), name))
}

impl Authentication {
    /// The state of a client that has authenticated with these schemes. Every client has at least `ip`.
    pub(crate) fn new(frontend: &Frontend, schemes: &[&str]) -> Authentication {
        let mut gate = Authentication { is_open: frontend.config.required_schemes.is_empty(), login: None };
        schemes.iter().for_each(|scheme| gate.note(frontend, scheme));
        gate
    }

    /// The state of a client that was admitted earlier.
    pub(crate) fn open() -> Authentication {
        Authentication { is_open: true, login: None }
    }

    /// Whether the client has authenticated as required and no SASL exchange is in progress.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_open && self.login.is_none()
    }

    fn note(&mut self, frontend: &Frontend, scheme: &str) {
        self.is_open |= frontend.config.required_schemes.iter().any(|required| required == scheme);
    }

    /// The rejection for a request that is not allowed before authentication, if any.
    pub(crate) fn refusal(&self, op: Option<OpCode>) -> Option<Read> {
        let may_pass = self.is_open || matches!(op, Some(OpCode::Auth | OpCode::Sasl));
        (!may_pass).then(|| Refused::and_close(ErrorCode::SessionClosedRequireSaslAuth, 0))
    }

    /// Handles an auth packet.
    pub(crate) fn prove(&mut self, packet: &AuthPacket, remote: SocketAddr, frontend: &Frontend) -> Read {
        if let Some(names) =
            frontend.config.ensemble_names.as_ref().filter(|_| packet.scheme.as_str() == "ensemble")
        {
            return Authentication::check_ensemble(
                names,
                packet.auth.as_deref().unwrap_or_default(),
                remote,
                frontend,
            );
        }
        match auth::prove(packet, remote.ip(), &frontend.config) {
            Some(identities) => {
                self.note(frontend, &packet.scheme);
                Read::Auth { identities, body: Body::None }
            }
            None => Refused::and_close(ErrorCode::AuthFailed, 0),
        }
    }

    /// A client that expects another ensemble is disconnected without an error, so that it tries its next server.
    fn check_ensemble(names: &[String], expected: &[u8], remote: SocketAddr, frontend: &Frontend) -> Read {
        if names.is_empty() || expected.is_empty() {
            frontend.stats.ensemble_auth_skipped.fetch_add(1, Relaxed);
        } else if names.iter().any(|name| name.as_bytes() == expected) {
            frontend.stats.ensemble_auth_succeeded.fetch_add(1, Relaxed);
        } else {
            frontend.stats.ensemble_auth_failed.fetch_add(1, Relaxed);
            tracing::info!(%remote, "disconnecting a client that expects an ensemble name that is not in ensembleAuthName");
            return Read::Disconnect;
        }
        Read::Auth { identities: Vec::new(), body: Body::None }
    }

    /// Handles the next message of a SASL exchange.
    pub(crate) fn log_in(&mut self, message: Option<&[u8]>, remote: SocketAddr, frontend: &Frontend) -> Read {
        let message = message.unwrap_or_default();
        let Some(mut login) = self.login.take().or_else(|| Login::begin(message, frontend).map(Box::new))
        else {
            tracing::info!(%remote, "a client attempted SASL authentication, but it is not enabled (authProvider.N, java.security.auth.login.config)");
            // As in ZooKeeper, the session continues unauthenticated.
            return Read::Auth { identities: Vec::new(), body: Body::Token(None) };
        };
        match login.step(message, frontend) {
            Ok(Step::Continue(challenge)) => {
                self.login = Some(login);
                Read::Auth { identities: Vec::new(), body: Body::Token(Some(challenge.into())) }
            }
            Ok(Step::Done(done)) => {
                self.on_authenticated(&done.proof, done.response.into(), remote, frontend)
            }
            Err(error) => {
                tracing::info!(%remote, %error, "SASL authentication failed");
                self.failed(frontend)
            }
        }
    }

    fn on_authenticated(
        &mut self,
        proof: &Proof,
        response: Bytes,
        remote: SocketAddr,
        frontend: &Frontend,
    ) -> Read {
        match frontend.config.subjects.subject(proof) {
            Ok(subject) => {
                self.note(frontend, SASL);
                tracing::debug!(%remote, principal = %subject.principal(), "a client authenticated with SASL");
                let identities = ensemble::proven_identities(&subject).collect();
                // The Java client recognizes the end of a Kerberos exchange by the null token.
                Read::Auth { identities, body: Body::Token(Some(response).filter(|it| !it.is_empty())) }
            }
            Err(error) => {
                tracing::warn!(%remote, %error, "client authentication failed");
                self.failed(frontend)
            }
        }
    }

    /// The response to a failed SASL exchange. It closes the connection, unless the configuration allows such clients
    /// (`processSasl`).
    fn failed(&self, frontend: &Frontend) -> Read {
        let needs_sasl = frontend.config.required_schemes.iter().any(|scheme| scheme == SASL);
        if frontend.config.keeps_failed_logins && !needs_sasl {
            return Read::Auth { identities: Vec::new(), body: Body::Token(None) };
        }
        let err = if needs_sasl { ErrorCode::SessionClosedRequireSaslAuth } else { ErrorCode::AuthFailed };
        Read::Refused(Refused { err, zxid: Some(0), body: Body::Token(None), then_close: true })
    }
}
