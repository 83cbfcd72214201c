//! Minimal blocking clients of both protocols, for tests of the binary.
//!
//! They encode their few requests by hand, so that a mistake in the server's codecs cannot hide behind the same mistake here.
use crate::TIMEOUT;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the port is open");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a limit for reading");
    stream
}

/// The response to a four-letter command.
pub fn four_letter_command(address: SocketAddr, word: &str) -> String {
    let mut stream = connect(address);
    stream.write_all(word.as_bytes()).expect("the word is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a text response");
    response
}

/// The error code of an ApiVersions request in version 0, and how many APIs the response lists.
pub fn api_versions(address: SocketAddr) -> (i16, i32) {
    const API_VERSIONS: i16 = 18;
    let mut body = Vec::new();
    body.extend(API_VERSIONS.to_be_bytes());
    body.extend(0_i16.to_be_bytes());
    body.extend(7_i32.to_be_bytes());
    body.extend((-1_i16).to_be_bytes());
    let mut stream = connect(address);
    send_frame(&mut stream, &body);
    let response = read_frame(&mut stream).expect("a response");
    assert_eq!(response[..4], 7_i32.to_be_bytes(), "the response matches the request");
    let error = i16::from_be_bytes([response[4], response[5]]);
    (error, i32::from_be_bytes([response[6], response[7], response[8], response[9]]))
}

fn send_frame(stream: &mut TcpStream, body: &[u8]) {
    let mut frame = i32::try_from(body.len()).expect("a small frame").to_be_bytes().to_vec();
    frame.extend(body);
    stream.write_all(&frame).expect("the frame is sent");
}

/// `None` if the connection ends.
fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut body = vec![0; usize::try_from(i32::from_be_bytes(length)).expect("a length")];
    stream.read_exact(&mut body).ok().map(|()| body)
}

/// A ZooKeeper session.
pub struct Session {
    stream: TcpStream,
    next: i32,
}

impl Session {
    pub fn open(address: SocketAddr) -> Session {
        Session::try_open(address).expect("the node opens a session")
    }

    /// Opens a session; `None` if the node is down or not serving.
    pub fn try_open(address: SocketAddr) -> Option<Session> {
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).expect("a limit for reading");
        let mut request = Vec::new();
        request.extend(0_i32.to_be_bytes());
        request.extend(0_i64.to_be_bytes());
        request.extend(30_000_i32.to_be_bytes());
        request.extend(0_i64.to_be_bytes());
        request.extend(16_i32.to_be_bytes());
        request.extend([0; 16]);
        request.push(0);
        send_frame(&mut stream, &request);
        let response = read_frame(&mut stream)?;
        assert!(response[4..8] != [0; 4], "the session has a timeout");
        Some(Session { stream, next: 0 })
    }

    /// Sends a request without waiting for its response.
    fn send(&mut self, operation: i32, body: &[u8]) {
        self.next += 1;
        let mut request = self.next.to_be_bytes().to_vec();
        request.extend(operation.to_be_bytes());
        request.extend(body);
        send_frame(&mut self.stream, &request);
    }

    /// The error code and body of the response to the oldest outstanding request.
    fn receive(&mut self) -> (i32, Vec<u8>) {
        let response = read_frame(&mut self.stream).expect("a response");
        let error = i32::from_be_bytes([response[12], response[13], response[14], response[15]]);
        (error, response[16..].to_vec())
    }

    /// Creates a persistent znode with an open ACL and returns the error code.
    pub fn create(&mut self, path: &str, data: &[u8]) -> i32 {
        self.send_create(path, data);
        self.receive().0
    }

    /// The error code of the next response; `None` if the node is down.
    pub fn try_receive(&mut self) -> Option<i32> {
        let response = read_frame(&mut self.stream)?;
        Some(i32::from_be_bytes([response[12], response[13], response[14], response[15]]))
    }

    /// Sends a create request for a persistent znode with an open ACL, without reading the response.
    pub fn send_create(&mut self, path: &str, data: &[u8]) {
        const CREATE: i32 = 1;
        let mut body = buffer(path.as_bytes());
        body.extend(buffer(data));
        body.extend(1_i32.to_be_bytes());
        body.extend(31_i32.to_be_bytes());
        body.extend(buffer(b"world"));
        body.extend(buffer(b"anyone"));
        body.extend(0_i32.to_be_bytes());
        self.send(CREATE, &body);
    }

    /// The data of a znode, if there is one.
    pub fn get(&mut self, path: &str) -> Option<Vec<u8>> {
        self.send_get(path);
        let (error, body) = self.receive();
        let length =
            |bytes: &[u8]| usize::try_from(i32::from_be_bytes(bytes.try_into().expect("four bytes")));
        (error == 0).then(|| body[4..4 + length(&body[..4]).expect("a length")].to_vec())
    }

    /// Waits until this node has applied all earlier writes.
    pub fn sync(&mut self) {
        const SYNC: i32 = 9;
        self.send(SYNC, &buffer(b"/"));
        assert_eq!(self.receive().0, 0, "the node is up to date with the leader");
    }

    /// Sends a getData request without reading the response.
    pub fn send_get(&mut self, path: &str) {
        const GET_DATA: i32 = 4;
        let mut body = buffer(path.as_bytes());
        body.push(0);
        self.send(GET_DATA, &body);
    }
}

fn buffer(bytes: &[u8]) -> Vec<u8> {
    let mut buffer = i32::try_from(bytes.len()).expect("a small buffer").to_be_bytes().to_vec();
    buffer.extend(bytes);
    buffer
}
