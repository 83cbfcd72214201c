//! SASL GSSAPI (RFC 4752): the client presents a Kerberos ticket, and no security layer is negotiated. Use TLS to protect the
//! traffic.
//!
//! Tickets are verified by the system's Kerberos library, which only some builds include. It is injected as a [`Service`].
//!
//! Invariant: a client's identity is that of its ticket, regardless of the authorization ID that it requests.

use std::fmt;
use std::sync::Arc;

use super::{Login, SaslError, Step};
use crate::jaas::LoginModule;
use crate::kerberos::Naming;
use crate::subject::Proof;

/// The mechanism's name.
pub const NAME: &str = "GSSAPI";
/// The error for enabling Kerberos in a build without the library.
pub const NOT_BUILT: &str =
    "this build does not support Kerberos; build with `cargo build --release -p zoolog --features gssapi`";
/// The longest message. Tickets of Active Directory have up to 64 KiB.
const MESSAGE_BYTES_MAX: usize = 128 << 10;
/// The bit for "no security layer", and the size of its buffers.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Loads the key that a `Krb5LoginModule` specifies, or returns the reason for the failure.
pub type OpenService = fn(&LoginModule) -> Result<Arc<dyn Service>, String>;

/// The Kerberos service that clients present tickets for.
pub trait Service: fmt::Debug + Send + Sync {
    /// The realm of principals that name none.
    fn default_realm(&self) -> &str;
    /// Creates the security context for a client.
    fn context(&self) -> Box<dyn Context>;
}

/// The library's security context for one client. Errors are the library's messages.
pub trait Context: fmt::Debug + Send + Sync {
    /// Processes a token. Returns the response, which may be empty, and the client's principal once it is authenticated.
    fn accept(&mut self, token: &[u8]) -> Result<(Vec<u8>, Option<String>), String>;
    /// Signs a message for the client.
    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String>;
    /// Verifies and unwraps a message from the client.
    fn open(&mut self, message: &[u8]) -> Result<Vec<u8>, String>;
}

/// The Kerberos configuration of a front end.
#[derive(Clone, Debug)]
pub struct Kerberos {
    /// Verifies tickets.
    pub service: Arc<dyn Service>,
    /// Maps principals to names.
    pub naming: Arc<Naming>,
}

/// One authentication exchange with a client.
#[derive(Debug)]
pub struct GssapiServer {
    at: Kerberos,
    context: Box<dyn Context>,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Tokens are exchanged until the principal is authenticated.
    Accepting,
    /// Waiting for the client to acknowledge the last token.
    Accepted(String),
    /// Waiting for the client to choose a security layer.
    Offered(String),
    Over,
}

impl GssapiServer {
    /// Starts an exchange.
    pub fn new(at: &Kerberos) -> GssapiServer {
        GssapiServer { at: at.clone(), context: at.service.context(), state: State::Accepting }
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// [`SaslError::Kerberos`], [`SaslError::Malformed`], [`SaslError::Over`]. The exchange is over then.
    pub fn step(&mut self, message: &[u8]) -> Result<Step, SaslError> {
        let state = std::mem::replace(&mut self.state, State::Over);
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(malformed("it is too long"));
        }
        match state {
            State::Accepting => match self.context.accept(message).map_err(SaslError::Kerberos)? {
                (server_message, Some(principal)) if server_message.is_empty() => self.offer(principal),
                (server_message, principal) => {
                    self.state = principal.map_or(State::Accepting, State::Accepted);
                    Ok(Step::Continue(server_message))
                }
            },
            State::Accepted(principal) if message.is_empty() => self.offer(principal),
            State::Accepted(_) => Err(malformed("it should be empty")),
            State::Offered(principal) => self.finish(message, principal),
            State::Over => Err(SaslError::Over),
        }
    }

    fn offer(&mut self, principal: String) -> Result<Step, SaslError> {
        let offer = self.context.wrap(&NO_LAYER).map_err(SaslError::Kerberos)?;
        self.state = State::Offered(principal);
        Ok(Step::Continue(offer))
    }

    fn finish(&mut self, message: &[u8], principal: String) -> Result<Step, SaslError> {
        let choice = self.context.open(message).map_err(SaslError::Kerberos)?;
        if choice.len() < NO_LAYER.len() || choice[0] != NO_LAYER[0] {
            return Err(malformed("it chooses a security layer that was not offered"));
        }
        let name = self.at.naming.name(&principal, self.at.service.default_realm());
        let name = name
            .ok_or_else(|| SaslError::Kerberos(format!("no principal mapping rule matches {principal}")))?;
        Ok(Step::Done(Login {
            response: Vec::new(),
            proof: Proof::Kerberos { name, principal },
            expires_ms: None,
        }))
    }
}

fn malformed(reason: &'static str) -> SaslError {
    SaslError::Malformed { mechanism: NAME, reason }
}
