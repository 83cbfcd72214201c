//! Runs seeds and step lists, each in its own process, and prints the results.
use super::draw::Generator;
use super::shrink::shrink;
use super::{Check, Options, Report, StepList, Variations, Violation};
use crate::nodes::marks::Coverage;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

/// The unit of the CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;
/// After this many seeds without the wanted features, their combination counts as impossible.
const SKIPPED_SEEDS_MAX: u64 = 10_000;

/// The options of many runs.
pub struct Campaign {
    /// Those of each run.
    pub options: Options,
    /// How many runs there are at a time.
    pub jobs: usize,
    /// No run begins once the runs have used this much CPU time.
    pub cpu_minutes: Option<f64>,
    /// Only the seeds run whose setup has these words.
    pub features: Vec<String>,
    /// If set, a seed runs a variation of these lists instead of drawn steps.
    pub variations: Option<Variations>,
    /// Whether a failing run is reduced.
    pub shrinks: bool,
    /// Whether the coverage marks that no run has reached are listed.
    pub lists_marks: bool,
}

/// The CPU time of the child processes that have ended.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(13).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND
}

/// Prints the report of a run in this process, for its parent.
pub fn print_for_parent(report: &Report) {
    println!("{}", serde_json::to_string(report).expect("a report has only strings and numbers"));
}

/// Waits for a run. A process that has died without a report counts as a crash.
fn report_of(child: Child) -> io::Result<Report> {
    let output = child.wait_with_output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let (events, last) = stdout.trim_end().rsplit_once('\n').unwrap_or(("", &stdout));
    if !events.is_empty() {
        println!("{events}");
    }
    Ok(serde_json::from_str(last).unwrap_or_else(|_| {
        let text = format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        let listing = format!("# FAILED {}: {text}\n", Check::Crash);
        Report {
            listing,
            violations: vec![Violation { check: Check::Crash, steps: 0, text }],
            ..Report::default()
        }
    }))
}

impl Report {
    fn violation(&self, check: Option<Check>) -> Option<&Violation> {
        self.violations.iter().find(|it| check.is_none_or(|check| it.check == check))
    }
}

