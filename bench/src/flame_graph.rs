//! CPU profiles of Zoolog: `perf` samples its stacks during one run of a workload, and inferno draws them as a flame graph.
//!
//! Invariant: the results of a profiled run are discarded, because sampling has overhead.
use super::network::Network;
use super::process::Process;
use super::runner::FULL;
use super::server::{Cluster, Context, Kind};
use super::workload::{Plan, State, Workload};
use anyhow::{Context as _, Result, ensure};
use inferno::flamegraph::color::{MultiPalette, Palette};
use inferno::flamegraph::{Options, from_lines};
use std::fs::File;
use std::io::BufWriter;
use std::path::Path;
use std::process::Command;

/// The output directory, relative to the root of the checkout.
const DIRECTORY: &str = "target/bench/flames";
const SAMPLES_PER_SECOND: &str = "199";
/// What `perf record --delay` prints when it begins to sample.
const SAMPLING: &str = "Events enabled";
/// The release build keeps no frame pointers, so that a part of each stack is copied and unwound afterwards.
const STACKS: &str = "dwarf,16384";
/// Frames at the base of a thread's stack, which are not informative.
const RUNTIME: [&str; 10] = [
    "clone",
    "start_thread",
    "std::",
    "<std::",
    "core::",
    "<core::",
    "tokio::",
    "<tokio::",
    "<alloc::",
    "alloc::",
];

/// Profiles one run of each workload and draws the graph.
pub(crate) fn run(context: &Context, workloads: &[&Workload], root: &Path) -> Result<()> {
    let directory = root.join(DIRECTORY);
    std::fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    for workload in workloads {
        ensure!(workload.state != State::Prepared, "{} starts its servers itself", workload.name);
        let stacks = sample(context, workload).with_context(|| workload.name.clone())?;
        let path = directory.join(format!("{}.svg", workload.name.replace('/', "-")));
        draw(&stacks, &path, &workload.name)?;
        eprintln!("{}", path.display());
    }
    Ok(())
}

fn sample(context: &Context, workload: &Workload) -> Result<Vec<String>> {
    let _network = workload.round_trip.map(Network::enter).transpose()?;
    let mut cluster = Cluster::start(context, Kind::Zoolog, workload.nodes, workload.variant)?;
    let mut plan = Plan { seconds: FULL.ours, turn: 1, is_warm_up: true };
    if workload.state == State::Warm {
        (workload.run)(&mut cluster, &plan).context("warming up")?;
        plan = Plan { seconds: FULL.turn, turn: 2, ..plan };
    }
    let directory = tempfile::tempdir_in(&context.directory)?;
    let data = directory.path().join("perf.data");
    let sampling = start_sampling(&mut cluster, &data)?;
    (workload.run)(&mut cluster, &plan)?;
    sampling.stop(rustix::process::Signal::INT)?;
    let script = Command::new("perf")
        .args(["script", "--no-inline", "--fields", "comm,ip,sym", "--input"])
        .arg(&data)
        .output()?;
    ensure!(script.status.success(), "perf script: {}", String::from_utf8_lossy(&script.stderr));
    Ok(fold(&String::from_utf8_lossy(&script.stdout)))
}

/// Starts `perf record` on all nodes, and waits until it samples. It writes its samples once it is interrupted.
fn start_sampling(cluster: &mut Cluster, data: &Path) -> Result<Process> {
    let nodes: Vec<String> = cluster.processes().map(|id| id.to_string()).collect();
    let mut command = Command::new("perf");
    command.args(["record", "--freq", SAMPLES_PER_SECOND, "--call-graph", STACKS]);
    // With a delay, perf reports when sampling begins. On a busy host, its startup can take longer than a run.
    command.args(["--delay", "1"]);
    command.arg("--pid").arg(nodes.join(",")).arg("--output").arg(data);
    let log = data.with_extension("log");
    let mut sampling =
        Process::spawn(&mut command, &log).context("perf comes with the tools of the Linux kernel")?;
    let (output, _) = cluster.until(crate::now_us(cluster.clock()), |_| {
        let has_ended = sampling.check().is_err();
        let output = std::fs::read_to_string(&log)?;
        ensure!(has_ended || output.contains(SAMPLING), "perf did not start: {output}");
        Ok(output)
    })?;
    ensure!(output.contains(SAMPLING), "perf failed: {output}");
    Ok(sampling)
}

/// Converts the output of `perf script` to one line per sample, such as `thread;outer;inner 1`. In the input, a sample is a line with
/// the thread's name, followed by its stack with the innermost function first.
fn fold(script: &str) -> Vec<String> {
    let line = |sample: &str| {
        let mut lines = sample.trim_matches('\n').lines();
        let mut stack = lines.next()?.trim().to_owned();
        let frames = lines.rev().filter_map(|line| line.trim_start().split_once(' '));
        for (address, name) in frames.skip_while(|(_, name)| is_runtime(name)) {
            // The kernel has the upper half of the addresses.
            let suffix = if address.len() == 16 && address.starts_with('f') { "_[k]" } else { "" };
            stack += &format!(";{}{suffix}", name.replace(';', ","));
        }
        Some(stack + " 1")
    };
    script.split("\n\n").filter_map(line).collect()
}

fn draw(stacks: &[String], path: &Path, title: &str) -> Result<()> {
    ensure!(!stacks.is_empty(), "perf has no sample of the server");
    let mut options = Options::default();
    options.title = format!("{title}: {} samples of the server; the kernel's part is orange", stacks.len());
    // This palette recognizes the suffix of kernel functions.
    options.colors = Palette::Multi(MultiPalette::Java);
    File::create(path)
        .and_then(|file| from_lines(&mut options, stacks.iter().map(String::as_str), BufWriter::new(file)))
        .with_context(|| format!("drawing {}", path.display()))
}

fn is_runtime(name: &str) -> bool {
    RUNTIME.iter().any(|start| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = "worker \n\tffffffff815e3a7b do_sendfile\n\t          38445b kafka::send\n\t  39b8a5 tokio::run\n\t 1098eb clone3\n\n\
                          worker \n\t          38445b kafka::send\n\t  39b8a5 tokio::run\n\n";

    #[test]
    fn samples_are_counted_in_every_function_on_their_stacks() {
        assert_eq!(fold(SCRIPT), ["worker;kafka::send;do_sendfile_[k] 1", "worker;kafka::send 1"]);
    }

    #[test]
    fn a_graph_labels_frames_that_are_wide_enough() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("graph.svg");
        draw(&fold(SCRIPT), &path, "kafka/catch-up").expect("drawn");
        let svg = std::fs::read_to_string(&path).expect("the graph");
        for text in ["kafka/catch-up: 2 samples", "worker", "kafka::send", "do_sendfile"] {
            assert!(svg.contains(text), "{text}");
        }
        assert!(draw(&[], &path, "nothing").is_err());
    }
}
