//! A zoolog process that a test owns.
#![allow(unsafe_code, reason = "resets and sends signals")]
mod client;

pub use client::*;

use crate::TIMEOUT;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use tempfile::TempDir;

/// The binary under test. Cargo builds it for the integration tests of `zoolog`, which it puts into `deps/`.
pub fn binary() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test");
    test.parent().expect("a directory").with_file_name("zoolog")
}

/// The working directory of a node.
pub struct Home(TempDir);

impl Home {
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> Home {
        Home(crate::node::new_temp_dir())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file and returns its path.
    pub fn write(&self, name: &str, content: &str) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, content).expect("a file");
        path
    }

    /// `serve` with free ports on the loopback address and the data in `data`; `settings` are further overrides.
    pub fn serve(&self, settings: &[&str]) -> Command {
        let mut command = self.command();
        command.arg("serve");
        let data = format!("log.dirs={}", self.path("data").display());
        let defaults =
            ["clientPort=0", "clientPortAddress=127.0.0.1", "listeners=PLAINTEXT://127.0.0.1:0", &data];
        for setting in defaults.iter().chain(settings) {
            command.args(["--override", setting]);
        }
        command
    }

    /// The binary without arguments, in this directory.
    pub fn command(&self) -> Command {
        let mut command = Command::new(binary());
        command.current_dir(self.0.path()).env_remove("RUST_LOG");
        command
    }

    /// Starts a node with free ports.
    pub fn start(&self, settings: &[&str]) -> Server {
        Server::start(self.serve(settings))
    }
}

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Ended {
    pub status: ExitStatus,
    pub stdout: Vec<String>,
    pub stderr: Vec<String>,
}

impl Ended {
    /// The error messages that explain why the process exited.
    pub fn reasons(&self) -> Vec<&str> {
        self.stderr.iter().filter_map(|line| line.strip_prefix("zoolog: ")).collect()
    }

    /// Asserts that the process failed with one error message that contains all of `parts`.
    pub fn assert_failed_with(&self, parts: &[&str]) {
        assert_eq!(self.status.code(), Some(1), "{self:#?}");
        let reasons = self.reasons();
        assert_eq!(reasons.len(), 1, "exactly one error message: {self:#?}");
        for part in parts {
            assert!(reasons[0].contains(part), "{part:?} is not in {reasons:?}");
        }
    }

    /// Asserts that the process never served, and exited with this code and one error message that contains all of `parts`.
    pub fn assert_refused(&self, code: i32, parts: &[&str]) {
        assert_eq!(self.status.code(), Some(code), "{self:#?}");
        let reasons = self.reasons();
        assert_eq!(reasons.len(), 1, "exactly one error message: {self:#?}");
        for part in parts {
            assert!(reasons[0].contains(part), "{part:?} is not in {reasons:?}");
        }
        assert!(!self.stdout.iter().any(|line| line == "ready"), "{self:#?}");
    }
}

/// A running process.
pub struct Server {
    pid: libc::pid_t,
    output: Vec<String>,
    stdout: Receiver<String>,
    stderr: Receiver<String>,
    ended: Receiver<ExitStatus>,
    is_over: bool,
}

impl Server {
    /// Starts a process without waiting for anything.
    pub fn spawn(mut command: Command) -> Server {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // The test runner may ignore SIGHUP, which child processes inherit.
        // SAFETY: signal is safe to call between fork and exec, and touches nothing but the new process itself.
        unsafe {
            command.pre_exec(|| {
                libc::signal(libc::SIGHUP, libc::SIG_DFL);
                Ok(())
            });
        }
        let mut child = command.spawn().expect("the binary runs");
        let pid = libc::pid_t::try_from(child.id()).expect("a process id");
        let stdout = lines(child.stdout.take().expect("a pipe"));
        let stderr = lines(child.stderr.take().expect("a pipe"));
        let (send, ended) = channel();
        // The thread ends with the process.
        thread::spawn(move || send.send(child.wait().expect("the process can be waited for")));
        Server { pid, output: Vec::new(), stdout, stderr, ended, is_over: false }
    }

