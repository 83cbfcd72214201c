//! The structure of the file. `schema.json` describes the same for editors.
use super::Mistake;
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_saphyr::Spanned;
use std::fmt;
use std::io::{self, Read};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 64 << 20;
/// The most scalars, lists and mappings in a file, which also limits what aliases can expand to.
const NODES_MAX: usize = 10_000_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    pub(super) topics: Option<Entries<Option<Topic>>>,
    pub(super) schemas: Option<Entries<Subject>>,
    pub(super) users: Option<Entries<User>>,
    pub(super) acls: Option<Vec<Spanned<Acl>>>,
    pub(super) quotas: Option<Vec<Spanned<Entries<String>>>>,
    pub(super) znodes: Option<Entries<Option<Znode>>>,
    pub(super) sql: Option<Vec<Spanned<String>>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Topic {
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) settings: Entries<String>,
    pub(super) records: Vec<Spanned<Record>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    #[serde(default)]
    pub(super) key: Value,
    pub(super) value: Value,
    #[serde(default)]
    pub(super) headers: Entries<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    pub(super) compatibility: Option<String>,
    #[serde(default)]
    pub(super) versions: Vec<Spanned<Version>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Version {
    #[serde(rename = "type")]
    pub(super) format: Option<String>,
    /// The text, or an Avro or JSON Schema written as YAML.
    pub(super) schema: Option<Value>,
    pub(super) file: Option<PathBuf>,
    #[serde(default)]
    pub(super) references: Vec<Reference>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct User {
    pub(super) password_env: Option<String>,
    pub(super) password_file: Option<PathBuf>,
}

/// The flags of `acl create`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(super) struct Acl {
    pub(super) allow: Names,
    pub(super) deny: Names,
    pub(super) host: Names,
    pub(super) topic: Names,
    pub(super) group: Names,
    pub(super) cluster: bool,
    pub(super) transactional_id: Names,
    pub(super) delegation_token: Names,
    pub(super) user_principal: Names,
    pub(super) pattern: Option<String>,
    pub(super) operation: Names,
    pub(super) producer: bool,
    pub(super) consumer: bool,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(super) struct Znode {
    pub(super) data: Option<String>,
    pub(super) data_base64: Option<String>,
    pub(super) data_file: Option<PathBuf>,
    pub(super) acl: Option<Names>,
}

/// A mapping in the file's order, with the line of each key.
pub(super) struct Entries<T>(pub(super) Vec<(u64, String, T)>);

impl<T> Default for Entries<T> {
    fn default() -> Entries<T> {
        Entries(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Entries<T>, D::Error> {
        struct EntriesVisitor<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for EntriesVisitor<T> {
            type Value = Entries<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries<T>, A::Error> {
                let mut entries = Vec::new();
                while let Some((key, value)) = map.next_entry::<Spanned<String>, T>()? {
                    entries.push((key.referenced.line(), key.value, value));
                }
                Ok(Entries(entries))
            }
        }
        input.deserialize_map(EntriesVisitor(PhantomData))
    }
}

/// One name, or a list of names.
#[derive(Default)]
pub(super) struct Names(pub(super) Vec<String>);

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Names, D::Error> {
        struct NamesVisitor;
        impl<'de> Visitor<'de> for NamesVisitor {
            type Value = Names;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a name or a list of names; put a name that looks like a number into quotes")
            }

            fn visit_str<E: de::Error>(self, name: &str) -> Result<Names, E> {
                Ok(Names(vec![name.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut names: A) -> Result<Names, A::Error> {
                std::iter::from_fn(|| names.next_element().transpose()).collect::<Result<_, _>>().map(Names)
            }
        }
        input.deserialize_any(NamesVisitor)
    }
}

/// The content of a file, or of stdin for `-`.
pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let unreadable = |error| format!("cannot read {}: {error}", path.display());
    let input: Box<dyn Read> = match path.as_os_str() == "-" {
        true => Box::new(io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(unreadable)?),
    };
    let mut bytes = Vec::new();
    if input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > FILE_BYTES_MAX {
        return Err(format!("{} is larger than {} MiB", path.display(), FILE_BYTES_MAX >> 20));
    }
    Ok(bytes)
}

/// The text of a file, without a byte order mark.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let text = String::from_utf8(read_bytes(path)?).map_err(|error| {
        let line = 1 + error.as_bytes()[..error.utf8_error().valid_up_to()]
            .iter()
            .filter(|it| **it == b'\n')
            .count();
        format!("line {line} of {} is not UTF-8; save the file in that encoding", path.display())
    })?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

pub(super) fn read(path: &Path) -> Result<File, Mistake> {
    parse(&read_text(path).map_err(|reason| Mistake(0, reason))?)
}

pub(super) fn parse(text: &str) -> Result<File, Mistake> {
    // Otherwise a topic named `no` would be false, and a key `007` would be 7.
    let options = serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        reject_unsupported_tags: true,
        with_snippet: false,
        budget: serde_saphyr::budget! { max_nodes: NODES_MAX, max_events: 2 * NODES_MAX, enforce_alias_anchor_ratio: false, max_merge_keys: NODES_MAX, max_aliases: NODES_MAX },
    };
    let parsed: Option<File> = serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let reason = error.render_with_formatter(&serde_saphyr::UserMessageFormatter);
        Mistake(error.location().map_or(0, |it| it.line()), reason)
    })?;
    parsed.ok_or_else(|| Mistake(0, "the file is empty".to_owned()))
}
