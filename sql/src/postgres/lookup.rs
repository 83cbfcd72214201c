//! A query that the listener can serve from a table in memory: `SELECT columns FROM table WHERE column = value AND ...`.
//!
//! Invariant: its result is the one that a backend would compute from the same records. In any doubt, a backend runs the query.
use super::lexer::{Cursor, Token};
use super::messages::{Column, RowWriter, cells, put_cell, put_completion};
use super::parameter::Parameter;
use super::tables::Slot;
use super::types::{self, *};
use super::value::Value;
use crate::query::SCHEMA;
use bytes::BytesMut;

/// The rows and the bytes of a result, which is not streamed.
const ROWS_MAX: usize = 1000;
const BYTES_MAX: usize = 1 << 20;
const CONDITIONS_MAX: usize = 8;
const COLUMNS_MAX: usize = 256;
/// Words that are not names unless they are quoted.
const KEYWORDS: [&str; 11] = [
    "ALL",
    "DISTINCT",
    "FROM",
    "WHERE",
    "NULL",
    "TRUE",
    "FALSE",
    "NOT",
    "CURRENT_DATE",
    "CURRENT_TIME",
    "CURRENT_TIMESTAMP",
];

enum Operand {
    Literal(Parameter),
    /// The index of a parameter.
    Parameter(usize),
}

pub(super) struct Lookup {
    pub(super) table: String,
    /// Each column with its name in the result; none for `*`.
    selected: Option<Vec<(String, String)>>,
    /// Each column with its value, and the type that this is cast to.
    conditions: Vec<(String, Operand, Option<u32>)>,
    limit: usize,
}

fn name<'a>(words: &mut Cursor<'a>) -> Option<&'a str> {
    let is_keyword =
        matches!(words.peek()?, Token::Word(word) if KEYWORDS.iter().any(|it| it.eq_ignore_ascii_case(word)));
    if is_keyword { None } else { words.name() }
}

/// A column. Its qualifier is added to `qualifiers`.
fn column<'a>(words: &mut Cursor<'a>, qualifiers: &mut Vec<&'a str>) -> Option<String> {
    let first = name(words)?;
    if !words.symbol('.') {
        return Some(first.to_owned());
    }
    qualifiers.push(first);
    name(words).map(str::to_owned)
}

fn operand(words: &mut Cursor<'_>) -> Option<(Operand, Option<u32>)> {
    let literal = |oid, value| Operand::Literal(Parameter { oid, value });
    let operand = match (words.symbol('-'), words.take()?) {
        (is_negative, Token::Number(digits)) => {
            literal(INT8, Value::Int(digits.parse::<i64>().ok()? * if is_negative { -1 } else { 1 }))
        }
        (false, Token::Text(text)) => literal(UNSPECIFIED, Value::Text(text.to_string())),
        (false, Token::Parameter(number)) => Operand::Parameter(number.checked_sub(1)?),
        _ => return None,
    };
    if !words.symbol(':') {
        return Some((operand, None));
    }
    let casts = [("TEXT", TEXT), ("VARCHAR", TEXT), ("BIGINT", INT8), ("INTEGER", INT8), ("INT8", INT8)];
    words.symbol(':').then_some(())?;
    casts.into_iter().find(|it| words.words(it.0)).map(|it| (operand, Some(it.1)))
}

/// A parameter as a value of a column's type, if comparing them needs no other conversion.
fn convert(parameter: &Parameter, oid: u32) -> Option<Value> {
    let is_time = |oid| oid == TIMESTAMP || oid == TIMESTAMPTZ;
    match (&parameter.value, oid) {
        (Value::Text(text), _)
            if types::is_text(parameter.oid) || (is_time(parameter.oid) && is_time(oid)) =>
        {
            match oid {
                TEXT => (!text.contains(['\0', '\u{fffd}'])).then(|| parameter.value.clone()),
                INT8 => text.parse().ok().map(Value::Int),
                _ => rows::parse_time(text).filter(|_| is_time(oid)).map(Value::Timestamp),
            }
        }
        (Value::Int(_), INT8)
        | (Value::Bool(_), BOOL)
        | (Value::Bytes(_), BYTEA)
        | (Value::Date(_), DATE)
        | (Value::Timestamp(_), TIMESTAMP | TIMESTAMPTZ) => Some(parameter.value.clone()),
        _ => None,
    }
}