impl Campaign {
    fn start(&self, arguments: [&str; 2], options: Options) -> io::Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--here", "--generate"]).args(arguments).args(options.loud.then_some("--loud"));
        command.args(options.mutant.iter().flat_map(|mutant| ["--mutant", mutant.name()]));
        command.args(options.until.iter().map(|check| format!("--check={check}")));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
    }

    fn start_list(&self, list: &StepList, options: Options) -> io::Result<Child> {
        let mut child = self.start(["--replay", "/dev/stdin"], options)?;
        child.stdin.take().expect("it is piped").write_all(list.to_string().as_bytes())?;
        Ok(child)
    }

    fn start_seed(&self, seed: u64) -> io::Result<Child> {
        match &self.variations {
            Some(variations) => self.start_list(&variations.of(seed), self.options),
            None => self.start(["--seed", &seed.to_string()], self.options),
        }
    }

    fn run_list(&self, list: &StepList, options: Options) -> io::Result<Report> {
        report_of(self.start_list(list, options)?)
    }

    /// Runs lists, and prints them with the outcome of each step. Returns whether all passed and reached their coverage marks.
    pub fn replay(&self, lists: &[StepList]) -> io::Result<bool> {
        let (mut coverage, mut has_passed) = (Coverage::default(), true);
        for list in lists {
            let report = self.run_list(list, self.options)?;
            coverage.add(report.marks.iter().map(String::as_str));
            has_passed &= self.print(&report)? && self.check_marks(list, &report);
        }
        if self.lists_marks {
            print!("{}", coverage.report()?);
        }
        Ok(has_passed)
    }

    /// Prints the marks that a list requires and its run has not reached. Returns whether there are none.
    fn check_marks(&self, list: &StepList, report: &Report) -> bool {
        // Other builds record no marks, and with these options only a violation counts.
        if !cfg!(debug_assertions) || self.options.mutant.is_some() || self.options.until.is_some() {
            return true;
        }
        let missed: Vec<&String> = list.marks.iter().filter(|mark| !report.marks.contains(*mark)).collect();
        for mark in &missed {
            println!("# FAILED: the coverage mark {mark} was not reached");
        }
        missed.is_empty()
    }

    fn print(&self, report: &Report) -> io::Result<bool> {
        println!("{}# trace {:016x}", report.listing, report.trace);
        let violation = report.violation(self.options.until);
        violation.filter(|_| self.shrinks).map(|it| self.print_shrunk(report, it)).transpose()?;
        Ok(violation.is_none())
    }

    fn print_shrunk(&self, report: &Report, violation: &Violation) -> io::Result<()> {
        let Ok(mut list) = report.listing.parse::<StepList>() else { return Ok(()) };
        list.steps.truncate(violation.steps);
        let options = Options { until: Some(violation.check), loud: false, ..self.options };
        let list = shrink(list, |list| {
            Ok(self.run_list(list, options)?.violation(options.until).map(|it| it.steps))
        })?;
        println!("\n# Shrunk; save it to a file, and run: cargo xtask sim --replay FILE");
        println!("{}", self.run_list(&list, options)?.listing);
        Ok(())
    }

    /// Runs consecutive seeds, and returns whether all passed. With an injected bug it ends at the first that fails.
    pub fn run_seeds(&self, first: u64, seeds: u64) -> io::Result<bool> {
        let (mut running, mut started, mut next) = (0, 0, first);
        // A long run must not keep the next ones from starting, so reports arrive in the order in which the runs end.
        let (sender, ended) = mpsc::channel();
        let (mut coverage, mut virtual_ms, mut failed) = (Coverage::default(), 0, 0);
        // For each kind of violation: how many seeds show it, and the one that needs the fewest steps.
        let mut kinds = BTreeMap::<Check, (u64, u64, usize, Report)>::new();
        loop {
            let is_over = self.cpu_minutes.is_some_and(|minutes| cpu_seconds() >= 60.0 * minutes)
                || (self.options.mutant.is_some() && failed > 0);
            while !is_over && started < seeds && running < self.jobs.max(1) {
                let mut candidates = (0..SKIPPED_SEEDS_MAX).map(|skipped| next.wrapping_add(skipped));
                let seed =
                    candidates.find(|it| Generator::has_features(*it, self.options.mutant, &self.features));
                let seed =
                    seed.ok_or_else(|| io::Error::other(format!("no seed has all of {:?}", self.features)))?;
                next = seed.wrapping_add(1);
                let (child, sender) = (self.start_seed(seed)?, sender.clone());
                std::thread::spawn(move || sender.send((seed, report_of(child))).is_ok());
                (started, running) = (started + 1, running + 1);
            }
            if running == 0 {
                break;
            }
            let (seed, report) = ended.recv().expect("this function has a sender");
            let report = report?;
            running -= 1;
            if seeds == 1 {
                return self.print(&report);
            }
            coverage.add(report.marks.iter().map(String::as_str));
            virtual_ms += report.virtual_ms;
            failed += u64::from(report.violation(self.options.until).is_some());
            let relevant = report
                .violations
                .iter()
                .filter(|it| self.options.until.is_none_or(|check| it.check == check));
            for Violation { check, steps, text } in relevant {
                println!(
                    "seed {seed}, step {steps}: {check}: {}",
                    text.lines().take(2).collect::<Vec<_>>().join(" ")
                );
                let kind = kinds.entry(*check).or_insert_with(|| (0, seed, *steps, report.clone()));
                kind.0 += 1;
                if *steps < kind.2 {
                    *kind = (kind.0, seed, *steps, report.clone());
                }
            }
        }
        let (minutes, seconds) = (cpu_seconds() / 60.0, virtual_ms as f64 / 1e3);
        println!("{started} seeds, {failed} failed");
        println!(
            "{seconds:.0} virtual seconds in {minutes:.1} CPU-minutes: {:.0} seeds and {:.0} virtual seconds per CPU-minute",
            started as f64 / minutes,
            seconds / minutes
        );
        if self.lists_marks {
            print!("{}", coverage.report()?);
        }
        for (check, (count, seed, _, report)) in &kinds {
            let vary = if self.variations.is_some() { " --vary DIRECTORY" } else { "" };
            println!(
                "{check}: {count} seeds; replay: cargo xtask sim --generate{vary} --seed {seed} --check {check} --shrink"
            );
            report
                .violation(Some(*check))
                .filter(|_| self.shrinks)
                .map(|it| self.print_shrunk(report, it))
                .transpose()?;
        }
        Ok(failed == 0)
    }
}
