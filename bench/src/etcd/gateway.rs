//! Individual requests to etcd, through the JSON gateway that it serves alongside gRPC.
use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// For requests that may scan all keys.
const TIMEOUT: Duration = Duration::from_secs(60);
/// etcd drops a write that is sent to a dead leader, and lets its client wait for seconds. A short timeout with retries gives its
/// best result.
const WRITE_TIMEOUT: Duration = Duration::from_millis(100);

/// Writes one key.
pub(crate) fn put(address: SocketAddr) -> Result<()> {
    let (key, value) = (BASE64_STANDARD.encode("/written"), BASE64_STANDARD.encode("x"));
    call(address, "kv/put", &json!({ "key": key, "value": value }), WRITE_TIMEOUT).map(drop)
}

/// How many keys a node has below a root.
pub(super) fn count(address: SocketAddr, root: &str) -> Result<usize> {
    // The digit 0 is the character after the slash.
    let [key, end] = ['/', '0'].map(|behind| BASE64_STANDARD.encode(format!("{root}{behind}")));
    let request = json!({ "key": key, "range_end": end, "count_only": true });
    Ok(call(address, "kv/range", &request, TIMEOUT)?["count"].as_str().unwrap_or("0").parse()?)
}

/// Whether a node reports itself as the leader.
pub(super) fn leads(address: SocketAddr) -> Result<bool> {
    let status = call(address, "maintenance/status", &json!({}), TIMEOUT)?;
    Ok(status["leader"] == status["header"]["member_id"])
}

fn call(address: SocketAddr, call: &str, request: &Value, timeout: Duration) -> Result<Value> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let body = request.to_string();
    stream.write_all(
        format!("POST /v3/{call} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("invalid HTTP response")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{call} failed: {body}");
    Ok(serde_json::from_str(body)?)
}
