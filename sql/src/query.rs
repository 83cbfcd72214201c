//! A SELECT, with the syntax that DataFusion doesn't support extracted from it: EMIT, `header` and the arguments of windows.
//!
//! Invariant: user input is rewritten as tokens and never concatenated as text, so an identifier or a string remains one token.
use crate::dialect::relations::WINDOWS;
use crate::statement::{is_word, tokens};
use anyhow::{Context as _, Result, bail, ensure};
use datafusion::sql::sqlparser::ast::{self, SelectItem, SetExpr, TableFactor, Visit as _, Visitor};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// The maximum nesting depth of expressions, which DataFusion traverses recursively.
const DEPTH_MAX: usize = 256;
/// The name of the only schema.
pub(crate) const SCHEMA: &str = "public";
/// The longest span of time: ten years.
const SPAN_MS_MAX: i64 = 3653 * 86_400_000;

/// When rows are emitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Emit {
    /// There is no EMIT clause.
    Once,
    /// Whenever they change.
    Changes,
    /// When their windows close.
    Final,
}

/// What `*` is in the outermost list of columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Star {
    Absent,
    /// It is the whole select list, and there is one topic.
    Alone,
    Among,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) tree: Box<ast::Query>,
    pub(crate) emit: Emit,
    /// The PARTITION BY columns of each SESSION that has them.
    pub(crate) session_keys: Vec<BTreeSet<String>>,
    written: Vec<TokenWithSpan>,
    /// The query text, normalized for whitespace and comments.
    pub(crate) wording: String,
}

impl Query {
    pub(crate) fn parse(mut written: Vec<TokenWithSpan>) -> Result<Query> {
        let emit = take_emit(&mut written);
        let wording = written.iter().map(|it| it.token.to_string()).collect::<Vec<_>>().join(" ");
        let mut session_keys = Vec::new();
        let plain = rewritten(&written, &mut session_keys, 0)?;
        let mut parser = Parser::new(&GenericDialect).with_tokens_with_locations(plain);
        let mut tree = parser.parse_query()?;
        if matches!(parser.peek_token().token, Token::Minus) {
            bail!("put a name with - into double quotes");
        }
        parser.expect_token(&Token::EOF)?;
        ensure!(
            tree.visit(&mut Depth(0)).is_continue(),
            "expressions can be nested at most {DEPTH_MAX} deep; use IN for many ORs"
        );
        remove_schema(&mut tree);
        Ok(Query { tree, emit, session_keys, written, wording })
    }

    /// `SELECT * FROM name`.
    pub(crate) fn all_of(name: &str) -> Result<Query> {
        Query::parse([tokens("SELECT * FROM")?, vec![identifier(name)]].concat())
    }

    /// The query with these named subqueries at the start of its WITH clause.
    pub(crate) fn with(&self, subqueries: &[(String, Query)]) -> Result<Query> {
        let is_keyword =
            |index: usize, word| self.written.get(index).is_some_and(|it| is_word(&it.token, word));
        let start = if is_keyword(0, "WITH") { 1 + usize::from(is_keyword(1, "RECURSIVE")) } else { 0 };
        let mut written = if start == 0 { tokens("WITH")? } else { self.written[..start].to_vec() };
        for (name, query) in subqueries {
            written.extend(
                [vec![identifier(name)], tokens("AS (")?, query.written.clone(), tokens("),")?].concat(),
            );
        }
        written.truncate(written.len() - usize::from(start == 0));
        written.extend_from_slice(&self.written[start..]);
        Ok(Query { emit: self.emit, ..Query::parse(written)? })
    }

    /// The names in its FROM clauses, except those that it defines itself.
    pub(crate) fn relations(&self) -> BTreeSet<String> {
        let mut found = Relations::default();
        let _complete = self.tree.visit(&mut found);
        &found.used - &found.defined
    }

    /// Whether it is a UNION whose columns come from `*`.
    pub(crate) fn has_star_in_union(&self) -> bool {
        let mut first = &*self.tree.body;
        loop {
            first = match first {
                SetExpr::SetOperation { left, .. } => left,
                SetExpr::Query(inner) if matches!(*self.tree.body, SetExpr::SetOperation { .. }) => {
                    &inner.body
                }
                SetExpr::Select(select) => return select.projection.iter().any(is_star),
                _ => return false,
            };
        }
    }

    /// How often a name occurs as an identifier or a string.
    pub(crate) fn mentions(&self, name: &str) -> usize {
        let is_name = |it: &&TokenWithSpan| match &it.token {
            Token::Word(word) => word.value == name,
            Token::SingleQuotedString(text) => text == name,
            _ => false,
        };
        self.written.iter().filter(is_name).count()
    }

    pub(crate) fn has_keyword(&self, keywords: &[&str]) -> bool {
        self.written.iter().any(|it| keywords.iter().any(|word| is_word(&it.token, word)))
    }

