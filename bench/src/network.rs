//! A link with delay between the nodes, in a network namespace that has no route to the host.
//!
//! Nodes listen on 127.0.0.1, where clients reach them directly, but they connect to each other at [`REMOTE`]. That address is routed
//! to a TUN device. A thread holds each packet for half of the round trip and returns it with source and destination swapped, so the
//! kernel's TCP sees a real path with delay. The MTU is 1,500; segmentation offload keeps the CPU cost low.
use crate::figures::{Figure, P50_US, P99_US};
use crate::packet_filter::PacketFilter;
use crate::workload::Baseline;
use anyhow::{Context as _, Result, ensure};
use base::{Clock as _, SystemClock};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::thread::{UnshareFlags, move_into_link_name_space, unshare_unsafe};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The round trips between availability zones and between regions.
pub(crate) const ZONES: Duration = Duration::from_millis(2);
pub(crate) const REGIONS: Duration = Duration::from_millis(40);
pub(crate) const ROUND_TRIP: Baseline = Baseline { name: "the round trip", figure: "round trip us" };
/// The address that reaches 127.0.0.1 through the link.
pub(crate) const REMOTE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

const DEVICE: &str = "delay0";
const PRIVILEGES: &str = "the distance/ and failover/ workloads need root privileges and /dev/net/tun";
/// The length of the `virtio_net_hdr` before each packet.
const OFFLOAD_BYTES: usize = 10;
const FRAME_BYTES_MAX: usize = OFFLOAD_BYTES + (64 << 10);
/// Further packets are dropped, as by a router.
const QUEUED_MAX: usize = 20_000;
/// How often the idle thread checks whether the link still exists.
const IDLE_US: u64 = 100_000;
/// BBR sizes its window by the shortest round trip of this period.
const TCP_ADAPTATION: Duration = Duration::from_secs(10);

/// While it exists, the creating thread is in the namespace, as are the threads and processes that it starts.
pub(crate) struct Network {
    host_namespace: File,
    round_trip_us: Arc<AtomicU64>,
    pub(crate) filter: Arc<PacketFilter>,
}

impl Network {
    pub(crate) fn enter(round_trip: Duration) -> Result<Network> {
        let host_namespace = File::open("/proc/thread-self/ns/net")?;
        unshare_network().with_context(|| format!("cannot create a network namespace; {PRIVILEGES}"))?;
        let round_trip_us = Arc::new(AtomicU64::new(round_trip.as_micros() as u64));
        let network = Network { host_namespace, round_trip_us, filter: Arc::default() };
        let device = create_device().with_context(|| format!("cannot create a TUN device; {PRIVILEGES}"))?;
        std::fs::write(format!("/proc/sys/net/ipv4/conf/{DEVICE}/route_localnet"), "1")
            .with_context(|| format!("cannot enable route_localnet; {PRIVILEGES}"))?;
        ip("link set lo up")?;
        ip(&format!("link set {DEVICE} txqueuelen {QUEUED_MAX} up"))?;
        ip(&format!("route add {REMOTE} dev {DEVICE} src 127.0.0.1 table local"))?;
        let round_trip_us = Arc::downgrade(&network.round_trip_us);
        let filter = Arc::clone(&network.filter);
        std::thread::spawn(move || {
            if let Err(error) = use_real_time_priority() {
                eprintln!("without real-time priority, the link's delay grows under load: {error}");
            }
            if let Err(error) = forward(&device, &round_trip_us, &filter) {
                eprintln!("the delayed link failed: {error:#}");
            }
        });
        Ok(network)
    }

    /// Changes the delay, and waits until open connections no longer depend on the previous one.
    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        let micros = round_trip.as_micros() as u64;
        if self.round_trip_us.swap(micros, Relaxed) != micros {
            std::thread::sleep(TCP_ADAPTATION);
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Err(error) = move_into_link_name_space(self.host_namespace.as_fd(), None) {
            eprintln!("cannot leave the network namespace: {error}");
        }
    }
}

/// The measured round trip of the current link, and the latencies among `figures` as multiples of it.
pub(crate) fn in_round_trips(clock: &SystemClock, figures: &[Figure]) -> Result<Vec<Figure>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.connect((REMOTE, socket.local_addr()?.port()))?;
    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
    // The minimum, because an overestimate would make the servers look faster.
    let mut one_way_us = u64::MAX;
    for _ in 0..5 {
        let sent_us = clock.monotonic_us();
        socket.send(&[0])?;
        socket.recv(&mut [0]).context("the delayed link does not deliver packets")?;
        one_way_us = one_way_us.min(clock.monotonic_us() - sent_us);
    }
    let round_trip_us = 2.0 * one_way_us as f64;
    let multiples = figures.iter().filter_map(|figure| match figure.name {
        P50_US => Some(Figure::lower("p50 round trips", figure.value / round_trip_us)),
        P99_US => Some(Figure::lower("p99 round trips", figure.value / round_trip_us)),
        _ => None,
    });
    Ok(multiples.chain([Figure::lower(ROUND_TRIP.figure, round_trip_us)]).collect())
}

