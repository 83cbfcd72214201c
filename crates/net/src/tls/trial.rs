//! A TLS handshake in memory, which shows whether two configurations accept each other before either is used.
use super::options::TlsOptions;
use super::verify::describe;
use super::{config, name};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};
use std::io;
use std::sync::Arc;

/// TLS 1.3 with a HelloRetryRequest takes three round trips.
const ROUND_TRIPS_MAX: usize = 4;

/// Connects a client to a server and returns the subject of the certificate that the server saw, if it requested one. Without a
/// `host`, the server's name is not verified. Reads the stores from disk.
pub fn trial_handshake(
    client: &TlsOptions,
    server: &TlsOptions,
    host: Option<&str>,
) -> io::Result<Option<String>> {
    let client = TlsOptions { checks_names: client.checks_names && host.is_some(), ..client.clone() };
    let host =
        ServerName::try_from(host.unwrap_or(crate::LOCAL_HOST).to_owned()).map_err(io::Error::other)?;
    let client = Arc::new(config::client(&client).map_err(io::Error::other)?);
    let server = Arc::new(config::server(server).map_err(io::Error::other)?);
    let mut client = Connection::from(ClientConnection::new(client, host).map_err(io::Error::other)?);
    let mut server = Connection::from(ServerConnection::new(server).map_err(io::Error::other)?);
    for _ in 0..ROUND_TRIPS_MAX {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
        if !client.is_handshaking() && !server.is_handshaking() {
            return Ok(server.peer_certificates().and_then(|chain| name::subject(chain.first()?)));
        }
    }
    Err(io::Error::other("the handshake did not complete"))
}

fn transfer(from: &mut Connection, to: &mut Connection) -> io::Result<()> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() && to.read_tls(&mut rest)? > 0 {
        to.process_new_packets().map_err(|error| io::Error::other(describe(&error)))?;
    }
    Ok(())
}
