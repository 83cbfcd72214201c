//! The simple and the extended query protocol of one client.
//!
//! Invariants: every statement takes effect by itself; a transaction only limits the lifetime of portals and local settings, and a
//! rollback that cannot undo a change says so. Rows are never sent with other types than the client was told.
use super::backend::Request;
use super::command::Command;
use super::connection::Connection;
use super::lexer::{self, Token};
use super::messages::{Column, Failure, RowWriter, is_binary, put, put_completion, put_warning};
use super::parameter::{Parameter, literal};
use super::process::Messages;
use super::settings::{self, READ_ONLY, Settings};
use super::startup::Registration;
use super::types::{self, TEXT, UNKNOWN, UNSPECIFIED};
use super::upstream::Login;
use super::value::Value;
use bytes::{Bytes, BytesMut};
use pgwire::messages::data::{
    MESSAGE_TYPE_BYTE_DATA_ROW as ROW, MESSAGE_TYPE_BYTE_PARAMETER_DESCRITION as PARAMETERS,
    MESSAGE_TYPE_BYTE_ROW_DESCRITION as COLUMNS, NoData, ParameterDescription, RowDescription,
};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, CloseComplete, Parse, ParseComplete, PortalSuspended,
    TARGET_TYPE_BYTE_STATEMENT as STATEMENT,
};
use pgwire::messages::response::{
    EmptyQueryResponse, MESSAGE_TYPE_BYTE_ERROR_RESPONSE as ERROR,
    MESSAGE_TYPE_BYTE_NOTICE_RESPONSE as NOTICE, ReadyForQuery, TransactionStatus,
};
use pgwire::messages::{Message, PgWireFrontendMessage as Frontend};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a client may send nothing. This also ends the connections of hosts that have vanished.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// The number and the total size of the prepared statements of a session.
const STATEMENTS_MAX: usize = 2000;
const STATEMENT_BYTES_MAX: usize = 2 << 20;
const PORTALS_MAX: usize = 16;

/// What a backend needs to know about a session.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Client {
    pub(super) user: String,
    pub(super) database: String,
    pub(super) login: Option<Login>,
    pub(super) settings: Settings,
}

struct Prepared {
    command: Command,
    sql: String,
    parameter_types: RefCell<Vec<u32>>,
    /// The types in the last description that the client has received.
    column_types: RefCell<Option<Vec<u32>>>,
}

impl Prepared {
    fn new(command: Command, sql: &str, parameter_types: Vec<u32>) -> Rc<Prepared> {
        Rc::new(Prepared {
            command,
            sql: sql.to_owned(),
            parameter_types: parameter_types.into(),
            column_types: None.into(),
        })
    }
}

/// A statement with its parameters, and its result once it has started.
struct Portal {
    statement: Rc<Prepared>,
    parameters: Vec<Parameter>,
    formats: Vec<i16>,
    messages: Option<Messages>,
    description: Option<Bytes>,
    completion: Option<Bytes>,
}

impl Portal {
    fn new(statement: Rc<Prepared>, parameters: Vec<Parameter>, formats: Vec<i16>) -> Portal {
        Portal { statement, parameters, formats, messages: None, description: None, completion: None }
    }
}

#[derive(Default)]
struct Transaction {
    has_changes: bool,
    /// The settings from before its first `SET LOCAL`.
    settings: Option<Settings>,
}

pub(super) struct Session {
    connection: Connection,
    registration: Registration,
    client: Client,
    statements: HashMap<String, Rc<Prepared>>,
    portals: HashMap<String, Portal>,
    transaction: Option<Transaction>,
    /// When its last change ended. A lookup must reflect it.
    changed_at: Option<Instant>,
}

fn invalid_parameter(index: usize, error: &anyhow::Error) -> Failure {
    Failure::new("22P02", &format!("the parameter ${} is invalid: {error}", index + 1))
}

