//! Rewrites spellings from other tools that the argument parser cannot express as aliases.
use clap::{Arg, Command};
use std::ffi::OsString;

/// Returns `words`, which exclude the program name, in the order and spelling that `definition` parses.
pub fn normalize(mut words: Vec<OsString>, definition: &Command) -> Vec<OsString> {
    // Options that precede the command move after it.
    let mut leading = 0;
    while let Some(length) = words.get(leading).and_then(|word| option_length(word.to_str()?, definition)) {
        leading += length;
    }
    let Some(name) = words.get(leading).and_then(|word| word.to_str()).map(str::to_owned) else {
        return words;
    };
    if name != "sql" || words[0].to_str().is_some_and(|first| !first.starts_with("--log-level")) {
        words[..=leading].rotate_right(1);
    }
    match &*name {
        "version" => words[0] = "--version".into(),
        "deleteall" => drop(words.splice(..1, ["rm".into(), "--recursive".into()])),
        _ => {}
    }
    let Some(command) = definition.find_subcommand(&words[0]) else { return words };
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    if has_option(command, "cert-key") && !has_option(command, "key") {
        for word in words[..end].iter_mut().filter(|word| is_option(word, "--key")) {
            *word = word.to_string_lossy().replacen("--key", "--cert-key", 1).into();
        }
    }
    if matches!(command.get_name(), "read" | "write")
        && let Some(at) = words[..end].iter().position(|word| word == "-t" || is_option(word, "--topic"))
    {
        match words[at].to_string_lossy().split_once('=').map(|(_, topic)| OsString::from(topic)) {
            Some(topic) => words[at] = topic,
            None if at + 1 < end => drop(words.remove(at)),
            None => return words,
        }
        words[1..=at].rotate_right(1);
    }
    words
}

fn is_option(word: &OsString, name: &str) -> bool {
    word.to_str().is_some_and(|word| word.split('=').next() == Some(name))
}

fn has_option(command: &Command, long: &str) -> bool {
    command.get_arguments().any(|it| it.get_long() == Some(long))
        || command.get_subcommands().any(|it| has_option(it, long))
}

/// How many words an option takes, if it is one that all client commands have.
fn option_length(word: &str, definition: &Command) -> Option<usize> {
    let mut shared = definition.find_subcommand("status")?.get_arguments().filter(|it| it.is_global_set());
    let (option, has_value) = match word.strip_prefix("--") {
        Some(long) => {
            let name = long.split('=').next().map(|name| if name == "key" { "cert-key" } else { name })?;
            let matches = |it: &&Arg| {
                it.get_long() == Some(name) || it.get_all_aliases().is_some_and(|all| all.contains(&name))
            };
            (shared.find(matches)?, long.contains('='))
        }
        None => {
            let letter = word.strip_prefix('-')?.chars().next()?;
            (shared.find(|it| it.get_short() == Some(letter))?, word.len() > 2)
        }
    };
    Some(1 + usize::from(!has_value && option.get_action().takes_values()))
}
