//! The layout of `zoolog --help`: examples, and then the commands under headings.
//!
//! Invariant: every command is under exactly one heading. One that is missing here would be missing from the help.
use clap::Command;

/// These lines are not wrapped, so they fit in 80 columns.
const EXAMPLES: &str = "  zoolog serve                starts a node on localhost
  zoolog write orders apples  writes a record to the topic orders
  zoolog status               checks the health of the cluster";

const GROUPS: [(&str, &[&str]); 7] = [
    ("Run", &["serve", "dev", "init"]),
    ("Kafka", &["topic", "read", "write", "group", "partition", "transaction", "schema", "sql"]),
    (
        "ZooKeeper",
        &["ls", "get", "set", "create", "rm", "watch", "lock", "history", "diff", "restore", "undo"],
    ),
    (
        "Cluster",
        &["status", "apply", "dump", "client", "node", "balance", "config", "loss", "recover", "debug"],
    ),
    ("Security", &["acl", "user", "token", "quota"]),
    (
        "Backup and migration",
        &["snapshot", "bucket", "link", "import", "export", "migration", "fence", "revert"],
    ),
    ("Command line", &["profile", "shell", "completions", "help"]),
];

/// Replaces the single list of commands, because clap has no headings for subcommands.
pub(crate) fn with_headings(program: Command) -> Command {
    let style = *program.get_styles().get_header();
    let heading = |text: &str| format!("{style}{text}:{style:#}");
    let mut template =
        format!("{{about}}\n\n{}\n{EXAMPLES}\n\n{{usage-heading}} {{usage}}\n", heading("Examples"));
    // One item for each command: its heading if it is the first of a group.
    let mut headings =
        GROUPS.iter().flat_map(|(title, names)| (0..names.len()).map(move |at| (at == 0).then_some(*title)));
    for line in list(&program).lines() {
        let is_continuation = line.starts_with("   ");
        if !is_continuation && let Some(title) = headings.next().flatten() {
            template += &format!("\n{}\n", heading(title));
        }
        template += &format!("{line}\n");
    }
    template += &format!("\n{}\n{{options}}{{after-help}}", heading("Options"));
    program.help_template(template)
}

/// The commands in the order of [`GROUPS`], aligned and wrapped to the terminal by clap.
fn list(program: &Command) -> String {
    let entries = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| {
        let about = match program.find_subcommand(name) {
            Some(command) => {
                let aliases: String =
                    command.get_visible_aliases().map(|it| format!(" [alias: {it}]")).collect();
                command.get_about().map(ToString::to_string).unwrap_or_default() + &aliases
            }
            // clap adds `help` later.
            None => "Prints this help, or that of a command".to_owned(),
        };
        Command::new(*name).about(about)
    });
    let mut list = Command::new("")
        .disable_help_subcommand(true)
        .max_term_width(100)
        .help_template("{subcommands}")
        .subcommands(entries);
    list.render_help().ansi().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_one_heading() {
        let mut program = crate::cli::definition();
        program.build();
        let mut defined: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(defined, grouped);
    }

    #[test]
    fn the_examples_come_first_and_each_heading_precedes_its_commands() {
        let help = crate::cli::definition().render_help().to_string();
        let examples = help.split("\n\n").nth(1).expect("a second paragraph");
        assert_eq!(
            (examples.lines().next(), examples.matches("\n  zoolog ").count()),
            (Some("Examples:"), 3)
        );
        for (title, names) in GROUPS {
            let section =
                help.split("\n\n").find_map(|it| it.strip_prefix(&format!("{title}:\n"))).expect(title);
            let entries = section.lines().filter(|line| !line.starts_with("   "));
            assert_eq!(entries.filter_map(|line| line.split_whitespace().next()).collect::<Vec<_>>(), names);
        }
    }
}
