//! Keeps a statically linked process from loading the host's name service modules.
//!
//! Static glibc still loads the modules that `/etc/nsswitch.conf` names. They bring a second C library with them, and those of systemd,
//! such as `myhostname`, crash the process (rust-lang/rust#100711).
#![allow(unsafe_code, reason = "glibc's name service configuration has no safe form")]

/// Restricts a statically linked process to the sources that are built into glibc: the files in `/etc`, and DNS. Call it before any
/// thread starts.
pub fn use_built_in_name_services() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        use std::ffi::{c_char, c_int, c_ulong};
        const AT_BASE: c_ulong = 7;
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
            safe fn getauxval(entry: c_ulong) -> c_ulong;
        }
        // The address of the dynamic loader. A `cfg` would not do, because only the binary's own crate is built for static linking.
        if getauxval(AT_BASE) != 0 {
            return;
        }
        for (database, sources) in
            [(c"hosts", c"files dns"), (c"services", c"files"), (c"passwd", c"files"), (c"group", c"files")]
        {
            // SAFETY: both strings end with a NUL, and no other thread is looking up a name. It fails only for an unknown database.
            unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        }
    }
}
