//! Protobuf editions, which neither `protox` nor `prost-reflect` knows.
//!
//! The text of an edition is parsed as `proto2`, whose grammar differs only in labels and reserved names. The parsed file has the
//! edition as its `syntax`. For compilation, the features that affect the encoding become their `proto3` equivalents.
use crate::json::string_length;
use crate::{Result, ensure, error};
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// The supported editions, and their numbers in a descriptor.
pub(super) const EDITIONS: [(&str, i32); 2] = [("2023", 1_000), ("2024", 1_001)];
/// The words that begin a statement in a message that needs no label.
const KEYWORDS: [&str; 8] =
    ["message", "enum", "oneof", "option", "reserved", "extensions", "extend", "repeated"];

/// The number of the edition of a parsed file.
pub(super) fn number(file: &FileDescriptorProto) -> Option<i32> {
    EDITIONS.into_iter().find(|it| it.0 == file.syntax()).map(|it| it.1)
}

/// Splits off the next token of sanitized text, and the whitespace before it.
fn next_token<'a>(rest: &mut &'a str) -> (&'a str, &'a str) {
    let (space, text) = rest.split_at(rest.len() - rest.trim_start().len());
    let length = match text.as_bytes() {
        [b'"' | b'\'', ..] => string_length(text.as_bytes()),
        bytes => bytes.iter().take_while(|it| it.is_ascii_alphanumeric() || **it == b'_').count().max(1),
    };
    let token;
    (token, *rest) = text.split_at(length.min(text.len()));
    (space, token)
}

#[derive(Clone, Copy, PartialEq)]
enum Block {
    File,
    /// A message or an `extend` block.
    Fields,
    Enum,
    Other,
}

/// If sanitized text declares an edition, returns the edition and the equivalent `proto2` text with the same line numbers.
pub(super) fn to_proto2(mut rest: &str) -> Result<Option<(&'static str, String)>> {
    let head = [(); 3].map(|()| next_token(&mut rest));
    let [(_, "edition"), (_, "="), (_, name)] = head else { return Ok(None) };
    let edition = EDITIONS.into_iter().find(|it| it.0 == name.trim_matches(['"', '\'']));
    let (edition, _) =
        edition.ok_or_else(|| error!("the edition {name:.50} is not supported; use 2023 or 2024"))?;
    let mut text = format!("{}syntax{}={}\"proto2\"", head[0].0, head[1].0, head[2].0);
    let (mut blocks, mut first, mut is_start, mut reserves_names) = (Vec::new(), "", false, false);
    while !rest.is_empty() {
        let (space, token) = next_token(&mut rest);
        let (block, is_name) = (blocks.last().copied().unwrap_or(Block::File), starts_name(token));
        text.push_str(space);
        if is_start {
            let following = next_token(&mut { rest }).1;
            (first, reserves_names) =
                (token, token == "reserved" && block != Block::Other && starts_name(following));
            ensure!(
                !matches!(
                    (token, following),
                    ("export" | "local", "message" | "enum") | ("import", "option")
                ),
                "`{token} {following}` is not supported"
            );
            if block == Block::Fields
                && (is_name || token == ".")
                && !KEYWORDS.contains(&token)
                && following != "<"
            {
                ensure!(
                    !matches!(token, "optional" | "required"),
                    "editions have no label `{token}`; use features.field_presence"
                );
                text.push_str("optional ");
            }
        }
        let quote = if reserves_names && is_name && !is_start { "\"" } else { "" };
        text.extend([quote, token, quote]);
        match (token, first) {
            ("{", "message" | "extend") if block != Block::Other => blocks.push(Block::Fields),
            ("{", "enum") if block != Block::Other => blocks.push(Block::Enum),
            ("{", _) => blocks.push(Block::Other),
            ("}", _) => _ = blocks.pop(),
            _ => {}
        }
        is_start = matches!(token, ";" | "{" | "}");
    }
    Ok(Some((edition, text)))
}

fn starts_name(token: &str) -> bool {
    token.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
}

/// The features that affect the encoding. The default is that of both editions.
#[derive(Clone, Copy, Default)]
struct Features {
    is_implicit: bool,
    is_required: bool,
    is_expanded: bool,
    is_delimited: bool,
}

impl Features {
    /// Applies `features.NAME = VALUE` and `features = { NAME: VALUE }`.
    fn with(mut self, options: Option<&Vec<UninterpretedOption>>) -> Features {
        for option in options.into_iter().flatten() {
            match &option.name[..] {
                [first, ..] if first.is_extension || first.name_part != "features" => {}
                [_, name] => self.set(&name.name_part, option.identifier_value()),
                _ => Vec::from_iter(option.aggregate_value().split(' '))
                    .windows(3)
                    .for_each(|it| self.set(it[0], it[2])),
            }
        }
        self
    }

    fn set(&mut self, name: &str, value: &str) {
        match name {
            "field_presence" => {
                (self.is_implicit, self.is_required) =
                    (matches!(value, "IMPLICIT" | "2"), matches!(value, "LEGACY_REQUIRED" | "3"));
            }
            "repeated_field_encoding" => self.is_expanded = matches!(value, "EXPANDED" | "2"),
            "message_encoding" => self.is_delimited = matches!(value, "DELIMITED" | "2"),
            _ => {}
        }
    }
}

macro_rules! options {
    ($element:expr) => {
        $element.options.as_ref().map(|it| &it.uninterpreted_option)
    };
}

/// Turns a parsed file that has an edition into `proto3`, with the required fields and groups that `prost-reflect` allows there.
pub(super) fn lower(file: &mut FileDescriptorProto) -> Result<()> {
    let features = Features::default().with(options!(file));
    file.syntax = Some("proto3".to_owned());
    file.extension.iter_mut().try_for_each(|it| lower_field(it, features))?;
    file.message_type.iter_mut().try_for_each(|it| lower_message(it, features))
}

fn lower_message(message: &mut DescriptorProto, outer: Features) -> Result<()> {
    if message.options.as_ref().is_some_and(|it| it.map_entry()) {
        return Ok(());
    }
    let features = outer.with(options!(message));
    let oneofs = Vec::from_iter(message.oneof_decl.iter().map(|it| features.with(options!(it))));
    for field in message.field.iter_mut().chain(&mut message.extension) {
        lower_field(
            field,
            field.oneof_index.and_then(|it| oneofs.get(it as usize).copied()).unwrap_or(features),
        )?;
    }
    message.nested_type.iter_mut().try_for_each(|it| lower_message(it, features))
}

fn lower_field(field: &mut FieldDescriptorProto, outer: Features) -> Result<()> {
    ensure!(
        field.r#type() != Type::Group,
        "{}: editions have no groups; use features.message_encoding",
        field.name()
    );
    let features = outer.with(options!(field));
    // Only scalars and maps have a type yet. The library ignores this one if the name is that of an enum.
    if features.is_delimited && field.r#type.is_none() {
        field.set_type(Type::Group);
    }
    if field.label() == Label::Repeated {
        field.options.get_or_insert_default().packed = Some(!features.is_expanded);
    } else if field.oneof_index.is_none() && field.extendee.is_none() {
        field.proto3_optional = Some(!features.is_implicit);
        field.set_label(if features.is_required { Label::Required } else { Label::Optional });
    }
    Ok(())
}
