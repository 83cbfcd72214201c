//! The messages of a result, and errors with their SQLSTATE.
use super::types;
use super::value::Value;
use anyhow::{Result, ensure};
use bytes::{BufMut as _, BytesMut};
use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::TokenizerError;
use pgwire::messages::Message;
use pgwire::messages::data::{DataRow, FORMAT_CODE_BINARY, FieldDescription, RowDescription};
use pgwire::messages::response::{CommandComplete, ErrorResponse, NoticeResponse};

/// The size of one row, which the listener holds in memory.
pub(super) const ROW_BYTES_MAX: usize = 16 << 20;
/// The length of the text of an error or a notice.
const TEXT_CHARS_MAX: usize = 4000;
/// The most columns of a result, as in PostgreSQL.
const COLUMNS_MAX: usize = 1664;

/// Appends a message. Only one that exceeds its size limit cannot be encoded, and the callers bound theirs.
pub(super) fn put(out: &mut BytesMut, message: &impl Message) {
    let start = out.len();
    if message.encode(out).is_err() {
        out.truncate(start);
    }
}

fn fields(severity: &str, code: &str, text: &str) -> Vec<(u8, String)> {
    let text = text.chars().take(TEXT_CHARS_MAX).filter(|it| *it != '\0').collect();
    vec![(b'S', severity.to_owned()), (b'V', severity.to_owned()), (b'C', code.to_owned()), (b'M', text)]
}

pub(super) fn put_warning(out: &mut BytesMut, text: &str) {
    put(out, &NoticeResponse::new(fields("WARNING", "01000", text)));
}

pub(super) fn put_completion(out: &mut BytesMut, tag: &str) {
    put(out, &CommandComplete::new(tag.to_owned()));
}

/// Why a statement or a connection ends.
pub(super) struct Failure {
    /// An ErrorResponse, or nothing if the client is gone.
    pub(super) response: BytesMut,
    /// Whether the connection ends.
    pub(super) is_fatal: bool,
}

impl Failure {
    fn of_fields(fields: Vec<(u8, String)>, is_fatal: bool) -> Failure {
        let mut response = BytesMut::new();
        put(&mut response, &ErrorResponse::new(fields));
        Failure { response, is_fatal }
    }

    pub(super) fn new(code: &str, text: &str) -> Failure {
        Failure::of_fields(fields("ERROR", code, text), false)
    }

    pub(super) fn fatal(code: &str, text: &str) -> Failure {
        Failure::of_fields(fields("FATAL", code, text), true)
    }

    pub(super) fn unsupported(text: &str) -> Failure {
        Failure::new("0A000", text)
    }

    pub(super) fn disconnected() -> Failure {
        Failure { response: BytesMut::new(), is_fatal: true }
    }

    pub(super) fn timeout() -> Failure {
        Failure::new(
            "57014",
            "canceling statement due to statement timeout (statement_timeout or --max-seconds)",
        )
    }

    /// JDBC recognizes the name of the routine, and prepares the statement again.
    pub(super) fn changed_result() -> Failure {
        let mut fields = fields("ERROR", "0A000", "cached plan must not change result type");
        fields.push((b'R', "RevalidateCachedQuery".to_owned()));
        Failure::of_fields(fields, false)
    }

    /// The failure of a statement.
    pub(super) fn of(error: &anyhow::Error) -> Failure {
        let text = crate::sentence(error);
        // An error of the cluster during a scan arrives as text.
        let code = match (
            error.downcast_ref::<client::Error>(),
            error.downcast_ref().map(DataFusionError::find_root),
        ) {
            _ if text.contains("AUTHORIZATION_FAILED") || text.contains("permission denied") => "42501",
            (Some(error), _) if error.is_missing() => "42P01",
            (Some(_), _) => "58000",
            (_, Some(DataFusionError::SchemaError(error, _)))
                if matches!(**error, SchemaError::FieldNotFound { .. }) =>
            {
                "42703"
            }
            (_, Some(DataFusionError::Execution(_) | DataFusionError::ArrowError(..))) => "22000",
            _ if error.is::<ParserError>()
                || error.is::<TokenizerError>()
                || text.starts_with("expected ") =>
            {
                "42601"
            }
            _ => "42000",
        };
        Failure::new(code, &text)
    }
}

impl From<std::io::Error> for Failure {
    fn from(_: std::io::Error) -> Failure {
        Failure::disconnected()
    }
}

/// A column of a result.
#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) oid: u32,
    pub(super) modifier: i32,
}

impl Column {
    pub(super) fn new(name: &str, oid: u32) -> Column {
        Column { name: name.to_owned(), oid, modifier: -1 }
    }
}

/// Whether a format code applies to an item. A single code applies to all.
pub(super) fn is_binary(formats: &[i16], index: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { index }) == Some(&FORMAT_CODE_BINARY)
}

/// Writes the messages of a result.
pub(super) struct RowWriter {
    /// The type of each column, and whether it is binary.
    columns: Vec<(u32, bool)>,
    row: DataRow,
    pub(super) count: usize,
}

impl RowWriter {
    /// Writes the RowDescription.
    pub(super) fn begin(columns: &[Column], formats: &[i16], out: &mut BytesMut) -> Result<RowWriter> {
        ensure!(columns.len() <= COLUMNS_MAX, "a result can have at most {COLUMNS_MAX} columns");
        let fields = columns.iter().enumerate().map(|(at, it)| {
            let (name, format) = (it.name.replace('\0', ""), i16::from(is_binary(formats, at)));
            FieldDescription::new(name, 0, 0, it.oid, types::size(it.oid), it.modifier, format)
        });
        put(out, &RowDescription::new(fields.collect()));
        let row = DataRow::new(BytesMut::new(), columns.len() as i16);
        Ok(RowWriter {
            columns: columns.iter().enumerate().map(|(at, it)| (it.oid, is_binary(formats, at))).collect(),
            row,
            count: 0,
        })
    }

    pub(super) fn row<'a>(
        &mut self,
        values: impl Iterator<Item = &'a Value>,
        out: &mut BytesMut,
    ) -> Result<()> {
        self.row.data.clear();
        for (value, (oid, is_binary)) in values.zip(&self.columns) {
            put_cell(value, *oid, *is_binary, &mut self.row.data)?;
        }
        ensure!(
            self.row.data.len() <= ROW_BYTES_MAX,
            "a row exceeds {} MiB; select less of it",
            ROW_BYTES_MAX >> 20
        );
        self.count += 1;
        put(out, &self.row);
        Ok(())
    }
}

/// Appends a value with its length.
pub(super) fn put_cell(value: &Value, oid: u32, is_binary: bool, out: &mut BytesMut) -> Result<()> {
    let start = out.len() + size_of::<i32>();
    out.put_i32(-1);
    match value {
        Value::Null => return Ok(()),
        _ if is_binary => value.put_binary(oid, out)?,
        _ => out.put_slice(value.text(oid)?.as_bytes()),
    }
    let length = i32::try_from(out.len() - start)?;
    out[start - size_of::<i32>()..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// The values that [`put_cell`] has written. They end early if the bytes are malformed.
pub(super) fn cells(mut rest: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        let length = i32::from_be_bytes(rest.split_off(..size_of::<i32>())?.try_into().ok()?);
        usize::try_from(length).map_or(Some(None), |length| rest.split_off(..length).map(Some))
    })
}
