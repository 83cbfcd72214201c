//! Real-world keys and certificates: every store format, and unusual or invalid certificates. OpenSSL and keytool create those
//! that `rcgen` can't.
use net::{
    ClientAuth, Password, Store, StoreSource, Stream, TlsClient, TlsError, TlsOptions, TlsServer, TlsStream,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    date_time_ymd,
};
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};

/// Long enough for the slowest host; only failing tests reach it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A directory with `ca.pem`, `ca.key`, and the certificates that this CA has signed.
pub(crate) struct Directory {
    dir: TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

fn authority(name: &str) -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a certificate")
}

/// The certificate parameters of a server with these names.
pub(crate) fn named(names: &[&str]) -> CertificateParams {
    CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
        .expect("names of hosts")
}

impl Directory {
    pub(crate) fn new() -> Directory {
        let dir =
            Directory { dir: tempfile::tempdir().expect("a directory"), authority: authority("authority") };
        dir.write("ca.pem", &dir.authority.pem());
        dir.write("ca.key", &dir.authority.key().serialize_pem());
        dir
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        std::fs::write(self.path().join(name), content).expect("the disk works");
    }

    pub(crate) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path().join(name)).expect("it is there")
    }

    /// Writes a key and its certificate, signed by this directory's CA, into one PEM file.
    pub(crate) fn sign(&self, name: &str, params: &CertificateParams) {
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        self.write(name, &(key.serialize_pem() + &certificate.pem()));
    }

    /// Runs commands in the directory.
    pub(crate) fn run(&self, script: &str) {
        let ran = Command::new("bash").args(["-ec", script]).current_dir(self.path()).output();
        let ran = ran.expect("there is a bash");
        assert!(
            ran.status.success(),
            "{script}\n{}",
            String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat())
        );
    }

    pub(crate) fn store(&self, name: &str, password: Option<&str>, key_password: Option<&str>) -> Store {
        let text = |password: &str| Password::Text(password.into());
        Store {
            setting: "ssl.a.location".to_owned(),
            source: StoreSource::File(self.path().join(name)),
            password: password.map(text),
            key_password: key_password.map(text),
        }
    }

    /// A server with the key in this file, and a client that trusts the directory's CA.
    pub(crate) fn ends(&self, key: &str) -> (TlsOptions, TlsOptions) {
        let trust_store = Some(self.store("ca.pem", None, None));
        let client =
            TlsOptions { trust_store: trust_store.clone(), checks_names: true, ..TlsOptions::default() };
        let server =
            TlsOptions { key_store: Some(self.store(key, None, None)), trust_store, ..TlsOptions::default() };
        (server, client)
    }
}

/// Connects to a server under the name `host` and returns both ends. On success, each has sent and read a byte.
async fn greet(server: &TlsServer, client: &TlsClient, host: &str) -> io::Result<(TlsStream, TlsStream)> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let serve = async { server.accept(listener.accept().await.expect("a connection").0).await };
    let connect =
        async { client.connect(TcpStream::connect(address).await.expect("it is open"), host).await };
    let (served, connected) = tokio::time::timeout(TIMEOUT, async { tokio::join!(serve, connect) }).await?;
    // A client whose certificate is rejected only finds out at its first read.
    let (connected, served) = (connected?, served?);
    Ok((served, connected))
}

pub(crate) async fn try_handshake(
    (server, client): &(TlsOptions, TlsOptions),
    host: &str,
) -> io::Result<(TlsStream, TlsStream)> {
    let (server, client) =
        (TlsServer::open(server).expect("a server"), TlsClient::open(client).expect("a client"));
    greet(&server, &client, host).await
}

async fn refusal(ends: &(TlsOptions, TlsOptions), host: &str) -> String {
    try_handshake(ends, host).await.map(drop).expect_err("it proves nothing").to_string()
}

