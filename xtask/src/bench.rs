//! `cargo xtask bench`: builds the server as users run it and lets bench/ measure it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::{compat, process, programs, toolbox};

/// The profiles of bench/pom.xml: Apache's servers.
const JAR_SETS: [&str; 2] = ["zookeeper-3.9.5", "kafka-4.3.1"];
const NISSHI: &str = "nisshi@0.8.1";

/// Benchmarks the server against other systems, and writes bench/results and the figures of docs/internals/performance.md.
pub(crate) fn peers(root: &Path, arguments: &[String]) -> Result<()> {
    let jars = root.join("target").join("bench").join("jars");
    toolbox::copy_jars(&root.join("bench").join("pom.xml"), &JAR_SETS, &jars)?;
    if arguments.iter().any(|argument| argument == "--flames") {
        build_with_symbols(root)?;
    } else {
        compat::build_server(root)?;
    }
    if let Err(error) = programs::seaweedfs(root) {
        eprintln!("the workload kafka/tiered will fail: {error:#}");
    }
    let mut command = bench(root, "run");
    command.arg("--binary").arg(compat::server(root)).arg("--jars").arg(jars);
    command.arg("--python").arg(toolbox::python(root)?.join("bin").join("python"));
    if let Some(etcd) = build_etcd(root, arguments)? {
        command.arg("--etcd").arg(etcd);
    }
    if let Some(nisshi) = build_nisshi(root, arguments)? {
        command.arg("--nisshi").arg(nisshi);
    }
    process::run(command.args(arguments))
}

/// Builds bench/etcd and returns the program; none on a machine without Go, or if no argument names etcd.
fn build_etcd(root: &Path, arguments: &[String]) -> Result<Option<PathBuf>> {
    if !arguments.iter().any(|argument| argument.contains("etcd"))
        || !process::succeeds(Command::new("go").arg("version"))
    {
        return Ok(None);
    }
    let program = root.join("target").join("bench").join("etcd");
    process::run(
        Command::new("go").current_dir(root.join("bench").join("etcd")).args(["build", "-o"]).arg(&program),
    )?;
    Ok(Some(program))
}

/// Builds Nisshi with its default store and returns the binary. The build is slow, so a run that doesn't select Nisshi only uses
/// an existing binary.
fn build_nisshi(root: &Path, arguments: &[String]) -> Result<Option<PathBuf>> {
    let dir = root.join("target").join("bench").join(NISSHI);
    let program = dir.join("bin").join("nisshi");
    if !program.exists() && needs_nisshi(arguments) {
        let mut cargo = Command::new("cargo");
        // One of its dependencies declares a newer Rust version than ours, but builds without it.
        cargo.args(["install", NISSHI, "--locked", "--ignore-rust-version", "--root"]).arg(dir);
        process::run(cargo.args(["--no-default-features", "--features", "dynostore"]))?;
    }
    Ok(program.exists().then_some(program))
}

fn needs_nisshi(arguments: &[String]) -> bool {
    let has = |part: &str| arguments.iter().any(|argument| argument.contains(part));
    !["--quick", "--list", "--flames", "--help"].into_iter().any(has) && has("nisshi")
}

/// Profiling needs symbols, which the stripped release binary lacks.
fn build_with_symbols(root: &Path) -> Result<()> {
    let server = ["rustc", "--release", "--locked", "--package", "zoolog", "--bin", "zoolog"];
    process::run(Command::new("cargo").current_dir(root).args(server).args(["--", "-Cstrip=none"]))
}

/// Regenerates the pages and plots from the results of earlier runs.
pub(crate) fn report(root: &Path) -> Result<()> {
    process::run(&mut bench(root, "report"))
}

fn bench(root: &Path, subcommand: &str) -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(root).args(["run", "--release", "--locked", "--package", "bench", "--", subcommand]);
    command.arg("--root").arg(root);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nisshi_is_built_only_for_its_own_workloads() {
        let needs = |line: &str| needs_nisshi(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert!(!needs("") && !needs("--resume") && needs("--only zk/ --only=nisshi/start"));
        assert!(!needs("--quick") && !needs("--only zk/") && !needs("--list --only nisshi/"));
    }
}
