//! The members of an ensemble, as `/zookeeper/config` lists them.
//!
//! Invariant: the format is that of ZooKeeper's `QuorumMaj`: one line per member, then the version in hexadecimal.
use crate::members::{Member, Role};
use net::{Address, is_unspecified};
use quorum::{Voter, VoterSet};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The members by node ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members(pub(super) BTreeMap<i32, Member>);

impl FromIterator<(i32, Member)> for Members {
    fn from_iter<T: IntoIterator<Item = (i32, Member)>>(members: T) -> Members {
        Members(members.into_iter().collect())
    }
}

/// Writes one newline-terminated entry per member, without the version.
impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(id, member)| writeln!(f, "server.{id}={member}"))
    }
}

impl Members {
    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The members in order of node ID.
    pub fn iter(&self) -> impl Iterator<Item = (i32, &Member)> {
        self.0.iter().map(|(id, member)| (*id, member))
    }

    /// The member with this ID.
    pub fn get(&self, id: i32) -> Option<&Member> {
        self.0.get(&id)
    }

    /// The IDs of the voters.
    pub fn voters(&self) -> BTreeSet<i32> {
        let votes = |(id, member): (i32, &Member)| (member.role == Role::Participant).then_some(id);
        self.iter().filter_map(votes).collect()
    }

    /// Parses the znode's text and its version. The super user can write anything there, so invalid lines are skipped.
    pub fn read(text: &[u8]) -> (Members, i64) {
        let text = String::from_utf8_lossy(text);
        let lines = || text.lines().filter_map(|line| line.split_once('='));
        let member = |(key, value): (&str, &str)| {
            Some((key.strip_prefix("server.")?.parse().ok()?, Member::parse(value).ok()?))
        };
        let version = lines().find(|(key, _)| *key == "version");
        let version = version.and_then(|(_, digits)| i64::from_str_radix(digits, 16).ok());
        (lines().filter_map(member).collect(), version.unwrap_or(0))
    }

    /// Computes the members when configuration files determine membership. `voters` are the participants. Their entries come from
    /// the leader's files, which also list the observers, or else from the znode's current content.
    pub(crate) fn actual(voters: &VoterSet, named: &Members, shown: &Members) -> Members {
        let observes =
            |(id, member): &(i32, &Member)| member.role == Role::Observer && voters.get(*id).is_none();
        let naming = if named.is_empty() { shown } else { named };
        let observers = naming.iter().filter(observes).map(|(id, member)| (id, member.clone()));
        let voter = |voter: &Voter| {
            let (id, mut member) = known(voter, named, shown)?;
            // A server's own entry may have a wildcard address, which is useless to clients.
            if let Some(advertised) = voter.endpoints.first().filter(|_| is_unspecified(&member.address.host))
            {
                member.address.host.clone_from(&advertised.host);
            }
            Some((id, member))
        };
        observers.chain(voters.iter().filter_map(voter)).collect()
    }

    /// Computes the members when reconfig determines membership: those in the znode. A member that lost its vote by other means
    /// becomes an observer, and a voter that is not listed is added.
    pub(crate) fn kept(voters: &VoterSet, shown: &Members, named: &Members) -> Members {
        let observes = |(id, member): (i32, &Member)| {
            voters.get(id).is_none().then(|| (id, Member { role: Role::Observer, ..member.clone() }))
        };
        let observers = shown.iter().filter_map(observes);
        observers.chain(voters.iter().filter_map(|voter| known(voter, shown, named))).collect()
    }
}