#[tokio::test]
#[ignore = "needs openssl and keytool"]
async fn all_store_formats_yield_the_same_key() {
    let dir = Directory::new();
    dir.sign("server.pem", &named(&["localhost"]));
    dir.run(
        "p='-passout pass:store-1'
         openssl pkcs8 -topk8 -in server.pem -out key.pem -passout pass:key-1
         openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in server.pem -out old.pem -passout pass:key-1
         openssl pkcs8 -topk8 -v2 des3 -in server.pem -out des3.pem -passout pass:key-1
         openssl x509 -in server.pem | tee -a key.pem des3.pem >> old.pem
         openssl ec -in server.pem -out sec1.pem
         openssl x509 -in server.pem >> sec1.pem
         openssl pkcs12 -export -in server.pem -certfile ca.pem -out new.p12 $p
         openssl pkcs12 -export -legacy -in server.pem -out old.p12 $p
         openssl pkcs12 -export -keypbe NONE -certpbe NONE -nomac -in server.pem -out open.p12 -passout pass:
         keytool -importkeystore -srckeystore new.p12 -srcstorepass store-1 -srcalias 1 \\
           -destkeystore java.p12 -deststoretype PKCS12 -deststorepass store-1
         keytool -importkeystore -srckeystore new.p12 -srcstorepass store-1 -srcalias 1 \\
           -destkeystore java.jks -deststoretype JKS -deststorepass store-1 -destkeypass key-12
         echo store-1 > password
         openssl req -x509 -newkey rsa:2048 -nodes -keyout rsa.key -out rsa.crt -days 2 -subj /CN=rsa \\
           -addext subjectAltName=DNS:localhost -CA ca.pem -CAkey ca.key
         openssl rsa -in rsa.key -traditional -out rsa.pem; cat rsa.crt >> rsa.pem",
    );
    let (server, client) = dir.ends("server.pem");
    let client = TlsClient::open(&client).expect("a client");
    let inline = dir.read("server.pem").replace('\n', " ");
    let inline = Store {
        setting: "ssl.keystore.key".to_owned(),
        source: StoreSource::Pem(inline.as_str().into()),
        password: None,
        key_password: None,
    };
    let by_file = Store {
        password: Some(Password::File(dir.path().join("password"))),
        ..dir.store("new.p12", None, None)
    };
    let stores = [
        dir.store("server.pem", None, None),
        dir.store("key.pem", None, Some("key-1")),
        dir.store("key.pem", Some("key-1"), None),
        dir.store("old.pem", None, Some("key-1")),
        dir.store("des3.pem", None, Some("key-1")),
        dir.store("sec1.pem", None, None),
        dir.store("rsa.pem", None, None),
        dir.store("new.p12", Some("store-1"), None),
        dir.store("old.p12", Some("store-1"), None),
        dir.store("open.p12", None, None),
        dir.store("java.p12", Some("store-1"), None),
        dir.store("java.jks", Some("store-1"), Some("key-12")),
        by_file,
        inline,
    ];
    for store in stores {
        let server = TlsOptions { key_store: Some(store.clone()), ..server.clone() };
        let server = TlsServer::open(&server).unwrap_or_else(|error| panic!("{store:?}: {error}"));
        greet(&server, &client, "localhost").await.unwrap_or_else(|error| panic!("{store:?}: {error}"));
    }
}

