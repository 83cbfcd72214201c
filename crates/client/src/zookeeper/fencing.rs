//! The messages of `zoolog fence`, and the key that proves their origin.
//!
//! `zoolog migration promote` writes a random value to a znode that no client can read. The new nodes receive it as observers, and
//! `zoolog fence` finds it in its server's transaction log. While the server runs, the command signs an [`Announcement`] with it, and
//! after the server has stopped, a [`FenceReport`].
//!
//! Invariant: a signature is valid for one promotion, and that of a report only for one request.
use crate::{Access, Error};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use net::{Address, parse_address};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The ephemeral znode with the key. It has the same owner as [`super::promotion::ZNODE`], and is created before it.
pub const KEY_ZNODE: &str = "/zoolog-promotion-key";
/// The ephemeral znode to which each `zoolog fence` appends its announcement. It is created before the key, with a [`node_list`].
pub const ANNOUNCEMENTS_ZNODE: &str = "/zoolog-promotion-fences";
const NODES_PREFIX: &str = "Nodes: ";
const NODES_MAX: usize = 16;
/// The four-letter command with which a following node stores and returns announcements (`zookeeper::Proxy`).
const ANNOUNCE_COMMAND: &str = "zlfa";
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_PREFIX: &[u8; 4] = b"ZLFR";
const SIGNATURE_FIELD: &str = " signature=";

/// A node's request for a signed report. It is shorter than any packet, so a leader that receives it only sees the end of the stream.
pub type ReportRequest = [u8; 12];

/// A request with a value that was not used before.
pub fn report_request(nonce: u64) -> ReportRequest {
    let mut request = ReportRequest::default();
    request[..4].copy_from_slice(REQUEST_PREFIX);
    request[4..].copy_from_slice(&nonce.to_be_bytes());
    request
}

/// Whether these first bytes of a connection are a request.
pub fn is_report_request(bytes: &ReportRequest) -> bool {
    bytes.starts_with(REQUEST_PREFIX)
}

/// Lists the client ports of the nodes that accept announcements.
pub fn node_list(nodes: &[Address]) -> String {
    format!("{NODES_PREFIX}{}\n", nodes.iter().map(Address::to_string).collect::<Vec<_>>().join(" "))
}

/// Reads a [`node_list`].
pub fn listed_nodes(data: &[u8]) -> Vec<Address> {
    let text = String::from_utf8_lossy(data);
    let list = text.strip_prefix(NODES_PREFIX).unwrap_or_default();
    list.split_whitespace().filter_map(parse_address).take(NODES_MAX).collect()
}

/// Gives a following node a signed announcement, unless `line` is empty. Returns the announcements that it has received.
pub async fn exchange_announcements(node: &Address, line: &str) -> Result<String, Error> {
    let access = Access { tls: None, login: None, timeout: ANNOUNCE_TIMEOUT };
    super::four_letter_command(node, &access, &format!("{ANNOUNCE_COMMAND}{}\n", line.trim_end())).await
}

/// The key of one promotion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key([u8; 32]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

impl Key {
    /// The data of [`KEY_ZNODE`]: a random value, and the instance IDs of the nodes that are promoted.
    pub fn data(random: [u8; 16], instances: impl Iterator<Item = u64>) -> String {
        instances.fold(URL_SAFE_NO_PAD.encode(random), |text, instance| format!("{text} {instance}"))
    }

    /// Whether that data lists a node.
    pub fn lists(data: &[u8], instance: u64) -> bool {
        String::from_utf8_lossy(data).split(' ').skip(1).any(|word| word.parse() == Ok(instance))
    }

    pub fn of_data(data: &[u8]) -> Key {
        Key(Sha256::digest(data).into())
    }

    fn mac(&self, context: &[u8], text: &str) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC takes a key of any length");
        mac.chain_update(context).chain_update(text)
    }

    fn sign(&self, context: &[u8], text: &str) -> String {
        let signature = URL_SAFE_NO_PAD.encode(self.mac(context, text).finalize().into_bytes());
        format!("{text}{SIGNATURE_FIELD}{signature}\n")
    }

    fn has_signed(&self, context: &[u8], line: &str) -> bool {
        line.trim_end().rsplit_once(SIGNATURE_FIELD).is_some_and(|(text, signature)| {
            URL_SAFE_NO_PAD
                .decode(signature)
                .is_ok_and(|it| self.mac(context, text).verify_slice(&it).is_ok())
        })
    }
}

/// The voters of the old ensemble.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OldVoters {
    /// Their IDs.
    pub ids: BTreeSet<i32>,
    /// Every quorum contains one of any so many voters. It is at least 1.
    pub required: usize,
}

