//! Compares the coverage marks that runs have reached with the `mark!` calls in the sources.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// The marks that the runs of a campaign have reached.
#[derive(Default)]
pub struct Coverage(BTreeSet<String>);

impl Coverage {
    /// Adds the marks of a run.
    pub fn add<'a>(&mut self, marks: impl IntoIterator<Item = &'a str>) {
        self.0.extend(marks.into_iter().map(str::to_owned));
    }

    /// A line with the counts, and one for each mark that no run has reached.
    pub fn report(&self) -> io::Result<String> {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates");
        let mut all = BTreeMap::new();
        collect(&crates, &mut all)?;
        let unreached: Vec<_> = all.iter().filter(|(name, _)| !self.0.contains(*name)).collect();
        let mut text =
            format!("{} of {} coverage marks were reached\n", all.len() - unreached.len(), all.len());
        for (name, path) in unreached {
            text += &format!(
                "not reached: {name} in crates/{}\n",
                path.strip_prefix(&crates).unwrap_or(path).display()
            );
        }
        Ok(text)
    }
}

/// Finds the name and the file of each mark below a directory.
fn collect(directory: &Path, marks: &mut BTreeMap<String, PathBuf>) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, marks)?;
        } else if path.extension().is_some_and(|it| it == "rs") {
            let source = std::fs::read_to_string(&path)?;
            let calls = source.split(concat!("mark", "!(")).skip(1);
            let names = calls.filter_map(|call| call.trim_start().strip_prefix('"')?.split('"').next());
            marks.extend(names.map(|name| (name.to_owned(), path.clone())));
        }
    }
    Ok(())
}
