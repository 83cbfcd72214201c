//! Decides from `srvr` whether an observer may connect to the quorum ports.
//!
//! Before 3.4.13 and 3.5.4, a new leader counts observers in the quorum that establishes its epoch (ZOOKEEPER-2959). With `group.N`, the
//! unknown ID of an observer makes that election fail.
//!
//! Invariant: once a client port has responded, an observer joins such an ensemble only while one of its servers serves clients.
use super::learner;
use client::zookeeper::srvr::{ApacheServer, Release};
use net::Address;

/// From this release on, no leader counts observers.
const IGNORES_OBSERVERS: Release = Release(3, 5, 4);

pub(super) struct Admission {
    client_ports: Vec<Address>,
    /// The release of the last server that served clients.
    release: Option<Release>,
    has_responded: bool,
}

impl Admission {
    pub(super) fn new(client_ports: Vec<Address>) -> Admission {
        Admission { client_ports, release: None, has_responded: false }
    }

    /// Returns the reason why the observer must not connect now.
    pub(super) fn check(&mut self) -> Result<(), String> {
        if self.release >= Some(IGNORES_OBSERVERS) {
            return Ok(());
        }
        let client_ports = self.client_ports.clone();
        self.decide(client_ports.iter().filter_map(learner::srvr))
    }

    /// Whether a server of the ensemble serves clients.
    pub(super) fn finds_serving_server(&self) -> bool {
        self.client_ports
            .iter()
            .filter_map(learner::srvr)
            .any(|response| ApacheServer::parse(&response).is_some())
    }

    fn decide(&mut self, responses: impl Iterator<Item = String>) -> Result<(), String> {
        for response in responses {
            if let Some(server) = ApacheServer::parse(&response) {
                (self.release, self.has_responded) = (server.release, true);
                return match server.release.filter(|release| *release < Release::OLDEST) {
                    Some(release) => Err(format!(
                        "Apache ZooKeeper {release} cannot be followed; upgrade it to {} or later, or stop it and migrate in place",
                        Release::OLDEST
                    )),
                    None => Ok(()),
                };
            }
            // A node that relays adds further lines.
            self.has_responded |= response.trim_end().ends_with("not currently serving requests");
        }
        match self.has_responded {
            true => Err("no old server serves clients".to_owned()),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTING: &str = "This ZooKeeper instance is not currently serving requests\n";

    fn serving(release: &str) -> String {
        format!("Zookeeper version: {release}-1, built on 02/20/2014\nZxid: 0x100000000\nMode: follower\n")
    }

    #[test]
    fn an_observer_waits_for_the_election_of_an_old_release() {
        let mut admission = Admission::new(Vec::new());
        let mut decide = |responses: &[&str]| admission.decide(responses.iter().map(ToString::to_string));
        assert!(decide(&[]).is_ok(), "the client ports may be unknown");
        assert!(decide(&[&format!("{ELECTING}Relay: node=1\n")]).is_ok());
        assert!(decide(&[ELECTING]).is_err());
        assert!(decide(&[ELECTING, &serving("3.4.6")]).is_ok());
        assert!(decide(&[]).is_err());
        assert!(decide(&[&serving("3.4.5")]).unwrap_err().contains("3.4.5 cannot be followed"));
        assert!(admission.check().is_err());
        assert!(admission.decide([serving("3.5.10")].into_iter()).is_ok() && admission.check().is_ok());
    }
}