/// Delays packets until the [`Network`] is dropped.
fn forward(mut device: &File, round_trip_us: &Weak<AtomicU64>, filter: &PacketFilter) -> Result<()> {
    let (clock, mut buffer) = (SystemClock::new(), vec![0; FRAME_BYTES_MAX]);
    let mut queue: VecDeque<(u64, Vec<u8>)> = VecDeque::new();
    while let Some(delay_us) = round_trip_us.upgrade().map(|it| it.load(Relaxed) / 2) {
        let wait_us = queue.front().map_or(IDLE_US, |(due, _)| due.saturating_sub(clock.monotonic_us()));
        let timeout = Timespec::try_from(Duration::from_micros(wait_us))?;
        let is_readable = match poll(&mut [PollFd::new(device, PollFlags::IN)], Some(&timeout)) {
            Err(Errno::INTR) => false,
            count => count? > 0,
        };
        if is_readable {
            let length = device.read(&mut buffer)?;
            if let Some(frame) = swap_addresses(&buffer[..length]).filter(|_| queue.len() < QUEUED_MAX) {
                queue.push_back((clock.monotonic_us() + delay_us, frame));
            }
        }
        if let Some((_, frame)) = queue.pop_front_if(|(due, _)| *due <= clock.monotonic_us())
            && !filter.drops(&frame[OFFLOAD_BYTES..])?
        {
            device.write_all(&frame)?;
        }
    }
    Ok(())
}

/// Swaps source and destination, which changes no checksum. Returns `None` unless the packet is IPv4.
fn swap_addresses(frame: &[u8]) -> Option<Vec<u8>> {
    let mut frame = frame.to_vec();
    let header = frame.get_mut(OFFLOAD_BYTES..OFFLOAD_BYTES + 20).filter(|header| header[0] >> 4 == 4)?;
    header[12..].rotate_left(4);
    Some(frame)
}

fn ip(arguments: &str) -> Result<()> {
    let output = Command::new("ip")
        .args(arguments.split(' '))
        .output()
        .context("cannot run `ip`; install iproute2")?;
    ensure!(output.status.success(), "`ip {arguments}` failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[allow(unsafe_code, reason = "rustix has deprecated its safe unshare")]
fn unshare_network() -> io::Result<()> {
    // SAFETY: only unsharing the file descriptor table is unsafe.
    Ok(unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?)
}

#[allow(unsafe_code, reason = "rustix has no TUN ioctls")]
fn create_device() -> io::Result<File> {
    let device = File::options().read(true).write(true).open("/dev/net/tun")?;
    let flags = (libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR) as u16;
    let offloads = libc::c_ulong::from(libc::TUN_F_CSUM | libc::TUN_F_TSO4);
    let mut request = [0; size_of::<libc::ifreq>()];
    request[..DEVICE.len()].copy_from_slice(DEVICE.as_bytes());
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());
    // SAFETY: the first call accesses only `request`, which has the size of an ifreq. The second takes an integer.
    let failed = unsafe {
        libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) != 0
            || libc::ioctl(device.as_raw_fd(), libc::TUNSETOFFLOAD, offloads) != 0
    };
    if failed { Err(io::Error::last_os_error()) } else { Ok(device) }
}

#[allow(unsafe_code, reason = "rustix cannot set a scheduling policy")]
fn use_real_time_priority() -> io::Result<()> {
    // SAFETY: the call only reads its parameter.
    let result =
        unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &libc::sched_param { sched_priority: 1 }) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_addresses_of_ipv4_packets_change() {
        let frame = |version: u8, from: u8, to: u8| {
            [&[9; OFFLOAD_BYTES][..], &[version; 12], &[127, 0, 0, from, 127, 0, 0, to], b"data"].concat()
        };
        assert_eq!(swap_addresses(&frame(0x45, 1, 2)), Some(frame(0x45, 2, 1)));
        assert_eq!(swap_addresses(&frame(0x60, 1, 2)), None);
        assert_eq!(swap_addresses(&[0x45; 20]), None);
    }
}
