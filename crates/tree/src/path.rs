//! Path validation (`PathUtils.validatePath`), and the paths of the system znodes.

use crate::error::TreeError;

pub(crate) const ROOT: &str = "/";
/// The server's own subtree.
pub(crate) const ZOOKEEPER: &str = "/zookeeper";
/// Where quotas are kept.
pub(crate) const QUOTA: &str = "/zookeeper/quota";
/// Where the ensemble's configuration is kept.
pub const CONFIG: &str = "/zookeeper/config";
/// While this znode exists, clients can write only below the paths in its data, one per line. A cluster link maintains it.
pub const READ_ONLY: &str = "/zookeeper/read-only";

/// The children that Zoolog adds to `/zookeeper`. They are readable by path, but neither listed nor counted,
/// because ZooKeeper's tools expect only `config` and `quota`.
pub(crate) const UNLISTED: [&str; 6] = ["kafka", "levels", "link", "migration", "read-only", "timeline"];

/// The unlisted child of `/zookeeper` that is or contains `path`.
pub fn unlisted_root(path: &str) -> Option<&str> {
    let name = path.strip_prefix(ZOOKEEPER)?.strip_prefix('/')?.split('/').next()?;
    UNLISTED.contains(&name).then(|| &path[..=ZOOKEEPER.len() + name.len()])
}

/// Whether the node is part of every tree: it can't be deleted, and its creation isn't counted by its parent.
pub(crate) fn is_reserved(path: &str) -> bool {
    matches!(path, ROOT | ZOOKEEPER | QUOTA | CONFIG)
}

/// Validates a final path: it must be absolute, without empty, `.` or `..` segments, and without characters that ZooKeeper
/// rejects.
pub(crate) fn validate(path: &str) -> Result<(), TreeError> {
    let Some(segments) = path.strip_prefix('/') else {
        return Err(TreeError::BadArguments);
    };
    if segments.is_empty() {
        return Ok(());
    }
    if is_plain(path.as_bytes()) {
        return Ok(());
    }
    segments.split('/').try_for_each(|segment| check_segment(segment.as_bytes()))?;
    if path.chars().any(is_refused) {
        return Err(TreeError::BadArguments);
    }
    Ok(())
}

/// The fast path: whether an absolute path is printable ASCII, with no segment that is empty or starts with a dot. It has no
/// branches, so that the compiler can vectorize it.
fn is_plain(path: &[u8]) -> bool {
    let is_odd = |(before, byte): (&u8, &u8)| {
        !(0x20..0x7f).contains(byte) | ((*before == b'/') & matches!(byte, b'/' | b'.'))
    };
    let pairs = path.iter().zip(path.get(1..).unwrap_or_default());
    !pairs.fold(false, |any, pair| any | is_odd(pair)) && !path.ends_with(b"/")
}

/// Whether a znode can have this path.
pub fn is_valid(path: &str) -> bool {
    validate(path).is_ok()
}

fn check_segment(segment: &[u8]) -> Result<(), TreeError> {
    if matches!(segment, b"" | b"." | b"..") { Err(TreeError::BadArguments) } else { Ok(()) }
}

/// Whether a character is illegal in a path. Those beyond U+FFFF are surrogates in Java, and so are rejected.
fn is_refused(character: char) -> bool {
    matches!(character,
        '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'.. )
}

/// Splits a path at its last slash into the parent's path (the root as [`ROOT`]) and the name. Returns `None` if there is no
/// slash or there is a NUL, which ZooKeeper rejects before anything else.
pub(crate) fn split_parent(path: &str) -> Option<(&str, &str)> {
    // Without an early exit, the compiler can vectorize this.
    if path.bytes().fold(false, |has_nul, byte| has_nul | (byte == 0)) {
        return None;
    }
    let slash = last_slash(path)?;
    let (parent, name) = (&path[..slash], &path[slash + 1..]);
    Some((if parent.is_empty() { ROOT } else { parent }, name))
}

/// The position of the last slash. Names are short, so a plain loop is faster than `rfind`.
pub(crate) fn last_slash(path: &str) -> Option<usize> {
    path.bytes().rposition(|byte| byte == b'/')
}

/// Whether `path` is `ancestor` or below it.
pub(crate) fn is_within(path: &str, ancestor: &str) -> bool {
    match path.strip_prefix(ancestor) {
        Some(rest) => rest.is_empty() || rest.starts_with('/') || ancestor == ROOT,
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zk_3_31_path_characters_and_segments() {
        for good in [
            "/",
            "/a",
            "/a/b",
            "/a b",
            "/...",
            "/.a",
            "/a.",
            "/..a",
            "/zoë",
            "/\u{d7ff}",
            "/\u{f900}",
            "/\u{ffef}",
        ] {
            assert_eq!(validate(good), Ok(()), "{good:?}");
        }
        for bad in [
            "",
            "a",
            "a/b",
            "//",
            "/a/",
            "//a",
            "/a//b",
            "/.",
            "/..",
            "/a/.",
            "/a/..",
            "/./a",
            "/../a",
            "/a/./b",
            "/\0",
            "/a\u{1}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{ffff}",
            "/😀",
        ] {
            assert_eq!(validate(bad), Err(TreeError::BadArguments), "{bad:?}");
        }
    }

    #[test]
    fn parents() {
        assert_eq!(split_parent("/a"), Some(("/", "a")));
        assert_eq!(split_parent("/a/b"), Some(("/a", "b")));
        assert_eq!(split_parent("/"), Some(("/", "")));
        assert_eq!(split_parent("a"), None);
        assert_eq!(split_parent("/a\0"), None);
        assert!(is_within("/a/b", "/a") && is_within("/a", "/a") && is_within("/a", "/"));
        assert!(!is_within("/ab", "/a"));
    }
}
