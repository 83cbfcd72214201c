//! The process of one statement of a PostgreSQL client. It reads a [`Request`], and writes the messages of the result.
//!
//! Invariant: a result that a limit has cut short ends with an error, so no client takes it for complete.
use super::messages::{Failure, RowWriter, put, put_completion, put_warning};
use super::parameter::{bind, literal};
use super::session::Client;
use super::system;
use super::types::{self, TEXT, UNSPECIFIED};
use super::upstream::Upstream;
use super::value::Value;
use crate::catalog::Catalog;
use crate::execution::{self, OutputOptions};
use crate::meter::Limits;
use crate::output::{Encoder, Output, columns_of};
use crate::statement::{self, Statement};
use crate::{Cli, select, views};
use anyhow::{Result, ensure};
use base::properties::Properties;
use bytes::BytesMut;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::dialect::GenericDialect;
use pgwire::messages::data::ParameterDescription;
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::process::ExitCode;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    /// The properties of the [`Upstream`].
    pub(super) upstream: String,
    pub(super) client: Client,
    pub(super) sql: String,
    /// The parameters as SQL expressions.
    pub(super) literals: Vec<String>,
    /// If this is set, the statement is only described, with these types of parameters.
    pub(super) describes: Option<Vec<u32>>,
    pub(super) formats: Vec<i16>,
    /// The column types that the client was told earlier.
    pub(super) expected: Option<Vec<u32>>,
    /// The command tag of a statement without rows.
    pub(super) tag: Option<String>,
}

/// Encodes a result as protocol messages.
struct Protocol {
    formats: Vec<i16>,
    tag: Option<String>,
    skips_rows: bool,
    writer: Option<RowWriter>,
}

/// Ends a successful result.
pub(super) fn put_end(out: &mut BytesMut, tag: &str) {
    rows::warnings::all().iter().for_each(|it| put_warning(out, it));
    put_completion(out, tag);
}

impl Encoder for Protocol {
    fn begin(&mut self, columns: &[(String, DataType)], out: &mut Vec<u8>) -> Result<()> {
        let mut messages = BytesMut::new();
        self.writer = Some(RowWriter::begin(&types::columns(columns), &self.formats, &mut messages)?);
        *out = messages.into();
        Ok(())
    }

    fn rows(&mut self, rows: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        let Some(writer) = self.writer.as_mut().filter(|_| !self.skips_rows) else { return Ok(()) };
        let (columns, mut messages) =
            (rows.columns().iter().map(Value::all_of).collect::<Result<Vec<_>>>()?, BytesMut::new());
        for row in 0..rows.num_rows() {
            writer.row(columns.iter().map(|it| &it[row]), &mut messages)?;
        }
        *out = messages.into();
        Ok(())
    }

    fn end(&mut self, end: &serde_json::Value, out: &mut Vec<u8>) -> Result<()> {
        let (mut messages, text) = (BytesMut::new(), end["text"].as_str().unwrap_or_default());
        if end["incomplete"].is_string() {
            *out = Failure::new("54000", text).response.into();
            return Ok(());
        }
        if end["bad"].as_u64() > Some(0) || end["done"].as_str().is_some_and(|it| it.contains("; waiting")) {
            put_warning(&mut messages, text);
            rows::warnings::clear();
        }
        let tag = match self.tag.as_deref() {
            Some("INSERT") => format!("INSERT 0 {}", end["rows"]),
            Some(tag) => tag.to_owned(),
            None => format!("SELECT {}", self.writer.as_ref().map_or(0, |it| it.count)),
        };
        put_end(&mut messages, &tag);
        *out = messages.into();
        Ok(())
    }

    fn fail(&mut self, error: &anyhow::Error, out: &mut Vec<u8>) {
        *out = Failure::of(error).response.into();
    }
}

fn send(messages: &[u8]) -> Result<()> {
    io::stdout().write_all(messages)?;
    Ok(io::stdout().flush()?)
}