impl OldVoters {
    /// Voters whose majority is a quorum, or else voters that must all be fenced.
    pub fn new(ids: BTreeSet<i32>, has_majority_quorums: bool) -> OldVoters {
        OldVoters { required: OldVoters::required_of(ids.len(), has_majority_quorums), ids }
    }

    fn required_of(count: usize, has_majority_quorums: bool) -> usize {
        if has_majority_quorums { count / 2 + 1 } else { count.max(1) }
    }

    /// Reads `/zookeeper/config`. ZooKeeper 3.4 has none.
    pub fn of_config(config: &[u8]) -> Option<OldVoters> {
        let text = String::from_utf8_lossy(config);
        let entries = text
            .lines()
            .filter(|line| !line.contains(":observer"))
            .filter_map(|line| line.strip_prefix("server."));
        // An entry that cannot be parsed still counts.
        let count = entries.clone().count();
        let has_groups = text.lines().any(|line| line.starts_with("group") || line.starts_with("weight"));
        let ids = entries.filter_map(|entry| entry.split_once('=')?.0.parse().ok()).collect();
        (count > 0).then(|| OldVoters { ids, required: OldVoters::required_of(count, !has_groups) })
    }

    /// Reads the text form, such as `2/1,2,3`.
    pub fn parse(text: &str) -> Option<OldVoters> {
        let (required, ids) = text.split_once('/')?;
        Some(OldVoters {
            ids: ids.split_terminator(',').map(|id| id.parse().ok()).collect::<Option<_>>()?,
            required: required.parse().ok().filter(|required| *required > 0)?,
        })
    }

    fn commit_bound(&self, reports: &[&FenceReport]) -> Option<i64> {
        let mut ends = BTreeMap::new();
        for report in reports.iter().filter(|it| self.ids.contains(&it.server_id)) {
            let end = ends.entry(report.server_id).or_insert(report.last_zxid);
            *end = report.last_zxid.max(*end);
        }
        let mut ends: Vec<i64> = ends.into_values().collect();
        ends.sort_unstable();
        ends.get(self.required - 1).copied()
    }
}

impl fmt::Display for OldVoters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.ids.iter().map(i32::to_string).collect();
        write!(f, "{}/{}", self.required, ids.join(","))
    }
}

/// If the fences leave no quorum, a zxid after which nothing was committed: every quorum has a voter whose log ends there or earlier.
/// This must hold for the voters in the tree and for those in each report, because any of them can be outdated.
pub fn commit_bound(in_tree: Option<&OldVoters>, reports: &[&FenceReport]) -> Option<i64> {
    let sets = in_tree.into_iter().chain(reports.iter().filter_map(|report| report.voters.as_ref()));
    sets.map(|voters| voters.commit_bound(reports)).collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// The statement of a waiting `zoolog fence` that it can fence its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub server_id: i32,
    /// The quorum port on which the report will be served.
    pub address: Address,
    /// The voters in the server's configuration.
    pub voters: OldVoters,
}

impl Announcement {
    /// One line for [`ANNOUNCEMENTS_ZNODE`].
    pub fn signed(&self, key: &Key) -> String {
        let Announcement { server_id, address, voters } = self;
        key.sign(b"", &format!("Waiting: server={server_id} address={address} voters={voters}"))
    }

    /// The announcements with a valid signature in the data of that znode.
    pub fn all_in(data: &[u8], key: &Key) -> Vec<Announcement> {
        let parse = |line: &str| {
            let line = line.strip_prefix("Waiting: ")?;
            Some(Announcement {
                server_id: field(line, "server")?.parse().ok()?,
                address: parse_address(field(line, "address")?)?,
                voters: OldVoters::parse(field(line, "voters")?)?,
            })
        };
        String::from_utf8_lossy(data)
            .lines()
            .filter(|line| key.has_signed(b"", line))
            .filter_map(parse)
            .collect()
    }
}

/// The line that each connection to the quorum port of a fenced old server receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceReport {
    pub server_id: i32,
    /// The last transaction in its files.
    pub last_zxid: i64,
    /// The voters in its configuration. An unsigned report has none.
    pub voters: Option<OldVoters>,
}

impl FenceReport {
    /// Parses a complete line, without checking its signature.
    pub fn parse(line: &str) -> Option<FenceReport> {
        let line = line.strip_prefix("Fenced: ")?.strip_suffix('\n')?;
        Some(FenceReport {
            server_id: field(line, "server")?.parse().ok()?,
            last_zxid: i64::from_str_radix(field(line, "zxid")?.strip_prefix("0x")?, 16).ok()?,
            voters: field(line, "voters").and_then(OldVoters::parse),
        })
    }

