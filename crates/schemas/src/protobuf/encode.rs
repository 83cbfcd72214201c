//! Converts JSON to a Protobuf message with its message indexes.
use super::Protobuf;
use super::decode::DECIMAL;
use crate::binary::put_zigzag;
use crate::decimal::{DIGITS_MAX, Decimal};
use crate::json::Json;
use crate::{Result, ensure, error};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::prost::Message as _;
use prost_reflect::{DynamicMessage, Kind};

impl Protobuf {
    pub(crate) fn encode(&self, json: &Json, name: Option<&str>) -> Result<Vec<u8>> {
        let kind = match name {
            Some(name) => self
                .messages()
                .find(|it| it.full_name() == name)
                .or_else(|| self.messages().find(|it| it.name() == name)),
            None => self.file.messages().next(),
        };
        let kind = kind.ok_or_else(|| error!("the schema has no message {}", name.unwrap_or("type")))?;
        let text = adapt(&Kind::Message(kind.clone()), json)?.text(false);
        let message =
            DynamicMessage::deserialize(kind.clone(), &mut serde_json::Deserializer::from_str(&text));
        // The path alternates between field numbers of the descriptor and indexes.
        let indexes = Vec::from_iter(kind.path().iter().skip(1).step_by(2).map(|it| i64::from(*it)));
        let mut payload = Vec::new();
        if indexes != [0] {
            put_zigzag(&mut payload, indexes.len() as i64);
        }
        indexes.into_iter().for_each(|index| put_zigzag(&mut payload, index));
        payload.extend(message.map_err(|error| error!("{error}"))?.encode_to_vec());
        Ok(payload)
    }
}

/// Replaces decimal numbers with their messages, and checks that required fields are present.
fn adapt(kind: &Kind, json: &Json) -> Result<Json> {
    let Some(message) = kind.as_message().filter(|it| it.package_name() != "google.protobuf") else {
        return Ok(json.clone());
    };
    Ok(match json {
        Json::Array(items) => Json::Array(items.iter().map(|it| adapt(kind, it)).collect::<Result<_>>()?),
        Json::Number(text) | Json::String(text) if message.full_name() == DECIMAL => {
            let parsed =
                Decimal::parse(text).and_then(|it| Some((it.unscaled(DIGITS_MAX, it.scale)?, it.scale)));
            let (bytes, scale) =
                parsed.ok_or_else(|| error!("expected a decimal, found {}", json.summary()))?;
            Json::object(vec![
                ("value", BASE64_STANDARD.encode(bytes).as_str().into()),
                ("scale", Json::Number(scale.to_string().into())),
            ])
        }
        Json::Object(members) => {
            for field in message.fields().filter(|it| it.is_required()) {
                ensure!(
                    !matches!((&json[field.name()], &json[field.json_name()]), (Json::Null, Json::Null)),
                    "{}: the field is required",
                    field.name()
                );
            }
            let mut adapted = Vec::new();
            for member in members {
                let name = if message.is_map_entry() { "value" } else { &member.key };
                let field = message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name));
                let value =
                    field.map_or_else(|| Ok(member.value.clone()), |it| adapt(&it.kind(), &member.value));
                adapted.push((&*member.key, value.map_err(|error| error.at(&member.key))?));
            }
            Json::object(adapted)
        }
        _ => json.clone(),
    })
}
