//! Reads the kernel's settings on macOS, which has no `/proc`.
#![allow(unsafe_code, reason = "rustix has no sysctlbyname")]
use std::ffi::CStr;

/// A setting of 32 or 64 bits.
#[cfg(target_os = "macos")]
pub(crate) fn number(name: &CStr) -> Option<u64> {
    // All Macs are little-endian, so a shorter number fills the low bytes.
    let (mut value, mut size) = (0_u64, size_of::<u64>());
    // SAFETY: the name ends with a NUL, the kernel writes at most `size` bytes to `value`, and no new value is passed.
    let code = unsafe {
        libc::sysctlbyname(name.as_ptr(), (&raw mut value).cast(), &raw mut size, std::ptr::null_mut(), 0)
    };
    (code == 0).then_some(value)
}

#[cfg(not(target_os = "macos"))]
pub(crate) fn number(_: &CStr) -> Option<u64> {
    None
}
