//! Executes one statement.
//!
//! Invariant: the output ends with a status, at the latest soon after the timeout.
use crate::catalog::Catalog;
use crate::meter::{Limits, Meter};
use crate::output::{Form, Output};
use crate::query::Emit;
use crate::statement::{self, Statement};
use crate::{Cli, define, follow, insert, select, show, views};
use anyhow::Result;
use base::Mutex;
use datafusion::arrow::array::RecordBatch;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often progress is reported.
const TICK: Duration = Duration::from_millis(250);
/// How long after its deadline a query may continue to process the data that it has read.
const GRACE: Duration = Duration::from_secs(2);

/// The output of a query, and its limits.
#[derive(Clone)]
pub(crate) struct OutputOptions {
    pub(crate) output: Arc<Mutex<Output>>,
    pub(crate) meter: Arc<Meter>,
}

impl OutputOptions {
    pub(crate) fn new(output: Output, limits: &Limits, follows: bool) -> OutputOptions {
        OutputOptions { output: Arc::new(Mutex::new(output)), meter: Arc::new(Meter::new(limits, follows)) }
    }

    /// Prints rows up to the row limit. Returns false if the limit is exceeded.
    pub(crate) fn show(&self, rows: &RecordBatch) -> Result<bool> {
        let granted = self.meter.grant_rows(rows.num_rows());
        self.output.lock().rows(&rows.slice(0, granted))?;
        Ok(granted == rows.num_rows())
    }

    /// Reports progress, and exits the process after the deadline. It runs on a thread, because a computation never yields.
    fn watch(self, follows: bool) {
        loop {
            std::thread::sleep(TICK);
            if self.meter.deadline().is_some_and(|deadline| Instant::now() > deadline + GRACE) {
                self.meter.run_out_of_time();
                let _unread = self.output.lock().end(&self.meter.end());
                std::process::exit(1);
            }
            if self.output.lock().progress(&self.meter.progress(), !follows).is_err() {
                // The output was closed.
                std::process::exit(0);
            }
        }
    }
}

/// Executes a statement of the command line.
pub(crate) async fn execute(text: &str, cli: &Cli, catalog: Catalog) -> Result<ExitCode> {
    let (mut parsed, mut limits) = (statement::parse(text), cli.limits.clone());
    if let Ok(Statement::Select(query)) = &mut parsed
        && cli.follow
        && query.emit == Emit::Once
    {
        query.emit = Emit::Changes;
    }
    // An export is meant to be complete.
    if matches!(cli.output, Form::Csv | Form::Parquet) {
        limits.max_rows.get_or_insert(0);
    }
    execute_parsed(parsed, text, Output::new(cli.output)?, &limits, catalog).await
}

/// Executes a statement, or reports why it could not be parsed.
pub(crate) async fn execute_parsed(
    parsed: Result<Statement>,
    text: &str,
    output: Output,
    limits: &Limits,
    mut catalog: Catalog,
) -> Result<ExitCode> {
    let follows = matches!(&parsed, Ok(Statement::Select(query)) if query.emit != Emit::Once);
    let output_options = OutputOptions::new(output, limits, follows);
    let done = async {
        let watched = output_options.clone();
        std::thread::Builder::new().spawn(move || watched.watch(follows))?;
        execute_statement(parsed?, text, follows, &mut catalog, &output_options).await
    };
    let done = done.await;
    let summary = match &done {
        Ok(()) => output_options.output.lock().end(&serde_json::json!({})),
        Err(error) => output_options.output.lock().fail(error),
    };
    catalog.tree.close().await;
    done.and(summary)
        .map(|()| if output_options.meter.is_cut() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn execute_statement(
    statement: Statement,
    text: &str,
    follows: bool,
    catalog: &mut Catalog,
    output_options: &OutputOptions,
) -> Result<()> {
    let sentence = match statement {
        Statement::Select(query) => {
            let query = views::expand_current(query, catalog).await?;
            match follows {
                true => tokio::select! {
                    ended = follow::run(query, catalog, output_options) => ended?,
                    _ = tokio::signal::ctrl_c() => {}
                },
                false => select::run(&query, catalog, output_options).await?,
            }
            return output_options.output.lock().end(&output_options.meter.end());
        }
        Statement::Explain(query) => {
            let query = views::expand_current(query, catalog).await?;
            return select::explain(&query, catalog, output_options).await;
        }
        Statement::Insert { name, columns, query } => {
            let query = views::expand_current(query, catalog).await?;
            let count = insert::run(&name, columns, &query, catalog, output_options).await?;
            let sentence = format!("inserted {count} row{} into {name}", if count == 1 { "" } else { "s" });
            return output_options.output.lock().done(&sentence, count);
        }
        Statement::CreateView { name, replaces, .. } => {
            define::create_view(&name, replaces, text, catalog, output_options).await?
        }
        Statement::Show(what) => return show::list(what, catalog, output_options).await,
        Statement::Describe(name) => return show::describe(&name, catalog, output_options).await,
        Statement::Create(creation) => define::create(creation, text, catalog).await?,
        Statement::Drop { name, may_be_missing, deletes_topic } => {
            define::remove(&name, may_be_missing, deletes_topic, catalog).await?
        }
        Statement::Want(name, wanted) => define::want(&name, wanted, catalog).await?,
    };
    output_options.output.lock().done(&sentence, 0)
}
