//! The table of console API calls, and which of them modify data.
use super::problem::{CallResult, Problem};
use super::{
    RequestContext, groups, locks, logins, nodes, records, schemas, sessions, settings, topics, transfer,
    znodes,
};
use hyper::StatusCode;
use serde::de::DeserializeOwned;

macro_rules! calls {
    ($( $kind:ident $name:literal => $handler:path; )+) => {
        /// The names of all calls.
        pub(crate) const CALLS: &[&str] = &[$( $name ),+];

        /// Dispatches a call to its handler.
        pub(super) async fn execute(context: &RequestContext<'_>, name: &str, body: &[u8]) -> CallResult {
            match name {
                $( $name => {
                    let _turn = $kind(context).await?;
                    Box::pin($handler(context, parse(body)?)).await
                } )+
                _ => Err(Problem::new(StatusCode::NOT_FOUND, "Unknown API endpoint.")),
            }
        }
    };
}

calls! {
    at_once "me" => logins::me;
    at_once "login" => logins::log_in;
    at_once "logout" => logins::log_out;
    at_once "oidc/start" => super::single_sign_on::start;
    at_once "oidc/finish" => super::single_sign_on::finish;
    read "overview" => nodes::overview;
    read "nodes" => nodes::list;
    read "balancer" => super::balancer::report;
    change "balancer/alter" => super::balancer::alter;
    read "link" => super::link::status;
    read "topics" => topics::list;
    read "topic" => topics::show;
    read "partitions" => super::partitions::list;
    change "topic/grow" => topics::grow;
    change "topic/create" => topics::create;
    change "topic/delete" => topics::delete;
    read "records" => records::list;
    read "record" => records::show;
    read "record/export" => super::record_export::export;
    change "record/create" => records::create;
    read "subjects" => schemas::list;
    read "subject" => schemas::show;
    change "subject/register" => super::schema_changes::register;
    change "compatibility/set" => super::schema_changes::set_compatibility;
    read "groups" => groups::list;
    read "group" => groups::show;
    change "group/seek" => groups::seek;
    change "group/delete" => groups::delete;
    read "settings" => settings::list;
    change "setting/set" => settings::set;
    read "acls" => super::access::acls;
    change "acl/create" => super::access::create_acls;
    change "acl/delete" => super::access::delete_acls;
    read "users" => super::access::users;
    change "user/set" => super::access::set_user;
    change "user/delete" => super::access::delete_user;
    read "quotas" => super::access::quotas;
    change "quota/set" => super::access::set_quotas;
    read "children" => znodes::children;
    read "znode" => znodes::show;
    read "znode/search" => super::tree_search::search;
    read "znode/export" => transfer::export;
    change "znode/create" => znodes::create;
    change "znode/set" => znodes::set;
    change "znode/acl" => znodes::set_acl;
    change "znode/delete" => znodes::delete;
    change "znode/import" => transfer::import;
    // The history service has its own queue.
    at_once "history/diff" => super::history::diff;
    at_once "history/preview" => super::history::preview;
    change "history/restore" => super::history::restore;
    read "sessions" => sessions::list;
    read "session" => sessions::show;
    read "locks" => locks::list;
    // It mostly waits, and the Kafka front end limits concurrent measurements.
    at_once "clients" => super::clients::list;
}

type WorkerPermit<'a> = Result<Option<tokio::sync::SemaphorePermit<'a>>, Problem>;

async fn at_once<'a>(_: &RequestContext<'a>) -> WorkerPermit<'a> {
    Ok(None)
}

async fn read<'a>(context: &RequestContext<'a>) -> WorkerPermit<'a> {
    Ok(context.console.workers.acquire().await.ok())
}

async fn change<'a>(context: &RequestContext<'a>) -> WorkerPermit<'a> {
    if !context.may_write() {
        return Err(Problem::forbidden(context.write_denial()));
    }
    read(context).await
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(body).map_err(|error| Problem::bad(format!("Invalid request: {error}.")))
}
