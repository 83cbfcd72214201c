//! TLS connections behave like plaintext ones, regardless of what the peer does.
use net::{Stream, TlsClient, TlsServer};
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{TcpListener, TcpStream};

/// Long enough for the slowest host; only failing tests reach it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The configurations of both ends: the server is `localhost`, and the client trusts only that server.
fn configs() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = KeyPair::generate().expect("a key");
    let certificate = CertificateParams::new(vec!["localhost".to_owned()])
        .and_then(|params| params.self_signed(&key))
        .expect("a certificate");
    let chain = vec![certificate.der().clone()];
    let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
    let server = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone()).expect("a certificate");
    let client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    (Arc::new(server.expect("they fit")), Arc::new(client))
}

/// Both ends of a plain connection; the buffers of the first are small.
async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let (connected, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    let accepted = accepted.expect("a connection").0;
    rustix::net::sockopt::set_socket_send_buffer_size(&accepted, 20_000).expect("a socket");
    (accepted, connected.expect("a connection"))
}

/// Both ends of a connection with TLS.
async fn pair() -> (Stream, Stream) {
    let (server, client) = configs();
    let (accepted, connected) = sockets().await;
    let (server, client) = (TlsServer::new(server), TlsClient::new(client));
    let (server, client) = tokio::join!(server.accept(accepted), client.connect(connected, "localhost"));
    (server.expect("a handshake").into(), client.expect("a handshake").into())
}

fn pattern(len: usize, salt: usize) -> Vec<u8> {
    (0..len).map(|index| (index * 7 + index / 251 + salt) as u8).collect()
}

/// Writes the bytes in pieces of various sizes. Returns how often the write would have blocked.
async fn write_all(stream: &Stream, mut bytes: &[u8]) -> usize {
    let mut full = 0;
    while !bytes.is_empty() {
        let cuts = [3, 0, 20_000, 100_000].map(|size| size.min(bytes.len() / 4));
        let mut rest = bytes;
        let mut slices = cuts.map(|size| {
            let (slice, behind) = rest.split_at(size);
            rest = behind;
            IoSlice::new(slice)
        });
        let whole = [IoSlice::new(bytes)];
        let slices = if bytes.len() < 100 { &whole[..] } else { &mut slices[..] };
        match stream.try_write_vectored(slices) {
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                full += 1;
                stream.writable().await.expect("it is open");
            }
            Err(error) => panic!("{error}"),
        }
    }
    full
}

/// Reads `len` bytes, at most `room` at a time.
async fn read_exact(stream: &Stream, len: usize, room: usize) -> Vec<u8> {
    use bytes::BufMut as _;
    let mut got = Vec::new();
    while got.len() < len {
        let most = room.min(len - got.len());
        match stream.try_read_buf(&mut (&mut got).limit(most)) {
            Ok(0) => panic!("it ended after {} bytes", got.len()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                stream.readable().await.expect("it is open");
            }
            Err(error) => panic!("{error}"),
        }
    }
    got
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("it takes a moment")
}

#[tokio::test]
async fn bytes_arrive_in_both_directions_at_once_whatever_the_sizes() {
    let (server, client) = pair().await;
    let (down, up) = (pattern(3_000_000, 1), pattern(1_000_000, 2));
    let (full, got_down, _, got_up) = within(async {
        tokio::join!(
            write_all(&server, &down),
            read_exact(&client, down.len(), 1_000),
            write_all(&client, &up),
            read_exact(&server, up.len(), 300_000),
        )
    })
    .await;
    assert!(full > 5, "the socket takes it in parts");
    assert!(got_down == down && got_up == up);
}

#[tokio::test]
async fn data_that_arrives_with_the_end_of_the_handshake_is_readable_immediately() {
    let (server, client) = configs();
    let (accepted, connected) = sockets().await;
    let (server, client) = (TlsServer::new(server), TlsClient::new(client));
    let connect = async {
        let client = client.connect(connected, "localhost").await.expect("a handshake");
        // The server has not been polled since.
        client.try_write_vectored(&[IoSlice::new(b"hello")]).expect("it is taken");
        client
    };
    let (served, _client) = within(async { tokio::join!(server.accept(accepted), connect) }).await;
    let served = Stream::from(served.expect("a handshake"));
    assert_eq!(within(read_exact(&served, 5, 5)).await, b"hello");
}

