//! `cargo xtask kubernetes`: runs the Helm chart and the image on a local Kubernetes cluster, starting from an earlier release.

use std::path::Path;

use anyhow::{Context, Result};

use crate::{compat, process, programs, toolbox, upgrade};

/// Runs the suite; `arguments` are for pytest.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<()> {
    programs::kubernetes(root)?;
    let releases = toolbox::target(root).join("releases");
    upgrade::build(root, &releases, upgrade::PREVIOUS)
        .with_context(|| format!("cannot build the release {}", upgrade::PREVIOUS))?;
    compat::build_server_under_test(root)?;
    let mut pytest = compat::python(root, &toolbox::python(root)?);
    pytest.env("ZOOLOG_RELEASES", &releases).args(["-m", "pytest", "--capture=no", "kubernetes"]);
    process::run(pytest.args(arguments))
}
