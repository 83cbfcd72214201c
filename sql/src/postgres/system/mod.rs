//! PostgreSQL's catalog, as far as clients use it to list tables and columns.
//!
//! Their queries use correlated subqueries, functions and casts that DataFusion would have to plan in full, although most apply to
//! catalog tables that are always empty here. So a small interpreter evaluates them row by row: [`select`] joins the [`tables`], and
//! [`expression`] and [`functions`] compute only what a row reaches.
//!
//! Invariant: the catalog shows only the topics and declarations that the user may see.
mod expression;
mod functions;
mod select;
mod tables;

use super::backend::{Request, put_end};
use super::lexer::{self, Token as Lexeme};
use super::messages::{Column, RowWriter};
use super::parameter::bind;
use super::types::{self, BOOL, INT8, TEXT};
use super::upstream::Upstream;
use super::value::Value;
use crate::execution::OutputOptions;
use anyhow::Result;
use bytes::BytesMut;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use tables::System;

const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";

/// Whether a query reads the catalog, or has no FROM clause and calls a function about the session.
pub(super) fn is_addressed(sql: &str) -> bool {
    let Some(statement) = lexer::split(sql).pop() else { return false };
    let words = statement.tokens.iter().map(|(_, it)| match it {
        Lexeme::Word(word) => word.to_lowercase(),
        Lexeme::Quoted(word) => word.to_string(),
        Lexeme::Symbol(symbol) => symbol.to_string(),
        _ => String::new(),
    });
    let words: Vec<String> = words.collect();
    let reads_catalog = words.array_windows().any(|[one, next]| match one.as_str() {
        PG_CATALOG | INFORMATION_SCHEMA => next == ".",
        "from" | "join" => tables::NAMES.split(' ').any(|it| it == next),
        _ => false,
    });
    let is_about_session = |word: &String| functions::OF_SESSION.split(' ').any(|it| it == word);
    reads_catalog
        || (words[0] == "select" && words.iter().all(|it| it != "from") && words.iter().any(is_about_session))
}

/// Folds identifiers to lower case, and removes the qualifier `pg_catalog`.
fn normalize(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut plain: Vec<TokenWithSpan> = Vec::new();
    for mut it in tokens {
        if let Token::Word(word) = &mut it.token
            && word.quote_style.is_none()
        {
            word.value.make_ascii_lowercase();
        }
        let is_qualifier =
            |last: &mut TokenWithSpan| matches!(&last.token, Token::Word(word) if word.value == PG_CATALOG);
        if it.token != Token::Period || plain.pop_if(is_qualifier).is_none() {
            plain.push(it);
        }
    }
    plain
}

/// The type of a column with these values. A column without values keeps the type that the client expects.
fn type_of<'a>(values: impl Iterator<Item = &'a Value>, expected: Option<u32>) -> u32 {
    let mut oids = values.filter(|it| **it != Value::Null).map(|value| match value {
        Value::Bool(_) => BOOL,
        Value::Int(_) => INT8,
        Value::Array(items) => types::find(type_of(items.iter(), None)).map_or(TEXT, |it| it.array),
        _ => TEXT,
    });
    match oids.next() {
        Some(first) if expected != Some(TEXT) && oids.all(|it| it == first) => first,
        Some(_) => TEXT,
        None => expected.unwrap_or(TEXT),
    }
}

/// The messages of the result. It blocks while it reads the cluster.
pub(super) fn execute(request: &Request, upstream: &Upstream, options: &OutputOptions) -> Result<BytesMut> {
    let tokens = normalize(bind(&request.sql, &request.literals, &PostgreSqlDialect {})?);
    let mut parser = Parser::new(&PostgreSqlDialect {}).with_tokens_with_locations(tokens);
    let query = parser.parse_query()?;
    parser.expect_token(&Token::EOF)?;
    let system = System::new(&request.client, upstream, options);
    let result = select::query(&query, &system, None);
    system.close();
    let (result, mut out) = (result?, BytesMut::new());
    let columns = result.columns.iter().flatten().enumerate().map(|(at, name)| {
        let expected = request.expected.as_ref().and_then(|it| it.get(at).copied());
        Column::new(name, type_of(result.rows.iter().map(|row| &row[at]), expected))
    });
    let mut writer = RowWriter::begin(&columns.collect::<Vec<_>>(), &request.formats, &mut out)?;
    for row in result.rows.iter().filter(|_| request.describes.is_none()) {
        writer.row(row.iter(), &mut out)?;
    }
    put_end(&mut out, &format!("SELECT {}", writer.count));
    Ok(out)
}
