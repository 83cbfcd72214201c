//! Commands that describe the ensemble: its leader, voters and observers.
use super::{Fields, of};
use crate::frontend::{Frontend, Role};
use ensemble::Mode;
use net::Address;
use serde_json::{Map, Value, json};

/// `leader`.
pub(super) fn leader(frontend: &Frontend) -> (Fields, Option<String>) {
    let own = frontend.ensemble.config().node_id;
    if frontend.ensemble.standing().0 == Mode::Standalone {
        return (Fields::new(), Some("server is not initialized".to_owned()));
    }
    let leader = frontend.ensemble.leader();
    let address = leader.and_then(|leader| frontend.ensemble.address_of(leader));
    let fields = of([
        ("is_leader", (leader == Some(own)).into()),
        ("leader_id", leader.into()),
        ("leader_ip", address.map(|address| address.host).into()),
    ]);
    (fields, None)
}

/// `observers`: the number of observers that are in sync. `/zookeeper/config` lists them.
pub(super) async fn observers(frontend: &Frontend) -> Fields {
    let synced = match frontend.role().await {
        Role::Leader(census) => census.synced_observers,
        _ => 0,
    };
    of([("synced_observers", synced.into()), ("observers", json!([]))])
}

/// `voting_view`: the voters listed in `/zookeeper/config`.
pub(super) fn voting_view(frontend: &Frontend) -> Fields {
    let shown = frontend.ensemble.read(|view| view.tree().get(tree::CONFIG)?.data().map(<[u8]>::to_vec));
    let text = String::from_utf8(shown.unwrap_or_default()).unwrap_or_default();
    let voters: Map<String, Value> = text.lines().filter_map(voter).collect();
    of([("current_config", Value::Object(voters))])
}

/// Parses `server.1=host:2888:3888:participant;0.0.0.0:2181`.
fn voter(line: &str) -> Option<(String, Value)> {
    let (id, member) = line.strip_prefix("server.")?.split_once('=')?;
    let (member, client) = member.split_once(';').unwrap_or((member, ""));
    let member =
        member.strip_suffix(":participant").or_else(|| (!member.ends_with(":observer")).then_some(member))?;
    let (rest, election) = member.rsplit_once(':')?;
    let (host, quorum) = rest.rsplit_once(':')?;
    let voter = json!({
        "server_addresses": [format!("{host}:{quorum}")],
        "election_addresses": [format!("{host}:{election}")],
        "client_address": client,
        "learner_type": "PARTICIPANT",
    });
    Some((id.to_owned(), voter))
}

/// `zabstate`.
pub(super) async fn state(frontend: &Frontend) -> Fields {
    let role = frontend.role().await;
    if matches!(role, Role::Standalone | Role::ReadOnly) {
        return of([("voting", false.into()), ("zabstate", "".into())]);
    }
    let (id, status) = (frontend.ensemble.config().node_id, frontend.ensemble.status());
    let own = frontend.ensemble.address_of(id);
    let election = own.clone().map(|own| Address {
        port: frontend.config.quorum.as_ref().map_or(own.port, |it| it.election_port),
        ..own
    });
    of([
        ("myid", id.into()),
        ("is_leader", matches!(role, Role::Leader(_)).into()),
        ("quorum_address", multiple_addresses(own)),
        ("election_address", multiple_addresses(election)),
        ("client_address", frontend.addresses().client.map(|address| address.to_string()).into()),
        ("voting", (status.mode != Mode::Observer).into()),
        ("last_zxid", format!("0x{:x}", status.last_zxid.0).into()),
        // A zxid is a log offset and does not contain the epoch.
        ("zab_epoch", status.epoch.into()),
        ("zab_counter", (status.last_zxid.0 & 0xffff_ffff).into()),
        ("zabstate", "broadcast".into()),
    ])
}

/// An address in the JSON form of ZooKeeper's `MultipleAddresses`.
fn multiple_addresses(address: Option<Address>) -> Value {
    let Some(address) = address else { return Value::Null };
    let text = address.to_string();
    json!({
        "all_addresses": [text],
        "all_host_strings": [address.host],
        "all_ports": [address.port],
        "all_reachable_addresses": [text],
        "all_reachable_addresses_or_all": [text],
        "reachable_address": text,
        "reachable_or_one": text,
        "one": text,
        "empty": false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_parsed_from_server_entries() {
        let (id, shown) = voter("server.1=zk1:2888:3888:participant;0.0.0.0:2181").expect("a voter");
        assert_eq!((id.as_str(), &shown["client_address"]), ("1", &json!("0.0.0.0:2181")));
        assert_eq!(shown["election_addresses"], json!(["zk1:3888"]));
        assert_eq!(voter("server.2=[::1]:1:2").expect("a voter").1["server_addresses"], json!(["[::1]:1"]));
        assert!(voter("server.3=zk3:1:2:observer;2181").is_none() && voter("version=7").is_none());
    }
}
