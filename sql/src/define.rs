//! The statements that change znodes: CREATE, DROP, PAUSE and RESUME. Each returns a message that describes what it did.
//!
//! Invariants: a job that can't run is rejected before its znode is written. A new job never inherits offsets or state from an
//! earlier job with the same name. A topic with user records is deleted only by DELETE TOPIC.
use crate::catalog::Catalog;
use crate::execution::OutputOptions;
use crate::inference::Tables;
use crate::jobs::job::{Job, Plan, Wanted};
use crate::jobs::resources;
use crate::query::Query;
use crate::statement::Creation;
use crate::tree::{self, JOBS, TABLES, Tree, Znode};
use crate::{declaration, select, views};
use anyhow::{Context as _, Result, anyhow, ensure};
use client::zookeeper::{Kind, child_of};

fn taken(name: &str) -> anyhow::Error {
    anyhow!("{name} already exists; DROP it first, or use CREATE OR REPLACE")
}

/// The znode under `dir` that a new definition replaces.
async fn replaced(dir: &str, name: &str, replaces: bool, tree: &mut Tree) -> Result<Option<Znode>> {
    tree.demand()?;
    let other = if dir == JOBS { TABLES } else { JOBS };
    ensure!(
        tree.get(&child_of(other, name)).await?.is_none(),
        "{name} already exists under {other}; DROP it first"
    );
    let former = tree.get(&child_of(dir, name)).await?;
    ensure!(former.is_none() || replaces, taken(name));
    Ok(former)
}

/// Writes a definition, and returns what has happened to it.
async fn store(
    dir: &str,
    name: &str,
    content: &str,
    former: Option<&Znode>,
    tree: &mut Tree,
) -> Result<&'static str> {
    let path = child_of(dir, name);
    match former {
        Some(former) => tree.set(&path, content, former.version).await.map(|()| "replaced"),
        None => tree
            .create(&path, content, Kind::Persistent)
            .await?
            .then_some("created")
            .ok_or_else(|| taken(name)),
    }
}

pub(crate) async fn create_view(
    name: &str,
    replaces: bool,
    text: &str,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<String> {
    let former = replaced(TABLES, name, replaces, &mut catalog.tree).await?;
    ensure!(
        former.as_ref().is_none_or(|it| views::statement_in(&it.text).is_some()),
        "{name} is a stream or a table; DROP it first"
    );
    let is_topic = catalog.kafka.cluster_with(&[name]).await.is_ok();
    ensure!(!is_topic || former.is_some(), "the view would hide the topic {name}; choose another name");
    let mut own = [(name.to_owned(), text.to_owned())].into();
    let query = views::expand(Query::all_of(name)?, &mut own, &Tables::new(), catalog).await?;
    select::describe(&query, catalog, output_options).await?;
    catalog.tree.ensure(TABLES).await?;
    let done = store(TABLES, name, &views::znode(text), former.as_ref(), &mut catalog.tree).await?;
    Ok(format!("{done} the view {name}"))
}

pub(crate) async fn create(creation: Creation, text: &str, catalog: &mut Catalog) -> Result<String> {
    let (name, noun, is_job) = (creation.name.clone(), creation.keeps.noun(), creation.query.is_some());
    let dir = if is_job { JOBS } else { TABLES };
    let former = replaced(dir, &name, creation.replaces, &mut catalog.tree).await?;
    let mut plan = None;
    let content = match is_job {
        true => {
            let mut job = Job::new(text);
            let former = former.as_ref().and_then(|it| Job::read(&it.text).ok());
            plan = Some(plan_job(&name, &mut job, former, catalog).await?);
            serde_json::to_string(&job)?
        }
        false => {
            let mut declared = serde_json::to_value(declaration::table(creation, catalog).await?)?;
            // For `zoolog apply` and `zoolog dump`.
            declared["sql"] = text.trim().into();
            declared.to_string()
        }
    };
    catalog.tree.ensure(dir).await?;
    if let Some(plan) = &plan {
        // A node relays only reads of the registry. The job registers its schema too.
        if !matches!(catalog.tree, Tree::Relayed(_)) {
            plan.register_schema().await?;
        }
        if former.is_none() {
            resources::remove(&catalog.kafka, &name).await?;
        }
        resources::ensure(&catalog.kafka, plan).await?;
    }
    let done = store(dir, &name, &content, former.as_ref(), &mut catalog.tree).await?;
    let done = format!("{done} the {noun} {name}");
    let lacks_worker = is_job && catalog.tree.children(tree::WORKERS).await?.is_empty();
    Ok(if lacks_worker { format!("{done}; waiting for {}", crate::jobs::overview::NO_WORKER) } else { done })
}

/// Plans a job, and checks that it can continue from the offsets, state and output of the job that it replaces.
async fn plan_job(name: &str, job: &mut Job, former: Option<Job>, catalog: &mut Catalog) -> Result<Plan> {
    let mut predecessor = None;
    if let Some(former) = &former {
        predecessor = Plan::new(name, &mut former.clone(), catalog).await.ok();
        job.succeed(former, predecessor.as_ref().is_some_and(|it| it.is_stateful), catalog).await?;
        rows::warnings::clear();
    }
    let plan = Plan::new(name, job, catalog).await?;
    predecessor.map_or(Ok(()), |it| plan.check_identity(&it.identity))?;
    if former.as_ref().and_then(Job::output).is_none_or(|it| it.topic != plan.output.topic) {
        resources::check_output(&catalog.kafka, &plan).await?;
    }
    Ok(plan)
}

pub(crate) async fn remove(
    name: &str,
    may_be_missing: bool,
    deletes_topic: bool,
    catalog: &mut Catalog,
) -> Result<String> {
    let mut output = None;
    if deletes_topic {
        ensure!(
            catalog.tree.get(&child_of(TABLES, name)).await?.is_none(),
            "DELETE TOPIC deletes the output of a job, but {name} is a declaration; use zoolog topic delete"
        );
        output = catalog.declared(name).await?.map(|it| it.topic);
    }
    let kept = if catalog.view(name).await?.is_some() { "" } else { "; its topic is kept" };
    if catalog.tree.delete(&child_of(TABLES, name)).await? {
        return Ok(format!("dropped {name}{kept}"));
    }
    if catalog.tree.delete(&child_of(JOBS, name)).await? {
        let removed = resources::remove(&catalog.kafka, name).await;
        removed
            .with_context(|| format!("dropped the job {name}, but could not delete its offsets or state"))?;
        let Some(topic) = output else { return Ok(format!("dropped {name}; its topic is kept")) };
        let deleted = catalog.kafka.delete_topic(&topic).await;
        deleted.with_context(|| format!("dropped the job {name}, but could not delete its topic"))?;
        return Ok(format!("dropped {name} and deleted the topic {topic}"));
    }
    ensure!(may_be_missing, client::Error::Missing(format!("stream or table {name}")));
    Ok(format!("there is no stream or table {name}"))
}

pub(crate) async fn want(name: &str, wanted: Wanted, catalog: &mut Catalog) -> Result<String> {
    catalog.tree.demand()?;
    let path = child_of(JOBS, name);
    let znode =
        catalog.tree.get(&path).await?.ok_or_else(|| client::Error::Missing(format!("job {name}")))?;
    let mut job = Job::read(&znode.text)?;
    job.state = wanted;
    catalog.tree.set(&path, &serde_json::to_string(&job)?, znode.version).await?;
    Ok(format!("{} {name}", if wanted == Wanted::Paused { "paused" } else { "resumed" }))
}
