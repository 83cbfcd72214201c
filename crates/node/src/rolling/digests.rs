//! Compares a server's files with the tree of a running Apache ZooKeeper server.
//!
//! From 3.6 on, a server keeps the digest of its tree after every 128th transaction since its start. It reports them for the four-letter
//! command `hash` if the whitelist allows that, and on its AdminServer. The transaction logs have the digest after every transaction, and
//! a conversion checks its tree against the last of them.
use super::survey::CLIENT_PORT_TIMEOUT;
use crate::migration::directories_of;
use crate::settings::Settings;
use base::Disk;
use client::Access;
use client::zookeeper::four_letter_command;
use client::zookeeper::srvr::{ApacheServer, Release};
use net::Address;
use std::collections::BTreeMap;
use std::time::Duration;
use takeover::zookeeper::DigestComparison;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tree::Zxid;

const FIRST_WITH_DIGESTS: Release = Release(3, 6, 0);
/// Clients may be waiting for this node, and a firewall may drop the connection.
const HTTP_TIMEOUT: Duration = Duration::from_millis(500);
/// A server keeps at most 1,024 digests.
const HTTP_BYTES_MAX: u64 = 256 << 10;

/// Compares the logs in the node's directories with the server that has responded on `client_port`.
pub(super) async fn compare(
    disk: &dyn Disk,
    settings: &Settings,
    server: ApacheServer,
    client_port: &Address,
) -> takeover::Result<DigestComparison> {
    if server.release.is_some_and(|release| release < FIRST_WITH_DIGESTS) {
        return Ok(DigestComparison::Unknown);
    }
    let access = Access { tls: None, login: None, timeout: CLIENT_PORT_TIMEOUT };
    let mut served =
        parse_lines(&four_letter_command(client_port, &access, "hash").await.unwrap_or_default());
    if served.is_empty() {
        served = from_admin_server(settings, client_port).await.unwrap_or_default();
    }
    directories_of(settings).compare_digests(disk, &served)
}

/// The message for [`DigestComparison::Different`].
pub(super) fn difference(zxid: Zxid) -> String {
    format!(
        "the running ensemble had another tree at zxid {zxid} than these files: the digests differ. Check that dataDir and \
         dataLogDir are those of this server, and not of another ensemble or an earlier attempt"
    )
}

/// The AdminServer is assumed to have this node's port. It counts only if it belongs to the server with that client port.
async fn from_admin_server(settings: &Settings, client_port: &Address) -> Option<BTreeMap<i64, u64>> {
    let mut configs = settings.admin.iter().filter(|it| !it.is_for_metrics && !it.is_schema_registry);
    let config = configs.find(|it| it.https.is_none() && it.port != 0)?;
    let address = Address { host: client_port.host.clone(), port: config.port };
    let path = config.commands_path.trim_end_matches('/');
    let configuration = get(&address, format!("{path}/configuration")).await?;
    if json_number(&configuration, "client_port")? != i64::from(client_port.port) {
        return None;
    }
    Some(parse_json(&get(&address, format!("{path}/hash")).await?))
}

async fn get(address: &Address, path: String) -> Option<String> {
    let exchange = async {
        let (mut stream, mut response) = (net::connect(address).await?, String::new());
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        stream.take(HTTP_BYTES_MAX).read_to_string(&mut response).await.map(|_| response)
    };
    timeout(HTTP_TIMEOUT, exchange).await.ok()?.ok()
}

/// Reads lines such as `100000080: 1234`.
fn parse_lines(text: &str) -> BTreeMap<i64, u64> {
    let parse = |line: &str| {
        let (zxid, digest) = line.strip_suffix('\n')?.trim_end().split_once(": ")?;
        Some((i64::from_str_radix(zxid, 16).ok()?, digest.parse::<i64>().ok()? as u64))
    };
    text.split_inclusive('\n').filter_map(parse).collect()
}

/// Reads the complete objects that have a `zxid` and a `digest`.
fn parse_json(text: &str) -> BTreeMap<i64, u64> {
    let objects = text.split('{').filter_map(|rest| Some(rest.split_once('}')?.0));
    objects.filter_map(|it| Some((json_number(it, "zxid")?, json_number(it, "digest")? as u64))).collect()
}

fn json_number(text: &str, key: &str) -> Option<i64> {
    let value = text.split_once(&format!("\"{key}\""))?.1.trim_start().strip_prefix(':')?;
    value.split([',', '}']).next()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_give_the_complete_entries() {
        let expected = BTreeMap::from([(0x1_0000_0080, 77), (0x1_0000_0100, u64::MAX)]);
        assert_eq!(parse_lines("100000080: 77\n100000100: -1\n100000180: 12"), expected);
        assert!(parse_lines("hash is not executed because it is not in the whitelist.\n").is_empty());
        let json = "{\n \"digests\" : [ {\n \"zxid\" : 4294967424,\n \"digest\" : 77,\n \"digest_version\" : 2\n }, \
                    {\"digest_version\":2,\"zxid\":4294967552,\"digest\":-1}, {\"zxid\":4294967680,\"digest\":12";
        assert_eq!(parse_json(json), expected);
    }
}
