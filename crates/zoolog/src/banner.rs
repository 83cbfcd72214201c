//! What the node prints to standard output once it serves, for users and for scripts that wait for it.
//!
//! Invariant: scripts may rely on the format of the lines `zookeeper listening on`, `kafka listening on`, `nodes listening on`,
//! `http listening on`, `data in` and the final `ready`. Everything else goes to standard error.
use node::NodeEndpoints;
use std::io::{self, Write};
use std::net::SocketAddr;

/// Prints the lines and flushes them.
pub(crate) fn print(out: &mut dyn Write, places: &NodeEndpoints, port_notes: &[String]) -> io::Result<()> {
    out.write_all(text(places, port_notes).as_bytes())?;
    out.flush()
}

fn text(places: &NodeEndpoints, port_notes: &[String]) -> String {
    let mut text = String::new();
    if let Some(address) = places.zookeeper {
        text += &format!("zookeeper listening on {address}\n");
    }
    if let Some(address) = places.zookeeper_secure {
        text += &format!("zookeeper with TLS listening on {address}\n");
    }
    for address in &places.kafka {
        text += &format!("kafka listening on {address}\n");
    }
    for address in &places.peers {
        text += &format!("nodes listening on {address}\n");
    }
    for address in &places.admin {
        text += &format!("http listening on {address}\n");
    }
    for url in &places.schema_registry {
        text += &format!("schema registry listening on {url}\n");
    }
    let data: Vec<String> = places.data.iter().map(|dir| dir.display().to_string()).collect();
    text += &format!("data in {}\n", data.join(", "));
    text.extend(port_notes.iter().map(|note| format!("{note}\n")));
    if let Some(zookeeper) = places.zookeeper {
        let znode = places.topics.as_deref().unwrap_or("/");
        text += &format!("try: zoolog ls {znode}{}\n", flag("--zk", zookeeper, 2181));
    }
    if let Some(kafka) = places.kafka.first() {
        let at = flag("--kafka", *kafka, 9092);
        text += &format!("try: zoolog read __znodes -f{at}\ntry: zoolog write orders apples{at}\n");
    }
    text += "ready\n";
    text
}

/// The messages of Kafka's log that Testcontainers and the scripts of other images wait for.
pub(crate) fn kafka_log_messages(node_id: i32) -> String {
    format!(
        "for scripts that wait for Kafka: [KafkaServer id={node_id}] started (kafka.server.KafkaServer); \
         Transitioning from RECOVERY to RUNNING; Kafka Server started"
    )
}

/// A warning if other hosts can reach the node without authentication.
pub(crate) fn warning(places: &NodeEndpoints) -> Option<String> {
    let is_open = |address: &&SocketAddr| {
        !address.ip().to_canonical().is_loopback() && !places.with_logins.contains(address)
    };
    let ports = [
        (places.zookeeper.as_slice(), "clientPortAddress"),
        (&[&places.kafka[..], &places.peers].concat()[..], "listeners"),
        (&places.admin[..], "admin.serverAddress"),
    ]
    .map(|(addresses, key)| {
        (addresses.iter().filter(is_open).map(ToString::to_string).collect::<Vec<_>>(), key)
    });
    let (open, keys): (Vec<_>, Vec<_>) = ports.into_iter().filter(|(open, _)| !open.is_empty()).unzip();
    (!open.is_empty()).then(|| {
        format!(
            "authentication is not required on {}: restrict access with a firewall, or set a private address in {}",
            open.concat().join(", "),
            keys.join(" and ")
        )
    })
}

/// The flag that the CLI needs to reach a front end; empty for the default address.
fn flag(name: &str, address: SocketAddr, usual_port: u16) -> String {
    let is_local =
        address.ip().is_unspecified() || ["127.0.0.1", "::1"].contains(&&*address.ip().to_string());
    if is_local && address.port() == usual_port {
        String::new()
    } else {
        format!(" {name} {}", reachable(address))
    }
}

/// An address that a client on this machine can use.
fn reachable(address: SocketAddr) -> String {
    match address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    #[test]
    fn the_lines_that_scripts_wait_for() {
        let places = NodeEndpoints {
            zookeeper: Some("[::]:2181".parse().expect("an address")),
            zookeeper_secure: None,
            kafka: vec!["127.0.0.1:9092".parse().expect("an address")],
            peers: vec!["127.0.0.1:2888".parse().expect("an address")],
            schema_registry: Vec::new(),
            admin: vec!["127.0.0.1:8080".parse().expect("an address")],
            with_logins: Vec::new(),
            data: vec![PathBuf::from("/a"), PathBuf::from("/b")],
            topics: Some("/kafka/brokers/topics".to_owned()),
        };
        let text = text(&places, &[]);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "zookeeper listening on [::]:2181");
        assert_eq!(lines[1], "kafka listening on 127.0.0.1:9092");
        assert_eq!(lines[2], "nodes listening on 127.0.0.1:2888");
        assert_eq!(lines[3], "http listening on 127.0.0.1:8080");
        assert_eq!(lines[4], "data in /a, /b");
        assert_eq!(lines[5..7], ["try: zoolog ls /kafka/brokers/topics", "try: zoolog read __znodes -f"]);
        assert_eq!(flag("--zk", "[::]:2182".parse().expect("an address"), 2181), " --zk localhost:2182");
        assert_eq!(lines[8..], ["ready"]);
    }

    #[test]
    fn one_warning_lists_every_address_that_other_hosts_can_reach() {
        let places = |zookeeper: &str, kafka: &str, peers: &str| NodeEndpoints {
            zookeeper: Some(zookeeper.parse().expect("an address")),
            zookeeper_secure: None,
            kafka: vec![kafka.parse().expect("an address")],
            peers: vec![peers.parse().expect("an address")],
            schema_registry: Vec::new(),
            admin: Vec::new(),
            with_logins: vec!["[::]:9093".parse().expect("an address")],
            data: Vec::new(),
            topics: Some("/kafka/brokers/topics".to_owned()),
        };
        assert_eq!(warning(&places("127.0.0.1:2181", "[::1]:9092", "[::ffff:127.0.0.1]:2888")), None);
        assert_eq!(warning(&places("127.0.0.1:2181", "[::]:9093", "127.0.0.1:2888")), None);
        let text = warning(&places("[::]:2181", "127.0.0.1:9092", "10.0.0.7:2888")).expect("two are open");
        assert!(text.contains("[::]:2181, 10.0.0.7:2888:") && !text.contains("9092"), "{text}");
        assert!(text.contains("firewall") && text.ends_with("in clientPortAddress and listeners"), "{text}");
    }
}
