//! Sizes the send buffer of an accepted socket. A small one limits a connection to its size per round trip, and a large one counts
//! against the memory limit of the process's cgroup.
#![allow(unsafe_code, reason = "rustix has neither SO_BUF_LOCK nor TCP_NOTSENT_LOWAT")]
use crate::Stream;
use std::io;
use tokio::net::TcpStream;

/// The size that is requested where the kernel cannot resume automatic sizing. `net.core.wmem_max` limits it.
const FIXED_BYTES: usize = 4 << 20;

impl Stream {
    /// Removes the send buffer size that the socket has inherited from its listener.
    pub fn grow_send_buffer(&self) -> io::Result<()> {
        match self.plain().or_else(|| self.tls().map(|tls| tls.socket())) {
            Some(socket) if !resume_automatic_sizing(socket) => {
                Ok(rustix::net::sockopt::set_socket_send_buffer_size(socket, FIXED_BYTES)?)
            }
            _ => Ok(()),
        }
    }
}

/// Limits the data that the kernel holds for a peer that does not read. Data in flight is not limited. Does nothing if the kernel's
/// default limit is no higher, or if the system has no such option.
pub fn limit_unsent_bytes(socket: &TcpStream, bytes: usize) {
    #[cfg(target_os = "linux")]
    if bytes < FIXED_BYTES {
        set_option(socket, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, bytes as libc::c_int);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = (socket, bytes);
}

/// Works from Linux 5.15 on.
#[cfg(target_os = "linux")]
fn resume_automatic_sizing(socket: &TcpStream) -> bool {
    const SO_BUF_LOCK: libc::c_int = 72;
    set_option(socket, libc::SOL_SOCKET, SO_BUF_LOCK, 0)
}

#[cfg(target_os = "linux")]
fn set_option(socket: &TcpStream, level: libc::c_int, name: libc::c_int, value: libc::c_int) -> bool {
    use std::os::fd::AsRawFd as _;
    let size = size_of::<libc::c_int>() as libc::socklen_t;
    // SAFETY: the descriptor is open, and the pointer is valid for `size` bytes.
    unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const value).cast(), size) == 0 }
}

#[cfg(not(target_os = "linux"))]
fn resume_automatic_sizing(_: &TcpStream) -> bool {
    false
}