#[tokio::test]
async fn unsent_data_is_flushed_while_the_writer_waits_to_read() {
    let (server, client) = pair().await;
    let bytes = pattern(120_000, 3);
    assert_eq!(server.try_write(&bytes).expect("it is taken"), bytes.len(), "the socket has room for less");
    // No task waits for writability from here on.
    let waiting = async {
        server.readable().await.expect("it is open");
        read_exact(&server, 2, 2).await
    };
    let request_future = async {
        assert!(read_exact(&client, bytes.len(), 50_000).await == bytes);
        write_all(&client, b"ok").await;
    };
    let (response, ()) = within(async { tokio::join!(waiting, request_future) }).await;
    assert_eq!(response, b"ok");
}

#[tokio::test]
async fn halves_can_be_used_by_two_tasks() {
    let (server, client) = pair().await;
    let (mut reader, writer) = server.into_split();
    let waiting = async {
        // The reader starts waiting before the write, and the unsent data must still be flushed.
        let mut got = bytes::BytesMut::new();
        while got.is_empty() {
            reader.ready(Interest::READABLE).await.expect("it is open");
            let read = reader.try_read_buf(&mut got);
            assert!(read.is_ok_and(|count| count > 0) || got.is_empty(), "it is open");
        }
        got
    };
    let bytes = pattern(120_000, 4);
    let writing = async {
        tokio::task::yield_now().await;
        assert_eq!(writer.try_write(&bytes).expect("it is taken"), bytes.len());
        assert!(read_exact(&client, bytes.len(), 50_000).await == bytes);
        write_all(&client, b"done").await;
    };
    let (got, ()) = within(async { tokio::join!(waiting, writing) }).await;
    assert_eq!(&got[..], b"done");
    let server = reader.reunite(writer).expect("they belong together");
    write_all(&server, b"whole").await;
    assert_eq!(within(read_exact(&client, 5, 5)).await, b"whole");
}

#[tokio::test]
async fn a_half_close_is_detected_and_the_other_direction_still_works() {
    let (server, client) = pair().await;
    write_all(&server, &pattern(90_000, 5)).await;
    let (finished, got) =
        within(async { tokio::join!(server.finish(), read_exact(&client, 90_000, 7_000)) }).await;
    finished.expect("all is sent");
    assert!(got == pattern(90_000, 5));
    within(client.readable()).await.expect("there is news");
    assert_eq!(client.try_read_buf(&mut Vec::new()).expect("a clean end"), 0);
    write_all(&client, b"bye").await;
    assert_eq!(within(read_exact(&server, 3, 3)).await, b"bye");
}

#[tokio::test]
async fn a_plaintext_client_is_rejected_with_an_alert() {
    let (server, _) = configs();
    for greeting in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 64], &[22, 3, 1, 255, 255, 1]] {
        let (accepted, mut connected) = sockets().await;
        connected.write_all(greeting).await.expect("written");
        connected.shutdown().await.expect("it ends");
        let server = TlsServer::new(server.clone());
        let refused = within(server.accept(accepted)).await.expect_err("that is no handshake");
        assert!(
            matches!(refused.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof),
            "{refused:?}"
        );
        let mut alert = Vec::new();
        within(connected.read_to_end(&mut alert)).await.expect("it is closed");
        assert!(alert.is_empty() || alert[0] == 21, "{alert:?}");
    }
}

