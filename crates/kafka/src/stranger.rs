//! What the log says of a frame that is too large: most often it is none, but the beginning of another protocol.
use kafka_wire::BadSize;

pub(crate) fn explain(bad: &BadSize) -> String {
    let meant = match &bad.size.to_be_bytes() {
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" | b"PRI " => {
            "an HTTP request came to a Kafka listener; HTTP is at admin.serverPort, 8080 by default"
        }
        [0x16, 0x03, ..] => {
            "a TLS handshake came to a listener without TLS; check the client's security.protocol"
        }
        b"ruok" | b"srvr" | b"stat" | b"mntr" | b"conf" | b"isro" => {
            "a four-letter word came to a Kafka listener; ZooKeeper is at clientPort, 2181 by default"
        }
        _ => return format!("{bad} (socket.request.max.bytes)"),
    };
    meant.to_owned()
}