/// A voter's entry from the first of two lists that has one, or else from its advertised address.
fn known(voter: &Voter, first: &Members, second: &Members) -> Option<(i32, Member)> {
    let id = voter.replica.id;
    if let Some(member) = first.get(id).or_else(|| second.get(id)) {
        return Some((id, Member { role: Role::Participant, ..member.clone() }));
    }
    let advertised = voter.endpoints.first()?;
    Some((id, Member::at(Address { host: advertised.host.clone(), port: advertised.port })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum::{Endpoint, ReplicaId};

    fn members(text: &str) -> Members {
        Members::read(text.as_bytes()).0
    }

    fn voters(all: &[(i32, &str)]) -> VoterSet {
        VoterSet::new(all.iter().map(|(id, host)| Voter {
            replica: ReplicaId::of_unknown_directory(*id),
            endpoints: vec![Endpoint { listener: String::new(), host: (*host).to_owned(), port: 9092 }],
        }))
    }

    fn actual(voting: &[(i32, &str)], named: &str, shown: &str) -> String {
        Members::actual(&voters(voting), &members(named), &members(shown)).to_string()
    }

    #[test]
    fn the_text_round_trips() {
        let text = "server.1=a:1:2:participant;0.0.0.0:2181\nserver.10=[::1]:1:2:observer\n";
        let (read, version) = Members::read(format!("{text}version=1000000ab").as_bytes());
        assert_eq!((read.to_string().as_str(), version), (text, 0x1_0000_00ab));
        assert_eq!(read.voters(), BTreeSet::from([1]));
        assert!(members("server.x=a:1:2\nserver.1=a\nserver.2\nnonsense\n\u{fffd}").is_empty());
    }

    #[test]
    fn the_quorum_determines_the_voters_not_the_files() {
        let named = "server.1=a:1:2\nserver.2=b:1:2;2181\nserver.3=c:1:2\nserver.4=d:1:2:observer\n";
        assert_eq!(
            actual(&[(1, "x"), (2, "x")], named, ""),
            "server.1=a:1:2:participant\nserver.2=b:1:2:participant;0.0.0.0:2181\nserver.4=d:1:2:observer\n"
        );
        let promoted = actual(&[(1, "x"), (4, "x")], named, "");
        assert!(promoted.ends_with("server.4=d:1:2:participant\n"), "{promoted}");
    }

    #[test]
    fn a_voter_missing_from_the_leaders_files_keeps_or_gets_an_entry() {
        let shown = "server.3=c:1:2;2181\nserver.5=e:1:2\n";
        assert_eq!(
            actual(&[(1, "x"), (3, "x"), (4, "d")], "server.1=a:1:2", shown),
            "server.1=a:1:2:participant\nserver.3=c:1:2:participant;0.0.0.0:2181\nserver.4=d:9092:3888:participant\n"
        );
    }

    #[test]
    fn a_leader_without_server_entries_keeps_the_observers() {
        let shown = "server.1=a:1:2:participant\nserver.4=d:1:2:observer\n";
        assert_eq!(actual(&[(1, "a")], "", shown), shown);
        assert_eq!(actual(&[(1, "a")], "server.1=a:1:2", shown), "server.1=a:1:2:participant\n");
    }

    #[test]
    fn reconfigured_members_stay_listed_when_the_voters_change() {
        let shown = "server.1=a:1:2;2181\nserver.2=b:1:2;2181\nserver.9=0.0.0.0:1:2:observer;2181\n";
        let kept = Members::kept(
            &voters(&[(1, "x"), (3, "c"), (4, "x")]),
            &members(shown),
            &members("server.4=d:1:2"),
        );
        assert_eq!(
            kept.to_string(),
            "server.1=a:1:2:participant;0.0.0.0:2181\nserver.2=b:1:2:observer;0.0.0.0:2181\n\
             server.3=c:9092:3888:participant\nserver.4=d:1:2:participant\nserver.9=0.0.0.0:1:2:observer;0.0.0.0:2181\n"
        );
    }

    #[test]
    fn a_wildcard_address_is_replaced_by_the_advertised_host() {
        assert_eq!(actual(&[(1, "zoo1")], "server.1=0.0.0.0:1:2", ""), "server.1=zoo1:1:2:participant\n");
    }
}
