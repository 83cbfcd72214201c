//! The REST API against an in-memory log. Every script runs twice: as is, and with compaction and a reload after each change.
use crate::catalog::Catalog;
use crate::memory::{Memory, Reservation};
use crate::records::{Record, to_json};
use crate::state::State;
use crate::{Access, Client, Code, Request, Result};
use base::RwLock;
use security::authorizer::AclOperation;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const MIB: usize = 1 << 20;

/// A limited client may only describe and write topic `t`.
struct User {
    is_limited: bool,
}

impl Client for User {
    fn is_allowed(&self, operation: AclOperation, topic: Option<&str>) -> bool {
        !self.is_limited
            || (topic == Some("t") && matches!(operation, AclOperation::Describe | AclOperation::Write))
    }

    fn log_denial(&self, _: AclOperation, _: Option<&str>) {}

    fn audited_as(&self) -> Option<(String, IpAddr)> {
        Some(("User:ann".to_owned(), [10, 0, 0, 7].into()))
    }
}

struct Fixture {
    log: Vec<(String, Option<String>)>,
    compacts: bool,
}

impl Fixture {
    fn state(&self) -> RwLock<State> {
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
        RwLock::new(state)
    }

    fn call(&mut self, access: &Access, method: &str, target: &str, body: &str) -> Result<String> {
        let (state, world, memory) = (self.state(), base::World::system(), Memory::new(128 * MIB));
        let catalog = Catalog::new(&state, &*world.clock, Reservation::new(&memory, None));
        let request = Request::new(method, target, expand(body).into())?;
        if let Some(response) = catalog.query(&request, access)? {
            return Ok(response);
        }
        let change = catalog.change(&request, crate::changes::IdFloor::default())?;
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
    let text = text.replace("$PROTO ", "'schemaType':'PROTOBUF','schema':");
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
            let access = Access::new(User { is_limited: method.starts_with('*') });
            let outcome = fixture.call(&access, method.trim_start_matches('*'), target, body);
            match codes.iter().find(|it| it.0 == expected) {
                Some((_, code)) => {
                    let found = outcome.map_err(|it| (it.error_code, it.denial.is_some()));
                    assert_eq!(found, Err((*code, *code == Code::FORBIDDEN)), "{line}");
                }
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
fn a_new_avro_version_may_keep_the_invalid_names_and_defaults_of_the_latest() {
    let schema = |namespace: &str, default: &str, more: &str| {
        let fields = format!("{{`name`:`s`,`type`:`string`,`default`:{default}}}{more}");
        format!(
            "'schema':'{{`type`:`record`,`name`:`Value`,`namespace`:`{namespace}.orders`,`fields`:[{fields}]}}'"
        )
    };
    let added = ",{`name`:`n`,`type`:[`null`,`int`],`default`:null}";
    let (first, second) = (schema("shop-db", "null", ""), schema("shop-db", "null", added));
    let [other_name, other_default, other_field] = [
        schema("shop-db.a-b", "null", added),
        schema("shop-db", "1", added),
        schema("shop-db", "null", ",{`name`:`t`,`type`:`string`,`default`:null}"),
    ];
    run(&format!(
        "POST /subjects/a/versions {{{first}}} => INVALID_SCHEMA
        PUT /mode/a {{'mode':'IMPORT'}} => IMPORT
        POST /subjects/a/versions {{{first},'id':1,'version':1}} => 'id':1
        PUT /mode/a {{'mode':'READWRITE'}} => READWRITE
        POST /subjects/a/versions {{{other_name}}} => INVALID_SCHEMA
        POST /subjects/a/versions {{{other_default}}} => INVALID_SCHEMA
        POST /subjects/a/versions {{{other_field}}} => INVALID_SCHEMA
        POST /compatibility/subjects/a/versions/latest {{{second}}} => 'is_compatible':true
        POST /subjects/a/versions {{{second}}} => 'version':2"
    ));
}

#[test]
fn the_checks_of_new_schemas_can_be_disabled() {
    let schema = "{'schema':'{`type`:`record`,`name`:`a-b`,`fields`:[]}'}";
    run(&format!(
        "PUT /config/a {{'validateNewSchemas':false}} => {{'validateNewSchemas':false}}
        POST /subjects/a/versions {schema} => 'version':1
        POST /subjects/a/versions {{$INT}} => INCOMPATIBLE_SCHEMA
        POST /subjects/b/versions {schema} => INVALID_SCHEMA
        PUT /config {{'compatibility':'FULL','validateNewSchemas':false}} => 'validateNewSchemas':false
        GET /config/b?defaultToGlobal=true => 'validateNewSchemas':false
        POST /subjects/b/versions {schema} => 'version':1
        PUT /config/c {{'validateNewSchemas':true}} => true
        POST /subjects/c/versions {schema} => INVALID_SCHEMA"
    ));
}

#[test]
fn a_configuration_field_takes_effect_or_is_rejected() {
    run("PUT /config {'compatibility':'FULL','validateFields':true} => INVALID_LEVEL
        PUT /config {'compatibility':'FULL','compatibilityPolicy':'LENIENT'} => INVALID_LEVEL
        PUT /config {'compatibility':'FULL','unknown':1} => INVALID_LEVEL
        PUT /config {'compatibility':'FULL','validateNewSchemas':'no'} => INVALID_LEVEL
        GET /config => BACKWARD
        PUT /config {'compatibility':'FULL','validateFields':false,'compatibilityPolicy':'STRICT','alias':null} => FULL");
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

#[test]
fn a_reference_opens_only_its_version() {
    run("POST /subjects/base/versions {$INT} => 'id':1
        POST /subjects/r/versions {$EMPTY} => 'id':2
        POST /subjects/t-value/versions {$REFERRER} => 'id':3
        POST /subjects/r/versions {$OPTIONAL,'references':[{'name':'b','subject':'base','version':1}]} => 'id':4
        POST /subjects/other/versions {'schema':'[`R`,`int`]','references':[{'name':'R','subject':'r','version':1}]} => 'id':5
        *GET /subjects/r/versions/1 => $EMPTY
        *GET /subjects/r/versions/1/schema => 'fields':[]
        *GET /subjects/r/versions/1/referencedby => [3]
        *GET /schemas/ids/2 => $EMPTY
        *POST /subjects/r {$EMPTY} => 'version':1
        *GET /subjects/r/versions/2 => FORBIDDEN
        *GET /subjects/r/versions/3 => FORBIDDEN
        *GET /subjects/r/versions/latest => FORBIDDEN
        *GET /subjects/r/versions/2/schema => FORBIDDEN
        *GET /subjects/r/versions/2/referencedby => FORBIDDEN
        *GET /subjects/r/versions => FORBIDDEN
        *GET /subjects/r/metadata => FORBIDDEN
        *GET /subjects/base/versions/1 => FORBIDDEN
        *GET /config/r?defaultToGlobal=true => FORBIDDEN
        *GET /mode/r?defaultToGlobal=true => FORBIDDEN
        *GET /schemas/ids/4 => FORBIDDEN
        *GET /schemas/ids/4/versions => FORBIDDEN
        *GET /schemas/ids/1 => FORBIDDEN
        *GET /subjects => ['t-value']
        *GET /schemas?subjectPrefix=r => []
        *POST /subjects/r {$REQUIRED} => FORBIDDEN
        *POST /compatibility/subjects/r/versions {$EMPTY} => FORBIDDEN
        *POST /compatibility/subjects/t-key/versions {$INT,'references':[{'name':'R','subject':'r','version':2}]} => FORBIDDEN
        *POST /subjects/t-key/versions {$REFERRER} => FORBIDDEN
        *POST /subjects/t-key/versions {$INT,'references':[{'name':'R','subject':'r','version':1}]} => FORBIDDEN
        *POST /subjects/t-value/versions {'schema':'[`R`,`long`]','references':[{'name':'R','subject':'r','version':1}]} => 'version':2");
}

#[test]
fn a_subject_is_found_in_any_context() {
    run("POST /subjects/a/versions {$INT} => 'id':1
        POST /subjects/:.c:t-value/versions {$LONG} => 'id':1
        POST /subjects/:.c:a/versions {$LONG} => 'id':1
        POST /subjects/:.c:t-value/versions {'schema':'`double`'} => 'id':2
        GET /schemas/ids/1?subject=t-value => $LONG
        *GET /schemas/ids/2/schema?subject=t-value => 'double'
        GET /schemas/ids/1/subjects?subject=t-value => [':.c:a',':.c:t-value']
        GET /schemas/ids/1?subject=a => $INT
        GET /schemas/ids/1?subject=unknown => $INT
        GET /schemas/ids/1?subject=:.:t-value => $INT
        GET /schemas/ids/2 => SCHEMA_NOT_FOUND
        GET /contexts/.d/schemas/ids/1?subject=t-value => SCHEMA_NOT_FOUND
        GET /subjects/t-value/versions/latest => 'subject':':.c:t-value','version':2
        GET /subjects/a/versions/1 => $INT
        POST /subjects/t-value {$LONG} => 'subject':':.c:t-value','version':1
        GET /subjects/t-value/versions/3 => SUBJECT_NOT_FOUND
        *GET /subjects/a/versions/1 => FORBIDDEN
        DELETE /subjects/t-value => SUBJECT_NOT_FOUND");
    let state = run("POST /subjects/a/versions {$INT} => 'id':1").state();
    for (query, expected) in [("", true), ("?subject=a", true), ("?subject=t-value", false)] {
        let request =
            Request::new("GET", &format!("/schemas/ids/1{query}"), Default::default()).expect("a route");
        assert_eq!(crate::queries::is_settled(&state.read(), &request), expected, "{query}");
    }
}

#[test]
fn an_import_is_formatted_and_every_spelling_keeps_its_id() {
    run("PUT /mode {'mode':'IMPORT'} => IMPORT
        POST /subjects/a/versions {'schema':'{ `name`: `R`, `type`: `record`, `fields`: [] }','id':5} => $EMPTY
        POST /subjects/b/versions {$EMPTY,'id':5} => 'id':5
        POST /subjects/c/versions {$OPTIONAL,'id':5} => NOT_PERMITTED
        POST /subjects/p/versions {$PROTO 'message M { optional M m = 1; } // c','id':6} => message M {\\n  optional M m = 1;\\n}\\n'
        POST /subjects/q/versions {$PROTO 'message M { optional .M m = 1; }','id':6} => optional M m
        POST /subjects/k/versions {$PROTO 'syntax = `proto3`;\\n\\nmessage K {\\n  reserved 1;\\n  reserved 2;\\n}\\n','id':7} => reserved 2;
        POST /subjects/g/versions {'schema':' `int`','id':8,'guid':'25bdae94-e02a-a7b2-9c71-50e4f2df58db'} => 'schema':' `int`'
        RECORD {'keytype':'SCHEMA','subject':'old','version':1,'magic':1} {'id':9,'schemaType':'JSON','schema':'{ `title`: `T` }'}
        POST /subjects/d/versions {'schemaType':'JSON','schema':'{`title`:`T`}','id':9} => 'id':9
        DELETE /mode => IMPORT
        POST /subjects/e/versions {$EMPTY} => 'id':5
        POST /subjects/f/versions {'schemaType':'JSON','schema':'{`title`:`T`}'} => 'id':9
        POST /subjects/h/versions {$INT} => 'id':8
        POST /subjects/i/versions {'schemaType':'JSON','schema':'{`T`:`title`}'} => 'id':10
        POST /subjects/j/versions?normalize=true {$PROTO 'message M { optional M m = 1; }'} => 'id':11");
}

#[test]
fn options_are_compared_by_their_values() {
    run("POST /subjects/a/versions?normalize=true {$PROTO 'import `confluent/meta.proto`; option (confluent.file_meta).doc = `d`;'} => file_meta).doc =
        POST /subjects/a {$PROTO 'import `confluent/meta.proto`; option (.confluent.file_meta) = { doc: `d` };'} => 'id':1
        POST /subjects/b/versions?normalize=true {$PROTO 'import `confluent/meta.proto`; option (confluent.file_meta) = { doc: `d` };'} => 'id':1
        POST /subjects/a {$PROTO 'import `confluent/meta.proto`; option (confluent.file_meta).doc = `e`;'} => SCHEMA_NOT_FOUND");
}

#[test]
fn a_name_cannot_hide_another_schema() {
    let [c1, c2] = [1, 2].map(|it| format!("{{'name':'c','subject':'c','version':{it}}}"));
    let [a, b] = ["a", "b"].map(|it| format!("{{'name':'{it}','subject':'{it}','version':1}}"));
    run(&format!(
        "POST /subjects/c/versions {{$PROTO 'message C {{}}'}} => 'version':1
        POST /subjects/c/versions {{$PROTO 'message C {{}} message New {{}}'}} => 'version':2
        POST /subjects/a/versions {{$PROTO 'import public `c`;','references':[{c1}]}} => 'version':1
        POST /subjects/b/versions {{$PROTO 'import public `c`; message B {{}}','references':[{c2}]}} => 'version':1
        POST /subjects/direct/versions {{$PROTO 'import `a`; import `c`; message M {{ optional New n = 1; }}','references':[{a},{c2}]}} => 'version':1
        POST /subjects/diamond/versions {{$PROTO 'import `a`; import `b`; message M {{ optional New n = 1; }}','references':[{a},{b}]}} => 'version':1
        POST /subjects/older/versions {{$PROTO 'import `b`; import `c`;','references':[{b},{c1}]}} => INVALID_SCHEMA"
    ));
    run(&format!(
        "POST /subjects/c/versions {{$EMPTY}} => 'version':1
        POST /subjects/c/versions {{$OPTIONAL}} => 'version':2
        POST /subjects/a/versions {{'schema':'[`R`]','references':[{c1}]}} => 'version':1
        POST /subjects/same/versions {{'schema':'[`R`]','references':[{a},{c1}]}} => 'version':1
        POST /subjects/mixed/versions {{'schema':'[`R`]','references':[{a},{c2}]}} => INVALID_SCHEMA"
    ));
}

#[test]
fn a_relative_name_is_resolved_against_its_document() {
    let reference =
        |name: &str, subject: &str| format!("{{'name':'{name}','subject':'{subject}','version':1}}");
    let [user_id, order_id] = ["user-id", "order-id"].map(|it| reference("id.json", it));
    let root = |[user, order]: [&str; 2], subjects: &str| {
        format!(
            "{{'schemaType':'JSON','schema':'{{`properties`:{{`u`:{{`$ref`:`{user}`}},`o`:{{`$ref`:`{order}`}}}}}}','references':[{},{}]}}",
            reference(user, &format!("user{subjects}")),
            reference(order, &format!("order{subjects}"))
        )
    };
    let (nested, flat) = (["user/user.json", "order/order.json"], ["user.json", "order.json"]);
    let inline = |order| {
        format!(
            "{{'schemaType':'JSON','schema':'{{`properties`:{{`u`:{{`type`:`string`}},`o`:{{`type`:`{order}`}}}}}}'}}"
        )
    };
    run(&format!(
        "POST /subjects/user-id/versions {{'schemaType':'JSON','schema':'{{`type`:`string`}}'}} => 'version':1
        POST /subjects/order-id/versions {{'schemaType':'JSON','schema':'{{`type`:`integer`}}'}} => 'version':1
        POST /subjects/user/versions {{'schemaType':'JSON','schema':'{{`$ref`:`id.json`}}','references':[{user_id}]}} => 'version':1
        POST /subjects/order/versions {{'schemaType':'JSON','schema':'{{`$ref`:`./id.json`}}','references':[{order_id}]}} => 'version':1
        POST /subjects/both/versions {} => 'version':1
        POST /compatibility/subjects/both/versions {} => 'is_compatible':true
        POST /compatibility/subjects/both/versions {} => 'is_compatible':false
        POST /subjects/conflict/versions {} => INVALID_SCHEMA
        POST /subjects/user2/versions {{'schemaType':'JSON','schema':'{{`$id`:`https://a/user/u`,`$ref`:`id.json`}}','references':[{user_id}]}} => 'version':1
        POST /subjects/order2/versions {{'schemaType':'JSON','schema':'{{`$id`:`https://a/order/o`,`$ref`:`id.json`}}','references':[{order_id}]}} => 'version':1
        POST /subjects/identified/versions {} => 'version':1
        POST /compatibility/subjects/identified/versions {} => 'is_compatible':true",
        root(nested, ""), inline("integer"), inline("string"), root(flat, ""), root(flat, "2"), inline("integer")
    ));
}

#[test]
fn a_new_version_may_keep_the_irregular_references_of_the_latest() {
    let json = |url: &str, title: &str, id: &str| {
        format!(
            "{{{id}'schemaType':'JSON','schema':'{{`title`:`{title}`,`$ref`:`{url}`}}','references':[{{'name':'address.json','subject':'address','version':1}}]}}"
        )
    };
    let avro = |branches: &str, id: &str| {
        format!(
            "{{{id}'schema':'[`R`{branches}]','references':[{{'name':'a','subject':'a','version':1}},{{'name':'c','subject':'c','version':2}}]}}"
        )
    };
    run(&format!(
        "POST /subjects/address/versions {{'schemaType':'JSON','schema':'{{`type`:`string`}}'}} => 'version':1
        POST /subjects/c/versions {{$EMPTY}} => 'version':1
        POST /subjects/c/versions {{$OPTIONAL}} => 'version':2
        POST /subjects/a/versions {{'schema':'[`R`]','references':[{{'name':'c','subject':'c','version':1}}]}} => 'version':1
        PUT /mode?force=true {{'mode':'IMPORT'}} => IMPORT
        POST /subjects/json/versions {} => 'version':1
        POST /subjects/avro/versions {} => 'version':1
        PUT /mode {{'mode':'READWRITE'}} => READWRITE
        POST /compatibility/subjects/json/versions/latest {next} => 'is_compatible':true
        POST /subjects/json/versions {next} => 'version':2
        POST /subjects/json/versions {} => INVALID_SCHEMA
        POST /subjects/new/versions {next} => INVALID_SCHEMA
        POST /subjects/avro/versions {wider} => 'version':2
        POST /subjects/new/versions {wider} => INVALID_SCHEMA",
        json("common/address.json", "1", "'id':50,"),
        avro("", "'id':51,"),
        json("other/address.json", "3", ""),
        next = json("common/address.json", "2", ""),
        wider = avro(",`null`", "")
    ));
}

#[test]
fn stored_schemas_that_cannot_be_compared_are_found() {
    let fields = Vec::from_iter((1..=1_000).map(|it| format!("optional int32 f{it} = {it};"))).concat();
    let state = run(&format!(
        "POST /subjects/small/versions {{$PROTO 'message M {{}}'}} => 'version':1
        POST /subjects/large/versions {{$PROTO 'message M {{ {fields} }}'}} => 'version':1
        POST /subjects/large/versions {{$PROTO 'message M {{}}'}} => 'version':2"
    ))
    .state();
    let found = crate::oversized::find(&state, 2 * MIB);
    let [(subject, 1, bytes)] = &found[..] else { panic!("{found:?}") };
    assert_eq!(subject, "large");
    assert_eq!(crate::oversized::find(&state, *bytes), []);
    let is_comparable = |capacity| {
        let (world, memory) = (base::World::system(), Memory::new(capacity));
        let catalog = Catalog::new(&state, &*world.clock, Reservation::new(&memory, None));
        let version = state.read().versions("large")[0].clone();
        [catalog.parse(&version), catalog.parse(&version)].iter().all(Result::is_ok)
    };
    assert_eq!([*bytes - 1, *bytes].map(is_comparable), [false, true]);
}

#[test]
fn versions_are_found_by_their_metadata() {
    run(
        "POST /subjects/a/versions {$INT,'metadata':{'properties':{'major':'1','team':'a b'}}} => 'version':1
        POST /subjects/a/versions {$LONG} => 'version':2
        POST /subjects/a/versions {'schema':'`double`','metadata':{'properties':{'major':'2'}}} => 'version':3
        GET /subjects/a/metadata?key=major&value=1 => 'version':2
        GET /subjects/a/metadata?key=major&key=team&value=2&value=a+b => SCHEMA_NOT_FOUND
        DELETE /subjects/a/versions/2 => 2
        GET /subjects/a/metadata?key=major&value=1&key=team&value=a%20b => 'version':1
        GET /subjects/a/metadata?key=major&value=1&deleted=true => 'version':2
        GET /subjects/a/metadata?key=major => BAD_REQUEST
        GET /subjects/b/metadata?key=major&value=1 => SUBJECT_NOT_FOUND
        POST /compatibility/subjects/absent/versions/1 {$INT} => VERSION_NOT_FOUND
        HEAD /subjects => ['a']",
    );
}

#[test]
fn changes_are_described_for_the_audit_log() {
    for (method, target, outcome, expected) in [
        (
            "POST",
            "/subjects/a/versions",
            Some(Ok("{'version':2,'id':7}")),
            "register subject=a version=2 id=7 result=success",
        ),
        ("PUT", "/mode", Some(Ok("{'mode':'IMPORT'}")), "setMode mode=IMPORT result=success"),
        (
            "DELETE",
            "/subjects/a/versions/latest",
            Some(Ok("3")),
            "deleteVersion subject=a version=3 result=success",
        ),
        (
            "DELETE",
            "/subjects/a%09%0Ab?permanent=true",
            None,
            "deleteSubject subject=ab permanent=true result=invoked",
        ),
        ("DELETE", "/config", Some(Err(Code::FORBIDDEN)), "deleteConfig error_code=40301 result=failure"),
        ("PUT", "/config", Some(Err(Code::OUTCOME_UNKNOWN)), "setConfig error_code=50002 result=invoked"),
    ] {
        let request = Request::new(method, target, Default::default()).expect("a route");
        let mut event = Access::new(User { is_limited: false }).audit(&request).expect("a change");
        outcome.into_iter().for_each(|it| event.end(&request, &it.map(expand).map_err(|it| it.with(""))));
        assert_eq!(
            event.line(),
            format!("user=User:ann ip=10.0.0.7 operation={expected}").replace(' ', "\t")
        );
    }
}

#[test]
fn a_transitive_check_parses_each_version_once() {
    let state = run("PUT /config {'compatibility':'FULL_TRANSITIVE'} => FULL
        POST /subjects/a/versions {$EMPTY} => 'version':1
        POST /subjects/a/versions {$OPTIONAL} => 'version':2")
    .state();
    let (world, memory, versions) =
        (base::World::system(), Memory::new(32 * MIB), state.read().versions("a").to_vec());
    let [first, second] = [(); 2].map(|()| {
        let request = Request::new("POST", "/compatibility/subjects/a/versions", expand("{$EMPTY}").into())
            .expect("a route");
        let catalog = Catalog::new(&state, &*world.clock, Reservation::new(&memory, None));
        assert!(catalog.query(&request, &Access::new(User { is_limited: false })).is_ok());
        Vec::from_iter(versions.iter().map(|it| Arc::as_ptr(&memory.cached(it).expect("cached"))))
    });
    assert_eq!(first, second);
    assert!(memory.take(32 * MIB).is_some(), "the cache gives up its memory");
    assert!(memory.cached(&versions[0]).is_none());
}

/// A minute passes between two readings.
#[derive(Default)]
struct SlowHost(AtomicU64);

impl base::Clock for SlowHost {
    fn wall_ms(&self) -> i64 {
        0
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.fetch_add(60_000, Ordering::Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        1_000 * self.monotonic_ms()
    }
}

#[test]
fn the_time_limit_applies_to_all_versions_except_the_latest() {
    let state = run("PUT /config {'compatibility':'FULL_TRANSITIVE'} => FULL
        POST /subjects/a/versions {$EMPTY} => 'version':1
        POST /subjects/a/versions {$OPTIONAL} => 'version':2")
    .state();
    let (clock, memory) = (SlowHost::default(), Memory::new(32 * MIB));
    let check = |path| {
        let request = Request::new("POST", path, expand("{$EMPTY}").into()).expect("a route");
        let catalog = Catalog::new(&state, &clock, Reservation::new(&memory, None));
        catalog.query(&request, &Access::new(User { is_limited: false })).err().map(|it| it.error_code)
    };
    assert_eq!(check("/compatibility/subjects/a/versions/latest"), None);
    assert_eq!(check("/compatibility/subjects/a/versions"), Some(Code::STORE_ERROR));
}

#[tokio::test]
async fn requests_wait_for_memory_or_are_refused_early() {
    let (memory, deadline) = (Memory::new(100 * MIB), tokio::time::Instant::now() + Duration::from_secs(600));
    let [running, late] = [memory.take(30 * MIB), None].map(|it| Reservation::new(&memory, it));
    let share = running.reserve(80 * MIB, 50 * MIB).expect("within the limit");
    assert_eq!(running.reserve(80 * MIB, 0).map(drop).map_err(|it| it.error_code), Err(Code::TOO_LARGE));
    assert!(late.reserve(21 * MIB, 0).is_err());
    assert_eq!(late.shortage(), Some(21 * MIB));
    assert!(late.reserve(80 * MIB, 0).is_err());
    assert_eq!((running.shortage(), late.shortage()), (None, Some(80 * MIB)));
    let wait = async |bytes, is_change| memory.wait(bytes, is_change, deadline).await.is_ok();
    let finish = async move { drop((share, running)) };
    let outcomes = tokio::join!(biased; wait(80 * MIB, false), wait(80 * MIB, false), wait(80 * MIB, false), wait(80 * MIB, true), wait(MIB, false), finish);
    assert_eq!(outcomes, (true, true, false, true, true, ()));
}

#[tokio::test]
async fn request_bodies_count_in_the_memory_for_parsing() {
    let (memory, deadline) = (Memory::new(100 * MIB), tokio::time::Instant::now() + Duration::from_secs(600));
    let length = 10 * MIB + crate::UNCOUNTED_BODY_BYTES;
    let body = async |length| memory.reserve_body(length, deadline).await;
    let (first, mut second) = (body(length).await.expect("free"), body(2 * length).await.expect("free"));
    assert!(body(3 * length).await.is_err(), "bodies take at most half of the memory");
    second.shrink_to(length);
    assert!(memory.take(80 * MIB).is_some() && memory.take(80 * MIB + 1).is_none());

    // Each of two requests needs all the memory, including that of its own body.
    let attempt = Reservation::new(&memory, None).with_body(length);
    assert!(attempt.reserve(100 * MIB, 0).is_err());
    assert_eq!(attempt.shortage(), Some(90 * MIB));
    let request =
        async |_body: crate::BodyMemory, is_change| memory.wait(90 * MIB, is_change, deadline).await.is_ok();
    assert_eq!(tokio::join!(biased; request(first, false), request(second, false)), (true, false));
    let (first, second) = (body(length).await.expect("free"), body(length).await.expect("free"));
    assert_eq!(tokio::join!(biased; request(first, false), request(second, true)), (false, true));
}