fn unexpected() -> Failure {
    Failure::new("XX000", "the query process has sent an unexpected message")
}

/// A result of one value.
fn single(column: Column, value: &Value, formats: &[i16], out: &mut BytesMut) -> Result<(), Failure> {
    let written =
        RowWriter::begin(&[column], formats, out).and_then(|mut it| it.row([value].into_iter(), out));
    written.map_err(|error| Failure::of(&error))
}

impl Session {
    pub(super) fn new(connection: Connection, registration: Registration, client: Client) -> Session {
        let (statements, portals) = Default::default();
        Session { connection, registration, client, statements, portals, transaction: None, changed_at: None }
    }

    /// Serves the client until either side ends the connection.
    pub(super) async fn run(mut self) {
        let (cancellation, mut skips_until_sync) = (self.registration.cancellation.clone(), false);
        self.ready();
        let failure = loop {
            let message = match timeout(IDLE_TIMEOUT, self.connection.receive()).await {
                Ok(Ok(Frontend::Terminate(_))) => return,
                Ok(Ok(Frontend::Sync(_))) => {
                    skips_until_sync = false;
                    self.ready();
                    continue;
                }
                Ok(Ok(_)) if skips_until_sync => continue,
                Ok(Ok(message)) => message,
                Ok(Err(failure)) => break failure,
                Err(_) => {
                    break Failure::fatal("57P05", "terminating connection due to idle-session timeout");
                }
            };
            let is_simple = matches!(message, Frontend::Query(_));
            let cancelled = cancellation.notified();
            let handled = tokio::select! {
                biased;
                () = cancelled => Err(Failure::new("57014", "canceling statement due to user request")),
                handled = self.handle(message) => handled,
            };
            match handled {
                Ok(()) => {}
                Err(failure) if failure.is_fatal => break failure,
                Err(failure) => {
                    self.connection.outbox.extend_from_slice(&failure.response);
                    skips_until_sync = !is_simple;
                }
            }
            if is_simple {
                self.ready();
            }
        };
        self.portals.clear();
        self.connection.close(failure).await;
    }

    fn send(&mut self, message: &impl Message) {
        put(&mut self.connection.outbox, message);
    }

    fn ready(&mut self) {
        if self.transaction.is_none() {
            self.portals.clear();
        }
        let status =
            if self.transaction.is_some() { TransactionStatus::Transaction } else { TransactionStatus::Idle };
        self.send(&ReadyForQuery::new(status));
    }

    async fn handle(&mut self, message: Frontend) -> Result<(), Failure> {
        match message {
            Frontend::Query(query) => self.query(&query.query).await?,
            Frontend::Parse(parse) => self.parse(parse)?,
            Frontend::Bind(bind) => self.bind(bind)?,
            Frontend::Describe(it) if it.target_type == STATEMENT => {
                self.describe_statement(self.statement(it.name.as_deref().unwrap_or_default())?).await?;
            }
            Frontend::Describe(it) => {
                let (name, mut portal) = self.take_portal(it.name.as_deref().unwrap_or_default())?;
                match portal.statement.command.has_rows() {
                    true => self.describe(&mut portal).await?,
                    false => self.send(&NoData::new()),
                }
                self.portals.insert(name, portal);
            }
            Frontend::Execute(it) => {
                let (name, mut portal) = self.take_portal(it.name.as_deref().unwrap_or_default())?;
                self.execute(&mut portal, usize::try_from(it.max_rows).ok().filter(|it| *it > 0)).await?;
                self.portals.insert(name, portal);
            }
            Frontend::Close(it) => {
                let name = it.name.unwrap_or_default();
                match it.target_type {
                    STATEMENT => drop(self.statements.remove(&name)),
                    _ => drop(self.portals.remove(&name)),
                }
                self.send(&CloseComplete::new());
            }
            Frontend::Flush(_) => self.connection.flush().await?,
            _ => return Err(Failure::fatal("08P01", "unexpected message")),
        }
        Ok(())
    }