#[tokio::test]
#[ignore = "needs openssl and keytool"]
async fn all_trust_store_formats_yield_the_same_ca() {
    let dir = Directory::new();
    dir.sign("server.pem", &named(&["localhost"]));
    dir.run(
        "openssl pkcs12 -export -nokeys -in ca.pem -out ca.p12 -passout pass:store-1
         for type in JKS PKCS12; do
           keytool -importcert -noprompt -alias ca -file ca.pem -keystore java.$type -storetype $type -storepass store-1
         done
         openssl pkcs12 -export -in server.pem -certfile ca.pem -out server.p12 -passout pass:store-1
         keytool -importkeystore -srckeystore server.p12 -srcstorepass store-1 \\
           -destkeystore server.jks -deststoretype JKS -deststorepass store-1",
    );
    let (server, client) = dir.ends("server.pem");
    let server = TlsServer::open(&server).expect("a server");
    let with = |store: Store| {
        TlsClient::open(&TlsOptions { trust_store: Some(store), ..client.clone() }).expect("a client")
    };
    for (name, password) in [
        ("ca.p12", Some("store-1")),
        ("java.JKS", Some("store-1")),
        ("java.JKS", None),
        ("java.PKCS12", Some("store-1")),
    ] {
        let client = with(dir.store(name, password, None));
        greet(&server, &client, "localhost").await.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    // A key store used as a trust store trusts that key's certificate, but no other certificate from the same CA.
    dir.sign("other.pem", &named(&["localhost"]));
    let other = TlsServer::open(&dir.ends("other.pem").0).expect("a server");
    for name in ["server.p12", "server.jks"] {
        let client = with(dir.store(name, Some("store-1"), None));
        greet(&server, &client, "localhost").await.unwrap_or_else(|error| panic!("{name}: {error}"));
        greet(&other, &client, "localhost").await.map(drop).expect_err(name);
    }
}

#[tokio::test]
#[ignore = "needs openssl and keytool"]
async fn store_errors_contain_no_secrets() {
    let dir = Directory::new();
    dir.sign("server.pem", &named(&["localhost"]));
    dir.run(
        "openssl pkcs12 -export -in server.pem -out server.p12 -passout pass:secret-1
         keytool -importkeystore -srckeystore server.p12 -srcstorepass secret-1 \\
           -destkeystore server.jks -deststoretype JKS -deststorepass secret-1
         openssl pkcs8 -topk8 -in server.pem -out locked.pem -passout pass:secret-1
         openssl ec -aes128 -in server.pem -out ancient.pem -passout pass:secret-1
         openssl pkcs8 -topk8 -v2 camellia128 -in server.pem -out rare.pem -passout pass:secret-1
         openssl genpkey -algorithm ed25519 -out lone.pem
         cat ca.pem lone.pem > strange.pem
         head -c 300 server.p12 > cut.p12
         head -c 300 server.jks > cut.jks
         cat server.pem ca.pem | head -n -1 > cut.pem
         echo nothing > text",
    );
    let refused = |store: &Store| {
        let options = TlsOptions { key_store: Some(store.clone()), ..TlsOptions::default() };
        let TlsError { setting, reason } = TlsServer::open(&options).map(drop).expect_err("it has no use");
        assert_eq!(setting, store.setting);
        for secret in ["secret-1", "guess-1"] {
            assert!(!reason.contains(secret) && !format!("{options:?}").contains(secret), "{reason}");
        }
        reason
    };
    for (name, password, message) in [
        ("missing.jks", None, "No such file"),
        ("server.p12", Some("guess-1"), "password is incorrect"),
        ("server.p12", None, "needs a password"),
        ("server.jks", Some("guess-1"), "password is incorrect"),
        ("server.jks", None, "set the key store password"),
        ("locked.pem", Some("guess-1"), "password is incorrect"),
        ("locked.pem", None, "set the key password"),
        ("ancient.pem", Some("secret-1"), "openssl pkcs8 -topk8"),
        ("rare.pem", Some("secret-1"), "unsupported cipher"),
        ("ca.pem", None, "no private key"),
        ("strange.pem", None, "no certificate for its private key"),
        ("cut.p12", Some("secret-1"), "corrupt"),
        ("cut.jks", Some("secret-1"), "corrupt"),
        ("cut.pem", None, "unterminated"),
        ("text", None, "no certificate or key"),
    ] {
        let reason = refused(&dir.store(name, password, None));
        assert!(reason.contains(message), "{name}: {reason}");
    }
    let no_key = TlsServer::open(&TlsOptions::default()).map(drop).expect_err("it has no key");
    assert_eq!(no_key.setting, "ssl.keystore.location");
    let (server, client) = dir.ends("server.pem");
    let untrusting = TlsOptions { trust_store: None, ..client };
    let untrusting = TlsClient::open(&untrusting).map(drop).expect_err("it trusts nobody");
    assert_eq!(untrusting.setting, "ssl.truststore.location");
    for (protocols, cipher_suites, setting) in
        [("TLSv1.1", "", "ssl.enabled.protocols"), ("", "TLS_RSA_WITH_AES_128_CBC_SHA", "ssl.cipher.suites")]
    {
        let some = |name: &str| if name.is_empty() { Vec::new() } else { vec![name.to_owned()] };
        let options =
            TlsOptions { protocols: some(protocols), cipher_suites: some(cipher_suites), ..server.clone() };
        assert_eq!(TlsServer::open(&options).map(drop).expect_err("that isn't safe").setting, setting);
    }
}

#[tokio::test]
async fn server_certificates_are_verified() {
    let dir = Directory::new();
    dir.sign("named.pem", &named(&["node1.example", "127.0.0.1"]));
    dir.sign("star.pem", &named(&["*.shop.example"]));
    let mut expired = named(&["node1.example"]);
    expired.not_after = date_time_ymd(2020, 1, 1);
    dir.sign("expired.pem", &expired);
    let mut common = CertificateParams::default();
    common.distinguished_name.push(DnType::CommonName, "node1.example");
    dir.sign("common.pem", &common);
    let mut wrong_use = named(&["node1.example"]);
    wrong_use.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    dir.sign("client.pem", &wrong_use);
    // A certificate from an intermediate CA.
    let mut middle = CertificateParams::default();
    middle.distinguished_name.push(DnType::CommonName, "middle");
    middle.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let middle = CertifiedIssuer::signed_by(middle, KeyPair::generate().expect("a key"), &dir.authority);
    let middle = middle.expect("a certificate");
    let key = KeyPair::generate().expect("a key");
    let last = named(&["node1.example"]).signed_by(&key, &middle).expect("a certificate");
    dir.write("chain.pem", &(middle.pem() + &key.serialize_pem() + &last.pem()));
    dir.write("gap.pem", &(key.serialize_pem() + &last.pem()));
    // A self-signed certificate.
    let alone = authority("node1.example");
    dir.write("alone.pem", &(alone.key().serialize_pem() + &alone.pem()));

    for (key, host) in [
        ("named.pem", "node1.example"),
        ("named.pem", "NODE1.example"),
        ("named.pem", "127.0.0.1"),
        ("star.pem", "node1.shop.example"),
        ("common.pem", "node1.example"),
        ("chain.pem", "node1.example"),
    ] {
        try_handshake(&dir.ends(key), host).await.unwrap_or_else(|error| panic!("{key} {host}: {error}"));
    }
    for (key, host, message) in [
        ("named.pem", "node2.example", "not valid for name"),
        ("named.pem", "127.0.0.2", "not valid for name"),
        ("star.pem", "shop.example", "not valid for name"),
        ("common.pem", "node2.example", "not valid for name"),
        ("common.pem", "127.0.0.1", "not valid for name"),
        ("expired.pem", "node1.example", "expired"),
        ("client.pem", "node1.example", "does not allow"),
        ("gap.pem", "node1.example", "UnknownIssuer"),
        ("alone.pem", "node1.example", "UnknownIssuer"),
    ] {
        let reason = refusal(&dir.ends(key), host).await;
        assert!(reason.contains(message), "{key} {host}: {reason}");
    }
    // With host name verification disabled, the issuer is still verified.
    let (server, client) = dir.ends("named.pem");
    let unverified = TlsOptions { checks_names: false, ..client };
    try_handshake(&(server, unverified.clone()), "elsewhere").await.expect("the host name is not verified");
    refusal(&(dir.ends("alone.pem").0, unverified.clone()), "elsewhere").await;
    // A directly trusted certificate needs no issuer, even if it is a CA certificate.
    let pinned = TlsOptions { trust_store: Some(dir.store("alone.pem", None, None)), ..unverified };
    let pinned = TlsOptions { checks_names: true, ..pinned };
    try_handshake(&(dir.ends("alone.pem").0, pinned.clone()), "node1.example")
        .await
        .expect("it is trusted itself");
    refusal(&(dir.ends("named.pem").0, pinned), "node1.example").await;
}

/// A script that creates version 1 certificates. Newer OpenSSL releases need an option for that.
const VERSION_1: &str = "
    one() {
      openssl req -newkey rsa:2048 -nodes -keyout $1.key -out $1.csr -subj \"$2\"
      if openssl req -help 2>&1 | grep -q x509v1
      then openssl req -x509 -x509v1 -in $1.csr -CA ${3:-ca}.pem -CAkey ${3:-ca}.key -days 2 -out $1.crt
      else openssl x509 -req -in $1.csr -CA ${3:-ca}.pem -CAkey ${3:-ca}.key -CAcreateserial -days 2 -out $1.crt
      fi
      openssl x509 -in $1.crt -noout -text | grep -q 'Version: 1'
      cat $1.key $1.crt > $1.pem
    }
";

#[tokio::test]
#[ignore = "needs openssl and keytool"]
async fn version_1_certificates_authenticate_clients() {
    let dir = Directory::new();
    let strange = authority("authority");
    dir.write("strange.pem", &strange.pem());
    dir.write("strange.key", &strange.key().serialize_pem());
    dir.run(&format!(
        "{VERSION_1}
         one node /CN=node1.example
         one ann /C=DE/O=Shop/OU=payments/CN=ann
         one liar /CN=ann strange
         one child /CN=ann ann"
    ));
    let (server, client) = dir.ends("node.pem");
    try_handshake(&(server.clone(), client.clone()), "node1.example").await.expect("it is signed");
    let reason = refusal(&(server.clone(), client.clone()), "node2.example").await;
    assert!(reason.contains("not valid for name"), "{reason}");

    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let server = TlsOptions {
            client_auth: ClientAuth::Required,
            protocols: vec![protocol.to_owned()],
            ..server.clone()
        };
        let with = |key: &str| TlsOptions { key_store: Some(dir.store(key, None, None)), ..client.clone() };
        let (served, _) =
            try_handshake(&(server.clone(), with("ann.pem")), "node1.example").await.expect("it is signed");
        assert_eq!(served.subject().as_deref(), Some("CN=ann,OU=payments,O=Shop,C=DE"));
        // The issuer has the right name but another key, or is not allowed to sign certificates.
        for key in ["liar.pem", "child.pem"] {
            refusal(&(server.clone(), with(key)), "node1.example").await;
        }
    }
}

