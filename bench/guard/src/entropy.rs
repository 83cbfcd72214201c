//! Replaces the operating system's randomness. The standard library seeds its hash tables from it, and the positions of keys in a
//! table affect the instruction count.
//!
//! Invariant: nothing in this binary needs to be unpredictable.
#![allow(unsafe_code, reason = "replaces getrandom of the C library")]
use std::ffi::{c_uint, c_void};

/// The value of every random byte.
const BYTE: u8 = 0x5a;

/// Overrides the C library's function of this name.
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes, as for the original.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, _flags: c_uint) -> isize {
    // SAFETY: the caller guarantees that the buffer is valid.
    unsafe { buffer.cast::<u8>().write_bytes(BYTE, length) };
    length.cast_signed()
}
