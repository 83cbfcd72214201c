//! What a serving Apache ZooKeeper server reports in its response to `srvr`, which every release allows without a whitelist.
use std::fmt;

/// A release of Apache ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32, pub u32);

impl Release {
    /// The oldest release that can run beside nodes.
    pub const OLDEST: Release = Release(3, 4, 6);
    /// The first release that migrations are not tested with.
    pub const FIRST_UNTESTED: Release = Release(3, 10, 0);

    /// Reads the start of a text such as `3.4.6-1569965, built on 02/20/2014`.
    pub fn parse(text: &str) -> Option<Release> {
        let number = text.split(|it: char| it != '.' && !it.is_ascii_digit()).next()?;
        let mut parts = number.split('.').map(|part| part.parse().ok());
        Some(Release(parts.next()??, parts.next()??, parts.next()??))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// The role of a server that serves committed data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It leads an ensemble.
    Leader,
    /// It votes in an ensemble.
    Follower,
    /// It follows an ensemble without a vote.
    Observer,
    /// It is the only server.
    Standalone,
}

/// The state of an Apache ZooKeeper server that serves clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApacheServer {
    /// Its release; `None` if a custom build reports no version number.
    pub release: Option<Release>,
    /// Its role.
    pub mode: Mode,
    /// The last transaction that it has applied, or the start of a new leader's epoch.
    pub zxid: i64,
}

impl ApacheServer {
    /// Reads a response to `srvr`. Returns `None` for a Zoolog node, and for a server that is read-only or does not serve.
    pub fn parse(response: &str) -> Option<ApacheServer> {
        let field =
            |name: &str| response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let version = field("Zookeeper version").filter(|it| !it.contains("zoolog"))?;
        let mode = match field("Mode")? {
            "leader" => Mode::Leader,
            "follower" => Mode::Follower,
            "observer" => Mode::Observer,
            "standalone" => Mode::Standalone,
            _ => return None,
        };
        Some(ApacheServer { release: Release::parse(version), mode, zxid: parse_zxid(field("Zxid")?)? })
    }
}

/// Reads a zxid such as `0x100000002`.
pub fn parse_zxid(text: &str) -> Option<i64> {
    i64::from_str_radix(text.trim().strip_prefix("0x")?, 16).ok().filter(|zxid| *zxid >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_serving_apache_server_is_recognized() {
        let parse = |version: &str, mode: &str| {
            ApacheServer::parse(&format!("Zookeeper version: {version}\nZxid: 0x10000001a\nMode: {mode}\n"))
        };
        let server = parse("3.4.14-4c25d480, built on 03/06/2019", "follower").unwrap();
        let release = Some(Release(3, 4, 14));
        assert_eq!(server, ApacheServer { release, mode: Mode::Follower, zxid: 0x1_0000_001a });
        assert!(release > Some(Release::OLDEST) && Release::parse("3.4.5-cdh5--1") < Some(Release::OLDEST));
        assert_eq!(parse("custom", "leader").unwrap().release, None);
        assert_eq!(parse("3.9.5-zoolog-1.0.0", "leader"), None);
        assert_eq!(parse("3.9.5-abc", "read-only"), None);
        assert_eq!(ApacheServer::parse("This ZooKeeper instance is not currently serving requests\n"), None);
    }
}
