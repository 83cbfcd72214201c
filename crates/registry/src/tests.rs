//! The REST API against an in-memory log. Every script runs twice: as is, and with compaction and a reload after each change.
use crate::catalog::Catalog;
use crate::records::{Record, to_json};
use crate::state::State;
use crate::{Access, Code, Request, Result};
use base::RwLock;
use security::authorizer::AclOperation;

struct Fixture {
    log: Vec<(String, Option<String>)>,
    compacts: bool,
}

impl Fixture {
    fn call(&mut self, access: &Access, method: &str, target: &str, body: &str) -> Result<String> {
        let mut state = State::default();
        for (offset, (key, value)) in self.log.iter().enumerate() {
            let is_obsolete = value.is_none() || self.log[offset + 1..].iter().any(|later| later.0 == *key);
            let record = Record::parse(offset as i64, 0, key.as_bytes(), value.as_deref().map(str::as_bytes));
            record
                .into_iter()
                .flatten()
                .filter(|_| !(self.compacts && is_obsolete))
                .for_each(|it| state.apply(it));
        }
        let (state, world) = (RwLock::new(state), base::World::system());
        let (catalog, request) =
            (Catalog::new(&state, &*world.clock), Request::new(method, target, expand(body).into())?);
        if let Some(response) = catalog.query(&request, access)? {
            return Ok(response);
        }
        let change = catalog.change(&request)?;
        self.log.extend(change.records);
        Ok(change.response)
    }
}

/// `$NAME` is a schema field. A single quote is a double quote, and a backtick is an escaped one.
fn expand(text: &str) -> String {
    let record = |fields| format!("{{`type`:`record`,`name`:`R`,`fields`:[{fields}]}}");
    let schemas = [
        ("$INT", "`int`".to_owned()),
        ("$LONG", "`long`".to_owned()),
        ("$EMPTY", record("")),
        ("$OPTIONAL", record("{`name`:`a`,`type`:`int`,`default`:0}")),
        ("$REQUIRED", record("{`name`:`a`,`type`:`int`}")),
    ];
    let text =
        text.replace("$REFERRER", "'schema':'[`R`]','references':[{'name':'R','subject':'r','version':-1}]");
    let text =
        schemas.iter().fold(text, |text, (name, schema)| text.replace(name, &format!("'schema':'{schema}'")));
    text.replace('\'', "\"").replace('`', "\\\"")
}

macro_rules! codes {
    ($($name:ident)*) => { [$((stringify!($name), Code::$name)),*] };
}

/// Each line is `METHOD TARGET BODY => EXPECTED`, where the last is an error code or a part of the response. With a leading `*`,
/// the client may only describe and write topic `t`. `RECORD KEY VALUE` appends a record of another registry.
fn run(script: &str) -> Fixture {
    let codes = codes!(BAD_REQUEST FORBIDDEN UNKNOWN_PATH SUBJECT_NOT_FOUND VERSION_NOT_FOUND SCHEMA_NOT_FOUND
        SUBJECT_SOFT_DELETED SUBJECT_NOT_SOFT_DELETED VERSION_SOFT_DELETED VERSION_NOT_SOFT_DELETED
        LEVEL_NOT_CONFIGURED MODE_NOT_CONFIGURED METHOD_NOT_ALLOWED INCOMPATIBLE_SCHEMA INVALID_SCHEMA
        INVALID_VERSION INVALID_LEVEL INVALID_MODE NOT_PERMITTED REFERENCE_EXISTS INVALID_SUBJECT);
    let [fixture, _] = [false, true].map(|compacts| {
        let mut fixture = Fixture { log: Vec::new(), compacts };
        for line in script.lines().map(str::trim) {
            let (request, expected) = line.split_once("=> ").unwrap_or((line, ""));
            let [method, target, body] = Vec::from_iter(request.splitn(3, ' '))[..] else { panic!("{line}") };
            if method == "RECORD" {
                fixture.log.push((expand(target), Some(expand(body))));
                continue;
            }
            let is_limited = method.starts_with('*');
            let access = Access::new(move |operation, topic| {
                !is_limited
                    || (topic == Some("t")
                        && matches!(operation, AclOperation::Describe | AclOperation::Write))
            });
            let outcome = fixture.call(&access, method.trim_start_matches('*'), target, body);
            match codes.iter().find(|it| it.0 == expected) {
                Some((_, code)) => assert_eq!(outcome.map_err(|it| it.error_code), Err(*code), "{line}"),
                None => assert!(
                    outcome.as_ref().is_ok_and(|it| it.contains(&expand(expected))),
                    "{line}: {}",
                    to_json(&outcome)
                ),
            }
        }
        fixture
    });
    fixture
}

