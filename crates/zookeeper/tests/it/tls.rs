//! TLS in the front end: the TLS-only port, the unified port, and identities from client certificates.
use bytes::{Buf as _, Bytes, BytesMut};
use jute::{ConnectResponse, ReplyHeader, Request, RequestHeader, Response, Wire, put_frame};
use net::{ClientAuth, Store, StoreSource, Stream, TlsClient, TlsOptions};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::io;
use std::net::SocketAddr;
use testkit::within;
use testkit::zookeeper::*;
use tokio::net::TcpStream;
use zookeeper::{SecurePort, ZooKeeperConfig};

const WHO_AM_I: i32 = 107;

/// The TLS options of a server, and of a client with a certificate for `ann`.
fn options() -> (TlsOptions, TlsOptions, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut params = CertificateParams::new(Vec::new()).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key"));
    let authority = authority.expect("a certificate");
    let store = |name: &str, content: String| {
        let path = dir.path().join(name);
        std::fs::write(&path, content).expect("a file");
        let (setting, source) = (name.to_owned(), StoreSource::File(path));
        Some(Store { setting, source, password: None, key_password: None })
    };
    let signed = |params: &CertificateParams| {
        let key = KeyPair::generate().expect("a key");
        key.serialize_pem() + &params.signed_by(&key, &authority).expect("a certificate").pem()
    };
    let trust_store = store("ca.pem", authority.pem());
    let named = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
    let mut ann = CertificateParams::new(Vec::new()).expect("no names");
    ann.distinguished_name = rcgen::DistinguishedName::new();
    ann.distinguished_name.push(DnType::CommonName, "ann");
    let of = |key_store| TlsOptions { key_store, trust_store: trust_store.clone(), ..TlsOptions::default() };
    let server = TlsOptions { client_auth: ClientAuth::Required, ..of(store("server.pem", signed(&named))) };
    (server, of(store("ann.pem", signed(&ann))), dir)
}

/// A client that uses TLS if it has TLS options.
struct Caller(Stream);

impl Caller {
    async fn connect(address: SocketAddr, tls: Option<&TlsOptions>) -> io::Result<Caller> {
        let socket = TcpStream::connect(address).await?;
        Ok(Caller(match tls {
            Some(tls) => TlsClient::open(tls).expect("a client").connect(socket, "localhost").await?.into(),
            None => socket.into(),
        }))
    }

    async fn send(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.0.try_write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.0.writable().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads at least this many bytes, or until the connection closes.
    async fn receive(&self, least: usize) -> io::Result<BytesMut> {
        let mut bytes = BytesMut::with_capacity(4096);
        while bytes.len() < least {
            self.0.readable().await?;
            match self.0.try_read_buf(&mut bytes) {
                Ok(0) => break,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
        Ok(bytes)
    }

    /// Sends a frame and returns the response; `None` if the connection closes.
    async fn send_raw(&self, frame: impl FnOnce(&mut BytesMut)) -> Option<Bytes> {
        let mut out = BytesMut::new();
        put_frame(&mut out, frame);
        within(self.send(&out)).await.ok()?;
        let mut response = within(self.receive(5)).await.ok()?;
        if response.len() < 4 {
            return None;
        }
        let length = response.get_i32() as usize;
        if response.len() < length {
            let rest = within(self.receive(length - response.len())).await.ok()?;
            response.unsplit(rest);
        }
        Some(response.freeze())
    }

    /// Opens a session and returns the client's identities as the server reports them.
    async fn introduce(&self) -> Option<Vec<String>> {
        let mut session = self.send_raw(|out| connect_request().encode(out)).await?;
        assert_ne!(ConnectResponse::decode(&mut session).expect("a session").session_id, 0);
        let mut response = self
            .send_raw(|out| {
                RequestHeader { xid: 1, op: WHO_AM_I }.encode(out);
                Request::WhoAmI.encode(out);
            })
            .await?;
        assert_eq!(ReplyHeader::decode(&mut response).expect("a header").err, 0);
        let Ok(Response::WhoAmI(response)) = Response::decode(WHO_AM_I, &mut response) else {
            panic!("no response")
        };
        Some(response.client_info.iter().map(|info| format!("{}:{}", info.auth_scheme, info.user)).collect())
    }
}

fn with_secure_port(config: &mut ZooKeeperConfig, tls: &TlsOptions) {
    config.secure_port = Some(SecurePort { address: Some("127.0.0.1".to_owned()), port: 0 });
    config.tls = Some(tls.clone());
}

#[tokio::test]
async fn acls_match_the_certificate_identity() {
    let (server, ann, _dir) = options();
    let node = node_with(|config, _| {
        with_secure_port(config, &server);
        config.required_schemes = vec!["x509".to_owned()];
        config.subjects.x509_super_user = Some("CN=ann".to_owned());
    })
    .await;
    let secure = node.frontend.secure_addr().expect("a port with TLS");
    let caller = within(Caller::connect(secure, Some(&ann))).await.expect("a connection");
    let who = caller.introduce().await.expect("a session");
    assert_eq!(who, ["ip:127.0.0.1", "super:", "x509:CN=ann", "sasl:CN=ann"]);

    let caller = within(Caller::connect(secure, Some(&ann))).await.expect("a connection");
    within(caller.send(b"conf")).await.expect("it is sent");
    let conf = within(caller.receive(usize::MAX)).await.expect("a response");
    let line = format!("clientPort={}\nsecureClientPort={}\n", node.address.port(), secure.port());
    assert!(String::from_utf8_lossy(&conf).starts_with(&line), "{conf:?}");

    // The plaintext port gives no certificate identity, and the TLS port serves no plaintext client.
    let plain = within(Caller::connect(node.address, None)).await.expect("a connection");
    assert_eq!(
        plain.send_raw(|out| connect_request().encode(out)).await.map(|response| response.is_empty()),
        Some(false)
    );
    let stranger = within(Caller::connect(secure, None)).await.expect("a connection");
    let response = stranger.send_raw(|out| connect_request().encode(out)).await;
    assert!(response.is_none_or(|response| ConnectResponse::decode(&mut response.clone()).is_err()));
    let anonymous = TlsOptions { key_store: None, ..ann };
    let refused = match within(Caller::connect(secure, Some(&anonymous))).await {
        Ok(caller) => caller.introduce().await.is_none(),
        Err(_) => true,
    };
    assert!(refused, "it has shown no certificate");
    node.stop().await;
}

#[tokio::test]
async fn a_unified_port_accepts_clients_with_and_without_tls() {
    let (server, ann, _dir) = options();
    let node = node_with(|config, _| {
        config.tls = Some(server);
        config.unifies_ports = true;
    })
    .await;
    for (tls, who) in
        [(None, &["ip:127.0.0.1"][..]), (Some(&ann), &["ip:127.0.0.1", "x509:CN=ann", "sasl:CN=ann"])]
    {
        let caller = within(Caller::connect(node.address, tls)).await.expect("a connection");
        assert_eq!(caller.introduce().await.expect("a session"), who);
        let caller = within(Caller::connect(node.address, tls)).await.expect("a connection");
        within(caller.send(b"ruok")).await.expect("it is sent");
        assert_eq!(&within(caller.receive(4)).await.expect("a response")[..], b"imok");
    }
    node.stop().await;
}
