//! Drops the TCP packets of one process on the delayed link, as if its host had lost the network. Its peers get no reset.
//!
//! All nodes share an IP address, so a packet is attributed by its ports, which are looked up among the process's sockets in /proc.
use anyhow::{Context as _, Result};
use base::Mutex;
use std::collections::HashSet;
use std::fs;

const TCP: u8 = 6;
const SYN: u8 = 0x02;
/// The remote port of a listening socket.
const ANY: u16 = 0;

/// The local and the remote port of a socket.
type Ports = (u16, u16);

#[derive(Default)]
pub(crate) struct PacketFilter {
    isolated: Mutex<Option<Isolated>>,
}

struct Isolated {
    process: u32,
    /// Closed sockets stay here, because the kernel still sends their last packets.
    sockets: HashSet<Ports>,
    dropped: u64,
}

impl PacketFilter {
    /// Starts to drop the packets from and to a process.
    pub(crate) fn isolate(&self, process: u32) -> Result<()> {
        // No connection can be opened unnoticed during the lookup, because the link waits for the lock.
        let mut isolated = self.isolated.lock();
        *isolated = Some(Isolated { process, sockets: sockets_of(process)?, dropped: 0 });
        Ok(())
    }

    /// Lets all packets pass again. Returns how many were dropped.
    pub(crate) fn reconnect(&self) -> u64 {
        self.isolated.lock().take().map_or(0, |isolated| isolated.dropped)
    }

    /// Whether the link must drop this IPv4 packet.
    pub(crate) fn drops(&self, packet: &[u8]) -> Result<bool> {
        let mut guard = self.isolated.lock();
        let (Some(isolated), Some((ports, is_syn))) = (guard.as_mut(), tcp_header(packet)) else {
            return Ok(false);
        };
        if is_syn && !belongs_to(&isolated.sockets, ports) {
            isolated.sockets.extend(sockets_of(isolated.process)?);
        }
        let drops = belongs_to(&isolated.sockets, ports);
        isolated.dropped += u64::from(drops);
        Ok(drops)
    }
}

/// The source and destination ports of a TCP packet, and whether it opens a connection.
fn tcp_header(packet: &[u8]) -> Option<(Ports, bool)> {
    let header: &[u8; 14] = packet.get(usize::from(packet.first()? & 0x0f) * 4..)?.first_chunk()?;
    let port = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
    (packet.get(9) == Some(&TCP)).then(|| ((port(0), port(2)), header[13] & SYN != 0))
}

fn belongs_to(sockets: &HashSet<Ports>, (from, to): Ports) -> bool {
    [(from, to), (to, from), (from, ANY), (to, ANY)].iter().any(|ports| sockets.contains(ports))
}

fn sockets_of(process: u32) -> Result<HashSet<Ports>> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).context("listing the sockets of a node")?;
    // A descriptor may be closed at any time.
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let inodes: HashSet<u64> = targets
        .filter_map(|it| it.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok())
        .collect();
    // Java uses IPv6 sockets for IPv4 addresses, if the kernel has them.
    let tables = fs::read_to_string(format!("/proc/{process}/net/tcp"))?
        + &fs::read_to_string(format!("/proc/{process}/net/tcp6")).unwrap_or_default();
    let sockets = tables.lines().filter_map(socket);
    Ok(sockets.filter(|(inode, _)| inodes.contains(inode)).map(|(_, ports)| ports).collect())
}

/// The inode and the ports in a line of /proc/net/tcp; none for its heading.
fn socket(line: &str) -> Option<(u64, Ports)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let port = |at: usize| u16::from_str_radix(fields.get(at)?.split_once(':')?.1, 16).ok();
    Some((fields.get(9)?.parse().ok()?, (port(1)?, port(2)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(protocol: u8, from: u16, to: u16, flags: u8) -> Vec<u8> {
        let mut packet = vec![0; 40];
        (packet[0], packet[9], packet[33]) = (0x45, protocol, flags);
        packet[20..24].copy_from_slice(&[from.to_be_bytes(), to.to_be_bytes()].concat());
        packet
    }

    #[test]
    fn only_tcp_packets_have_ports() {
        assert_eq!(tcp_header(&packet(TCP, 258, 7, SYN)), Some(((258, 7), true)));
        assert_eq!(tcp_header(&packet(TCP, 258, 7, 0x10)), Some(((258, 7), false)));
        assert_eq!(tcp_header(&packet(17, 258, 7, 0)), None);
        assert_eq!(tcp_header(&packet(TCP, 258, 7, 0)[..30]), None);
    }

    #[test]
    fn a_socket_matches_both_directions_and_a_listener_every_peer() {
        let sockets = HashSet::from([(9092, ANY), (40_000, 9093)]);
        for ports in [(9092, 50_000), (50_000, 9092), (40_000, 9093), (9093, 40_000)] {
            assert!(belongs_to(&sockets, ports), "{ports:?}");
        }
        // Another process may use the same local port for another destination.
        assert!(!belongs_to(&sockets, (40_000, 9094)) && !belongs_to(&sockets, (40_001, 9093)));
    }

    #[test]
    fn a_line_of_the_socket_table_has_hexadecimal_ports() {
        let line =
            "  1: 0100007F:9C40 0200007F:2385 01 00000000:00000000 00:00000000 00000000 0 0 4711 1 0 20";
        assert_eq!(socket(line), Some((4711, (40_000, 9093))));
        assert_eq!(
            socket("  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt uid"),
            None
        );
    }

    #[test]
    fn packets_are_dropped_and_counted_until_the_process_is_reconnected() {
        let isolated = Isolated { process: 0, sockets: HashSet::from([(9092, ANY)]), dropped: 0 };
        let filter = PacketFilter { isolated: Mutex::new(Some(isolated)) };
        let drops = |to| filter.drops(&packet(TCP, 50_000, to, 0)).unwrap();
        assert!(drops(9092) && !drops(9093));
        assert_eq!(filter.reconnect(), 1);
        assert!(!drops(9092));
    }
}