    async fn query(&mut self, text: &str) -> Result<(), Failure> {
        let statements = lexer::split(text);
        if statements.is_empty() {
            self.send(&EmptyQueryResponse::new());
        }
        for statement in statements {
            let mut portal = Portal::new(
                Prepared::new(Command::of(&statement)?, statement.text, Vec::new()),
                Vec::new(),
                Vec::new(),
            );
            if portal.statement.command.has_rows() {
                self.describe(&mut portal).await?;
            }
            self.execute(&mut portal, None).await?;
        }
        Ok(())
    }

    fn parse(&mut self, parse: Parse) -> Result<(), Failure> {
        let (name, mut oids) = (parse.name.unwrap_or_default(), parse.type_oids);
        let prepared = match &lexer::split(&parse.query)[..] {
            [] => Prepared::new(Command::Empty, "", oids),
            [statement] => {
                let numbers = statement
                    .tokens
                    .iter()
                    .filter_map(|it| if let Token::Parameter(number) = it.1 { Some(number) } else { None });
                oids.resize(numbers.fold(oids.len(), usize::max).min(u16::MAX.into()), UNSPECIFIED);
                oids.iter_mut().filter(|it| **it == UNKNOWN).for_each(|it| *it = UNSPECIFIED);
                Prepared::new(Command::of(statement)?, statement.text, oids)
            }
            _ => {
                return Err(Failure::new(
                    "42601",
                    "cannot insert multiple commands into a prepared statement",
                ));
            }
        };
        if !name.is_empty() {
            let size = |(name, it): (&String, &Rc<Prepared>)| {
                name.len() + it.sql.len() + 4 * it.parameter_types.borrow().len()
            };
            if self.statements.contains_key(&name) {
                return Err(Failure::new("42P05", &format!("prepared statement \"{name}\" already exists")));
            } else if self.statements.len() >= STATEMENTS_MAX
                || self.statements.iter().map(size).sum::<usize>() > STATEMENT_BYTES_MAX
            {
                return Err(Failure::new(
                    "54000",
                    "the session has too many prepared statements; close some",
                ));
            }
        }
        self.statements.insert(name, prepared);
        self.send(&ParseComplete::new());
        Ok(())
    }

    fn statement(&self, name: &str) -> Result<Rc<Prepared>, Failure> {
        let missing = || Failure::new("26000", &format!("prepared statement \"{name}\" does not exist"));
        self.statements.get(name).cloned().ok_or_else(missing)
    }

    /// The caller puts the portal back unless it fails, which ends its process.
    fn take_portal(&mut self, name: &str) -> Result<(String, Portal), Failure> {
        self.portals
            .remove_entry(name)
            .ok_or_else(|| Failure::new("34000", &format!("portal \"{name}\" does not exist")))
    }

