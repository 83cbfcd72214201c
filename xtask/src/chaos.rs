//! `cargo xtask chaos` and `scale`: programs of compat/ that start clusters of the built server.

use std::path::Path;

use anyhow::Result;

use crate::{compat, process, toolbox};

/// Runs rounds of fault injection. Fails if an acknowledged write is lost or any other guarantee is violated.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<()> {
    program(root, "chaos", arguments)
}

/// Measures how costs grow, and writes bench/results/scale.md.
pub(crate) fn scale(root: &Path, arguments: &[String]) -> Result<()> {
    program(root, "scale", arguments)
}

/// Measures the longest pause in writes while Apache ZooKeeper is replaced.
pub(crate) fn migration_pause(root: &Path, arguments: &[String]) -> Result<()> {
    toolbox::jars(root)?;
    program(root, "moving.pause", arguments)
}

/// Measures a cluster link beside MirrorMaker 2.
pub(crate) fn link_bench(root: &Path, arguments: &[String]) -> Result<()> {
    toolbox::jars(root)?;
    let pom = root.join("bench").join("pom.xml");
    toolbox::copy_jars(&pom, &["mirror-maker-4.3.1"], &toolbox::directory(root).join("jars"))?;
    program(root, "links.benchmark", arguments)
}

/// Measures a test with the fixtures, and with Kafka's embedded server.
pub(crate) fn fixture_bench(root: &Path, arguments: &[String]) -> Result<()> {
    let pom = root.join("bench").join("pom.xml");
    toolbox::copy_jars(&pom, &["test-kit-4.3.1"], &toolbox::directory(root).join("jars"))?;
    program(root, "fixtures.benchmark", arguments)
}

/// Builds the server unless `ZOOLOG_BIN` is set, and runs a Python module of compat/.
fn program(root: &Path, module: &str, arguments: &[String]) -> Result<()> {
    compat::build_server_under_test(root)?;
    let mut command = compat::python(root, &toolbox::python(root)?);
    command.args(["-m", module]).args(arguments);
    process::run(&mut command)
}
