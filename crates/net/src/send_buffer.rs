//! Lets the send buffer of an accepted socket grow, because a buffer limits a connection to its size per round trip.
#![allow(unsafe_code, reason = "rustix has no SO_BUF_LOCK")]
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

/// Works from Linux 5.15 on.
#[cfg(target_os = "linux")]
fn resume_automatic_sizing(socket: &TcpStream) -> bool {
    use std::os::fd::AsRawFd as _;
    const SO_BUF_LOCK: libc::c_int = 72;
    let (locks, size): (libc::c_int, _) = (0, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the descriptor is open, and the pointer is valid for `size` bytes.
    unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, SO_BUF_LOCK, (&raw const locks).cast(), size)
            == 0
    }
}

#[cfg(not(target_os = "linux"))]
fn resume_automatic_sizing(_: &TcpStream) -> bool {
    false
}