impl Lookup {
    /// Parses what follows SELECT.
    pub(super) fn parse(mut words: Cursor<'_>) -> Option<Lookup> {
        let (mut selected, mut conditions, mut qualifiers) = (Vec::new(), Vec::new(), Vec::new());
        let is_star = words.symbol('*');
        while !is_star && (selected.is_empty() || words.symbol(',')) {
            let own = column(&mut words, &mut qualifiers).filter(|_| selected.len() < COLUMNS_MAX)?;
            let alias = if words.words("AS") { words.name()?.to_owned() } else { own.clone() };
            selected.push((own, alias));
        }
        words.words("FROM").then_some(())?;
        let mut table = name(&mut words)?;
        if table == SCHEMA && words.symbol('.') {
            table = name(&mut words)?;
        }
        let _optional = words.words("AS");
        let alias = name(&mut words).unwrap_or(table);
        while words.words(if conditions.is_empty() { "WHERE" } else { "AND" }) {
            let own = column(&mut words, &mut qualifiers)
                .filter(|_| conditions.len() < CONDITIONS_MAX && words.symbol('='))?;
            let (operand, cast) = operand(&mut words)?;
            conditions.push((own, operand, cast));
        }
        let limit = match words.words("LIMIT").then(|| words.take()) {
            Some(Some(Token::Number(digits))) => digits.parse().ok()?,
            Some(_) => return None,
            None => usize::MAX,
        };
        conditions.sort_by(|one, other| one.0.cmp(&other.0));
        let is_lookup =
            words.0.is_empty() && !conditions.is_empty() && qualifiers.iter().all(|it| *it == alias);
        let table = crate::tree::name(table).ok().filter(|_| is_lookup)?;
        Some(Lookup { table, selected: (!is_star).then_some(selected), conditions, limit })
    }

    /// The messages of the result.
    pub(super) fn execute(
        &self,
        table: &Slot,
        parameters: &[Parameter],
        formats: &[i16],
    ) -> Option<BytesMut> {
        let mut contents = table.contents.borrow_mut();
        let contents = contents.as_mut()?;
        let all = contents.columns.clone();
        let place = |name: &str| all.iter().position(|it| it.name == name);
        let (mut compared, mut key) = (Vec::new(), BytesMut::new());
        for (name, operand, cast) in &self.conditions {
            let parameter = match operand {
                Operand::Literal(literal) => literal,
                Operand::Parameter(index) => parameters.get(*index)?,
            };
            let at = place(name).filter(|at| cast.is_none_or(|it| it == all[*at].oid))?;
            put_cell(&convert(parameter, all[at].oid)?, all[at].oid, true, &mut key).ok()?;
            compared.push(at);
        }
        let (places, columns): (Vec<usize>, Vec<Column>) = match &self.selected {
            None => all.iter().cloned().enumerate().unzip(),
            Some(selected) => {
                let found = selected.iter().map(|(name, alias)| {
                    place(name).map(|at| {
                        (at, Column { name: alias.clone(), oid: all[at].oid, modifier: all[at].modifier })
                    })
                });
                found.collect::<Option<_>>()?
            }
        };
        let mut out = BytesMut::with_capacity(512);
        let mut writer = RowWriter::begin(&columns, formats, &mut out).ok()?;
        for row in contents.find(&compared, &key)?.take(self.limit) {
            let stored: Vec<_> = cells(row).collect();
            let values = places.iter().map(|at| {
                stored[*at].map_or(Some(Value::Null), |it| Value::from_binary(all[*at].oid, it).ok())
            });
            writer.row(values.collect::<Option<Vec<_>>>()?.iter(), &mut out).ok()?;
            (writer.count <= ROWS_MAX && out.len() <= BYTES_MAX).then_some(())?;
        }
        put_completion(&mut out, &format!("SELECT {}", writer.count));
        Some(out)
    }
}
