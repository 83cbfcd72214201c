//! Determines the layout of a topic from a declaration, a sample and the schema registry.
//!
//! Invariant: a declaration that does not match the sample produces a warning.
use crate::catalog::{Catalog, ZNODES};
use crate::registry::Registry;
use crate::statement::Creation;
use crate::table::{Keeps, Options, Table};
use crate::{topic, tree};
use anyhow::{Result, bail, ensure};
use client::kafka::Fetched;
use rows::warnings::warn;
use rows::{Decoder, Field, Format, KeyFormat, Kind, Layout, Sample, Scope, framed};
use schemas::{Part, Schema};

/// The names of the formats that use a schema registry.
const SCHEMA_FORMATS: [(&str, schemas::Format); 3] = [
    ("avro", schemas::Format::Avro),
    ("protobuf", schemas::Format::Protobuf),
    ("json_sr", schemas::Format::Json),
];

fn framed_format(format: schemas::Format, declared: Option<String>) -> Format {
    Format::Framed {
        name: SCHEMA_FORMATS.iter().filter(|it| it.1 == format).map(|it| it.0).collect(),
        declared,
    }
}

/// The layout of a topic without a declaration.
pub(crate) async fn infer(topic: &str, sample: &Sample, registry: &Registry) -> Result<Layout> {
    if topic == ZNODES {
        return Ok(Layout::new(Format::Text, Vec::new()));
    }
    let mut layout = rows::guess(sample);
    if sample.values.are_framed() {
        match registry.describe(topic, Part::Value, &sample.values).await? {
            Ok(types) => {
                (layout.format, layout.inferred) = (framed_format(types[0].0, None), true);
                layout.converts_times = types.iter().any(|it| framed::has_encoded_times(&it.1));
                for (_, described) in &types {
                    let mut fields = framed::fields_of(described);
                    framed::unite(&mut layout.fields, &fields);
                    fields.retain(|field| {
                        !rows::OF_RECORD.contains(&&*field.name)
                            && !layout.fields.iter().any(|it| it.corresponds_to(field))
                    });
                    layout.fields.append(&mut fields);
                }
            }
            Err(reason) => warn("registry", topic, || {
                format!("the values of {topic} seem to have schema IDs, but {reason}")
            }),
        }
    }
    if sample.keys.are_framed()
        && let Ok(types) = registry.describe(topic, Part::Key, &sample.keys).await?
    {
        let key = |index: usize| [Field::new(rows::KEY, framed::kind_of(&types[index].1))];
        let mut newest = key(0);
        (1..types.len()).for_each(|index| framed::unite(&mut newest, &key(index)));
        layout.converts_times |= types.iter().any(|it| framed::has_encoded_times(&it.1));
        let [Field { kind, .. }] = newest;
        layout.key = Some(KeyFormat::Registry(kind));
    }
    Ok(layout)
}

/// The table of a declaration. What the declaration omits is inferred now and stored.
pub(crate) async fn table(creation: Creation, catalog: &Catalog) -> Result<Table> {
    let Creation { name, keeps, fields, mut options, .. } = creation;
    let topic = tree::name(&options.text("topic").unwrap_or(name))?;
    let format = value_format(&mut options)?;
    let (sample, records) = catalog.sample(&topic).await?;
    let mut layout = infer(&topic, &sample, &catalog.registry).await?;
    set_key_format(&mut layout, &mut options, &sample)?;
    options.reject_unknown("topic, format, key_format, delimiter and avro_schema")?;
    let has_schema = matches!(layout.format, Format::Framed { .. });
    layout.format =
        format.unwrap_or(if fields.is_some() && !has_schema { Format::Json } else { layout.format });
    layout.inferred =
        fields.is_none() && matches!(layout.format, Format::Json | Format::Framed { declared: None, .. });
    let (mut known, is_declared) = (
        if has_schema { std::mem::take(&mut layout.fields) } else { sample.values.fields() },
        fields.is_some(),
    );
    if let Format::Framed { declared: Some(text), .. } = &layout.format {
        let schema = Schema::parse(schemas::Format::Avro, text, &[])?;
        let (described, mut evidence) = (schema.describe(None), 0);
        for Fetched { batches, .. } in &records {
            evidence +=
                framed::evidence_of_ids(&schema, batches).map_err(|halt| topic::damaged(&topic, halt))?;
        }
        layout.has_schema_ids = (evidence != 0).then_some(evidence > 0);
        layout.converts_times |= framed::has_encoded_times(&described);
        known = framed::fields_of(&described);
        rows::warnings::clear();
    }
    layout.fields = match (&layout.format, fields) {
        (Format::Text | Format::Bytes, Some(_)) => {
            bail!("text and bytes have no fields; omit the columns and use _value")
        }
        (Format::Text | Format::Bytes, None) => Vec::new(),
        (Format::Csv(_), None) => bail!("CSV has no column names; list the columns"),
        (_, fields) => fields.unwrap_or_else(|| known.clone()),
    };
    layout.fields.retain(|field| !rows::OF_RECORD.contains(&&*field.name));
    if is_declared && sample.values.count > 0 && !matches!(layout.format, Format::Csv(_)) {
        match_fields(&mut layout.fields, &known, "");
    }
    if keeps == Keeps::Table && sample.keys.count == 0 && sample.records > 0 {
        warn("key", "", || {
            "no sampled record has a key, so the table is empty; use CREATE STREAM".to_owned()
        });
    }
    let table = Table { topic, keeps, layout };
    if let Err(error) = check_values(&table, &records, &catalog.registry).await {
        warn("sample", "", || format!("the sample cannot be decoded: {error}"));
    }
    Ok(table)
}