    /// Whether a line was signed with this key, in response to this request.
    pub fn is_authentic(line: &str, key: &Key, request: &ReportRequest) -> bool {
        key.has_signed(request, line)
    }

    /// The line for a connection without a request, or from a server whose log has no key. It counts for no promotion.
    pub fn unsigned(&self) -> String {
        format!("Fenced: server={} zxid={:#x}\n", self.server_id, self.last_zxid)
    }

    /// The response to a request.
    pub fn signed(&self, key: &Key, request: &ReportRequest) -> String {
        let voters = self.voters.as_ref().map(|voters| format!(" voters={voters}")).unwrap_or_default();
        key.sign(request, &format!("{}{voters}", self.unsigned().trim_end()))
    }
}

/// The value in a line of `name=value` pairs.
pub(super) fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> OldVoters {
        OldVoters::new([1, 2, 3].into(), true)
    }

    #[test]
    fn a_report_is_authentic_only_for_its_promotion_its_request_and_its_content() {
        let (key, request) = (Key::of_data(b"one"), report_request(7));
        let report = FenceReport { server_id: 3, last_zxid: 0x1_0000_002a, voters: Some(three()) };
        let line = report.signed(&key, &request);
        assert_eq!(FenceReport::parse(&line), Some(report.clone()));
        assert!(FenceReport::is_authentic(&line, &key, &request));
        assert!(!FenceReport::is_authentic(&line, &Key::of_data(b"two"), &request));
        assert!(!FenceReport::is_authentic(&line, &key, &report_request(8)));
        for changed in [line.replace("server=3", "server=2"), line.replace("2a ", "20 "), report.unsigned()] {
            assert!(!FenceReport::is_authentic(&changed, &key, &request), "{changed}");
        }
        assert_eq!(report.unsigned(), "Fenced: server=3 zxid=0x10000002a\n");
        assert_eq!(FenceReport::parse("Fenced: server=3 zxid=0x1000"), None, "a truncated zxid is too low");
    }

    #[test]
    fn only_signed_announcements_count() {
        let data = Key::data([9; 16], [12, 345].into_iter());
        assert_eq!([12, 345, 34].map(|instance| Key::lists(data.as_bytes(), instance)), [true, true, false]);
        let key = Key::of_data(data.as_bytes());
        let one =
            Announcement { server_id: 1, address: parse_address("[::1]:2888").unwrap(), voters: three() };
        let other = Announcement { server_id: 2, ..one.clone() }.signed(&Key::of_data(b"earlier"));
        let lines = format!("text\n{other}{}", one.signed(&key));
        assert_eq!(Announcement::all_in(lines.as_bytes(), &key), [one]);
    }

    #[test]
    fn the_commit_bound_needs_a_fenced_voter_in_every_quorum() {
        let bound = |more: &str, fences: &[(i32, i64)]| {
            let config =
                format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\n{more}");
            let reports: Vec<_> = fences
                .iter()
                .map(|&(server_id, last_zxid)| FenceReport { server_id, last_zxid, voters: None })
                .collect();
            commit_bound(
                OldVoters::of_config(config.as_bytes()).as_ref(),
                &reports.iter().collect::<Vec<_>>(),
            )
        };
        assert_eq!(bound("", &[(1, 9), (2, 5)]), Some(9), "servers 1 and 3 may have committed it");
        assert_eq!(bound("", &[(1, 9), (2, 5), (3, 7)]), Some(7));
        assert_eq!(bound("", &[(1, 5), (1, 5), (4, 5), (8, 5)]), None);
        assert_eq!(bound("group.1=1:2:3\n", &[(1, 5), (2, 5)]), None);
        assert_eq!(bound("server.x=invalid\n", &[(1, 5), (2, 5)]), None);
    }

    #[test]
    fn the_reports_name_the_voters_of_an_ensemble_without_a_config_znode() {
        let report = |server_id, voters: &str| FenceReport {
            server_id,
            last_zxid: 5,
            voters: OldVoters::parse(voters),
        };
        assert_eq!(OldVoters::of_config(b""), None);
        assert_eq!(commit_bound(None, &[&report(1, "2/1,2,3"), &report(2, "2/1,2,3")]), Some(5));
        assert_eq!(commit_bound(None, &[&report(1, "2/1,2,3"), &report(2, "3/1,2,3,4,5")]), None);
        assert_eq!(commit_bound(Some(&three()), &[&report(1, "1/1")]), None);
        assert_eq!(commit_bound(None, &[&report(1, "0/1"), &report(2, "")]), None);
    }
}
