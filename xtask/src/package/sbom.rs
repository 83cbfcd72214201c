//! The software bill of materials (SBOM) of a release, in CycloneDX 1.5.
//!
//! The crates come from `cargo tree`, which resolves features as the build of one binary does. `cargo metadata`, which SBOM tools
//! use, also lists the crates that only the tests and the benchmark enable.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{VERSION, image};
use crate::process;

/// The reference of the component that stands for the whole release.
const RELEASE: &str = "release";

/// Components and their direct dependencies, by package URL.
#[derive(Default)]
struct Graph {
    components: BTreeMap<String, Value>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
}

/// The SBOM for this host's architecture.
pub(super) fn generate(root: &Path) -> Result<Value> {
    let mut graph = Graph::default();
    for (workspace, package) in [(root.to_owned(), "zoolog"), (root.join("sql"), "zoolog-sql")] {
        let mut cargo = Command::new("cargo");
        cargo.current_dir(workspace).args(["tree", "--locked", "--color=never", "--package", package]);
        cargo.args(["--edges=normal,no-proc-macro", "--prefix=depth", "--format=|{l}|{p}"]);
        graph.add_crates(&process::output(&mut cargo)?)?;
    }
    for name in ["libc6"].into_iter().chain(image::DEBIAN_PACKAGES) {
        let version =
            process::output(Command::new("dpkg-query").args(["--show", "--showformat=${Version}", name]))?;
        graph.add(RELEASE, "deb/debian", name, &version, "");
    }
    let dependencies = graph.dependencies.iter().map(|(from, to)| json!({"ref": from, "dependsOn": to}));
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "bom-ref": RELEASE, "name": "Zoolog", "version": VERSION}},
        "components": Vec::from_iter(graph.components.values()),
        "dependencies": Vec::from_iter(dependencies),
    }))
}

impl Graph {
    /// Adds the output of `cargo tree`, whose lines are `DEPTH|LICENSE|NAME vVERSION [(PATH)] [(*)]`.
    fn add_crates(&mut self, tree: &str) -> Result<()> {
        let mut ancestors = vec![RELEASE.to_owned()];
        for line in tree.lines() {
            self.add_crate(line, &mut ancestors)
                .with_context(|| format!("unexpected output of cargo tree: {line}"))?;
        }
        Ok(())
    }

    fn add_crate(&mut self, line: &str, ancestors: &mut Vec<String>) -> Option<()> {
        let mut fields = line.splitn(3, '|');
        let (depth, license) = (fields.next()?.parse::<usize>().ok()?, fields.next()?);
        let mut words = fields.next()?.split(' ');
        let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
        // Scanners must not mistake our `log` or `config` for the published crate of that name.
        let is_ours = words.next().is_some_and(|source| source.starts_with("(/"));
        let kind = if is_ours { "generic/zoolog" } else { "cargo" };
        let url = self.add(ancestors.get(depth)?, kind, name, version, license);
        ancestors.truncate(depth + 1);
        ancestors.push(url);
        Some(())
    }

    /// Adds a dependency of `parent`, and returns its package URL.
    fn add(&mut self, parent: &str, kind: &str, name: &str, version: &str, license: &str) -> String {
        let url = format!("pkg:{kind}/{name}@{}", version.replace('+', "%2B"));
        let mut component =
            json!({"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url});
        if !license.is_empty() {
            // Older manifests separate alternatives with a slash, which SPDX does not allow.
            let expression = Vec::from_iter(license.split('/').map(str::trim)).join(" OR ");
            component["licenses"] = json!([{"expression": expression}]);
        }
        self.components.insert(url.clone(), component);
        self.dependencies.entry(parent.to_owned()).or_default().insert(url.clone());
        self.dependencies.entry(url.clone()).or_default();
        url
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_crate_is_listed_once_with_its_license_and_direct_dependencies() {
        let tree = "0|MIT|log v3.0.0 (/a b/log)\n1|MIT / Zlib|z v1.0.0+c\n2||log v0.4.0\n1||log v0.4.0 (*)\n";
        let (ours, z, log) = ("pkg:generic/zoolog/log@3.0.0", "pkg:cargo/z@1.0.0%2Bc", "pkg:cargo/log@0.4.0");
        let mut graph = Graph::default();
        graph.add_crates(tree).unwrap();
        assert_eq!(Vec::from_iter(graph.components.keys()), [log, z, ours]);
        assert_eq!(graph.components[z]["licenses"], json!([{"expression": "MIT OR Zlib"}]));
        assert_eq!(json!(graph.dependencies), json!({RELEASE: [ours], ours: [log, z], z: [log], log: []}));
    }

    #[test]
    fn unexpected_output_is_an_error() {
        for tree in ["warning", "0|MIT|name", "2|MIT|name v1.0.0"] {
            assert!(Graph::default().add_crates(tree).is_err(), "{tree}");
        }
    }
}
