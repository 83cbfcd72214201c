//! Explains an oversized frame in the log. It is usually the start of another protocol.
use kafka_wire::BadSize;

pub(crate) fn explain(bad: &BadSize) -> String {
    let protocol = match &bad.size.to_be_bytes() {
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => {
            "received an HTTP request on a Kafka listener; HTTP uses admin.serverPort, 8080 by default"
        }
        [0x16, 0x03, ..] => {
            "received a TLS handshake on a listener without TLS; check the client's security.protocol"
        }
        b"ruok" | b"srvr" | b"stat" | b"mntr" | b"conf" | b"isro" => {
            "received a four-letter command on a Kafka listener; ZooKeeper uses clientPort, 2181 by default"
        }
        _ => return format!("{bad} (socket.request.max.bytes)"),
    };
    protocol.to_owned()
}
