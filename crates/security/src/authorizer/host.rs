//! The host of a Kafka ACL: `*`, an IP address, or a subnet in CIDR notation (KIP-1276).
//!
//! As in Kafka, a subnet includes its network and broadcast addresses, may be written with any of its addresses, and matches only
//! clients of its own IP version.

use std::net::IpAddr;

use ipnet::IpNet;

use super::binding::WILDCARD;

/// The prefix length of `::ffff:0:0/96`, in which IPv6 sockets report IPv4 clients.
const IPV4_MAPPED_BITS: u8 = 96;

/// The clients that an entry applies to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Host {
    Any,
    Address(IpAddr),
    Subnet(IpNet),
}

impl Host {
    /// `None` for a text that matches no client, such as a host name.
    pub(super) fn parse(text: &str) -> Option<Host> {
        if text == WILDCARD {
            return Some(Host::Any);
        }
        let Some((address, bits)) = text.split_once('/') else {
            return text.parse().ok().map(|address: IpAddr| Host::Address(address.to_canonical()));
        };
        let (address, bits): (IpAddr, u8) = (address.parse().ok()?, bits.parse().ok()?);
        // Clients are compared by their IPv4 addresses, so a subnet of mapped addresses would be empty.
        let is_mapped = address.to_canonical() != address && bits >= IPV4_MAPPED_BITS;
        IpNet::new(address, bits).ok().filter(|_| !is_mapped).map(Host::Subnet)
    }

    pub(super) fn contains(self, client: IpAddr) -> bool {
        match self {
            Host::Any => true,
            Host::Address(address) => address == client.to_canonical(),
            Host::Subnet(subnet) => subnet.contains(&client.to_canonical()),
        }
    }
}
