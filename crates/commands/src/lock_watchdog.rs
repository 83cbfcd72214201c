//! Kills the command of `lock` if `lock` itself is killed, because its session then expires and another command gets the lock.
//!
//! The watchdog is a shell that reads from a pipe, which the kernel closes when this process ends. A parent-death signal would not reach
//! the command's own subprocesses.
#![allow(unsafe_code, reason = "pre_exec has no safe form")]
use std::io::{self, PipeWriter, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

/// Reads the target of the signal, and sends it unless a second line arrives before the pipe is closed.
const SCRIPT: &str = r#"trap '' HUP INT QUIT TERM; read -r target && ! read -r _ && kill -KILL "$target""#;

/// A running watchdog. Dropping it kills the command.
pub(crate) struct Watchdog {
    shell: Child,
    pipe: PipeWriter,
}

impl Watchdog {
    /// Starts the watchdog for a command that is spawned next. With `has_group`, it kills the command's whole process group.
    pub(crate) fn start(command: &mut Command, has_group: bool) -> io::Result<Watchdog> {
        let (reader, pipe) = io::pipe()?;
        let mut shell = Command::new("/bin/sh");
        // In its own process group, it survives a signal to the group of this process.
        shell.args(["-c", SCRIPT]).process_group(0).stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        let shell = shell.spawn()?;
        let (mut to_shell, sign) = (pipe.try_clone()?, if has_group { "-" } else { "" });
        // The new process reports its own ID, so that it never runs without the watchdog knowing it.
        let report = move || {
            let mut line = io::Cursor::new([0; 16]);
            writeln!(line, "{sign}{}", std::process::id())?;
            to_shell.write_all(&line.get_ref()[..line.position() as usize])
        };
        // SAFETY: the closure neither allocates nor takes a lock, and only calls getpid and write.
        unsafe { command.pre_exec(report) };
        Ok(Watchdog { shell, pipe })
    }

    /// Ends the watchdog without a signal, because the command has exited and its process ID can be reused.
    pub(crate) fn cancel(mut self) {
        // Either fails only if the watchdog has already ended. The first line stands in for the target if no process was started.
        let _ended = self.pipe.write_all(b"\n\n");
        let _ended = self.shell.wait();
    }
}
