//! `cargo xtask bench`: builds the server as users run it and lets bench/ measure it.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::{compat, process, programs, toolbox};

/// The profiles of bench/pom.xml: Apache's servers.
const JAR_SETS: [&str; 2] = ["zookeeper-3.9.5", "kafka-4.3.1"];

/// Benchmarks the server against other systems, and writes bench/results and the figures of docs/internals/performance.md.
pub(crate) fn peers(root: &Path, arguments: &[String]) -> Result<()> {
    programs::require(&[programs::JDK, programs::MAVEN, programs::IPROUTE, programs::OPENSSL])?;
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
    process::run(command.args(arguments))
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