    /// Starts a process and waits for its line `ready`.
    pub fn start(command: Command) -> Server {
        Server::spawn(command).ready()
    }

    /// Waits for the line `ready`.
    pub fn ready(mut self) -> Server {
        loop {
            match self.stdout.recv_timeout(TIMEOUT) {
                Ok(line) => self.output.push(line),
                Err(RecvTimeoutError::Timeout) => {
                    panic!("the node did not become ready: {:#?}", self.end(libc::SIGKILL));
                }
                Err(RecvTimeoutError::Disconnected) => panic!("the node did not start: {:#?}", self.wait()),
            }
            if self.output.last().is_some_and(|line| line == "ready") {
                return self;
            }
        }
    }

    /// What it printed up to `ready`.
    pub fn output(&self) -> &[String] {
        &self.output
    }

    /// What follows `prefix` in the lines up to `ready`, each time.
    pub fn all_output_after(&self, prefix: &str) -> Vec<&str> {
        self.output.iter().filter_map(|line| line.strip_prefix(prefix)).collect()
    }

    /// Where ZooKeeper clients connect.
    pub fn zookeeper(&self) -> SocketAddr {
        self.all_output_after("zookeeper listening on ")[0].parse().expect("an address")
    }

    /// Where Kafka clients connect.
    pub fn kafka(&self) -> SocketAddr {
        self.all_output_after("kafka listening on ")[0].parse().expect("an address")
    }

    /// Waits until the process prints `text` to standard error. Returns false if it exits first.
    pub fn wait_for_output(&self, text: &str) -> bool {
        loop {
            match self.stderr.recv_timeout(TIMEOUT) {
                Ok(line) if line.contains(text) => return true,
                Ok(_) => {}
                Err(_) => return false,
            }
        }
    }

    /// Sends a signal.
    pub fn signal(&self, signal: libc::c_int) {
        // SAFETY: the process was started by this value and was not waited for yet, so the id is still its own.
        let sent = unsafe { libc::kill(self.pid, signal) };
        assert_eq!(sent, 0, "the process takes a signal");
    }

    /// Waits until the process has ended.
    pub fn wait(mut self) -> Ended {
        let status = self.ended.recv_timeout(TIMEOUT);
        if status.is_err() {
            self.signal(libc::SIGKILL);
        }
        self.is_over = true;
        let mut stdout = std::mem::take(&mut self.output);
        stdout.extend(self.stdout.iter());
        let stderr: Vec<String> = self.stderr.iter().collect();
        let status = status.unwrap_or_else(|_| panic!("the process did not end: {stdout:#?} {stderr:#?}"));
        Ended { status, stdout, stderr }
    }

    /// Sends a signal and waits for the process to exit.
    pub fn end(self, signal: libc::c_int) -> Ended {
        self.signal(signal);
        self.wait()
    }

    /// Shuts the process down cleanly.
    pub fn stop(self) {
        let ended = self.end(libc::SIGTERM);
        assert_eq!(ended.status.code(), Some(0), "{ended:#?}");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if !self.is_over && self.ended.try_recv().is_err() {
            self.signal(libc::SIGKILL);
        }
    }
}

/// Runs a command to completion.
pub fn run(command: Command) -> Ended {
    Server::spawn(command).wait()
}

/// Whether a file exists.
pub fn exists(dir: &Path, name: &str) -> bool {
    dir.join(name).exists()
}

fn lines(pipe: impl std::io::Read + Send + 'static) -> Receiver<String> {
    let (send, receive) = channel();
    thread::spawn(move || {
        for line in BufReader::new(pipe).lines().map_while(Result::ok) {
            if send.send(line).is_err() {
                return;
            }
        }
    });
    receive
}
