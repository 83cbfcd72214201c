//! Parses statements. The body of a SELECT is handled by `query`.
//!
//! Invariant: DataFusion only receives queries, so its statements that access files are unreachable.
use crate::jobs::job::Wanted;
use crate::query::{Emit, Query, SCHEMA};
use crate::table::{Keeps, Options};
use anyhow::{Result, anyhow, bail, ensure};
use datafusion::sql::sqlparser::ast::{DataType, ExactNumberInfo, TimezoneInfo, Value};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use rows::{Epoch, Field, Kind};

/// How long a statement may be.
pub(crate) const TEXT_BYTES_MAX: usize = 64 << 10;
/// The maximum nesting depth of declared types.
const DEPTH_MAX: usize = 16;

/// A parsed statement.
pub(crate) enum Statement {
    Select(Query),
    Explain(Query),
    Show(Listing),
    Describe(String),
    Create(Creation),
    CreateView { name: String, replaces: bool, query: Query },
    Insert { name: String, columns: Option<Vec<String>>, query: Query },
    Drop { name: String, may_be_missing: bool, deletes_topic: bool },
    Want(String, Wanted),
}

/// What SHOW lists.
#[derive(Clone, Copy)]
pub(crate) enum Listing {
    Topics,
    Declared(Keeps),
    Views,
    Jobs,
}

/// CREATE: a job if it has a query, otherwise a declaration.
pub(crate) struct Creation {
    pub(crate) name: String,
    pub(crate) keeps: Keeps,
    pub(crate) replaces: bool,
    pub(crate) fields: Option<Vec<Field>>,
    pub(crate) options: Options,
    pub(crate) query: Option<Query>,
}

/// The tokens of a text, without whitespace and comments.
pub(crate) fn tokens(text: &str) -> Result<Vec<TokenWithSpan>> {
    let mut tokens = Tokenizer::new(&GenericDialect, text).tokenize_with_location()?;
    tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
    Ok(tokens)
}

/// Whether a text ends with a semicolon token; `None` if it has no tokens.
pub(crate) fn is_whole(text: &str) -> Option<bool> {
    tokens(text).map_or(Some(false), |tokens| Some(tokens.last()?.token == Token::SemiColon))
}

/// Whether a token is this word, without quotes and in any case.
pub(crate) fn is_word(token: &Token, word: &str) -> bool {
    matches!(token, Token::Word(it) if it.quote_style.is_none() && it.value.eq_ignore_ascii_case(word))
}

/// Parses one statement.
pub(crate) fn parse(text: &str) -> Result<Statement> {
    check_size(text)?;
    parse_tokens(tokens(text)?)
}

pub(crate) fn check_size(text: &str) -> Result<()> {
    ensure!(text.len() <= TEXT_BYTES_MAX, "the statement exceeds {TEXT_BYTES_MAX} bytes");
    Ok(())
}

pub(crate) fn parse_tokens(mut tokens: Vec<TokenWithSpan>) -> Result<Statement> {
    tokens.pop_if(|last| last.token == Token::SemiColon);
    ensure!(
        tokens.iter().all(|it| it.token != Token::SemiColon),
        "give one statement at a time, or several on the standard input"
    );
    let mut words = Words(Parser::new(&GenericDialect).with_tokens_with_locations(tokens));
    let statement = words.statement()?;
    words.0.expect_token(&Token::EOF)?;
    Ok(statement)
}