    /// The names that a qualifier refers to, directly or through aliases, subqueries and WITH.
    pub(crate) fn tables_behind(&self, qualifier: &str) -> Vec<String> {
        let mut found = Aliased(BTreeSet::from([qualifier.to_owned()]));
        loop {
            let count = found.0.len();
            let _complete = self.tree.visit(&mut found);
            if found.0.len() == count {
                return found.0.into_iter().collect();
            }
        }
    }

    pub(crate) fn star(&self) -> Star {
        let SetExpr::Select(select) = &*self.tree.body else { return Star::Absent };
        let is_one_topic = self.tree.with.is_none()
            && !self.has_keyword(&["EXISTS"])
            && matches!(&select.from[..], [from] if from.joins.is_empty() && matches!(from.relation, TableFactor::Table { args: None, .. }));
        match &select.projection[..] {
            [only] if is_one_topic && only.to_string() == "*" => Star::Alone,
            items if items.iter().any(is_star) => Star::Among,
            _ => Star::Absent,
        }
    }
}

fn is_star(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
}

fn identifier(name: &str) -> TokenWithSpan {
    TokenWithSpan::wrap(Token::make_word(name, Some('"')))
}

/// Removes the qualifier `public`, the schema in which PostgreSQL's clients see all topics.
fn remove_schema(tree: &mut Box<ast::Query>) {
    let mut qualified = BTreeSet::new();
    let _complete = ast::visit_relations_mut(tree, |name| {
        if let [schema, table] = &name.0[..]
            && schema.as_ident().is_some_and(|it| it.value == SCHEMA)
        {
            qualified.extend(table.as_ident().map(|it| it.value.clone()));
            name.0.remove(0);
        }
        ControlFlow::<()>::Continue(())
    });
    let _complete = ast::visit_expressions_mut(tree, |expr| {
        if let ast::Expr::CompoundIdentifier(path) = expr
            && matches!(&path[..], [schema, table, _, ..] if schema.value == SCHEMA && qualified.contains(&table.value))
        {
            path.remove(0);
        }
        ControlFlow::<()>::Continue(())
    });
}

/// Parses a duration such as `5 minutes` into milliseconds.
pub(crate) fn span_ms(text: &str) -> Result<i64> {
    let units =
        [("millisecond", 1), ("second", 1000), ("minute", 60_000), ("hour", 3_600_000), ("day", 86_400_000)];
    let span = text.trim().split_once(' ').and_then(|(count, unit)| {
        let (_, ms) =
            units.iter().find(|(name, _)| unit.trim().to_lowercase().trim_end_matches('s') == *name)?;
        count.parse::<i64>().ok()?.checked_mul(*ms).filter(|span| (0..=SPAN_MS_MAX).contains(span))
    });
    span.with_context(|| format!("invalid interval '{text}'; expected an integer followed by milliseconds, seconds, minutes, hours or days"))
}

/// Takes `EMIT CHANGES` or `EMIT FINAL` from the end, or from before a last LIMIT.
fn take_emit(written: &mut Vec<TokenWithSpan>) -> Emit {
    for at in [2, 4].into_iter().filter_map(|back| written.len().checked_sub(back)) {
        let is = |ahead: usize, word| written.get(at + ahead).is_some_and(|it| is_word(&it.token, word));
        let emit =
            [("CHANGES", Emit::Changes), ("FINAL", Emit::Final)].into_iter().find(|(word, _)| is(1, word));
        if let Some((_, emit)) = emit.filter(|_| is(0, "EMIT") && (at + 2 == written.len() || is(2, "LIMIT")))
        {
            written.drain(at..at + 2);
            return emit;
        }
    }
    Emit::Once
}

fn rewritten(
    mut rest: &[TokenWithSpan],
    session_keys: &mut Vec<BTreeSet<String>>,
    depth: usize,
) -> Result<Vec<TokenWithSpan>> {
    ensure!(depth < 16, "windows are nested too deeply");
    let window = |tokens: &[TokenWithSpan]| WINDOWS.into_iter().find(|name| call(tokens, name).is_some());
    let mut plain = Vec::new();
    while let [first, behind @ ..] = rest {
        // Flink writes TABLE(TUMBLE(...)).
        let wrapped = call(rest, "TABLE").filter(|(inner, _)| window(inner).is_some());
        let item = wrapped.map_or(rest, |(inner, _)| inner);
        if let Some(name) = window(item)
            && let Some((arguments, after)) = call(item, name)
        {
            rest = wrapped.map_or(after, |(_, after)| after);
            let arguments = rewritten(arguments, session_keys, depth + 1)?;
            plain.extend(window_call(name, &arguments, has_alias(rest), session_keys)?);
        } else if let (Token::Word(word), [arrow, after @ ..]) = (&first.token, behind)
            && let (Some(name), None, Token::Gt | Token::ShiftRight) =
                (word.value.strip_suffix('#'), word.quote_style, &arrow.token)
        {
            // The tokenizer takes the # of `x#>path` for a part of the name.
            let operator = if arrow.token == Token::Gt { Token::HashArrow } else { Token::HashLongArrow };
            plain.extend(
                [Token::make_word(name, Some('"')), operator].map(|it| TokenWithSpan::new(it, first.span)),
            );
            rest = after;
        } else if call(rest, "header").is_some() {
            plain.push(first.clone());
            plain.extend(tokens("(_headers,")?);
            rest = &behind[1..];
        } else {
            // `user` is a common field name, which the parser takes for a function.
            plain.push(if is_word(&first.token, "user") { quoted(first) } else { first.clone() });
            rest = behind;
        }
    }
    Ok(plain)
}

