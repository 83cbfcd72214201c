//! CPU profiles of Zoolog: `perf` samples its stacks during one run of a workload, and they are drawn as a flame graph.
//!
//! Invariant: the results of a profiled run are discarded, because sampling has overhead.
use super::network::Network;
use super::plots::{FONT, GAP, GRID, OURS, TEXT_COLOR, TITLE_FONT, write};
use super::process::Process;
use super::runner::FULL;
use super::server::{Cluster, Context, Kind};
use super::workload::{Plan, State, Workload};
use anyhow::{Context as _, Result, anyhow, ensure};
use plotters::backend::SVGBackend;
use plotters::drawing::IntoDrawingArea;
use plotters::element::Rectangle;
use plotters::style::{Color, RGBColor, WHITE};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// The output directory, relative to the root of the checkout.
const DIRECTORY: &str = "target/bench/flames";
const SAMPLES_PER_SECOND: &str = "199";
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
const WIDTH: i32 = 1400;
const LINE: i32 = 15;
const TOP: i32 = 34;
/// The approximate width of a letter.
const LETTER: i32 = 6;
/// Narrower frames are left out.
const NARROWEST: f64 = 2.0;
const KERNEL: RGBColor = RGBColor(217, 119, 6);

/// Profiles one run of each workload and draws the graph.
pub(crate) fn run(context: &Context, workloads: &[&Workload], root: &Path) -> Result<()> {
    let directory = root.join(DIRECTORY);
    std::fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
    for workload in workloads {
        ensure!(workload.state != State::Prepared, "{} starts its servers itself", workload.name);
        let stacks = sample(context, workload).with_context(|| workload.name.clone())?;
        let path = directory.join(format!("{}.svg", workload.name.replace('/', "-")));
        stacks.draw(&path, &workload.name)?;
        eprintln!("{}", path.display());
    }
    Ok(())
}

fn sample(context: &Context, workload: &Workload) -> Result<Frame> {
    let _network = workload.round_trip.map(Network::enter).transpose()?;
    let mut cluster = Cluster::start(context, Kind::Zoolog, workload.nodes, workload.variant)?;
    let mut plan = Plan { seconds: FULL.ours, turn: 1, is_warm_up: true };
    if workload.state == State::Warm {
        (workload.run)(&mut cluster, &plan).context("warming up")?;
        plan = Plan { seconds: FULL.turn, turn: 2, ..plan };
    }
    let directory = tempfile::tempdir_in(&context.directory)?;
    let data = directory.path().join("perf.data");
    let sampling = start_sampling(&cluster, &data)?;
    (workload.run)(&mut cluster, &plan)?;
    sampling.stop(rustix::process::Signal::INT)?;
    let script = Command::new("perf")
        .args(["script", "--no-inline", "--fields", "comm,ip,sym", "--input"])
        .arg(&data)
        .output()?;
    ensure!(script.status.success(), "perf script: {}", String::from_utf8_lossy(&script.stderr));
    Ok(Frame::of(&String::from_utf8_lossy(&script.stdout)))
}

/// Starts `perf record` on all nodes; it writes its samples once it is interrupted.
fn start_sampling(cluster: &Cluster, data: &Path) -> Result<Process> {
    let nodes: Vec<String> = cluster.processes().map(|id| id.to_string()).collect();
    let mut command = Command::new("perf");
    command.args(["record", "--freq", SAMPLES_PER_SECOND, "--call-graph", STACKS]);
    command.arg("--pid").arg(nodes.join(",")).arg("--output").arg(data);
    let sampling = Process::spawn(&mut command, &data.with_extension("log"));
    sampling.context("perf comes with the tools of the Linux kernel")
}

/// A function with everything that it called, and how many samples were taken in it.
#[derive(Debug, Default)]
struct Frame {
    samples: usize,
    in_kernel: bool,
    called: BTreeMap<String, Frame>,
}

