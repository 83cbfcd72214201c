//! The statements that change znodes: CREATE, DROP, PAUSE and RESUME. Each gives the sentence that says what it did.
//!
//! Invariants: a job that can't run is refused before its znode is written; a new job never inherits offsets or state from one that had its
//! name; no topic with users' records is ever deleted.
use crate::catalog::Catalog;
use crate::jobs::job::{Job, Plan, Wanted};
use crate::statement::Creation;
use crate::table::Table;
use crate::tree::{self, JOBS, TABLES};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use client::zookeeper::{Kind, child_of};
use rows::{Format, Layout, avro};

pub(crate) async fn create(creation: Creation, text: &str, catalog: &mut Catalog) -> Result<String> {
    catalog.tree.demand()?;
    let (name, noun, is_job) = (creation.name.clone(), creation.keeps.noun(), creation.query.is_some());
    let (folder, other) = if is_job { (JOBS, TABLES) } else { (TABLES, JOBS) };
    let path = child_of(folder, &name);
    let taken = || anyhow!("{name} already exists; DROP it first, or use CREATE OR REPLACE");
    ensure!(
        catalog.tree.get(&child_of(other, &name)).await?.is_none(),
        "{name} already exists under {other}; DROP it first"
    );
    let former = catalog.tree.get(&path).await?;
    if former.is_some() && !creation.replaces {
        return Err(taken());
    }
    let mut plan = None;
    let content = match is_job {
        true => {
            let mut job = Job::new(text);
            plan = Some(Plan::new(&name, &mut job, catalog).await?);
            serde_json::to_string(&job)?
        }
        false => serde_json::to_string(&declaration(creation, catalog).await?)?,
    };
    catalog.tree.ensure(folder).await?;
    if let Some(plan) = &plan {
        match &former {
            Some(former) => plan.check_succession(&former.text, catalog).await?,
            None => crate::jobs::resources::remove(&catalog.kafka, &name).await?,
        }
        crate::jobs::resources::ensure(&catalog.kafka, plan).await?;
    }
    match &former {
        Some(former) => catalog.tree.set(&path, &content, former.version).await?,
        None => {
            catalog.tree.create(&path, &content, Kind::Persistent).await?.then_some(()).ok_or_else(taken)?
        }
    }
    let done = format!("{} the {noun} {name}", if former.is_some() { "replaced" } else { "created" });
    let lacks_worker = is_job && catalog.tree.children(tree::WORKERS).await?.is_empty();
    Ok(if lacks_worker { format!("{done}; waiting for {}", crate::jobs::overview::NO_WORKER) } else { done })
}

/// What a declaration leaves open is guessed now, and stays.
async fn declaration(creation: Creation, catalog: &Catalog) -> Result<Table> {
    let Creation { name, keeps, fields, mut options, .. } = creation;
    let topic = tree::name(&options.text("topic").unwrap_or(name))?;
    let formats = [
        ("json", Format::Json),
        ("csv", Format::Csv(b',')),
        ("avro", Format::Avro(None)),
        ("text", Format::Text),
        ("bytes", Format::Bytes),
    ];
    let mut format = options.choice("format", &formats)?;
    if let Some(schema) = options.text("avro_schema") {
        ensure!(matches!(format, None | Some(Format::Avro(_))), "avro_schema needs format = 'avro'");
        format = Some(Format::Avro(Some(schema)));
    }
    if let Some(text) = options.text("delimiter") {
        let (Some(Format::Csv(delimiter)), &[byte]) = (&mut format, text.as_bytes()) else {
            bail!("a delimiter is one ASCII character, and needs format = 'csv'");
        };
        *delimiter = byte;
    }
    let binary_keys = options.choice("key_format", &[("text", false), ("bytes", true)])?;
    options.refuse_rest("topic, format, key_format, delimiter and avro_schema")?;
    let sample = catalog.sample(&topic).await?;
    let guessed = catalog.layout_of(&sample, &topic).await?;
    let is_avro = matches!(guessed.format, Format::Avro(_));
    let format = format.unwrap_or(if fields.is_some() && !is_avro { Format::Json } else { guessed.format });
    let of_schema =
        |text| avro::Schema::parse(text).map(|schema| schema.fields()).map_err(|reason| anyhow!(reason));
    let mut fields = match (&format, fields) {
        (Format::Text | Format::Bytes, Some(_)) => {
            bail!("text and bytes have no fields; omit the columns and use _value")
        }
        (Format::Text | Format::Bytes, None) => Vec::new(),
        (Format::Avro(Some(schema)), fields) => fields.unwrap_or(of_schema(schema)?),
        (_, Some(fields)) => fields,
        (Format::Json, None) => sample.fields(),
        (Format::Avro(None), None) => catalog.avro_fields(&sample).await?,
        (Format::Csv(_), None) => bail!("CSV has no column names; list the columns"),
    };
    fields.retain(|field| !rows::OF_RECORD.contains(&&*field.name));
    Ok(Table {
        topic,
        keeps,
        layout: Layout { format, fields, binary_keys: binary_keys.unwrap_or(guessed.binary_keys) },
    })
}

pub(crate) async fn remove(name: &str, may_be_missing: bool, catalog: &mut Catalog) -> Result<String> {
    if catalog.tree.delete(&child_of(TABLES, name)).await? {
        return Ok(format!("dropped {name}; its topic is kept"));
    }
    if catalog.tree.delete(&child_of(JOBS, name)).await? {
        let removed = crate::jobs::resources::remove(&catalog.kafka, name).await;
        removed
            .with_context(|| format!("dropped the job {name}, but could not delete its offsets or state"))?;
        return Ok(format!("dropped {name}; its topic is kept"));
    }
    ensure!(may_be_missing, client::Error::Missing(format!("stream or table {name}")));
    Ok(format!("there is no stream or table {name}"))
}

pub(crate) async fn want(name: &str, wanted: Wanted, catalog: &mut Catalog) -> Result<String> {
    catalog.tree.demand()?;
    let path = child_of(JOBS, name);
    let znode =
        catalog.tree.get(&path).await?.ok_or_else(|| client::Error::Missing(format!("job {name}")))?;
    let job = Job { state: wanted, ..Job::read(&znode.text)? };
    catalog.tree.set(&path, &serde_json::to_string(&job)?, znode.version).await?;
    Ok(format!("{} {name}", if wanted == Wanted::Paused { "paused" } else { "resumed" }))
}
