//! `completions`: scripts for shells and the manual page, all made from the definition of the command line.
use crate::failure::Failure;
use crate::output::Output;
use crate::target::Context;
use clap::Command;
use clap_complete::Shell;

pub(crate) const EXAMPLES: &str = "\
Examples:
  source <(zoolog completions bash)
  zoolog completions man | man -l -";

/// The arguments of `completions`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Completions {
    /// The shell, or man for the man page
    #[arg(value_name = "SHELL")]
    reader: Reader,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Reader {
    Bash,
    Zsh,
    Fish,
    Man,
}

impl Completions {
    pub(crate) fn run(self, context: &Context, out: &mut Output) -> Result<(), Failure> {
        let mut definition = (context.program.definition)();
        let shell = match self.reader {
            Reader::Bash => Shell::Bash,
            Reader::Zsh => Shell::Zsh,
            Reader::Fish => Shell::Fish,
            Reader::Man => return out.data(manual(definition).as_bytes()),
        };
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut definition, "zoolog", &mut script);
        out.data(&script)
    }
}

/// One page for all commands, in roff.
fn manual(mut program: Command) -> String {
    program = program.disable_help_subcommand(true);
    program.build();
    let mut page = format!(
        ".TH ZOOLOG 1 \"\" \"zoolog {}\" \"User Commands\"\n.SH NAME\nzoolog \\- {}\n.SH SYNOPSIS\n\
         .B zoolog\n.I COMMAND\n[OPTIONS]\n.SH DESCRIPTION\n{}.SH COMMANDS\n",
        program.get_version().unwrap_or_default(),
        roff(&program.get_about().map(ToString::to_string).unwrap_or_default()),
        paragraphs(program.get_after_help().map(ToString::to_string)),
    );
    program.get_subcommands().for_each(|command| describe(command, &mut page));
    if let Some(status) = program.find_subcommand("status") {
        page += ".SH CLUSTER OPTIONS\nThese options apply to every command that connects to a cluster.\n";
        arguments(status, true, &mut page);
    }
    page
}

fn describe(command: &Command, page: &mut String) {
    if command.has_subcommands() {
        return command.get_subcommands().for_each(|command| describe(command, page));
    }
    let usage = command.clone().render_usage().to_string();
    *page +=
        &format!(".SS {}\n", roff(usage.lines().next().unwrap_or_default().trim_start_matches("Usage: ")));
    *page += &paragraphs(command.get_long_about().or(command.get_about()).map(ToString::to_string));
    arguments(command, false, page);
    *page += &paragraphs(command.get_after_help().map(ToString::to_string));
}

/// Writes either the arguments under a heading, which many commands share, or the others.
fn arguments(command: &Command, are_shared: bool, page: &mut String) {
    for argument in command.get_arguments().filter(|it| it.get_help_heading().is_some() == are_shared) {
        let short = argument.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        if argument.get_id() != "help" {
            *page += &format!(".TP\n.B {}\n{}\n", roff(&format!("{short}{argument}")), roff(&help));
        }
    }
}

/// Converts text to roff paragraphs. Indented text keeps its line breaks.
fn paragraphs(text: Option<String>) -> String {
    let paragraph = |text: &str| match text.contains("\n  ") {
        true => format!(".PP\n.nf\n{}\n.fi\n", roff(text)),
        false => format!(".PP\n{}\n", roff(text)),
    };
    text.iter().flat_map(|text| text.split("\n\n")).map(paragraph).collect()
}

fn roff(text: &str) -> String {
    let lines = text.lines().map(|line| format!("\\&{}", line.replace('\\', "\\e").replace('-', "\\-")));
    lines.collect::<Vec<_>>().join("\n")
}