#[tokio::test]
async fn a_server_with_another_name_or_an_unknown_ca_is_rejected() {
    let ((server, client), (_, stranger)) = (configs(), configs());
    for (client, name) in [(&client, "127.0.0.1"), (&client, "elsewhere"), (&stranger, "localhost")] {
        let (accepted, connected) = sockets().await;
        let (server, client) = (TlsServer::new(server.clone()), TlsClient::new(client.clone()));
        let (served, refused) =
            within(async { tokio::join!(server.accept(accepted), client.connect(connected, name)) }).await;
        refused.expect_err("it isn't who it is to be");
        served.expect_err("it was told");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_handshake_times_out() {
    let (server, _) = configs();
    let (accepted, _connected) = sockets().await;
    let refused = TlsServer::new(server).accept(accepted).await.expect_err("nothing comes");
    assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
}

#[tokio::test]
async fn a_handshake_in_endless_small_records_is_refused_by_its_size() {
    let (server, _) = configs();
    let (accepted, mut connected) = sockets().await;
    // A ClientHello of 64 KiB, a byte in each record: six times as much on the wire.
    let hello = [1, 0, 0xff, 0xff].into_iter().chain(std::iter::repeat_n(0, 0xfff0));
    let records: Vec<u8> = hello.flat_map(|byte| [22, 3, 1, 0, 1, byte]).collect();
    let server = TlsServer::new(server);
    let (refused, _sent) = tokio::join!(server.accept(accepted), connected.write_all(&records));
    let refused = refused.expect_err("it has no end");
    assert!(refused.to_string().contains("the handshake has more than"), "{refused}");
}

#[tokio::test]
async fn a_read_takes_the_next_record_with_the_rest_of_one() {
    use bytes::BufMut as _;
    let (server, client) = pair().await;
    // One write of the socket, with two records.
    let sent = pattern(20_000, 0);
    assert_eq!(client.try_write(&sent).expect("it has room"), sent.len());
    let mut got = within(read_exact(&server, 10, 10)).await;
    server.try_read_buf(&mut (&mut got).limit(17_000)).expect("it has arrived");
    assert_eq!(got, sent[..17_010]);
}

/// A client whose TLS records the test sends and receives itself.
struct RecordClient {
    tls: rustls::ClientConnection,
    socket: TcpStream,
}

impl RecordClient {
    /// Returns the server's end too.
    async fn connect() -> (Stream, RecordClient) {
        let ((server, client), (accepted, socket)) = (configs(), sockets().await);
        socket.set_nodelay(true).expect("a socket");
        let tls = rustls::ClientConnection::new(client, "localhost".try_into().expect("a name"));
        let (server, mut client) =
            (TlsServer::new(server), RecordClient { tls: tls.expect("a client"), socket });
        let handshake = async {
            loop {
                let records = client.encrypt(b"");
                client.socket.write_all(&records).await.expect("written");
                if !client.tls.is_handshaking() {
                    break;
                }
                client.next_record().await.expect("a handshake");
            }
        };
        let (server, ()) = within(async { tokio::join!(server.accept(accepted), handshake) }).await;
        (server.expect("a handshake").into(), client)
    }

    /// The pending records, followed by those of `data`.
    fn encrypt(&mut self, data: &[u8]) -> Vec<u8> {
        io::Write::write_all(&mut self.tls.writer(), data).expect("it is buffered");
        let mut records = Vec::new();
        while self.tls.wants_write() {
            self.tls.write_tls(&mut records).expect("it is in memory");
        }
        records
    }

    /// The application data of the next record.
    async fn next_record(&mut self) -> Result<Vec<u8>, rustls::Error> {
        let mut record = vec![0; 5];
        self.socket.read_exact(&mut record).await.expect("a header");
        record.resize(5 + usize::from(u16::from_be_bytes([record[3], record[4]])), 0);
        self.socket.read_exact(&mut record[5..]).await.expect("a record");
        let mut rest = &record[..];
        while !rest.is_empty() {
            self.tls.read_tls(&mut rest).expect("it is in memory");
        }
        let mut data = vec![0; self.tls.process_new_packets()?.plaintext_bytes_to_read()];
        io::Read::read_exact(&mut self.tls.reader(), &mut data).expect("it is decrypted");
        Ok(data)
    }

    /// The records with the next `len` bytes of application data, which `server` sends meanwhile.
    async fn records_of(&mut self, server: &Stream, len: usize) -> Vec<Vec<u8>> {
        let mut records: Vec<Vec<u8>> = Vec::new();
        let receiving = async {
            while records.iter().map(Vec::len).sum::<usize>() < len {
                records.push(self.next_record().await.expect("a valid record"));
            }
        };
        within(async { tokio::join!(receiving, server.writable()) }).await.1.expect("it is open");
        records.retain(|data| !data.is_empty());
        records
    }
}

#[tokio::test]
async fn one_write_packs_its_slices_into_full_records() {
    const RECORD: usize = 16 << 10;
    let (server, mut client) = RecordClient::connect().await;
    let fetch_response = [60, 40_000, 30, 0, 40_000, 30, 100_000, 5];
    for sizes in [&fetch_response[..], &[1, RECORD - 1, RECORD, 0], &[0, RECORD + 1, 1, 0], &[3, 4], &[9]] {
        let pieces: Vec<_> = sizes.iter().zip(0..).map(|(size, salt)| pattern(*size, salt)).collect();
        let slices: Vec<_> = pieces.iter().map(|piece| IoSlice::new(piece)).collect();
        let count = server.try_write_vectored(&slices).expect("it is taken");
        assert_eq!(count, sizes.iter().sum::<usize>().min(128 << 10));
        let records = client.records_of(&server, count).await;
        assert!(records.iter().eq(pieces.concat()[..count].chunks(RECORD)), "{sizes:?}");
    }
}

#[tokio::test]
async fn a_slow_peer_gets_its_own_data_while_the_thread_serves_others() {
    let ((slow_server, slow_client), (server, client)) = (pair().await, pair().await);
    let (bytes, mut taken) = (pattern(100_000, 6), 0);
    while let Ok(count) = slow_server.try_write(&bytes) {
        assert_eq!(count, bytes.len());
        taken += 1;
    }
    let other = pattern(300_000, 7);
    let sending = async {
        write_all(&server, &other).await;
        server.finish().await.expect("all is sent");
    };
    let ((), got) = within(async { tokio::join!(sending, read_exact(&client, other.len(), 50_000)) }).await;
    assert!(got == other);
    let receiving = read_exact(&slow_client, taken * bytes.len(), 999);
    let (sent, got) = within(async { tokio::join!(slow_server.writable(), receiving) }).await;
    sent.expect("it is open");
    assert!(got == bytes.repeat(taken));
}

#[tokio::test]
async fn records_and_a_key_update_may_arrive_in_any_pieces() {
    let (server, mut client) = RecordClient::connect().await;
    for (len, piece) in [(40, 1), (20_000, 5_001), (60_000, 16_405), (60_000, 100_000)] {
        let bytes = pattern(len, piece);
        let mut records = client.encrypt(&bytes);
        client.tls.refresh_traffic_keys().expect("TLS 1.3");
        records.extend(client.encrypt(&bytes));
        let sending = async {
            for piece in records.chunks(piece) {
                client.socket.write_all(piece).await.expect("written");
                tokio::task::yield_now().await;
            }
        };
        let ((), got) = within(async { tokio::join!(sending, read_exact(&server, 2 * len, 7_000)) }).await;
        assert!(got == bytes.repeat(2));
        write_all(&server, b"with the new key").await;
        assert_eq!(client.records_of(&server, 16).await, [b"with the new key"]);
    }
}

#[tokio::test]
async fn a_corrupt_or_oversized_record_ends_the_connection_with_an_alert() {
    // The bytes are in the ciphertext, and in the record's length.
    for position in [50, 3] {
        let (server, mut client) = RecordClient::connect().await;
        let mut record = client.encrypt(&pattern(100, 8));
        record[position] ^= 0x80;
        client.socket.write_all(&record).await.expect("written");
        let mut got = Vec::new();
        let error = within(server.read_buf(&mut got)).await.expect_err("the record is invalid");
        assert_eq!((error.kind(), got.len()), (io::ErrorKind::InvalidData, 0));
        server.try_write(b"more").expect_err("the session has failed");
        drop(server);
        let alert = loop {
            match within(client.next_record()).await {
                Ok(data) => assert!(data.is_empty()),
                Err(error) => break error,
            }
        };
        assert!(matches!(alert, rustls::Error::AlertReceived(_)), "{alert:?}");
    }
}
