//! What a name in FROM resolves to: a topic, how its records map to rows, and which records are included.
//!
//! Invariant: the JSON form is stored in znodes, so it may only be extended.
use anyhow::{Context as _, Result, bail};
use rows::Layout;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::str::FromStr;

/// Which records are rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Keeps {
    /// All of them.
    Stream,
    /// The latest of each key.
    Table,
}

impl Keeps {
    pub(crate) fn noun(self) -> &'static str {
        if self == Keeps::Stream { "stream" } else { "table" }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) topic: String,
    #[serde(rename = "kind")]
    pub(crate) keeps: Keeps,
    #[serde(flatten)]
    pub(crate) layout: Layout,
}

/// The options after WITH. Each is removed by the code that handles it, and any that remain are rejected.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options(pub(crate) BTreeMap<String, String>);

/// ksqlDB's names of options, with ours.
const SYNONYMS: [(&str, &str); 3] =
    [("kafka_topic", "topic"), ("value_format", "format"), ("value_delimiter", "delimiter")];

impl Options {
    /// The options with these keys, which are in lower case, and values.
    pub(crate) fn new(pairs: Vec<(String, String)>) -> Options {
        let pairs = pairs.into_iter().map(|(key, value)| {
            let key = SYNONYMS.iter().find(|it| it.0 == key).map_or(key, |it| it.1.to_owned());
            let value = if key == "format" && value.eq_ignore_ascii_case("delimited") {
                "csv".to_owned()
            } else {
                value
            };
            (key, value)
        });
        Options(pairs.collect())
    }

    /// The delimiter of CSV, if one is set.
    pub(crate) fn delimiter(&mut self, is_csv: bool) -> Result<Option<u8>> {
        let Some(text) = self.text("delimiter") else { return Ok(None) };
        Ok(Some(match text.as_bytes() {
            b"\\t" | b"TAB" | b"tab" if is_csv => b'\t',
            b"SPACE" | b"space" if is_csv => b' ',
            [byte] if is_csv => *byte,
            _ => bail!("a delimiter is one ASCII character or TAB, and needs format = 'csv'"),
        }))
    }

    pub(crate) fn text(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    pub(crate) fn number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>> {
        self.text(key)
            .map(|text| {
                text.parse()
                    .ok()
                    .with_context(|| format!("{key} = {text} is not a valid number for this option"))
            })
            .transpose()
    }

    /// Looks up an option's value among `choices`.
    pub(crate) fn choice<T: Clone>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let Some(text) = self.text(key) else { return Ok(None) };
        match choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&text)) {
            Some((_, chosen)) => Ok(Some(chosen.clone())),
            None => bail!(
                "unknown {key} '{text}'; choose {}",
                choices.iter().map(|it| it.0).collect::<Vec<_>>().join(", ")
            ),
        }
    }

    pub(crate) fn reject_unknown(&self, known: &str) -> Result<()> {
        self.0
            .keys()
            .next()
            .map_or(Ok(()), |key| bail!("the option {key} is not valid here; valid options: {known}"))
    }
}
