//! The parameters of a statement. The listener turns each into a literal, and the backend substitutes it for its placeholder.
//!
//! Invariant: literals are substituted as tokens, so a parameter is always one value.
use super::types::{self, *};
use super::value::{Value, split_array};
use crate::statement::is_word;
use anyhow::{Context as _, Result};
use datafusion::sql::sqlparser::dialect::Dialect;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use rows::Number;

#[derive(Clone)]
pub(super) struct Parameter {
    pub(super) oid: u32,
    pub(super) value: Value,
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// An SQL expression with the value and the type of a parameter.
pub(super) fn literal(oid: u32, value: &Value) -> Result<String> {
    let own = types::find(oid).map(|it| it.own);
    Ok(match value {
        Value::Null => match (own, types::element(oid)) {
            (Some(own), _) => format!("CAST(NULL AS {own})"),
            (None, Some(element)) => format!("CAST(NULL AS {}[])", element.own),
            (None, None) => "NULL".to_owned(),
        },
        Value::Bool(it) => it.to_string(),
        Value::Int(number @ 0..) => number.to_string(),
        Value::Int(number) => format!("CAST('{number}' AS BIGINT)"),
        Value::Bytes(bytes) => format!("X'{}'", hex::encode(bytes)),
        Value::Array(items) => {
            let oid = types::element(oid).map_or(TEXT, |it| it.oid);
            format!(
                "ARRAY[{}]",
                items.iter().map(|it| literal(oid, it)).collect::<Result<Vec<_>>>()?.join(", ")
            )
        }
        Value::Interval(months, days, micros) => {
            format!("INTERVAL '{months} months {days} days {micros} microseconds'")
        }
        Value::Text(text) if oid == NUMERIC => match Number::parse(text.trim()) {
            Some(it) => {
                let written = text
                    .split_once('.')
                    .filter(|_| !text.contains(['e', 'E']))
                    .map_or(0, |it| it.1.len() as i32);
                let scale = it.scale().max(written.min(38 - (it.precision() - it.scale())));
                format!("CAST('{it}' AS DECIMAL({}, {scale}))", it.precision() - it.scale() + scale)
            }
            None => format!("CAST({} AS DOUBLE)", quoted(text)),
        },
        _ => match (quoted(&value.text(oid)?), own.filter(|_| !types::is_text(oid))) {
            (text, Some(own)) => format!("CAST({text} AS {own})"),
            (text, None) => text,
        },
    })
}

fn tokens(text: &str, dialect: &dyn Dialect) -> Result<Vec<TokenWithSpan>> {
    let mut tokens = Tokenizer::new(dialect, text).tokenize_with_location()?;
    tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
    Ok(tokens)
}

/// An interval in which `H:MM:SS` is spelled out with units.
fn interval_with_units(text: &str) -> String {
    let parts = text.split_whitespace().map(|part| {
        let (sign, digits) = part.strip_prefix('-').map_or(("", part), |rest| ("-", rest));
        match digits.trim_start_matches('+').split(':').collect::<Vec<_>>()[..] {
            [hours, minutes] => format!("{sign}{hours} hours {sign}{minutes} minutes"),
            [hours, minutes, seconds] => {
                format!("{sign}{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds")
            }
            _ => part.to_owned(),
        }
    });
    parts.collect::<Vec<_>>().join(" ")
}

/// If the tokens end with a cast of a string whose syntax only PostgreSQL has, rewrites the string.
fn translate_constant(tokens: &mut [TokenWithSpan]) {
    let [.., constant, cast, to] = tokens else { return };
    let Token::SingleQuotedString(text) = &constant.token else { return };
    if cast.token != Token::DoubleColon && !is_word(&cast.token, "AS") {
        return;
    }
    if is_word(&to.token, "INTERVAL") {
        constant.token = Token::SingleQuotedString(interval_with_units(text));
    } else if let Some(digits) = text.strip_prefix("\\x").filter(|_| is_word(&to.token, "BYTEA")) {
        constant.token = Token::HexStringLiteral(digits.to_owned());
    }
}

/// The tokens of a statement with its parameters.
pub(super) fn bind(sql: &str, literals: &[String], dialect: &dyn Dialect) -> Result<Vec<TokenWithSpan>> {
    let mut bound: Vec<TokenWithSpan> = Vec::new();
    for token in tokens(sql, dialect)? {
        let Token::Placeholder(name) = &token.token else {
            bound.push(token);
            translate_constant(&mut bound);
            continue;
        };
        let index = name.strip_prefix('$').and_then(|it| it.parse::<usize>().ok()?.checked_sub(1));
        let mut own = tokens(
            index.and_then(|it| literals.get(it)).with_context(|| format!("there is no parameter {name}"))?,
            dialect,
        )?;
        // Drivers send a list of strings without a type.
        if let ([.., any, open], [TokenWithSpan { token: Token::SingleQuotedString(text), .. }]) =
            (&bound[..], &own[..])
            && is_word(&any.token, "ANY")
            && open.token == Token::LParen
            && let Some(items) = split_array(text)
        {
            let items = items.into_iter().map(|it| it.map_or(Value::Null, Value::Text));
            own = tokens(&literal(UNSPECIFIED, &Value::Array(items.collect()))?, dialect)?;
        }
        for it in own {
            bound.push(TokenWithSpan::new(it.token, token.span));
            translate_constant(&mut bound);
        }
    }
    Ok(bound)
}
