//! INSERT: writes the rows of a one-time query to a topic, in the format of its declaration.
//!
//! Invariant: nothing is written unless the query is complete and every row matches the topic's columns.
use crate::catalog::{Catalog, ZNODES};
use crate::execution::OutputOptions;
use crate::query::Query;
use crate::table::{Keeps, Table};
use crate::{select, topic, tree};
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use client::kafka::{Record, Writer};
use client::zookeeper::child_of;
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{DataType, TimestampMillisecondType};
use datafusion::common::DFSchema;
use rows::{Format, KEY, KeyFormat, Kind, Layout, Objects, TIMESTAMP, VALUE, variant};
use schemas::{Part, Schema, SchemaId, Type};

/// The size of the records that are sent together.
const REQUEST_BYTES: usize = 512 << 10;

/// Encodes JSON with a schema.
struct Framing {
    /// None for plain Avro.
    id: Option<SchemaId>,
    schema: Schema,
}

impl Framing {
    fn encode(&self, json: &str) -> Result<Bytes> {
        let payload = self.schema.encode(json, None)?.payload;
        Ok(self.id.map_or_else(|| payload.clone(), |id| id.frame(&payload)).into())
    }
}

/// Queries show bytes in hexadecimal, which the encoder would take for Base64.
fn has_bytes(described: &Type) -> bool {
    match described {
        Type::Array(item) | Type::Map(item) => has_bytes(item),
        Type::Record(fields) => fields.iter().any(|it| has_bytes(&it.kind)),
        other => *other == Type::Bytes,
    }
}

/// A topic with the columns that are inserted.
struct Target {
    table: Table,
    names: Vec<String>,
    /// The type that each column is converted to. Those of an undeclared JSON topic are written as they are.
    kinds: Vec<Option<Kind>>,
    values: Option<Framing>,
    keys: Option<Framing>,
}

impl Target {
    async fn open(name: &str, columns: Option<Vec<String>>, catalog: &mut Catalog) -> Result<Target> {
        let is_job = catalog.tree.get(&child_of(tree::JOBS, name)).await?.is_some();
        ensure!(!is_job, "a job writes {name}; insert into its input instead");
        let mut table = catalog.table(name).await?;
        ensure!(table.topic != ZNODES, "INSERT cannot write znodes; use zoolog create or zoolog set");
        let is_declared = !catalog.undeclared.contains(name);
        let names = match columns {
            Some(names) => names,
            None if is_declared && !table.layout.fields.is_empty() => {
                table.layout.fields.iter().map(|it| it.name.clone()).collect()
            }
            None => {
                bail!("{name} has no declared columns; list them, as in INSERT INTO {name} (a, b) VALUES ...")
            }
        };
        let has = |column: &str| names.iter().any(|it| it == column);
        let fields: Vec<&String> =
            names.iter().filter(|it| ![KEY, TIMESTAMP, VALUE].contains(&it.as_str())).collect();
        ensure!(
            !has(VALUE) || fields.is_empty(),
            "{VALUE} is the entire record value and cannot be combined with fields"
        );
        ensure!(
            table.keeps == Keeps::Stream || has(KEY),
            "a row of the table {name} needs a key; add the column {KEY}"
        );
        // An empty topic takes JSON.
        if !is_declared && topic::size(&topic::extent(&catalog.kafka, name).await?) == 0 {
            table.layout = Layout { inferred: true, ..Layout::new(Format::Json, Vec::new()) };
        }
        let (layout, mut kinds) = (&table.layout, Vec::new());
        for (index, column) in names.iter().enumerate() {
            ensure!(!names[..index].contains(column), "the column {column} is listed twice");
            let is_free = layout.format == Format::Json && layout.inferred;
            kinds.push(match layout.fields.iter().find(|it| it.name == *column) {
                _ if column == TIMESTAMP => Some(Kind::Timestamp),
                _ if column == KEY || column == VALUE => None,
                _ if rows::OF_RECORD.contains(&column.as_str()) => bail!("INSERT cannot set {column}"),
                Some(field) if is_declared || !is_free => Some(field.kind.clone()),
                _ if is_free => None,
                _ => bail!("{name} has no column {column}"),
            });
        }
        let latest = async |part: Part| {
            let subject = part.subject(&table.topic);
            let found = catalog.registry.latest(&subject).await;
            found
                .map(|(id, schema)| Framing { id: Some(id), schema })
                .with_context(|| format!("the subject {subject}"))
        };
        let values = match &layout.format {
            _ if fields.is_empty() => None,
            Format::Framed { declared: Some(text), .. } if layout.has_schema_ids != Some(true) => {
                Some(Framing { id: None, schema: Schema::parse(schemas::Format::Avro, text, &[])? })
            }
            Format::Framed { .. } | Format::Avro(_) => Some(latest(Part::Value).await?),
            _ => None,
        };
        if let Some(Type::Record(described)) = values.as_ref().map(|it| it.schema.describe(None))
            && let Some(field) = described.iter().find(|it| has(&it.name) && has_bytes(&it.kind))
        {
            bail!("INSERT cannot write the bytes of {}; use zoolog write --schema", field.name);
        }
        let keys = match layout.key.as_ref().filter(|_| has(KEY)) {
            Some(KeyFormat::Registry(_)) => Some(latest(Part::Key).await?),
            Some(KeyFormat::Integer | KeyFormat::Double) => {
                bail!("INSERT cannot write binary numbers as keys")
            }
            _ => None,
        };
        Ok(Target { table, names, kinds, values, keys })
    }