fn value_format(options: &mut Options) -> Result<Option<Format>> {
    let mut formats = vec![
        ("json", Format::Json),
        ("csv", Format::Csv(b',')),
        ("text", Format::Text),
        ("bytes", Format::Bytes),
    ];
    formats.extend(SCHEMA_FORMATS.map(|(name, format)| (name, framed_format(format, None))));
    let mut format = options.choice("format", &formats)?;
    if let Some(schema) = options.text("avro_schema") {
        ensure!(
            format.is_none_or(|it| it == framed_format(schemas::Format::Avro, None)),
            "avro_schema needs format = 'avro'"
        );
        format = Some(framed_format(schemas::Format::Avro, Some(schema)));
    }
    Ok(options.delimiter(matches!(format, Some(Format::Csv(_))))?.map(Format::Csv).or(format))
}

fn set_key_format(layout: &mut Layout, options: &mut Options, sample: &Sample) -> Result<()> {
    let json = Some(sample.keys.fields()).filter(|it| !it.is_empty()).map_or(Kind::Json, Kind::Object);
    let mut formats = vec![
        ("text", (false, None)),
        ("bytes", (true, None)),
        ("int", (true, Some(KeyFormat::Integer))),
        ("bigint", (true, Some(KeyFormat::Integer))),
        ("double", (true, Some(KeyFormat::Double))),
        ("json", (false, Some(KeyFormat::Json(json)))),
    ];
    formats.extend(
        SCHEMA_FORMATS
            .map(|(name, _)| (name, (true, layout.key.clone().or(Some(KeyFormat::Registry(Kind::Json)))))),
    );
    if let Some(chosen) = options.choice("key_format", &formats)? {
        (layout.binary_keys, layout.key) = chosen;
    }
    Ok(())
}

/// Warns about declared fields that are not among the `known` ones, and gives the others their schema defaults and aliases.
fn match_fields(declared: &mut [Field], known: &[Field], prefix: &str) {
    for field in declared {
        let path = format!("{prefix}{}", field.name);
        let same = known.iter().find(|it| it.name == field.name);
        let Some(found) = same.or_else(|| known.iter().find(|it| it.corresponds_to(field))) else {
            let similar = known.iter().find_map(|it| match &it.kind {
                _ if it.name.eq_ignore_ascii_case(&field.name) => {
                    Some(format!("; names are case-sensitive, and there is {}", it.name))
                }
                Kind::Object(inner) if inner.iter().any(|it| it.name == field.name) => {
                    Some(format!("; there is {0}.{1}, so declare {0} as a STRUCT", it.name, field.name))
                }
                _ => None,
            });
            warn("declared", &path, || {
                format!("no sampled record has the field {path}{}", similar.unwrap_or_default())
            });
            continue;
        };
        field.default.clone_from(&found.default);
        field.aliases =
            found.aliases.iter().chain([&found.name]).filter(|it| **it != field.name).cloned().collect();
        let (mut own, mut other) = (&mut field.kind, &found.kind);
        while let Kind::Array(item) = own {
            (own, other) = (item, if let Kind::Array(item) = other { item } else { &Kind::Json });
        }
        if let (Kind::Struct(declared), Kind::Object(known)) = (own, other) {
            match_fields(declared, known, &format!("{path}."));
        }
    }
}

/// Decodes the sample, and warns about the records that do not match. Znodes in other formats are expected.
async fn check_values(table: &Table, records: &[Fetched], registry: &Registry) -> Result<()> {
    let schema = table.layout.schema();
    let columns: Vec<_> =
        (0..schema.fields().len()).filter(|it| schema.field(*it).name() != rows::VALUE).collect();
    let (decoder, mut count, mut faults) = (Decoder::new(&table.layout, &columns)?, 0, Vec::new());
    for Fetched { partition, offsets, batches } in records {
        let decoded = registry.decode(&decoder, &table.topic, *partition, batches, offsets).await?;
        let relevant = decoded.faults.iter().filter(|it| table.topic != ZNODES || it.scope == Scope::Columns);
        faults.extend(
            relevant.map(|it| {
                topic::fault(&table.topic, *partition, decoded.origins.offsets[it.row], &it.reason)
            }),
        );
        count += decoded.rows.num_rows();
    }
    if let Some(first) = faults.first() {
        warn("sample", "", || {
            format!(
                "{} of {count} sampled records do not match the declaration, such as {first}",
                faults.len()
            )
        });
    }
    Ok(())
}
