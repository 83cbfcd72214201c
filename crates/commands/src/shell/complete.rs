//! Tab completion of commands, flags, and the cluster's current znodes, topics and groups.
use super::Line;
use crate::failure::Failure;
use crate::target::Context;
use clap::CommandFactory as _;
use client::zookeeper::child_of;
use std::time::Duration;

/// How long a cluster may take to give names.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The word being typed, and its possible completions. A complete word ends with a space.
pub(super) async fn choices(line: &str, context: &mut Context) -> (String, Vec<String>) {
    // Append a letter, so that an empty last word is also split off.
    let mut before = shlex::split(&format!("{line}x")).unwrap_or_default();
    let mut word = before.pop().unwrap_or_default();
    word.pop();
    let found = tokio::time::timeout(TIMEOUT, candidates(&before, &word, context)).await;
    let mut choices = found.ok().and_then(Result::ok).unwrap_or_default();
    choices.retain(|choice| choice.starts_with(&word));
    (word, choices)
}

async fn candidates(before: &[String], word: &str, context: &mut Context) -> Result<Vec<String>, Failure> {
    let root = Line::command();
    let command = before.iter().fold(&root, |command, name| command.find_subcommand(name).unwrap_or(command));
    let names: Vec<String> = if word.starts_with('-') {
        command.get_arguments().filter_map(|argument| Some(format!("--{}", argument.get_long()?))).collect()
    } else if command.has_subcommands() {
        command.get_subcommands().map(|command| command.get_name().to_owned()).collect()
    } else if word.starts_with('/') {
        return paths(word, context).await;
    } else {
        match before.first().map(String::as_str) {
            Some("group") => context.kafka()?.groups().await?.into_iter().map(|group| group.name).collect(),
            Some("topic" | "partition" | "read" | "write" | "consume" | "produce") => {
                context.kafka()?.cluster().await?.topics.into_iter().map(|topic| topic.name).collect()
            }
            _ => Vec::new(),
        }
    };
    Ok(names.into_iter().map(|name| name + " ").collect())
}

async fn paths(word: &str, context: &mut Context) -> Result<Vec<String>, Failure> {
    let parent = word.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty()).unwrap_or("/");
    let session = context.zookeeper().await?;
    let names =
        session.children(&[parent.to_owned()]).await?.into_iter().flatten().flat_map(|(names, _)| names);
    let mut paths: Vec<String> =
        names.map(|name| child_of(parent, &name)).filter(|it| it.starts_with(word)).collect();
    if paths.len() == 1 {
        let has_children = session.stats(&paths).await?.iter().flatten().any(|stat| stat.num_children > 0);
        paths[0].push(if has_children { '/' } else { ' ' });
    }
    Ok(paths)
}

/// The suffix that all choices share after the word, escaped as it must be typed.
pub(super) fn addition(word: &str, choices: &[String]) -> Option<String> {
    let mut common = choices.first()?.as_str();
    while !choices.iter().all(|choice| choice.starts_with(common)) {
        common = &common[..common.floor_char_boundary(common.len() - 1)];
    }
    let more = common.get(word.len()..).filter(|more| !more.is_empty())?;
    let (name, end) =
        more.strip_suffix(' ').filter(|_| choices.len() == 1).map_or((more, ""), |name| (name, " "));
    let escaped = name
        .chars()
        .flat_map(|c| (c.is_whitespace() || "\\'\"".contains(c)).then_some('\\').into_iter().chain([c]));
    Some(escaped.chain(end.chars()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_all_choices_share_is_added() {
        let added = |word, choices: &[&str]| {
            addition(word, &choices.iter().map(ToString::to_string).collect::<Vec<_>>())
        };
        assert_eq!(added("/a", &["/a b "]).as_deref(), Some("\\ b "));
        assert_eq!(added("/", &["/xä", "/xö"]).as_deref(), Some("x"));
        assert_eq!((added("w", &["write ", "watch "]), added("w", &[])), (None, None));
    }
}