impl Frame {
    /// From the output of `perf script`: for each sample a line with the thread's name, then its stack with the innermost function first.
    fn of(script: &str) -> Frame {
        let mut all = Frame::default();
        for sample in script.split("\n\n") {
            let mut lines = sample.trim_matches('\n').lines();
            let Some(thread) = lines.next().filter(|line| !line.is_empty()) else { continue };
            let mut stack: Vec<(&str, &str)> =
                lines.filter_map(|line| line.trim_start().split_once(' ')).collect();
            while stack.len() > 1 && stack.last().is_some_and(|(_, name)| is_runtime(name)) {
                stack.pop();
            }
            stack.push(("", thread.trim()));
            all.add(&stack);
        }
        all
    }

    fn add(&mut self, stack: &[(&str, &str)]) {
        self.samples += 1;
        if let [inner @ .., (address, name)] = stack {
            let frame = self.called.entry((*name).to_owned()).or_default();
            // The kernel has the upper half of the addresses.
            frame.in_kernel = address.len() == 16 && address.starts_with('f');
            frame.add(inner);
        }
    }

    /// The depth of the tree, counting only frames that are wide enough to draw.
    fn depth(&self, widest: f64) -> i32 {
        let wide = self.called.values().filter(|frame| frame.samples as f64 * widest >= NARROWEST);
        wide.map(|frame| 1 + frame.depth(widest)).max().unwrap_or(0)
    }

    fn draw(&self, path: &Path, title: &str) -> Result<()> {
        ensure!(self.samples > 0, "perf has no sample of the server");
        let per_sample = f64::from(WIDTH) / self.samples as f64;
        let height = TOP + LINE * self.depth(per_sample) + GAP;
        let area = SVGBackend::new(path, (WIDTH as u32, height as u32)).into_drawing_area();
        let drawn = (|| {
            area.fill(&WHITE)?;
            let title =
                format!("{title}: {} samples of the server; the kernel's part is orange", self.samples);
            write(&area, &title, (GAP, GAP), TITLE_FONT, TEXT_COLOR)?;
            let mut rows = vec![(0.0, TOP, self)];
            while let Some((mut left, top, frame)) = rows.pop() {
                for (name, called) in &frame.called {
                    let width = called.samples as f64 * per_sample;
                    if width >= NARROWEST {
                        let color = if called.in_kernel { KERNEL } else { OURS };
                        let corners = [(left as i32, top), ((left + width) as i32 - 1, top + LINE - 2)];
                        area.draw(&Rectangle::new(corners, color.mix(0.3).filled()))?;
                        area.draw(&Rectangle::new(corners, GRID))?;
                        let letters = (width as i32 / LETTER) as usize;
                        let label: String = name.chars().take(letters).collect();
                        write(&area, &label, (left as i32 + 2, top + 1), FONT - 2, TEXT_COLOR)?;
                        rows.push((left, top + LINE, called));
                    }
                    left += width;
                }
            }
            area.present()
        })();
        drawn.map_err(|error| anyhow!("drawing {}: {error}", path.display()))
    }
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
        let all = Frame::of(SCRIPT);
        let thread = &all.called["worker"];
        let send = &thread.called["kafka::send"];
        assert_eq!((all.samples, thread.samples, send.samples), (2, 2, 2));
        assert_eq!(send.called["do_sendfile"].samples, 1);
        assert!(send.called["do_sendfile"].in_kernel && !send.in_kernel);
        assert_eq!(all.depth(100.0), 3);
    }

    #[test]
    fn a_graph_labels_frames_that_are_wide_enough() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("graph.svg");
        Frame::of(SCRIPT).draw(&path, "kafka/catch-up").expect("drawn");
        let svg = std::fs::read_to_string(&path).expect("the graph");
        for text in ["kafka/catch-up: 2 samples", "worker", "kafka::send", "do_sendfile"] {
            assert!(svg.contains(text), "{text}");
        }
        assert!(Frame::default().draw(&path, "nothing").is_err());
    }
}
