//! Unmaps the pages of the executable that the node touched while it started.
//!
//! Parsing the command line, loading the configuration and recovery run once, and the kernel maps 64 KiB around each instruction that
//! they execute. Without this, that code is a third of an idle node's resident memory. The pages stay in the page cache until the kernel needs
//! the memory, and those that are still in use are mapped again by a minor fault.
#![allow(unsafe_code, reason = "dl_iterate_phdr and madvise are functions of the C library")]

/// Unmaps the executable's read-only segments.
#[cfg(all(target_os = "linux", target_pointer_width = "64"))]
pub(crate) fn unmap() {
    use libc::{c_int, c_void, dl_phdr_info};

    unsafe extern "C" fn visit(object: *mut dl_phdr_info, _size: usize, _data: *mut c_void) -> c_int {
        // SAFETY: the C library passes a valid description of a loaded object, with `dlpi_phnum` program headers.
        let (base, headers) = unsafe {
            let object = &*object;
            (object.dlpi_addr, std::slice::from_raw_parts(object.dlpi_phdr, usize::from(object.dlpi_phnum)))
        };
        // SAFETY: it takes no pointer.
        let Ok(page) = u64::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }) else { return 1 };
        for header in headers.iter().filter(|it| it.p_type == libc::PT_LOAD && it.p_flags & libc::PF_W == 0) {
            // Only whole pages, because a partial one may belong to a writable segment too.
            let start = (base + header.p_vaddr).next_multiple_of(page);
            let end = (base + header.p_vaddr + header.p_filesz) / page * page;
            if let Ok(length) = usize::try_from(end.saturating_sub(start)) {
                // SAFETY: the range maps the file and was never writable, so the next access reads the same bytes again.
                unsafe { libc::madvise(start as *mut c_void, length, libc::MADV_DONTNEED) };
            }
        }
        // The first object is the executable. A nonzero result ends the iteration.
        1
    }

    // SAFETY: `visit` does not use the data pointer.
    unsafe { libc::dl_iterate_phdr(Some(visit), std::ptr::null_mut()) };
}

/// Does nothing on this system.
#[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
pub(crate) fn unmap() {}
