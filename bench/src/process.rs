//! One server process under measurement: its CPU time and memory from /proc, and its termination.
use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File, OpenOptions};
use std::ops::AddAssign;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// What processes have used so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// User and system time.
    pub(crate) cpu: Duration,
    /// Bytes resident now.
    pub(crate) rss: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.cpu += other.cpu;
        self.rss += other.rss;
    }
}

/// A running process, killed on drop.
pub(crate) struct Process {
    child: Child,
}

impl Process {
    /// Starts the process, with its output appended to a file.
    pub(crate) fn spawn(command: &mut Command, output: &Path) -> Result<Process> {
        let file: File = OpenOptions::new()
            .create(true)
            .append(true)
            .open(output)
            .with_context(|| format!("opening {}", output.display()))?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().with_context(|| format!("starting {command:?}"))?;
        Ok(Process { child })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Fails if the process has ended.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            Some(status) => bail!("a server ended: {status}"),
            None => Ok(()),
        }
    }

    /// What the process has used so far.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let status = self.proc("status")?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().split(' ').next()?.parse::<u64>().ok());
        Ok(Usage { cpu: cpu(self.id())?, rss: kib.context("VmRSS in the status of a server")? << 10 })
    }

    fn proc(&self, file: &str) -> Result<String> {
        let path = format!("/proc/{}/{file}", self.id());
        fs::read_to_string(&path).with_context(|| format!("reading {path}"))
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Ends it with a signal, and waits until it has finished.
    pub(crate) fn stop(mut self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It has ended already, unless the measurement failed.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// The CPU time of this process, the load generator.
pub(crate) fn own_cpu() -> Result<Duration> {
    cpu(std::process::id())
}

/// The bytes that a process has read from block devices.
pub(crate) fn disk_read_bytes(process: u32) -> Result<u64> {
    let path = format!("/proc/{process}/io");
    let text = fs::read_to_string(&path).with_context(|| format!("reading {path}"))?;
    let bytes = text.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok());
    bytes.with_context(|| format!("{path} has no read_bytes"))
}

/// User and system time of a process. /proc counts it in steps of 10 ms, which is too coarse for short runs.
#[allow(unsafe_code, reason = "rustix cannot read the CPU clock of another process")]
fn cpu(process: u32) -> Result<Duration> {
    let (id, mut clock, mut time) = (process.try_into()?, 0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both functions only write to the local variables that they are given.
    if unsafe { libc::clock_getcpuclockid(id, &mut clock) != 0 || libc::clock_gettime(clock, &mut time) != 0 }
    {
        bail!("cannot read the CPU clock of process {process}");
    }
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?))
}

/// The CPU time of a JVM's JIT compiler threads; zero for other processes.
pub(crate) fn compiler_cpu(process: u32) -> Result<Duration> {
    cpu_of_threads(&format!("/proc/{process}/task"), |name| name.contains("CompilerThre"))
}

/// The CPU time of the kernel threads that write dirty pages and the file system's journal. Zero in a PID namespace.
pub(crate) fn writeback_cpu() -> Result<Duration> {
    cpu_of_threads("/proc", |name| name.starts_with("kworker/") || name.starts_with("jbd2/"))
}

fn cpu_of_threads(directory: &str, counts: fn(&str) -> bool) -> Result<Duration> {
    let mut total = Duration::ZERO;
    for thread in fs::read_dir(directory)? {
        let path = thread?.path();
        if fs::read_to_string(path.join("comm")).is_ok_and(|name| counts(&name)) {
            // The JVM and the kernel stop idle threads.
            let Ok(times) = fs::read_to_string(path.join("schedstat")) else { continue };
            total += Duration::from_nanos(times.split(' ').next().unwrap_or_default().parse()?);
        }
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compiler_threads_count_as_compiler_time() {
        let measure = || {
            // The kernel updates the counter when the thread sleeps.
            std::thread::sleep(Duration::from_millis(1));
            compiler_cpu(std::process::id()).unwrap()
        };
        assert!(measure().is_zero());
        let compiler = std::thread::Builder::new().name("C2 CompilerThread0".to_owned()).spawn(measure);
        let spent = compiler.unwrap().join().unwrap();
        assert!(!spent.is_zero() && spent < own_cpu().unwrap());
    }
}
