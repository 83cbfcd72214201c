//! TLS 1.3 between the load generator and a cluster: one certificate for all nodes, and the client side of a non-blocking
//! connection.
//!
//! Invariant: every server uses the same cipher suite, the one that Java clients prefer.
use anyhow::{Context as _, Result};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How much of the socket is read at once.
const READ_BYTES: usize = 256 << 10;

/// The certificate of a cluster's nodes, and a client configuration that trusts it.
#[derive(Debug)]
pub(crate) struct Certificate {
    /// The key and the certificate, as PEM.
    pub(crate) file: PathBuf,
    client: Arc<ClientConfig>,
}

impl Certificate {
    /// Creates a certificate for this host.
    pub(crate) fn make(directory: &Path) -> Result<Certificate> {
        let made = rcgen::generate_simple_self_signed([Ipv4Addr::LOCALHOST.to_string()])?;
        let file = directory.join("node.pem");
        std::fs::write(&file, made.signing_key.serialize_pem() + &made.cert.pem())
            .with_context(|| format!("writing {}", file.display()))?;
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone())?;
        let provider = CryptoProvider {
            cipher_suites: vec![cipher_suite::TLS13_AES_256_GCM_SHA384],
            ..default_provider()
        };
        let client = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Certificate { file, client: Arc::new(client) })
    }

    /// Performs the handshake while the socket is still blocking.
    pub(crate) fn handshake(&self, socket: &mut TcpStream) -> Result<Session> {
        let mut connection = ClientConnection::new(self.client.clone(), Ipv4Addr::LOCALHOST.into())?;
        while connection.is_handshaking() || connection.wants_write() {
            connection.complete_io(socket).context("the TLS handshake")?;
        }
        Ok(Session { connection, sealed: vec![0; READ_BYTES] })
    }
}

/// The client's side of a connection.
pub(crate) struct Session {
    connection: ClientConnection,
    sealed: Vec<u8>,
}

impl Session {
    /// Accepts a prefix of `bytes` once all earlier data is sent, and returns its length.
    pub(crate) fn write(&mut self, socket: &mut TcpStream, bytes: &[u8]) -> io::Result<usize> {
        if !self.send(socket)? {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.connection.writer().write(bytes)
    }

    /// Sends as much as the socket accepts. Returns whether everything was sent.
    pub(crate) fn send(&mut self, socket: &mut TcpStream) -> io::Result<bool> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                written => written?,
            };
        }
        Ok(true)
    }

    /// Reads from the socket once, and decrypts into `inbox` at `end`, which it advances. Returns the number of bytes read from
    /// the socket.
    pub(crate) fn read(
        &mut self,
        socket: &mut TcpStream,
        inbox: &mut Vec<u8>,
        end: &mut usize,
    ) -> io::Result<usize> {
        let count = socket.read(&mut self.sealed)?;
        let mut sealed = &self.sealed[..count];
        while !sealed.is_empty() {
            self.connection.read_tls(&mut sealed)?;
            let opened = self.connection.process_new_packets().map_err(io::Error::other)?;
            if opened.peer_has_closed() {
                return Ok(0);
            }
            let new_end = *end + opened.plaintext_bytes_to_read();
            inbox.resize(inbox.len().max(new_end), 0);
            self.connection.reader().read_exact(&mut inbox[*end..new_end])?;
            *end = new_end;
        }
        Ok(count)
    }
}