/// Executes the request on the standard input.
pub(crate) async fn run(cli: Cli) -> Result<ExitCode> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let request = serde_json::from_str(&line)?;
    tokio::spawn(async {
        crate::jobs::end_of_input().await;
        std::process::exit(1);
    });
    // The listener keeps the time.
    let mut limits = Limits { max_seconds: Some(0), ..cli.limits };
    limits.max_rows.get_or_insert(0);
    limits.max_read.get_or_insert(0);
    if let Err(error) = execute(request, &limits).await {
        send(&Failure::of(&error).response)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn parse(request: &Request) -> Result<Statement> {
    statement::parse_tokens(bind(&request.sql, &request.literals, &GenericDialect)?)
}

/// Replaces the unspecified types of parameters with those that their contexts imply.
async fn infer_types(
    request: &mut Request,
    oids: &mut [u32],
    catalog: &mut Catalog,
    options: &OutputOptions,
) -> Result<()> {
    for (at, _) in oids.iter().enumerate().filter(|it| *it.1 == UNSPECIFIED) {
        request.literals[at] = format!("${}", at + 1);
    }
    let Statement::Select(query) = parse(request)? else { return Ok(()) };
    let plan = select::plan(&views::expand_current(query, catalog).await?, catalog, options).await?;
    for (name, data_type) in plan.get_parameter_types()? {
        let oid = name[1..].parse::<usize>().ok().and_then(|number| oids.get_mut(number.checked_sub(1)?));
        // A comparison with JSON takes a value of any type.
        if let Some((oid, data_type)) = oid.zip(data_type.filter(|it| types::of(it) != types::JSON)) {
            *oid = types::of(&data_type);
        }
    }
    Ok(())
}

/// Sends the types of the parameters, and makes them all NULL.
async fn describe_parameters(
    request: &mut Request,
    mut oids: Vec<u32>,
    catalog: Option<&mut Catalog>,
    options: &OutputOptions,
) -> Result<()> {
    let nulls = |oids: &[u32]| oids.iter().map(|it| literal(*it, &Value::Null)).collect::<Result<Vec<_>>>();
    request.literals = nulls(&oids)?;
    if let Some(catalog) = catalog.filter(|_| oids.contains(&UNSPECIFIED)) {
        let _text_otherwise = infer_types(request, &mut oids, catalog, options).await;
    }
    oids.iter_mut().filter(|it| **it == UNSPECIFIED).for_each(|it| *it = TEXT);
    request.literals = nulls(&oids)?;
    let mut messages = BytesMut::new();
    put(&mut messages, &ParameterDescription::new(oids));
    send(&messages)
}

async fn execute(mut request: Request, limits: &Limits) -> Result<()> {
    statement::check_size(&request.sql)?;
    let upstream = Upstream::new(&Properties::parse(request.upstream.as_bytes())?)?;
    let (options, skips_rows) =
        (OutputOptions::new(Output::default(), limits, false), request.describes.is_some());
    if request.tag.is_none() && system::is_addressed(&request.sql) {
        if let Some(oids) = request.describes.clone() {
            describe_parameters(&mut request, oids, None, &options).await?;
        }
        return send(&tokio::task::block_in_place(|| system::execute(&request, &upstream, &options))?);
    }
    let mut catalog = upstream.catalog(request.client.login.as_ref()).await?;
    let protocol =
        Protocol { formats: request.formats.clone(), tag: request.tag.clone(), skips_rows, writer: None };
    let mut output = Output::of_protocol(Box::new(protocol));
    if let Some(oids) = request.describes.clone() {
        describe_parameters(&mut request, oids, Some(&mut catalog), &options).await?;
    }
    let parsed = parse(&request).and_then(|statement| {
        let is_stored = matches!(statement, Statement::Create(_) | Statement::CreateView { .. });
        ensure!(!is_stored || request.literals.is_empty(), "a CREATE statement cannot have parameters");
        // This keeps a change out of a cursor, a description and a read-only transaction.
        let has_rows = matches!(
            statement,
            Statement::Select(_) | Statement::Explain(_) | Statement::Show(_) | Statement::Describe(_)
        );
        ensure!(has_rows || request.tag.is_some(), "expected a query");
        Ok(statement)
    });
    match parsed {
        Ok(Statement::Select(query)) if skips_rows => {
            let schema = async {
                select::describe(&views::expand_current(query, &mut catalog).await?, &mut catalog, &options)
                    .await
            }
            .await;
            catalog.tree.close().await;
            output.begin(columns_of(&*schema?))?;
            output.end(&serde_json::Value::Null)
        }
        parsed => {
            let _sent_as_a_message =
                execution::execute_parsed(parsed, &request.sql, output, limits, catalog).await;
            Ok(())
        }
    }
}
