//! The start of a connection: TLS, cancellation requests and the login.
//!
//! Invariant: a password is requested only over TLS or loopback.
use super::Server;
use super::connection::Connection;
use super::messages::{Failure, put};
use super::session::{Client, Session};
use super::settings::{self, Settings};
use super::upstream::Login;
use base::{Random as _, SystemRandom};
use net::Stream;
use pgwire::messages::response::{GssEncResponse, SslResponse};
use pgwire::messages::startup::{
    Authentication, BackendKeyData, NegotiateProtocolVersion, SecretKey, Startup,
};
use pgwire::messages::{
    PgWireFrontendMessage as Frontend, ProtocolVersion, SslNegotiationMetaMessage as Negotiation,
};
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a client may take until it is logged in.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a failed login is reported.
const REFUSAL_DELAY: Duration = Duration::from_millis(250);

/// A session's entry in [`Server::sessions`], which is removed when this is dropped.
pub(super) struct Registration {
    pub(super) server: Rc<Server>,
    pub(super) cancellation: Rc<Notify>,
    id: i32,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.server.sessions.borrow_mut().remove(&self.id);
    }
}

/// Returns the session of a client that has logged in.
pub(super) async fn run(socket: TcpStream, server: Rc<Server>) -> Option<Session> {
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    let is_loopback = [socket.peer_addr().ok()?, socket.local_addr().ok()?]
        .iter()
        .all(|it| it.ip().to_canonical().is_loopback());
    socket.set_nodelay(true).ok()?;
    let mut connection =
        timeout_at(deadline, negotiate(Connection::new(socket.into()), &server)).await.ok()??;
    let admitted = timeout_at(deadline, admit(&mut connection, is_loopback, server)).await;
    match admitted.unwrap_or_else(|_| Err(Failure::fatal("57014", "the login has timed out"))) {
        Ok((registration, client)) => Some(Session::new(connection, registration, client)),
        Err(failure) => {
            connection.close(failure).await;
            None
        }
    }
}

/// Responds to the requests for encryption.
async fn negotiate(mut connection: Connection, server: &Server) -> Option<Connection> {
    connection.context.protocol_version = ProtocolVersion::PROTOCOL3_0;
    loop {
        match (connection.receive().await.ok()?, &server.tls) {
            (Frontend::SslNegotiation(Negotiation::PostgresSsl(_)), Some(tls)) => {
                put(&mut connection.outbox, &SslResponse::Accept);
                connection.flush().await.ok()?;
                // Bytes from before the handshake must not be taken for encrypted ones.
                let (Stream::Plain(socket), true) = (connection.stream, connection.inbox.is_empty()) else {
                    return None;
                };
                connection.stream = tls.accept(socket).await.ok()?.into();
                break;
            }
            (Frontend::SslNegotiation(Negotiation::PostgresSsl(_)), None) => {
                put(&mut connection.outbox, &SslResponse::Refuse)
            }
            (Frontend::SslNegotiation(Negotiation::PostgresGss(_)), _) => {
                put(&mut connection.outbox, &GssEncResponse::Refuse)
            }
            _ => break,
        }
    }
    connection.context.awaiting_frontend_ssl = false;
    Some(connection)
}

/// The settings of a startup message. Drivers send their own time zone and encoding, and then take ours from the response.
fn initial_settings(startup: &Startup) -> Result<Settings, Failure> {
    let mut settings = Settings::default();
    for (name, value) in &startup.parameters {
        let _reported_instead = settings.set(&name.to_lowercase(), Some(value));
    }
    let options = startup.parameters.get("options").into_iter().flat_map(|it| it.split_whitespace());
    for (name, value) in
        options.filter_map(|it| it.trim_start_matches("-c").trim_start_matches("--").split_once('='))
    {
        settings.set(&name.to_lowercase(), Some(value))?;
    }
    Ok(settings)
}

async fn log_in(connection: &mut Connection, user: &str, server: &Server) -> Result<Login, Failure> {
    put(&mut connection.outbox, &Authentication::CleartextPassword);
    connection.context.authentication_in_progress = true;
    let password = match connection.receive().await? {
        Frontend::PasswordMessageFamily(message) => message.into_password().ok(),
        _ => None,
    };
    connection.context.authentication_in_progress = false;
    let password = password.ok_or_else(|| Failure::fatal("08P01", "expected a password"))?.password;
    let turn = server.logins.acquire().await;
    let login = server.upstream.log_in(user, password).await;
    drop(turn);
    if login.is_err() {
        sleep(REFUSAL_DELAY).await;
    }
    login
}

async fn admit(
    connection: &mut Connection,
    is_loopback: bool,
    server: Rc<Server>,
) -> Result<(Registration, Client), Failure> {
    let startup = match connection.receive().await? {
        Frontend::Startup(startup) => startup,
        Frontend::CancelRequest(request) => {
            let sessions = server.sessions.borrow();
            let session = sessions.get(&request.pid).filter(|it| request.secret_key.as_i32() == Some(it.0));
            session.into_iter().for_each(|it| it.1.notify_waiters());
            return Err(Failure::disconnected());
        }
        _ => return Err(Failure::fatal("08P01", "expected a startup message")),
    };
    connection.context.awaiting_frontend_startup = false;
    let extensions: Vec<String> =
        startup.parameters.keys().filter(|it| it.starts_with("_pq_.")).cloned().collect();
    if startup.protocol_number_minor > 0 || !extensions.is_empty() {
        put(
            &mut connection.outbox,
            &NegotiateProtocolVersion::new(ProtocolVersion::PROTOCOL3_0.into(), extensions),
        );
    }
    let user = startup
        .parameters
        .get("user")
        .cloned()
        .ok_or_else(|| Failure::fatal("28000", "no user name was sent"))?;
    let (is_encrypted, needs_password) =
        (connection.stream.tls().is_some(), server.upstream.needs_password());
    if !is_encrypted && (server.demands_certificates || (needs_password && !is_loopback)) {
        let advice = if server.tls.is_some() {
            "connect with sslmode=verify-full"
        } else {
            "the listener needs a key store"
        };
        return Err(Failure::fatal("28000", &format!("this connection requires TLS; {advice}")));
    }
    let login = if needs_password { Some(log_in(connection, &user, &server).await?) } else { None };
    let database = startup.parameters.get("database").filter(|it| !it.is_empty()).unwrap_or(&user).clone();
    let client = Client { user, database, login, settings: initial_settings(&startup)? };
    let (mut sessions, cancellation) = (server.sessions.borrow_mut(), Rc::new(Notify::new()));
    if sessions.len() >= server.connections_max {
        return Err(Failure::fatal(
            "53300",
            &format!("too many connections; the limit is {} (--max-connections)", server.connections_max),
        ));
    }
    let random = || (SystemRandom.u64() >> 33) as i32;
    let (id, secret) = (
        std::iter::repeat_with(random).find(|it| !sessions.contains_key(it)).unwrap_or_default(),
        SystemRandom.u64() as i32,
    );
    sessions.insert(id, (secret, cancellation.clone()));
    put(&mut connection.outbox, &Authentication::Ok);
    settings::put_reported(&mut connection.outbox);
    put(&mut connection.outbox, &BackendKeyData::new(id, SecretKey::I32(secret)));
    Ok((Registration { server: server.clone(), cancellation, id }, client))
}
