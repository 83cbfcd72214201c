//! Divides the file descriptors of the process between files and connections.
//!
//! The kernel always allocates the lowest free number, so the highest ones stay available for files if client connections may not
//! keep them.
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::os::fd::AsRawFd;

/// The descriptor limit of the process.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors(u64);

impl Descriptors {
    /// The current limit.
    pub fn of_process() -> Descriptors {
        Descriptors(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    /// Raises the soft limit to the hard limit.
    pub fn raise() -> io::Result<Descriptors> {
        let maximum = getrlimit(Resource::Nofile).maximum;
        // The hard limit of macOS is usually infinite, but the kernel has a limit of its own.
        let of_kernel = crate::sysctl::number(c"kern.maxfilesperproc");
        let current = [maximum, of_kernel].into_iter().flatten().min();
        setrlimit(Resource::Nofile, Rlimit { current, maximum })?;
        Ok(Descriptors::of_process())
    }

    /// How many files may stay open, so that a quarter is left to connections.
    pub fn for_files(self) -> usize {
        usize::try_from(self.0 - self.0 / 4 - self.reserved()).unwrap_or(usize::MAX)
    }

    /// Whether the descriptor is reserved for files, so that a client connection may not keep it.
    pub fn is_reserved(self, descriptor: &impl AsRawFd) -> bool {
        u64::from(descriptor.as_raw_fd().unsigned_abs()) >= self.0 - self.reserved()
    }

    fn reserved(self) -> u64 {
        (self.0 / 16).min(256)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_have_a_quarter_beside_the_files_and_their_reserve() {
        for (limit, reserve) in [(1024, 64), (100_000, 256)] {
            let all = Descriptors(limit as u64);
            assert!(all.is_reserved(&(limit - reserve)) && !all.is_reserved(&(limit - reserve - 1)));
            assert_eq!(limit - reserve - all.for_files() as i32, limit / 4);
        }
        assert!(!Descriptors(u64::MAX).is_reserved(&i32::MAX));
    }
}
