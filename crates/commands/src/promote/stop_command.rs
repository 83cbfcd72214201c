//! Recognizes a stop command that starts `zoolog fence` itself, so that no fence can announce itself before the pause.
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// How many levels of scripts are read: those that the command names, and those that they name.
const SCRIPT_DEPTH: usize = 2;
const SCRIPT_BYTES_MAX: u64 = 64 << 10;
/// How many words of one text are tried as file names.
const WORDS_MAX: usize = 256;

/// Whether the word `fence` occurs in a shell command, or in a local script that it names. Comments do not count.
pub(super) fn starts_fence(command: &str) -> bool {
    mentions_fence(command, SCRIPT_DEPTH)
}

fn mentions_fence(text: &str, depth: usize) -> bool {
    let words = || {
        let code =
            text.lines().flat_map(|line| line.split_whitespace().take_while(|it| !it.starts_with('#')));
        code.flat_map(|word| word.split(|it| "\"'`;&|<>()=".contains(it))).filter(|word| !word.is_empty())
    };
    // Only the last part of a path counts, as in `/opt/stop-and-fence.sh` or `zoolog-fence.service`.
    let names_fence = |word: &str| {
        let name = word.rsplit('/').next().unwrap_or(word);
        name.split(|it: char| !it.is_ascii_alphanumeric()).any(|part| part.eq_ignore_ascii_case("fence"))
    };
    words().any(names_fence)
        || (depth > 0
            && words().take(WORDS_MAX).filter_map(read_script).any(|it| mentions_fence(&it, depth - 1)))
}

/// The start of the text file that a word names, directly or in `PATH`.
fn read_script(word: &str) -> Option<String> {
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let in_path = std::env::split_paths(&search_path).map(|dir| dir.join(word));
    let path = [PathBuf::from(word)].into_iter().chain(in_path).find(|path| Path::is_file(path))?;
    let mut content = Vec::new();
    File::open(path).ok()?.take(SCRIPT_BYTES_MAX).read_to_end(&mut content).ok()?;
    (!content.contains(&0)).then(|| String::from_utf8_lossy(&content).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_is_found_in_the_command_and_in_its_scripts_but_not_in_comments() {
        let dir = tempfile::tempdir().unwrap();
        let script = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name).display().to_string()
        };
        let inner = script("host.sh", "zkServer.sh stop\nnohup zoolog fence zoo.cfg &\n");
        let outer = script("all.sh", &format!("for h in a b; do ssh $h sh <{inner}; done\n"));
        let plain = script("plain.sh", "# Start zoolog fence first.\nkill 7 # no fence here\n");
        for (command, expected) in [
            ("ssh a 'kill 7; zoolog fence zoo.cfg' &", true),
            ("ssh a /opt/stop-and-fence.sh", true),
            (outer.as_str(), true),
            (plain.as_str(), false),
            ("ssh defence1 /srv/fence/stop", false),
        ] {
            assert_eq!(starts_fence(command), expected, "{command}");
        }
    }
}
