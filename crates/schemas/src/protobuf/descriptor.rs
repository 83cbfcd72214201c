//! Converts a serialized `FileDescriptorProto`, which some serializers register instead of text, to text.
use super::{print, wire};
use crate::limits::{PROTOBUF_DEPTH_MAX, PROTOBUF_TOKENS_MAX};
use crate::{Result, ensure, error};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage as _, Value};

/// Field numbers of `FileDescriptorProto`.
pub(super) const DEPENDENCY: u32 = 3;
const SOURCE_CODE_INFO: u32 = 9;

/// Options that `pool` does not declare are omitted.
pub(super) fn to_text(bytes: &[u8], pool: &DescriptorPool) -> Result<String> {
    let file = decode(bytes, pool).ok_or_else(|| {
        error!("the schema is neither Protobuf text nor a serialized descriptor within the limits")
    })?;
    ensure!(file.syntax() != "editions", "Protobuf editions are not supported");
    Ok(print::file(&file))
}

fn decode(bytes: &[u8], pool: &DescriptorPool) -> Option<FileDescriptorProto> {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto")?;
    let bytes = wire::without(bytes, SOURCE_CODE_INFO)?;
    check_size(&bytes, &kind, 0, &mut { PROTOBUF_TOKENS_MAX })?;
    let mut file = DynamicMessage::decode(kind, &bytes[..]).ok()?;
    spell_out_options(&mut file)?;
    file.transcode_to().ok()
}

/// Charges each field for the memory and text that it becomes.
fn check_size(mut bytes: &[u8], kind: &MessageDescriptor, depth: usize, left: &mut usize) -> Option<()> {
    (depth <= PROTOBUF_DEPTH_MAX).then_some(())?;
    while !bytes.is_empty() {
        let entry = wire::next(&mut bytes)?;
        let mut field = kind.get_field(entry.number).map(|it| (it.kind(), it.name().len()));
        if field.is_none() {
            *left = left.checked_sub(kind.extensions().len() / 64)?;
            field = kind.get_extension(entry.number).map(|it| (it.kind(), it.full_name().len()));
        }
        let values = match &field {
            Some((Kind::Message(inner), _)) => check_size(entry.bytes, inner, depth + 1, left).map(|()| 4)?,
            Some((Kind::String | Kind::Bytes, _)) => 1,
            Some((Kind::Enum(_), _)) => 1 + 4 * entry.bytes.len(),
            _ => 1 + entry.bytes.len(),
        };
        *left = left.checked_sub(values * (1 + field.map_or(0, |it| it.1 / 32)))?;
    }
    Some(())
}

/// Adds every option to the `uninterpreted_option` list beside it, which is where the parser of text leaves options.
fn spell_out_options(message: &mut DynamicMessage) -> Option<()> {
    let Some(list) = message.descriptor().get_field_by_name("uninterpreted_option") else {
        return message.fields_mut().try_for_each(|(_, value)| match value {
            Value::Message(inner) => spell_out_options(inner),
            Value::List(all) => {
                all.iter_mut().filter_map(Value::as_message_mut).try_for_each(spell_out_options)
            }
            _ => Some(()),
        });
    };
    let mut options = Vec::new();
    for (name, text) in assignments(message, ['(', ')']) {
        if name != "map_entry" && name != list.name() {
            let name = vec![NamePart { name_part: name, is_extension: false }];
            let mut option = DynamicMessage::new(list.kind().as_message()?.clone());
            option
                .transcode_from(&UninterpretedOption {
                    name,
                    identifier_value: Some(text),
                    ..Default::default()
                })
                .ok()?;
            options.push(Value::Message(option));
        }
    }
    message.try_set_field(&list, Value::List(options)).ok()
}

/// The names and values of the fields of a message, in a deterministic order. Extensions are named in `brackets`.
fn assignments(message: &DynamicMessage, [open, close]: [char; 2]) -> Vec<(String, String)> {
    let fields = message.fields().map(|(it, value)| (it.name().to_owned(), it.kind(), value));
    let extensions = message
        .extensions()
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    fields
        .chain(extensions)
        .flat_map(|(name, kind, value)| {
            literals(value, &kind).into_iter().map(move |text| (name.clone(), text))
        })
        .collect()
}

fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    vec![match (value, kind) {
        (Value::List(all), _) => return all.iter().flat_map(|it| literals(it, kind)).collect(),
        (Value::Map(all), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let text = |value: &Value| literals(value, &kind).concat();
            let entries = all.iter().map(|(key, value)| {
                format!("{{ key: {} value: {} }}", text(&key.clone().into()), text(value))
            });
            return entries.collect::<std::collections::BTreeSet<_>>().into_iter().collect();
        }
        (Value::Message(inner), _) => {
            let fields =
                assignments(inner, ['[', ']']).into_iter().map(|(name, text)| format!("{name}: {text} "));
            format!("{{ {}}}", Vec::from_iter(fields).concat())
        }
        (Value::EnumNumber(number), Kind::Enum(it)) => {
            it.get_value(*number).map_or_else(|| number.to_string(), |it| it.name().to_owned())
        }
        (Value::String(text), _) => print::quote(text.as_bytes()),
        (Value::F32(number), _) => format!("{number:?}"),
        (Value::F64(number), _) => format!("{number:?}"),
        _ => value.to_string(),
    }]
}