fn quoted(name: &TokenWithSpan) -> TokenWithSpan {
    let Token::Word(word) = &name.token else { return name.clone() };
    TokenWithSpan::new(Token::make_word(&word.value, Some('"')), name.span)
}

/// The nesting depth after each token.
fn depths(tokens: &[TokenWithSpan]) -> impl Iterator<Item = i32> {
    tokens.iter().scan(0, |depth, it| {
        *depth += i32::from(it.token == Token::LParen) - i32::from(it.token == Token::RParen);
        Some(*depth)
    })
}

/// If the tokens start with `name(`, those inside the parentheses and those after them.
fn call<'a>(tokens: &'a [TokenWithSpan], name: &str) -> Option<(&'a [TokenWithSpan], &'a [TokenWithSpan])> {
    let (_, rest) = tokens.split_first().filter(|(first, _)| is_word(&first.token, name))?;
    let end = depths(rest).position(|depth| depth <= 0).filter(|end| *end > 0)?;
    Some((&rest[1..end], &rest[end + 1..]))
}

/// Normalizes a window function to `NAME((subquery), time, lengths) AS table`.
fn window_call(
    name: &str,
    arguments: &[TokenWithSpan],
    has_alias: bool,
    session_keys: &mut Vec<BTreeSet<String>>,
) -> Result<Vec<TokenWithSpan>> {
    let comma =
        depths(arguments).zip(arguments).position(|(depth, it)| depth == 0 && it.token == Token::Comma);
    let comma = comma.with_context(|| {
        format!("{name} takes a stream, a time and a length, such as INTERVAL '1 minute'")
    })?;
    let (mut source, rest) = (&arguments[..comma], &arguments[comma + 1..]);
    if source.len() > 1 && is_word(&source[0].token, "TABLE") {
        source = &source[1..];
    }
    let (source, clause) =
        source.split_at(depths(source).position(|depth| depth == 0).map_or(0, |end| end + 1));
    match clause {
        [] => {}
        [partition, _by, keys @ ..] if name == "SESSION" && is_word(&partition.token, "PARTITION") => {
            let names = keys
                .iter()
                .filter_map(|it| if let Token::Word(it) = &it.token { Some(it.value.clone()) } else { None });
            session_keys.push(names.collect());
        }
        _ => bail!(
            "the first argument of {name} is a name or a subquery; put a name with - or . into double quotes"
        ),
    }
    let (subquery, alias) = match source {
        [table] => {
            ([tokens("(SELECT * FROM")?, vec![quoted(table)], tokens(")")?].concat(), Some(quoted(table)))
        }
        subquery => (subquery.to_vec(), None),
    };
    let rest = call(rest, "DESCRIPTOR").map_or(rest.to_vec(), |(time, lengths)| [time, lengths].concat());
    let alias = Vec::from_iter(alias.filter(|_| !has_alias));
    Ok([tokens(&format!("{name}("))?, subquery, tokens(",")?, rest, tokens(")")?, alias].concat())
}

fn has_alias(rest: &[TokenWithSpan]) -> bool {
    let mut parser =
        Parser::new(&GenericDialect).with_tokens_with_locations(rest.iter().take(2).cloned().collect());
    !matches!(parser.maybe_parse_table_alias(), Ok(None))
}

/// Extends a set of names with the names that they are aliases of.
struct Aliased(BTreeSet<String>);

impl Aliased {
    fn expand(&mut self, alias: &ast::TableAlias, definition: &impl ast::Visit) {
        if self.0.contains(&alias.name.value) {
            let _complete = ast::visit_relations(definition, |name| {
                self.0.extend(name.0.iter().filter_map(|it| Some(it.as_ident()?.value.clone())));
                ControlFlow::<()>::Continue(())
            });
        }
    }
}

impl Visitor for Aliased {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        query.with.iter().flat_map(|it| &it.cte_tables).for_each(|it| self.expand(&it.alias, &it.query));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } = factor
        {
            self.expand(alias, factor);
        }
        ControlFlow::Continue(())
    }
}

#[derive(Default)]
struct Relations {
    used: BTreeSet<String>,
    defined: BTreeSet<String>,
}

impl Visitor for Relations {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.defined
            .extend(query.with.iter().flat_map(|it| &it.cte_tables).map(|it| it.alias.name.value.clone()));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: None, .. } = factor
            && let [name] = &name.0[..]
        {
            self.used.extend(name.as_ident().map(|it| it.value.clone()));
        }
        ControlFlow::Continue(())
    }
}

struct Depth(usize);

impl Visitor for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &ast::Expr) -> ControlFlow<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, _: &ast::Expr) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }
}