#[tokio::test]
#[ignore = "needs openssl and keytool"]
async fn clients_present_certificates_when_requested() {
    let dir = Directory::new();
    dir.sign("server.pem", &named(&["localhost"]));
    dir.run(
        "openssl req -x509 -utf8 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ann.pem -out ann.crt -days 2 \\
           -CA ca.pem -CAkey ca.key -subj '/CN= ann, \"q\"/L=München/emailAddress=a@b.c/OU=x;y/UID=7'
         cat ann.crt >> ann.pem",
    );
    let (server, client) = dir.ends("server.pem");
    let with_key = TlsOptions { key_store: Some(dir.store("ann.pem", None, None)), ..client.clone() };
    // As Java 17 writes it.
    let ann = r#"UID=7,OU=x\;y,1.2.840.113549.1.9.1=#16056140622e63,L=München,CN=\ ann\, \"q\""#;
    for (client_auth, with_one, without) in [
        (ClientAuth::None, Some(None), Some(None)),
        (ClientAuth::Requested, Some(Some(ann)), Some(None)),
        (ClientAuth::Required, Some(Some(ann)), None),
    ] {
        let server = TlsOptions { client_auth, ..server.clone() };
        for (client, expected) in [(&with_key, with_one), (&client, without)] {
            let met = try_handshake(&(server.clone(), client.clone()), "localhost").await;
            let subject = met.as_ref().ok().map(|(served, _)| served.subject());
            assert_eq!(subject.as_ref().map(Option::as_deref), expected, "{client_auth:?}: {met:?}");
        }
    }
    // An untrusted certificate is rejected, even where a certificate is optional.
    let strange = authority("strange");
    dir.write("strange.pem", &(strange.key().serialize_pem() + &strange.pem()));
    let strange = TlsOptions { key_store: Some(dir.store("strange.pem", None, None)), ..client };
    refusal(&(TlsOptions { client_auth: ClientAuth::Requested, ..server }, strange), "localhost").await;
}

