//! This machine's host name and addresses.
#![allow(unsafe_code, reason = "getaddrinfo has no safe form")]
use std::ffi::CStr;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::{io, ptr};

/// A placeholder port for a socket that sends nothing.
const ANY_PORT: u16 = 9;

/// The fully qualified name that the host name resolves to, like Java's canonical host name.
pub(crate) fn canonical_host_name() -> io::Result<String> {
    let name = rustix::system::uname().nodename().to_owned();
    // SAFETY: an all-zero addrinfo is a valid initial value for hints: every pointer is null and every number is 0.
    let mut hints: libc::addrinfo = unsafe { std::mem::zeroed() };
    hints.ai_flags = libc::AI_CANONNAME;
    hints.ai_socktype = libc::SOCK_STREAM;
    let mut found: *mut libc::addrinfo = ptr::null_mut();
    // SAFETY: the name ends with a NUL, the hints and the result pointer live through the call.
    let code = unsafe { libc::getaddrinfo(name.as_ptr(), ptr::null(), &raw const hints, &raw mut found) };
    if code != 0 {
        let shown = name.to_string_lossy();
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("the host name {shown} does not resolve"),
        ));
    }
    // SAFETY: after a success the list has at least one entry, and its canonical name is null or ends with a NUL.
    let canonical = unsafe {
        let first = (*found).ai_canonname;
        if first.is_null() { None } else { Some(CStr::from_ptr(first).to_string_lossy().into_owned()) }
    };
    // SAFETY: the list is from getaddrinfo and nothing points into it any more.
    unsafe { libc::freeaddrinfo(found) };
    Ok(canonical.unwrap_or_else(|| name.to_string_lossy().into_owned()))
}

/// Whether a name is this machine's own, in its short or its full form.
pub(crate) fn is_own_name(name: &str) -> bool {
    let short = rustix::system::uname().nodename().to_str().ok().map(str::to_owned);
    let is_same = |own: &str| own.eq_ignore_ascii_case(name);
    short.is_some_and(|own| is_same(&own)) || canonical_host_name().is_ok_and(|own| is_same(&own))
}

/// Whether an IP address is local. Nothing is sent: the kernel only selects a source address.
pub(crate) fn has_address(host: &str) -> bool {
    let Ok(address) = host.parse::<IpAddr>() else { return false };
    let any: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let chosen = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect((address, ANY_PORT))?;
        socket.local_addr()
    });
    chosen.is_ok_and(|chosen| chosen.ip() == address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_canonical_name_is_text_or_an_error_with_the_name() {
        match canonical_host_name() {
            Ok(name) => assert!(!name.is_empty()),
            Err(error) => assert!(error.to_string().contains("does not resolve"), "{error}"),
        }
    }

    #[test]
    fn local_addresses_are_recognized() {
        assert!(has_address("127.0.0.1"));
        assert!(!has_address("192.0.2.7") && !has_address("localhost"));
    }
}
