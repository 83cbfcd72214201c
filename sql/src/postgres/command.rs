//! Classifies a statement: whether the session executes it, or a backend.
use super::lexer::{Cursor, Statement, Token};
use super::lookup::Lookup;
use super::messages::Failure;

pub(super) enum Command {
    Empty,
    /// `SELECT 1`, with which connection pools test a connection.
    Ping,
    /// A statement with rows. If it has the form of a lookup, it may need no backend.
    Query(Option<Lookup>),
    /// A statement that changes the cluster, with its command tag.
    Change(String),
    Begin {
        is_read_only: Option<bool>,
    },
    Commit,
    Rollback,
    RollbackToSavepoint,
    /// A statement that has no effect, with its command tag.
    Ignored(&'static str),
    /// Without a value, the setting gets its default. Without a name, all do.
    Set {
        name: Option<String>,
        value: Option<String>,
        is_local: bool,
    },
    Show(String),
    /// Without a name, it applies to all.
    Deallocate(Option<String>),
    Close(Option<String>),
    Discard,
    Declare {
        name: String,
        query: String,
    },
    /// Without a count, it fetches all rows.
    Fetch {
        name: String,
        count: Option<usize>,
    },
}

/// The name of a cursor or a prepared statement, which is folded as in PostgreSQL.
fn object_name(words: &mut Cursor<'_>) -> Option<String> {
    let is_quoted = matches!(words.peek()?, Token::Quoted(_));
    words.name().map(|it| if is_quoted { it.to_owned() } else { it.to_lowercase() })
}

fn name_or_all(words: &mut Cursor<'_>) -> Option<Option<String>> {
    if words.words("ALL") { Some(None) } else { object_name(words).map(Some) }
}

fn setting_name(words: &mut Cursor<'_>) -> Option<String> {
    let spelled = [
        ("TIME ZONE", "timezone"),
        ("TRANSACTION ISOLATION LEVEL", "transaction_isolation"),
        ("NAMES", "client_encoding"),
    ];
    let known = spelled.into_iter().find(|it| words.words(it.0));
    known.map(|it| it.1.to_owned()).or_else(|| words.name().map(str::to_lowercase))
}

/// Whether transaction modes make it read-only.
fn modes(words: Cursor<'_>) -> Result<Option<bool>, Failure> {
    if words.contains("SERIALIZABLE") || words.contains("REPEATABLE") {
        return Err(Failure::unsupported(
            "each statement sees its own snapshot; use the isolation level READ COMMITTED",
        ));
    }
    Ok([("READ ONLY", true), ("READ WRITE", false)]
        .into_iter()
        .find(|it| words.contains(it.0))
        .map(|it| it.1))
}

fn set(mut words: Cursor<'_>) -> Result<Option<Command>, Failure> {
    let is_local = words.words("LOCAL");
    let _default = words.words("SESSION");
    let is_for_session = words.words("CHARACTERISTICS AS");
    if words.words("TRANSACTION") {
        let name = Some(
            if is_for_session { "default_transaction_read_only" } else { "transaction_read_only" }.to_owned(),
        );
        let command = |it| Command::Set {
            name,
            value: Some(if it { "on" } else { "off" }.to_owned()),
            is_local: !is_for_session,
        };
        return Ok(Some(modes(words)?.map_or(Command::Ignored("SET"), command)));
    }
    let Some(name) = setting_name(&mut words) else { return Ok(None) };
    let _optional = words.symbol('=') || words.words("TO");
    let (is_default, mut value) = (words.words("DEFAULT") || words.words("LOCAL"), String::new());
    while let Some(token) = words.take() {
        match token {
            Token::Word(text) | Token::Number(text) => value += text,
            Token::Quoted(text) | Token::Text(text) => value += text,
            Token::Symbol(',') => value += ", ",
            Token::Symbol(symbol) => value.push(*symbol),
            Token::Parameter(_) | Token::Other => return Ok(None),
        }
    }
    Ok(Some(Command::Set { name: Some(name), value: (!is_default).then_some(value), is_local }))
}

fn declare(mut words: Cursor<'_>, text: &str) -> Option<Command> {
    let name = object_name(&mut words)?;
    let _default = words.words("NO SCROLL");
    (words.words("CURSOR FOR") || words.words("CURSOR WITHOUT HOLD FOR")).then_some(())?;
    Some(Command::Declare { name, query: text[words.0.first()?.0..].to_owned() })
}

fn fetch(mut words: Cursor<'_>) -> Option<Command> {
    let _default = words.words("FORWARD") || words.words("NEXT");
    let count = match words.peek()? {
        Token::Number(count) => Some(words.take().and(count.parse().ok().filter(|it| *it > 0))?),
        _ => (!words.words("ALL")).then_some(1),
    };
    let _optional = words.words("FROM") || words.words("IN");
    Some(Command::Fetch { name: object_name(&mut words)?, count }).filter(|_| words.0.is_empty())
}

impl Command {
    pub(super) fn of(statement: &Statement<'_>) -> Result<Command, Failure> {
        let mut words = Cursor(&statement.tokens);
        let Some(Token::Word(first)) = words.take() else { return Ok(Command::Query(None)) };
        let first = first.to_ascii_uppercase();
        let command = match first.as_str() {
            "SELECT" if matches!(words.0, [(_, Token::Number("1"))]) => Some(Command::Ping),
            "SELECT" => Some(Command::Query(Lookup::parse(words))),
            "BEGIN" | "START" => Some(Command::Begin { is_read_only: modes(words)? }),
            "COMMIT" | "END" => Some(Command::Commit),
            "ROLLBACK" if words.contains("TO") => Some(Command::RollbackToSavepoint),
            "ROLLBACK" | "ABORT" => Some(Command::Rollback),
            "SAVEPOINT" => Some(Command::Ignored("SAVEPOINT")),
            "RELEASE" => Some(Command::Ignored("RELEASE")),
            "UNLISTEN" => Some(Command::Ignored("UNLISTEN")),
            "DISCARD" => words.words("ALL").then_some(Command::Discard),
            "SET" => set(words)?,
            "RESET" if words.words("ALL") => Some(Command::Set { name: None, value: None, is_local: false }),
            "RESET" => setting_name(&mut words).map(|name| Command::Set {
                name: Some(name),
                value: None,
                is_local: false,
            }),
            "SHOW" if ["TOPICS", "STREAMS", "TABLES", "VIEWS", "JOBS"].iter().any(|it| words.words(it)) => {
                Some(Command::Query(None))
            }
            "SHOW" => setting_name(&mut words).map(Command::Show),
            "DEALLOCATE" => {
                let _optional = words.words("PREPARE");
                name_or_all(&mut words).map(Command::Deallocate)
            }
            "CLOSE" => name_or_all(&mut words).map(Command::Close),
            "DECLARE" => declare(words, statement.text),
            "FETCH" => fetch(words),
            "INSERT" | "PAUSE" | "RESUME" => Some(Command::Change(first.clone())),
            "CREATE" | "DROP" => {
                let _optional = words.words("OR REPLACE");
                let kind = ["STREAM", "TABLE", "VIEW"].into_iter().find(|it| words.words(it));
                Some(Command::Change(format!("{first} {}", kind.unwrap_or_default())))
            }
            "COPY" | "UPDATE" | "DELETE" => {
                let advice =
                    "read with SELECT, and write with INSERT; a record with a NULL in _value deletes its key";
                return Err(Failure::unsupported(&format!("{first} is not supported; {advice}")));
            }
            _ => Some(Command::Query(None)),
        };
        command.ok_or_else(|| Failure::unsupported(&format!("this form of {first} is not supported")))
    }

    pub(super) fn has_rows(&self) -> bool {
        matches!(self, Command::Ping | Command::Query(_) | Command::Show(_) | Command::Fetch { .. })
    }
}