#[tokio::test]
async fn changed_files_are_reloaded_and_invalid_ones_are_ignored() {
    let dir = Directory::new();
    dir.sign("server.pem", &named(&["one.example"]));
    let (server, client) = dir.ends("server.pem");
    let (server, client) =
        (TlsServer::open(&server).expect("a server"), TlsClient::open(&client).expect("a client"));
    let (first, _other_end) = greet(&server, &client, "one.example").await.expect("it is that one");
    dir.sign("server.pem", &named(&["two.example"]));
    server.reload_if_changed().await;
    greet(&server, &client, "two.example").await.expect("it has another certificate");
    greet(&server, &client, "one.example").await.map(drop).expect_err("it is no more that one");
    let good = dir.read("server.pem");
    for bad in [&good[..good.len() / 2], "", "nothing"] {
        dir.write("server.pem", bad);
        server.reload_if_changed().await;
        greet(&server, &client, "two.example").await.expect("it keeps what it had");
    }
    std::fs::remove_file(dir.path().join("server.pem")).expect("the disk works");
    server.reload_if_changed().await;
    greet(&server, &client, "two.example").await.expect("it keeps what it had");
    // A client's trust store is reloaded in the same way.
    let other = authority("other");
    dir.write("ca.pem", &other.pem());
    client.reload_if_changed().await;
    greet(&server, &client, "two.example").await.map(drop).expect_err("its CA is not trusted any more");
    assert!(first.try_write_vectored(&[io::IoSlice::new(b"still there")]).is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_rotated_under_load_without_errors() {
    let dir = Directory::new();
    let renew = |number: usize| {
        let mut params = named(&["localhost"]);
        params.distinguished_name.push(DnType::CommonName, number.to_string());
        dir.sign("server.pem", &params);
    };
    renew(0);
    let (server, client) = dir.ends("server.pem");
    let ends =
        Arc::new((TlsServer::open(&server).expect("a server"), TlsClient::open(&client).expect("a client")));
    let (newest, mut seen) = tokio::sync::watch::channel(String::new());
    // Each task keeps one connection open, and also opens new ones.
    let busy = [0, 1, 2].map(|_| {
        let (ends, newest) = (ends.clone(), newest.clone());
        tokio::spawn(async move {
            let (served, connected) = greet(&ends.0, &ends.1, "localhost").await.expect("a handshake");
            let (served, connected) = (Stream::from(served), Stream::from(connected));
            while !newest.is_closed() {
                connected.write_all(b"x").await.expect("it is open");
                assert_eq!(served.read_buf(&mut Vec::new()).await.expect("it is open"), 1);
                let (_, new) = greet(&ends.0, &ends.1, "localhost").await.expect("no handshake fails");
                newest.send_replace(new.subject().expect("a certificate"));
            }
        })
    });
    for number in 1..=10 {
        // A partial file, as during a copy.
        dir.write("server.pem", &dir.read("server.pem")[..100]);
        ends.0.reload_if_changed().await;
        renew(number);
        ends.0.reload_if_changed().await;
        let is_new = seen.wait_for(|subject| *subject == format!("CN={number}"));
        tokio::time::timeout(TIMEOUT, is_new).await.expect("timed out").expect("the tasks continue");
    }
    drop(seen);
    for task in busy {
        task.await.expect("nothing failed");
    }
}
