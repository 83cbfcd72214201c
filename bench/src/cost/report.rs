//! The table of figures.

/// Figures in the order in which they were measured.
#[derive(Debug, Default)]
pub(crate) struct Report {
    rows: Vec<[String; 3]>,
}

impl Report {
    /// Adds a figure, with what is asked for.
    pub(crate) fn add(&mut self, what: &str, figure: impl Into<String>, goal: &str) {
        let figure = figure.into();
        eprintln!("{what}: {figure}");
        self.rows.push([what.to_owned(), figure, goal.to_owned()]);
    }

    /// The whole page.
    pub(crate) fn text(&self, machine: &str) -> String {
        let mut text = String::from(
            "# What a node costs\n\n\
             Written by `cargo xtask cost`, which builds the server as a user does (`cargo build --release`) and measures it with a\n\
             client in the same machine. Nothing fails if a goal is missed.\n\n",
        );
        text += &format!(
            "Machine: {machine}. Client and server share the cores.\n\n| what | measured | goal |\n|---|---|---|\n"
        );
        for [what, figure, goal] in &self.rows {
            text += &format!("| {what} | {figure} | {goal} |\n");
        }
        text
    }
}