    fn add_portal(&mut self, name: String, portal: Portal) -> Result<(), Failure> {
        if !name.is_empty() && self.portals.contains_key(&name) {
            return Err(Failure::new("42P03", &format!("portal \"{name}\" already exists")));
        }
        // Drivers leave it to the end of the transaction to close the portals that they have read.
        if self.portals.len() >= PORTALS_MAX {
            self.portals.retain(|_, it| it.completion.is_none());
        }
        if self.portals.len() >= PORTALS_MAX {
            return Err(Failure::new(
                "54000",
                &format!("a session can have at most {PORTALS_MAX} open cursors"),
            ));
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    fn bind(&mut self, bind: Bind) -> Result<(), Failure> {
        let statement = self.statement(bind.statement_name.as_deref().unwrap_or_default())?;
        let (oids, given) = (statement.parameter_types.borrow().clone(), bind.parameters.len());
        if given != oids.len() {
            return Err(Failure::new(
                "08P01",
                &format!("{given} parameters were sent, but the statement has {}", oids.len()),
            ));
        }
        let parameters = bind.parameters.iter().zip(oids).enumerate().map(|(at, (bytes, oid))| {
            let value = match bytes {
                None => Ok(Value::Null),
                Some(bytes) if is_binary(&bind.parameter_format_codes, at) => Value::from_binary(oid, bytes),
                Some(bytes) => {
                    str::from_utf8(bytes).map_err(Into::into).and_then(|text| Value::from_text(oid, text))
                }
            };
            value.map(|value| Parameter { oid, value }).map_err(|error| invalid_parameter(at, &error))
        });
        let portal =
            Portal::new(statement, parameters.collect::<Result<_, _>>()?, bind.result_column_format_codes);
        self.add_portal(bind.portal_name.unwrap_or_default(), portal)?;
        self.send(&BindComplete::new());
        Ok(())
    }

    async fn describe_statement(&mut self, statement: Rc<Prepared>) -> Result<(), Failure> {
        let mut portal = Portal::new(statement.clone(), Vec::new(), Vec::new());
        let mut oids = statement.parameter_types.borrow().clone();
        if let Command::Query(_) = statement.command {
            let request = Request { describes: Some(oids), ..self.request(&portal, None)? };
            let messages = portal.messages.insert(Messages::of_backend(
                request,
                self.time_limit(),
                &self.registration.server,
            ));
            let message = self.next(messages).await?;
            let described = ParameterDescription::decode(&mut message[..].into(), &self.connection.context)
                .ok()
                .flatten();
            oids = described.filter(|_| message[0] == PARAMETERS).ok_or_else(unexpected)?.types;
        }
        oids.iter_mut().filter(|it| **it == UNSPECIFIED).for_each(|it| *it = TEXT);
        self.send(&ParameterDescription::new(oids.clone()));
        statement.parameter_types.replace(oids);
        if !statement.command.has_rows() {
            self.send(&NoData::new());
            return Ok(());
        }
        self.describe(&mut portal).await?;
        // The process ends by itself after its last message.
        match &mut portal.messages {
            Some(messages) => self.next(messages).await.map(drop),
            None => Ok(()),
        }
    }

    /// The next message of a result. Notices are passed on.
    async fn next(&mut self, messages: &mut Messages) -> Result<Bytes, Failure> {
        loop {
            match messages.try_next() {
                None => self.connection.wait(messages.fill()).await??,
                Some(message) if message[0] == NOTICE => self.connection.outbox.extend_from_slice(&message),
                Some(message) if message[0] == ERROR => {
                    return Err(Failure { response: message[..].into(), is_fatal: false });
                }
                Some(message) => return Ok(message),
            }
        }
    }

    fn column_types(&self, description: &Bytes) -> Result<Vec<u32>, Failure> {
        let decoded =
            RowDescription::decode(&mut description[..].into(), &self.connection.context).ok().flatten();
        Ok(decoded
            .filter(|_| description[0] == COLUMNS)
            .ok_or_else(unexpected)?
            .fields
            .iter()
            .map(|it| it.type_id)
            .collect())
    }

    /// Starts a portal if necessary, and returns its next message.
    async fn advance(&mut self, portal: &mut Portal) -> Result<Bytes, Failure> {
        let messages = match portal.messages.take() {
            Some(messages) => messages,
            None => self.start(portal).await?,
        };
        self.next(portal.messages.insert(messages)).await
    }

    /// Sends the columns of a portal that has rows. A query starts now, because they can depend on its first rows.
    async fn describe(&mut self, portal: &mut Portal) -> Result<(), Failure> {
        let mut cursor = match &portal.statement.command {
            Command::Fetch { name, .. } => Some(self.take_portal(name)?),
            _ => None,
        };
        let portal = cursor.as_mut().map_or(portal, |it| &mut it.1);
        let description = match portal.description.take() {
            Some(description) => description,
            None => self.advance(portal).await?,
        };
        portal.statement.column_types.replace(Some(self.column_types(&description)?));
        self.connection.outbox.extend_from_slice(&description);
        portal.description = Some(description);
        self.portals.extend(cursor);
        Ok(())
    }

    async fn execute(&mut self, portal: &mut Portal, rows_max: Option<usize>) -> Result<(), Failure> {
        let statement = portal.statement.clone();
        if let Command::Fetch { name, count } = &statement.command {
            let (name, mut cursor) = self.take_portal(name)?;
            if cursor.description.is_none() {
                cursor.formats.clone_from(&portal.formats);
            }
            if rows_max.is_some() || is_binary(&portal.formats, 0) != is_binary(&cursor.formats, 0) {
                return Err(Failure::unsupported(
                    "FETCH returns text, and has no row limit besides its count",
                ));
            }
            let count = self.send_rows(&mut cursor, *count).await?;
            self.portals.insert(name, cursor);
            put_completion(&mut self.connection.outbox, &format!("FETCH {count}"));
            return Ok(());
        }
        let sent = self.send_rows(portal, rows_max).await;
        if let Command::Change(_) = statement.command {
            self.changed_at = Some(Instant::now());
            self.transaction.iter_mut().for_each(|it| it.has_changes |= sent.is_ok());
        }
        sent?;
        match &portal.completion {
            Some(completion) => self.connection.outbox.extend_from_slice(completion),
            None => self.send(&PortalSuspended::new()),
        }
        Ok(())
    }

    /// Returns the number of rows.
    async fn send_rows(&mut self, portal: &mut Portal, rows_max: Option<usize>) -> Result<usize, Failure> {
        let mut count = 0;
        while portal.completion.is_none() && rows_max != Some(count) {
            let message = self.advance(portal).await?;
            match message[0] {
                ROW => {
                    count += 1;
                    self.connection.outbox.extend_from_slice(&message);
                    self.connection.flush_if_full().await?;
                }
                COLUMNS => {
                    let actual = self.column_types(&message)?;
                    if portal.statement.column_types.borrow().as_ref().is_some_and(|it| *it != actual) {
                        return Err(Failure::changed_result());
                    }
                    portal.description = Some(message);
                }
                _ => portal.completion = Some(message),
            }
        }
        Ok(count)
    }

    fn time_limit(&self) -> Duration {
        let limits = [self.registration.server.time_limit, self.client.settings.statement_timeout()];
        limits.into_iter().flatten().min().unwrap_or(Duration::MAX)
    }

    fn request(&self, portal: &Portal, tag: Option<&str>) -> Result<Request, Failure> {
        let literals = portal.parameters.iter().enumerate();
        let literals = literals
            .map(|(at, it)| literal(it.oid, &it.value).map_err(|error| invalid_parameter(at, &error)));
        Ok(Request {
            upstream: self.registration.server.upstream.properties.to_text(),
            client: self.client.clone(),
            sql: portal.statement.sql.clone(),
            literals: literals.collect::<Result<_, _>>()?,
            describes: None,
            formats: portal.formats.clone(),
            expected: portal.statement.column_types.borrow().clone(),
            tag: tag.map(str::to_owned),
        })
    }

    async fn start(&mut self, portal: &Portal) -> Result<Messages, Failure> {
        let (server, time_limit) = (self.registration.server.clone(), self.time_limit());
        let tag = match &portal.statement.command {
            Command::Query(Some(lookup)) => {
                let table = server.tables.get(self.client.login.as_ref(), &lookup.table, self.changed_at);
                let table = self
                    .connection
                    .wait(timeout(time_limit, table))
                    .await?
                    .map_err(|_| Failure::timeout())?;
                match table.and_then(|it| lookup.execute(&it, &portal.parameters, &portal.formats)) {
                    Some(messages) => return Ok(Messages::of(messages)),
                    None => None,
                }
            }
            Command::Query(None) => None,
            Command::Change(tag) if self.client.settings.is_read_only() => {
                return Err(Failure::new(
                    "25006",
                    &format!("cannot execute {tag} in a read-only transaction"),
                ));
            }
            Command::Change(tag) => Some(tag.as_str()),
            _ => return self.execute_locally(portal).map(Messages::of),
        };
        Ok(Messages::of_backend(self.request(portal, tag)?, time_limit, &server))
    }

    fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<(), Failure> {
        let settings = &mut self.client.settings;
        match (&mut self.transaction, is_local || name == READ_ONLY) {
            (None, true) => return settings.clone().set(name, value),
            (Some(transaction), true) => _ = transaction.settings.get_or_insert_with(|| settings.clone()),
            (Some(Transaction { settings: Some(outer), .. }), false) => outer.set(name, value)?,
            _ => {}
        }
        settings.set(name, value)
    }

    fn end_transaction(&mut self) {
        self.portals.clear();
        if let Some(settings) = self.transaction.take().and_then(|it| it.settings) {
            self.client.settings = settings;
        }
    }

    /// Executes a statement that concerns only the session.
    fn execute_locally(&mut self, portal: &Portal) -> Result<BytesMut, Failure> {
        let mut out = BytesMut::new();
        let tag = match &portal.statement.command {
            Command::Ping => {
                single(Column::new("?column?", types::INT8), &Value::Int(1), &portal.formats, &mut out)
                    .map(|()| "SELECT 1")?
            }
            Command::Show(name) => {
                let value = self.client.settings.get(name).ok_or_else(|| settings::unknown(name))?;
                single(Column::new(name, TEXT), &value.into(), &portal.formats, &mut out).map(|()| "SHOW")?
            }
            Command::Begin { is_read_only } => {
                self.transaction.get_or_insert_default();
                is_read_only
                    .map_or(Ok(()), |it| self.set(READ_ONLY, Some(if it { "on" } else { "off" }), true))?;
                "BEGIN"
            }
            Command::Commit => {
                self.end_transaction();
                "COMMIT"
            }
            command @ (Command::Rollback | Command::RollbackToSavepoint) => {
                if self.transaction.as_ref().is_some_and(|it| it.has_changes) {
                    put_warning(
                        &mut out,
                        "ROLLBACK undoes nothing, because each statement takes effect at once",
                    );
                }
                if let Command::Rollback = command {
                    self.end_transaction();
                }
                "ROLLBACK"
            }
            Command::Ignored(tag) => tag,
            Command::Set { name: Some(name), value, is_local } => self
                .set(name, value.as_deref(), *is_local)
                .map(|()| if value.is_some() { "SET" } else { "RESET" })?,
            Command::Set { name: None, .. } => {
                self.client.settings = Settings::default();
                "RESET"
            }
            Command::Deallocate(name) => {
                self.statements.retain(|own, _| own.is_empty() || name.as_ref().is_some_and(|it| it != own));
                if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }
            }
            Command::Close(name) => {
                self.portals.retain(|own, _| name.as_ref().is_some_and(|it| it != own));
                "CLOSE CURSOR"
            }
            Command::Discard => {
                self.end_transaction();
                (self.statements, self.client.settings) = Default::default();
                "DISCARD ALL"
            }
            Command::Declare { .. } if self.transaction.is_none() => {
                return Err(Failure::new("25P01", "DECLARE CURSOR can only be used in transaction blocks"));
            }
            Command::Declare { name, query } => {
                let statement = Prepared::new(Command::Query(None), query, Vec::new());
                self.add_portal(name.clone(), Portal::new(statement, portal.parameters.clone(), Vec::new()))?;
                "DECLARE CURSOR"
            }
            Command::Empty | Command::Query(_) | Command::Change(_) | Command::Fetch { .. } => {
                put(&mut out, &EmptyQueryResponse::new());
                return Ok(out);
            }
        };
        put_completion(&mut out, tag);
        Ok(out)
    }
}