#[test]
fn equal_schemas_share_an_id_within_a_context() {
    run("POST /subjects/a/versions {$INT,'unknown':1,'references':null} => 'version':1,'id':1,'guid':'ef524ea1-b91e-7317-3d93-8ade36c1db32'
        POST /subjects/a/versions {'schema':'{`type`: `int`}'} => 'version':1,'id':1
        POST /subjects/a/versions {$LONG} => 'version':2,'id':2
        POST /subjects/a/versions {$INT} => 'version':1,'id':1
        POST /subjects/b%2Fc/versions {$LONG} => 'subject':'b/c','version':1,'id':2
        POST /contexts/.c/subjects/a/versions {$LONG} => 'subject':':.c:a','version':1,'id':1
        GET /schemas/ids/1 => $INT
        GET /schemas/ids/1/schema?subject=:.c:a => 'long'
        GET /schemas/ids/2/subjects => ['a','b/c']
        GET /schemas/ids/2/versions?offset=1 => [{'subject':'b/c','version':1}]
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32/ids => [{'context':'.','id':1}]
        GET /subjects => [':.c:a','a','b/c']
        GET /subjects?subjectPrefix=a => ['a']
        GET /contexts/.c/subjects => [':.c:a']
        GET /contexts => ['.','.c']
        GET /schemas?subjectPrefix=a&latestOnly=true => [{'subject':'a','version':2
        POST /subjects/a {$LONG} => 'version':2
        POST /subjects/m/versions {$INT,'metadata':{'properties':{'k':'v'}}} => 'id':3
        POST /subjects/m/versions {$LONG} => 'metadata':{'properties':{'k':'v'}}
        POST /subjects/a {$EMPTY} => SCHEMA_NOT_FOUND
        GET /schemas/ids/9 => SCHEMA_NOT_FOUND
        GET /subjects/x/versions => SUBJECT_NOT_FOUND
        GET /subjects/a/versions/3 => VERSION_NOT_FOUND
        GET /subjects/a/versions/0 => INVALID_VERSION
        POST /subjects/a/versions {'schema':'x'} => INVALID_SCHEMA
        POST /subjects/a/versions {$INT,'ruleSet':{'domainRules':[{}]}} => INVALID_SCHEMA
        POST /subjects/a/versions { => BAD_REQUEST
        POST /subjects/__GLOBAL/versions {$INT} => INVALID_SUBJECT
        PUT /subjects => METHOD_NOT_ALLOWED
        GET /associations/resources/-/t => UNKNOWN_PATH");
}

#[test]
fn levels_and_normalization_are_inherited() {
    run("POST /compatibility/subjects/:.c:a/versions/latest {$EMPTY} => {'is_compatible':true}
        POST /subjects/:.c:a/versions {$EMPTY} => 'version':1
        POST /subjects/:.c:a/versions {$REQUIRED} => INCOMPATIBLE_SCHEMA
        POST /subjects/:.c:a/versions {$OPTIONAL} => 'version':2
        POST /compatibility/subjects/:.c:a/versions {$REQUIRED} => true
        PUT /config/:.c: {'compatibility':'backward_transitive'} => {'compatibility':'BACKWARD_TRANSITIVE'}
        POST /compatibility/subjects/:.c:a/versions?verbose=true {$REQUIRED} => DEFAULT_VALUE at R.a
        GET /config => {'compatibilityLevel':'BACKWARD'}
        GET /config/:.c:a => LEVEL_NOT_CONFIGURED
        GET /config/:.c:a?defaultToGlobal=true => BACKWARD_TRANSITIVE
        PUT /config/:.c:a {'compatibility':'NONE'} => NONE
        POST /subjects/:.c:a/versions {'schemaType':'JSON','schema':'{`b`:1,`a`:1}'} => 'version':3
        POST /subjects/:.c:a {'schemaType':'JSON','schema':'{`a`:1,`b`:1}'} => SCHEMA_NOT_FOUND
        PUT /config {'normalize':true} => {'normalize':true}
        POST /subjects/:.c:a {'schemaType':'JSON','schema':'{`a`:1,`b`:1}'} => 'version':3
        DELETE /config/:.c:a => NONE
        POST /subjects/:.c:a/versions {$INT} => INCOMPATIBLE_SCHEMA
        PUT /config {'compatibility':'x'} => INVALID_LEVEL
        PUT /config/a {'compatibility':'FULL','alias':'b'} => INVALID_LEVEL");
}

#[test]
fn a_deleted_id_is_never_assigned_to_another_schema() {
    run("POST /subjects/a/versions {$INT} => 'id':1
        POST /subjects/a/versions {$LONG} => 'id':2
        DELETE /subjects/a/versions/2?permanent=true => VERSION_NOT_SOFT_DELETED
        DELETE /subjects/a/versions/latest => 2
        DELETE /subjects/a/versions/2 => VERSION_SOFT_DELETED
        GET /subjects/a/versions => [1]
        GET /schemas/ids/2 => $LONG
        POST /subjects/a/versions {$LONG} => 'version':3,'id':2
        GET /subjects/a/versions?deleted=true => [1,3]
        PUT /config/a {'compatibility':'FULL'} => FULL
        DELETE /subjects/a?permanent=true => SUBJECT_NOT_SOFT_DELETED
        DELETE /subjects/a => [1,3]
        DELETE /subjects/a => SUBJECT_SOFT_DELETED
        GET /subjects => []
        DELETE /subjects/a?permanent=true => [1,3]
        GET /schemas/ids/2 => SCHEMA_NOT_FOUND
        GET /config/a => LEVEL_NOT_CONFIGURED
        DELETE /config/__zoolog_retired_id_2 => INVALID_SUBJECT
        POST /subjects/a/versions {$EMPTY} => 'version':1,'id':3
        GET /subjects/a/versions => [1]
        PUT /mode/b {'mode':'IMPORT'} => IMPORT
        POST /subjects/b/versions {$INT,'id':2} => NOT_PERMITTED
        POST /subjects/b/versions {$LONG,'id':2} => 'id':2");
}

#[test]
fn a_migrated_subject_keeps_its_rules() {
    run("RECORD {'keytype':'SCHEMA','subject':'a','version':1,'magic':1} {'id':1,$INT,'ruleSet':{'domainRules':[{}]}}
        POST /subjects/a/versions {$LONG} => 'ruleSet':{'domainRules':[{}]}");
}

#[test]
fn modes_restrict_changes() {
    run("POST /subjects/a/versions {$INT} => 'id':1
        POST /subjects/a/versions {$LONG,'id':7} => NOT_PERMITTED
        GET /mode/a => MODE_NOT_CONFIGURED
        PUT /mode {'mode':'x'} => INVALID_MODE
        PUT /mode {'mode':'READONLY'} => {'mode':'READONLY'}
        POST /subjects/a/versions {$INT} => 'id':1
        POST /subjects/a/versions {$LONG} => NOT_PERMITTED
        DELETE /subjects/a => NOT_PERMITTED
        PUT /mode {'mode':'IMPORT'} => NOT_PERMITTED
        PUT /mode?force=true {'mode':'IMPORT'} => IMPORT
        POST /subjects/a/versions {$EMPTY} => NOT_PERMITTED
        POST /subjects/a/versions {$EMPTY,'id':1} => NOT_PERMITTED
        POST /subjects/a/versions {$EMPTY,'id':70,'version':1} => NOT_PERMITTED
        POST /subjects/a/versions {$EMPTY,'id':70,'version':5} => 'version':5,'id':70
        DELETE /mode => IMPORT
        POST /subjects/a/versions {$OPTIONAL} => 'version':6,'id':71");
}

#[test]
fn references_stay_resolvable_and_readable() {
    run("POST /subjects/t-value/versions {$REFERRER} => INVALID_SCHEMA
        POST /subjects/r/versions {$EMPTY} => 'id':1
        *GET /schemas/ids/1 => FORBIDDEN
        *POST /subjects/t-value/versions {$REFERRER} => FORBIDDEN
        POST /subjects/t-value/versions {$REFERRER} => 'subject':'r','version':1}]
        *GET /subjects/r/versions/1/referencedby => [2]
        *POST /subjects/r/versions {$EMPTY} => 'id':1
        *POST /subjects/r/versions {$OPTIONAL} => FORBIDDEN
        *POST /subjects/t-key/versions {$INT,'id':9} => FORBIDDEN
        DELETE /subjects/r => REFERENCE_EXISTS
        DELETE /subjects/t-value => [1]
        DELETE /subjects/r/versions/1 => 1
        DELETE /subjects/r?permanent=true => REFERENCE_EXISTS
        DELETE /subjects/t-value?permanent=true => [1]
        DELETE /subjects/r?permanent=true => [1]");
}

#[test]
fn records_of_other_registries_are_read_and_kept_readable() {
    let fixture = run("RECORD {'subject':'a','version':1,'magic':1,'keytype':'SCHEMA'} {'id':5,'schema':'{ `type`: `int` }','x':1}
        RECORD {'keytype':'SCHEMA','subject':'b','version':1,'magic':1} {'id':6,'schema':'unparsable'}
        RECORD {'keytype':'SCHEMA','subject':'c','version':1,'magic':1} {'id':6,$LONG}
        RECORD {'keytype':'SCHEMA','subject':'d','version':1,'magic':1} {'id':7,$INT,'deleted':true}
        RECORD {'keytype':'CLEAR_SUBJECT','subject':'d','magic':0} {'subject':'d'}
        RECORD {'keytype':'SCHEMA','subject':'e','version':1,'magic':1} {'id':8,'schemaType':'XML','schema':''}
        RECORD {'keytype':'FUTURE'} {}
        RECORD malformed {}
        GET /subjects?deleted=true => ['a','b','c']
        POST /subjects/a/versions {$INT} => 'version':1,'id':5
        POST /subjects/b/versions {'schema':'unparsable'} => 'version':1,'id':6
        GET /schemas/ids/6/schema?subject=c => unparsable
        DELETE /subjects/a/versions/1 => 1
        GET /schemas/ids/5 => 'x':1
        DELETE /subjects/a/versions/1?permanent=true => 1
        GET /schemas/ids/5 => SCHEMA_NOT_FOUND
        POST /subjects/u/versions {$LONG} => 'id':9
        DELETE /subjects/u => [1]
        PUT /config {'compatibility':'FULL'} => FULL
        PUT /mode/u {'mode':'IMPORT'} => IMPORT");
    let expected = [
        "{'keytype':'SCHEMA','subject':'u','version':1,'magic':1} {'subject':'u','version':1,'id':9,",
        "{'keytype':'DELETE_SUBJECT','subject':'u','magic':0} {'subject':'u','version':1}",
        "{'keytype':'CONFIG','subject':null,'magic':0} {'compatibilityLevel':'FULL'}",
        "{'keytype':'MODE','subject':'u','magic':0} {'subject':'u','mode':'IMPORT'}",
    ];
    for ((key, value), expected) in fixture.log.iter().rev().zip(expected.iter().rev()) {
        let record = format!("{key} {}", value.as_deref().unwrap_or_default());
        assert!(record.starts_with(&expand(expected)), "{record}");
    }
}
