//! A SELECT, with the words that DataFusion doesn't know taken out of it: EMIT, TUMBLE and `header`.
//!
//! Invariant: what users wrote is moved as tokens and never pasted into text, so a name or a string stays one.
use crate::statement::{is_word, tokens};
use anyhow::{Context as _, Result, bail, ensure};
use datafusion::sql::sqlparser::ast::{self, SelectItem, SetExpr, TableFactor, Visit as _, Visitor};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::ControlFlow;

/// The columns that TUMBLE adds.
pub(crate) const WINDOW_START: &str = "window_start";
pub(crate) const WINDOW_END: &str = "window_end";
/// How deep expressions may lie in each other. DataFusion walks them by recursion.
const DEPTH_MAX: usize = 256;
/// The longest span of time: ten years.
const SPAN_MS_MAX: i64 = 3653 * 86_400_000;

/// When rows are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Emit {
    /// Nothing is said.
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
    /// All that is selected, from one topic.
    Alone,
    Among,
}

/// Windows of one length that follow each other.
#[derive(Clone, Debug)]
pub(crate) struct Tumble {
    pub(crate) table: String,
    pub(crate) column: String,
    pub(crate) size_ms: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) tree: Box<ast::Query>,
    pub(crate) emit: Emit,
    pub(crate) tumbles: Vec<Tumble>,
    /// What was written, whatever the spaces and comments were.
    pub(crate) wording: String,
}

impl Query {
    pub(crate) fn parse(mut written: Vec<TokenWithSpan>) -> Result<Query> {
        let emit = take_emit(&mut written);
        let wording = written.iter().map(|it| it.token.to_string()).collect::<Vec<_>>().join(" ");
        let (plain, tumbles) = rewritten(&written)?;
        let mut parser = Parser::new(&GenericDialect).with_tokens_with_locations(plain);
        let tree = parser.parse_query()?;
        if matches!(parser.peek_token().token, Token::Minus) {
            bail!("put a name with - into double quotes");
        }
        parser.expect_token(&Token::EOF)?;
        ensure!(
            tree.visit(&mut Depth(0)).is_continue(),
            "expressions can be nested at most {DEPTH_MAX} deep; use IN for many ORs"
        );
        Ok(Query { tree, emit, tumbles, wording })
    }

    pub(crate) fn star(&self) -> Star {
        let SetExpr::Select(select) = &*self.tree.body else { return Star::Absent };
        let is_star =
            |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
        let is_one_topic = self.tree.with.is_none()
            && matches!(&select.from[..], [from] if from.joins.is_empty() && matches!(from.relation, TableFactor::Table { .. }));
        match &select.projection[..] {
            [only] if is_one_topic && only.to_string() == "*" => Star::Alone,
            items if items.iter().any(is_star) => Star::Among,
            _ => Star::Absent,
        }
    }
}

/// Milliseconds of such as `5 minutes`.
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

fn rewritten(mut rest: &[TokenWithSpan]) -> Result<(Vec<TokenWithSpan>, Vec<Tumble>)> {
    let (mut plain, mut tumbles) = (Vec::new(), Vec::new());
    while let [first, behind @ ..] = rest {
        let opens = behind.first().is_some_and(|it| it.token == Token::LParen);
        rest = behind;
        if opens && is_word(&first.token, "header") {
            plain.push(first.clone());
            plain.extend(tokens("(_headers,")?);
            rest = &behind[1..];
        } else if opens && is_word(&first.token, "TUMBLE") {
            let end = behind.iter().position(|it| it.token == Token::RParen).unwrap_or(0);
            let tumble = tumble(behind.get(1..end).unwrap_or_default())?;
            rest = &behind[end + 1..];
            plain.extend(subquery(&tumble, has_alias(rest))?);
            tumbles.push(tumble);
        } else {
            plain.push(first.clone());
        }
    }
    Ok((plain, tumbles))
}

fn tumble(arguments: &[TokenWithSpan]) -> Result<Tumble> {
    use Token::{Comma, SingleQuotedString, Word};
    let arguments: Vec<&Token> = arguments.iter().map(|it| &it.token).collect();
    let (table, column, size) = match arguments[..] {
        [Word(table), Comma, Word(column), Comma, interval, SingleQuotedString(size), ref unit @ ..]
            if is_word(interval, "INTERVAL") =>
        {
            (table, column, unit.iter().fold(size.clone(), |size, unit| format!("{size} {unit}")))
        }
        _ => bail!(
            "write windows as TUMBLE(orders, _timestamp, INTERVAL '1 minute'): a topic, one of its columns, and a length"
        ),
    };
    let size_ms = span_ms(&size)?;
    ensure!(size_ms > 0, "the window size must be positive");
    Ok(Tumble { table: table.value.clone(), column: column.value.clone(), size_ms })
}

fn has_alias(rest: &[TokenWithSpan]) -> bool {
    let mut parser =
        Parser::new(&GenericDialect).with_tokens_with_locations(rest.iter().take(2).cloned().collect());
    !matches!(parser.maybe_parse_table_alias(), Ok(None))
}

/// The topic with the bounds of each record's window.
fn subquery(tumble: &Tumble, has_alias: bool) -> Result<Vec<TokenWithSpan>> {
    let size = format!("INTERVAL '{} milliseconds'", tumble.size_ms);
    let start = format!("date_bin({size}, to_timestamp_millis(the_column))");
    let time = |of: &str| format!("arrow_cast({of}, 'Timestamp(Millisecond, None)')");
    let (start, end, alias) =
        (time(&start), time(&format!("{start} + {size}")), if has_alias { "" } else { "AS the_table" });
    let mut all = tokens(&format!(
        "(SELECT *, {start} AS {WINDOW_START}, {end} AS {WINDOW_END} FROM the_table) {alias}"
    ))?;
    for it in &mut all {
        let names = [("the_table", &tumble.table), ("the_column", &tumble.column)];
        if let Some((_, name)) = names.iter().find(|(stand_in, _)| is_word(&it.token, stand_in)) {
            it.token = Token::make_word(name, Some('"'));
        }
    }
    Ok(all)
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