struct Words(Parser<'static>);

impl Words {
    fn statement(&mut self) -> Result<Statement> {
        let first = self.0.peek_token().token;
        Ok(if self.takes("EXPLAIN") {
            Statement::Explain(self.query()?)
        } else if self.takes("SHOW") {
            Statement::Show(self.listing()?)
        } else if self.takes("DESCRIBE") {
            Statement::Describe(self.name()?)
        } else if self.takes("CREATE") {
            self.creation()?
        } else if self.takes("INSERT") {
            self.insertion()?
        } else if self.takes("DROP") {
            if !self.takes("VIEW") {
                self.keeps()?;
            }
            let may_be_missing = self.takes("IF") && self.expect("EXISTS")?;
            let name = self.name()?;
            Statement::Drop {
                may_be_missing,
                name,
                deletes_topic: self.takes("DELETE") && self.expect("TOPIC")?,
            }
        } else if self.takes("PAUSE") {
            Statement::Want(self.name()?, Wanted::Paused)
        } else if self.takes("RESUME") {
            Statement::Want(self.name()?, Wanted::Running)
        } else if first == Token::LParen
            || ["SELECT", "WITH", "VALUES"].iter().any(|word| is_word(&first, word))
        {
            Statement::Select(self.query()?)
        } else {
            return Err(
                self.expected("SELECT, EXPLAIN, SHOW, DESCRIBE, INSERT, CREATE, DROP, PAUSE or RESUME")
            );
        })
    }

    fn listing(&mut self) -> Result<Listing> {
        let all = [
            ("TOPICS", Listing::Topics),
            ("STREAMS", Listing::Declared(Keeps::Stream)),
            ("TABLES", Listing::Declared(Keeps::Table)),
            ("VIEWS", Listing::Views),
            ("JOBS", Listing::Jobs),
        ];
        let found = all.into_iter().find(|(word, _)| self.takes(word));
        found
            .map(|(_, listing)| listing)
            .ok_or_else(|| self.expected("TOPICS, STREAMS, TABLES, VIEWS or JOBS"))
    }

    fn insertion(&mut self) -> Result<Statement> {
        self.expect("INTO")?;
        let (name, mut columns) = (self.name()?, None);
        let starts_query =
            ["SELECT", "WITH", "VALUES"].iter().any(|it| is_word(&self.0.peek_nth_token(1).token, it));
        if !starts_query && self.0.consume_token(&Token::LParen) {
            columns = Some(self.0.parse_comma_separated(|parser| Ok(parser.parse_identifier()?.value))?);
            self.0.expect_token(&Token::RParen)?;
        }
        let query = self.query()?;
        ensure!(
            query.emit == Emit::Once,
            "INSERT runs once; use CREATE STREAM ... AS SELECT to write continuously"
        );
        Ok(Statement::Insert { name, columns, query })
    }

    fn creation(&mut self) -> Result<Statement> {
        let replaces = self.takes("OR") && self.expect("REPLACE")?;
        if self.takes("VIEW") {
            let name = self.name()?;
            let query = self.expect("AS").and_then(|_| self.query())?;
            ensure!(
                query.emit == Emit::Once,
                "a view has no EMIT clause; add it to the query that reads the view"
            );
            return Ok(Statement::CreateView { name, replaces, query });
        }
        let (keeps, name) = (self.keeps()?, self.name()?);
        let fields =
            self.0.consume_token(&Token::LParen).then(|| self.fields(&Token::RParen, 0)).transpose()?;
        let options = if self.takes("WITH") { self.options()? } else { Options::default() };
        let query = self.takes("AS").then(|| self.query()).transpose()?;
        ensure!(
            fields.is_none() || query.is_none(),
            "a job has the columns of its SELECT; omit the column list"
        );
        Ok(Statement::Create(Creation { name, keeps, replaces, fields, options, query }))
    }

    fn keeps(&mut self) -> Result<Keeps> {
        let found = [("STREAM", Keeps::Stream), ("TABLE", Keeps::Table)]
            .into_iter()
            .find(|(word, _)| self.takes(word));
        found.map(|(_, keeps)| keeps).ok_or_else(|| self.expected("STREAM, TABLE or VIEW"))
    }

    fn fields(&mut self, end: &Token, depth: usize) -> Result<Vec<Field>> {
        let mut fields: Vec<Field> = Vec::new();
        loop {
            let name = self.0.parse_identifier()?.value;
            ensure!(fields.iter().all(|it| it.name != name), "the column {name} is declared twice");
            ensure!(depth > 0 || !rows::OF_RECORD.contains(&&*name), "{name} is a built-in column; omit it");
            fields.push(Field::new(&name, self.kind(depth)?));
            if !self.0.consume_token(&Token::Comma) {
                return self.close(end).map(|()| fields);
            }
        }
    }

    fn kind(&mut self, depth: usize) -> Result<Kind> {
        ensure!(depth < DEPTH_MAX, "types can be nested at most {DEPTH_MAX} deep");
        if self.takes("STRUCT") {
            self.0.expect_token(&Token::Lt)?;
            return Ok(Kind::Struct(self.fields(&Token::Gt, depth + 1)?));
        }
        if self.takes("ARRAY") {
            self.0.expect_token(&Token::Lt)?;
            let item = self.kind(depth + 1)?;
            return self.close(&Token::Gt).map(|()| Kind::Array(item.into()));
        }
        if self.takes("MAP") {
            self.0.expect_token(&Token::Lt)?;
            ensure!(self.kind(depth + 1)? == Kind::Text, "the keys of a MAP must be TEXT");
            self.0.expect_token(&Token::Comma)?;
            let value = self.kind(depth + 1)?;
            return self.close(&Token::Gt).map(|()| Kind::Map(value.into()));
        }
        Ok(match self.0.parse_data_type()? {
            DataType::Boolean | DataType::Bool => Kind::Boolean,
            DataType::BigInt(_) | DataType::Int(_) | DataType::Integer(_) | DataType::SmallInt(_) => {
                Kind::Bigint
            }
            DataType::Double(_) | DataType::DoublePrecision | DataType::Float(_) | DataType::Real => {
                Kind::Double
            }
            DataType::Text | DataType::Varchar(_) | DataType::String(_) => Kind::Text,
            DataType::Timestamp(_, zone) => Kind::Instant {
                epoch: self.epoch()?,
                zoned: matches!(zone, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone),
            },
            DataType::Date => Kind::Date,
            DataType::JSON | DataType::JSONB => Kind::Json,
            DataType::Decimal(size) | DataType::Numeric(size) => match size {
                ExactNumberInfo::None => Kind::Decimal(38, 10),
                ExactNumberInfo::Precision(precision @ 1..=38) => Kind::Decimal(precision as u8, 0),
                ExactNumberInfo::PrecisionAndScale(precision @ 1..=38, scale @ 0..)
                    if scale as u64 <= precision =>
                {
                    Kind::Decimal(precision as u8, scale as i8)
                }
                _ => bail!("DECIMAL needs a precision from 1 to 38, and a scale from 0 to the precision"),
            },
            other => bail!(
                "unknown type {other}; choose BOOLEAN, BIGINT, DOUBLE, DECIMAL, TEXT, DATE, TIMESTAMP, TIMESTAMPTZ, JSON, ARRAY<...>, MAP<...> or STRUCT<...>"
            ),
        })
    }

    fn epoch(&mut self) -> Result<Epoch> {
        if !self.takes("EPOCH") {
            return Ok(Epoch::Milliseconds);
        }
        let units = [
            ("SECONDS", Epoch::Seconds),
            ("MILLISECONDS", Epoch::Milliseconds),
            ("MICROSECONDS", Epoch::Microseconds),
            ("NANOSECONDS", Epoch::Nanoseconds),
        ];
        let found = units.into_iter().find(|(word, _)| self.takes(word));
        found
            .map(|(_, unit)| unit)
            .ok_or_else(|| self.expected("SECONDS, MILLISECONDS, MICROSECONDS or NANOSECONDS"))
    }

    /// Consumes a closing bracket. Two angle brackets are one token, of which only the first half is consumed.
    fn close(&mut self, end: &Token) -> Result<()> {
        if *end == Token::Gt && self.0.peek_token().token == Token::ShiftRight {
            let mut rest = self.rest();
            rest[0].token = Token::Gt;
            self.0 = Parser::new(&GenericDialect).with_tokens_with_locations(rest);
            return Ok(());
        }
        Ok(self.0.expect_token(end).map(drop)?)
    }

    fn options(&mut self) -> Result<Options> {
        self.0.expect_token(&Token::LParen)?;
        let pairs = self.0.parse_comma_separated(|parser| {
            let key = parser.parse_identifier()?.value.to_lowercase();
            parser.expect_token(&Token::Eq)?;
            Ok(match parser.parse_value()?.value {
                Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => (key, text),
                other => (key, other.to_string()),
            })
        })?;
        self.0.expect_token(&Token::RParen)?;
        Ok(Options::new(pairs))
    }

    fn query(&mut self) -> Result<Query> {
        Query::parse(self.rest())
    }

    fn rest(&mut self) -> Vec<TokenWithSpan> {
        std::iter::repeat_with(|| self.0.next_token()).take_while(|it| it.token != Token::EOF).collect()
    }

    fn name(&mut self) -> Result<String> {
        let mut name = crate::tree::name(&self.0.parse_identifier()?.value)?;
        if name == SCHEMA && self.0.consume_token(&Token::Period) {
            name = crate::tree::name(&self.0.parse_identifier()?.value)?;
        }
        let is_cut = matches!(self.0.peek_token().token, Token::Minus | Token::Period);
        ensure!(!is_cut, "put a name with - or . into double quotes");
        Ok(name)
    }

    fn takes(&mut self, word: &str) -> bool {
        is_word(&self.0.peek_token().token, word) && self.0.next_token().token != Token::EOF
    }

    fn expect(&mut self, word: &str) -> Result<bool> {
        if self.takes(word) { Ok(true) } else { Err(self.expected(word)) }
    }

    fn expected(&self, what: &str) -> anyhow::Error {
        match self.0.peek_token() {
            found if found.token == Token::EOF => anyhow!("expected {what}, but the statement ends"),
            found => anyhow!("expected {what}, found {}{}", found.token, found.span.start),
        }
    }
}
