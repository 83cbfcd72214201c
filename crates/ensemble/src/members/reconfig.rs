//! Computes the member list that results from an incremental or non-incremental reconfig request.
//!
//! Invariant: an invalid list is rejected as in ZooKeeper, with a reason for the server log.
use crate::members::{Member, Members};
use jute::ReconfigRequest;
use net::{Address, is_loopback, is_unspecified};

impl Members {
    /// Returns the requested members, or the reason why they are invalid.
    pub(crate) fn changed(&self, request: &ReconfigRequest) -> Result<Members, String> {
        if let Some(all) = &request.new_members {
            return Members::from_full_list(all);
        }
        let mut members = self.clone();
        for id in each(request.leaving_servers.as_deref()) {
            let id: i64 = id.parse().map_err(|_| format!("invalid server ID {id:?}"))?;
            members.0.retain(|member, _| i64::from(*member) != id);
        }
        for line in each(request.joining_servers.as_deref()) {
            let (id, member) = parse_line(line)?;
            if member.client_port.is_none() {
                return Err(format!("{line} has no client port; expected host:port:electionPort;clientPort"));
            }
            members.0.remove(&id);
            members.check_addresses(id, &member)?;
            members.0.insert(id, member);
        }
        Ok(members)
    }

    /// Parses the complete member list of a non-incremental reconfig.
    fn from_full_list(text: &str) -> Result<Members, String> {
        let lines = text.split([',', '\n']).map(str::trim);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with(['#', '!']));
        let mut members = Members::default();
        for line in lines.filter(|line| !line.starts_with("version=")) {
            if !line.starts_with("server.") {
                return Err(format!("{line} is not a server.N entry"));
            }
            let (id, member) = parse_line(line)?;
            members.0.insert(id, member);
        }
        Ok(members)
    }

    /// Checks that no two members use the same address. Loopback and wildcard hosts are local to each member and never conflict.
    fn check_addresses(&self, id: i32, member: &Member) -> Result<(), String> {
        let own = places(member);
        let taken = |(other, known): (i32, &Member)| {
            let place = places(known).into_iter().find(|place| own.contains(place))?;
            Some(format!("the servers {other} and {id} have the same address, {place}"))
        };
        self.iter().find_map(taken).map_or(Ok(()), Err)
    }
}

/// Splits a comma-separated list.
fn each(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default().split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Parses `server.N=host:port:electionPort...`; the `server.` prefix is optional.
fn parse_line(line: &str) -> Result<(i32, Member), String> {
    let (key, value) =
        line.split_once('=').ok_or_else(|| format!("invalid entry {line:?}; expected server.N=..."))?;
    let id = key.rsplit('.').next().unwrap_or_default().trim();
    let id: i32 = id.parse().ok().filter(|id| *id >= 0).ok_or_else(|| format!("invalid server ID {id:?}"))?;
    let member = Member::parse(value.trim()).map_err(|allowed| format!("{line}: expected {allowed}"))?;
    if member.address.port == member.election_port {
        return Err(format!("{line}: the first two ports must not be the same"));
    }
    Ok((id, member))
}

/// The addresses on which a member listens according to its entry. The election port is unused.
fn places(member: &Member) -> Vec<Address> {
    let host = &member.address.host;
    let client = member.client_host.as_ref().zip(member.client_port);
    let all = [(host, member.address.port)].into_iter().chain(client);
    let is_routable = |(host, _): &(&String, u16)| !is_unspecified(host) && !is_loopback(host);
    all.filter(is_routable).map(|(host, port)| Address { host: host.clone(), port }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str =
        "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\n";

    fn changed(joining: &str, leaving: &str) -> Result<String, String> {
        let text = |text: &str| (!text.is_empty()).then(|| text.into());
        let request = ReconfigRequest {
            joining_servers: text(joining),
            leaving_servers: text(leaving),
            new_members: None,
            config_id: -1,
        };
        Members::read(THREE.as_bytes()).0.changed(&request).map(|members| members.to_string())
    }

    fn from_full_list(text: &str) -> Result<String, String> {
        let request = ReconfigRequest { new_members: Some(text.into()), ..ReconfigRequest::default() };
        Members::read(THREE.as_bytes()).0.changed(&request).map(|members| members.to_string())
    }

    #[test]
    fn servers_leave_and_join() {
        assert_eq!(
            changed("server.4=d:1:2;2181, 5=e:1:2:observer;e:2181", "1,3,77").as_deref(),
            Ok(
                "server.2=b:1:2:participant\nserver.4=d:1:2:participant;0.0.0.0:2181\nserver.5=e:1:2:observer;e:2181\n"
            )
        );
        let again = changed("server.3=c:1:2:observer;2181", "").expect("it may take its own place");
        assert!(again.ends_with("server.3=c:1:2:observer;0.0.0.0:2181\n"), "{again}");
        assert_eq!(changed("", "").as_deref(), Ok(THREE));
    }

    #[test]
    fn the_whole_member_list_can_be_replaced() {
        let two = "server.1=a:1:2:participant\nserver.2=b:1:2:observer\n";
        assert_eq!(from_full_list("server.1=a:1:2,server.2=b:1:2:observer").as_deref(), Ok(two));
        assert_eq!(from_full_list(&format!("# mine\n\n{two}version=100000003")).as_deref(), Ok(two));
        assert!(from_full_list("group.1=1:2").is_err() && from_full_list("tickTime=5").is_err());
    }

    #[test]
    fn invalid_requests_are_rejected_with_a_reason() {
        for (joining, leaving, part) in [
            ("some thing", "", "server.N"),
            ("server.x=a:1:2;3", "", "invalid server ID"),
            ("server.-1=a:1:2;3", "", "invalid server ID"),
            ("server.4=d:1", "", "host:port:electionPort"),
            ("server.4=d:1:2", "", "no client port"),
            ("server.4=d:1:1;3", "", "must not be the same"),
            ("server.4=b:1:7;3", "", "servers 2 and 4 have the same address, b:1"),
            ("server.4=d:1:2;d:3,server.5=d:3:4;5", "", "the same address, d:3"),
            ("", "one", "invalid server ID"),
        ] {
            let refused = changed(joining, leaving).expect_err(joining);
            assert!(refused.contains(part), "{refused}");
        }
        assert!(changed("server.4=0.0.0.0:1:2;3,server.5=0.0.0.0:1:2;3", "").is_ok());
    }
}