    /// Converts the columns to their types.
    fn convert(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let mut columns = Vec::new();
        for ((column, name), kind) in rows.columns().iter().zip(&self.names).zip(&self.kinds) {
            let (converted, invalid) = match kind {
                Some(Kind::Json) if *column.data_type() == DataType::Utf8 => {
                    variant::parse(column.as_string())
                }
                Some(kind) => variant::to_column(&variant::from_column(column)?, name, kind)?,
                None => (column.clone(), None),
            };
            if let Some((text, kind)) = invalid.zip(kind.as_ref()) {
                bail!("{text:.200} is not a valid value of {name}, whose type is {kind}");
            }
            columns.push(converted);
        }
        Ok(columns)
    }

    fn records(&self, rows: &RecordBatch, records: &mut Vec<Record>) -> Result<()> {
        let columns = self.convert(rows)?;
        let place = |name: &str| self.names.iter().position(|it| it == name);
        let fields =
            || self.names.iter().zip(&columns).filter(|(name, _)| !rows::OF_RECORD.contains(&name.as_str()));
        let (mut all, mut objects) =
            (Objects::new(self.names.iter().zip(&columns), false)?, Objects::new(fields(), false)?);
        for row in 0..rows.num_rows() {
            let texts = all.texts(row);
            // Bytes as they are, and anything else as text.
            let blob = |at: usize| match columns[at].as_binary_opt::<i32>() {
                Some(bytes) => bytes.is_valid(row).then(|| Bytes::copy_from_slice(bytes.value(row))),
                None => texts[at].clone().map(Bytes::from),
            };
            let key = match (place(KEY), &self.keys) {
                (Some(at), Some(framing)) => {
                    all.value(row, at).map(|json| framing.encode(&json)).transpose()?
                }
                (at, _) => at.and_then(blob),
            };
            ensure!(
                key.is_some() || self.table.keeps == Keeps::Stream,
                "the {KEY} of a table's row cannot be NULL"
            );
            let mut value = Vec::new();
            match self.table.layout.format {
                Format::Csv(delimiter) => {
                    let line = self.table.layout.fields.iter().map(|it| texts[place(&it.name)?].clone());
                    rows::csv::write(line.collect(), delimiter, &mut value);
                }
                _ => objects.write(row, &mut value),
            }
            let value = match (place(VALUE), &self.values) {
                (Some(at), _) => blob(at),
                _ if fields().next().is_none() => {
                    bail!("list a field or {VALUE}; a NULL in {VALUE} is a tombstone")
                }
                (None, Some(framing)) => Some(framing.encode(&String::from_utf8_lossy(&value))?),
                (None, None) => Some(value.into()),
            };
            let times = place(TIMESTAMP).map(|at| columns[at].as_primitive::<TimestampMillisecondType>());
            let timestamp = times.filter(|it| it.is_valid(row)).map(|it| it.value(row));
            records.push(Record { key, value, timestamp, ..Record::default() });
        }
        Ok(())
    }
}

/// Returns the number of rows.
pub(crate) async fn run(
    name: &str,
    columns: Option<Vec<String>>,
    query: &Query,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<usize> {
    let (target, mut records) = (Target::open(name, columns, catalog).await?, Vec::new());
    let begin = |schema: &DFSchema| {
        let (given, names) = (schema.fields(), &target.names);
        ensure!(given.iter().all(|it| !it.name().contains(rows::REST)), "list the columns instead of *");
        ensure!(
            given.len() == names.len(),
            "each row needs {} values ({}), but has {}",
            names.len(),
            names.join(", "),
            given.len()
        );
        Ok(())
    };
    let receive = |rows: &RecordBatch| target.records(rows, &mut records).map(|()| true);
    select::execute(query, catalog, output_options, begin, receive).await?;
    let end = output_options.meter.end();
    ensure!(
        !output_options.meter.is_cut(),
        "nothing was inserted: {}",
        end["incomplete"].as_str().unwrap_or_default()
    );
    if end["bad"] != 0 {
        rows::warnings::warn("bad", "", || {
            format!("invalid values were read as NULL in {} record(s)", end["bad"])
        });
    }
    let (mut writer, mut bytes) =
        (Writer::open(&catalog.kafka, &target.table.topic, log::Compression::NONE).await?, 0);
    let is_last = |record: &Record| {
        bytes += 32 + [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum::<usize>();
        bytes >= REQUEST_BYTES && std::mem::take(&mut bytes) > 0
    };
    for part in records.split_inclusive(is_last) {
        let written = writer.write(part).await;
        written
            .with_context(|| format!("only {} of {} rows were inserted", writer.written(), records.len()))?;
    }
    Ok(records.len())
}
