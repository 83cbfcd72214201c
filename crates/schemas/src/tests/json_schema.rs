//! JSON Schema.
use super::*;
use crate::Format::Json;
use crate::Type;

/// A narrow schema, a wider one, a value that only the wider one accepts, and the violation when narrowing.
const WIDENINGS: &str = "\
'type':'integer' | 'type':'number' | 1.5 | TYPE_NARROWED
'type':'string' | 'type':['string','null'] | null | TYPE_NARROWED
'type':'string' | 'oneOf':[{'type':'null'},{'type':'string'}] | null | TYPE_NARROWED
'enum':[1] | 'enum':[1.0,2] | 2 | ENUM_NARROWED
'const':'a' | 'type':'string' | 'b' | ENUM_NARROWED
'oneOf':[{'const':1}] | 'oneOf':[{'const':2},{'const':1}] | 2 | ENUM_NARROWED
'oneOf':[{'minimum':1},{'maximum':3}] | 'anyOf':[{'minimum':1},{'maximum':3}] | 2 | COMBINED_TYPE_CHANGED
'allOf':[{'minimum':1},{'maximum':3}] | 'allOf':[{'minimum':1}] | 4 | LIMIT_NARROWED
'minimum':2 | 'minimum':1 | 1 | LIMIT_NARROWED
'exclusiveMaximum':2 | 'maximum':2 | 2 | LIMIT_NARROWED
'minimum':2,'exclusiveMinimum':true | 'minimum':2 | 2 | LIMIT_NARROWED
'multipleOf':0.3 | 'multipleOf':0.1 | 0.2 | LIMIT_NARROWED
'maxLength':1 | 'maxLength':2 | 'ab' | LIMIT_NARROWED
'minItems':1 |  | [] | LIMIT_NARROWED
'maxProperties':0 |  | {'a':1} | LIMIT_NARROWED
'pattern':'^a' |  | 'b' | CONSTRAINT_ADDED
'uniqueItems':true |  | [1,1] | CONSTRAINT_ADDED
'contains':{'const':1} |  | [2] | CONSTRAINT_ADDED
'if':{'const':1},'then':false |  | 1 | CONSTRAINT_ADDED
'not':{'type':'number'} | 'not':{'type':'integer'} | 1.5 | NOT_EXTENDED
'required':['a'] |  | {} | REQUIRED_PROPERTY_ADDED at /a
'dependentRequired':{'a':['b']} |  | {'a':1} | DEPENDENCY_ADDED at /a
'properties':{'a':{'type':'null'}} |  | {'a':1} | PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL at /a
'additionalProperties':false | 'additionalProperties':false,'properties':{'a':{}} | {'a':1} | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at /a
'additionalProperties':false |  | {'a':1} | TYPE_NARROWED at /additionalProperties
'additionalProperties':{'const':1} | 'additionalProperties':{'const':1},'properties':{'a':{'type':'integer'}} | {'a':2} | ENUM_NARROWED at /a
'patternProperties':{'^a':{'const':1}} | 'properties':{'ab':{'type':'integer'}} | {'ab':2} | ENUM_NARROWED at /ab
'items':{'type':'integer'} | 'items':{'type':'number'} | [1.5] | TYPE_NARROWED at /0
'items':[{}],'additionalItems':false | 'prefixItems':[{},{}],'items':false | [1,2] | TYPE_NARROWED at /1
'$ref':'#/$defs/a%20b','$defs':{'a b':{'maximum':1}} | '$ref':'#x','$defs':{'c':{'$anchor':'x','maximum':2}} | 2 | LIMIT_NARROWED
'properties':{'a':{'$ref':'#'},'b':{'const':1}} | 'properties':{'a':{'$ref':'#'},'b':{}} | {'a':{'b':2}} | TYPE_NARROWED at /b";

#[test]
fn a_schema_may_only_widen() {
    for row in WIDENINGS.lines() {
        let [narrow, wide, value, rule] = Vec::from_iter(row.split(" | "))[..] else { panic!("{row}") };
        let (narrow, wide) = (format!("{{{narrow}}}"), format!("{{{wide}}}"));
        assert_rule(Json, &narrow, &wide, "");
        assert_rule(Json, &wide, &narrow, rule);
        assert_eq!(
            [narrow, wide].map(|it| parse(Json, &it).encode(&quoted(value), None).is_ok()),
            [false, true],
            "{row}"
        );
    }
    assert_rule(Json, "{}", "{'properties':{'a':{'title':'t'}}}", "");
    assert_rule(
        Json,
        "{'additionalProperties':false}",
        "{'properties':{'a':{'type':'integer','default':1}},'required':['a']}",
        "",
    );
    assert_rule(Json, "{'type':['null','string']}", "{'oneOf':[{'type':'null'},{'type':'string'}]}", "");
}

#[test]
fn the_stored_text_keeps_order_and_digits() {
    let schema = parse(Json, "{ 'minimum': 1.50,\n 'enum': [ 'a: b', {'z': [], 'y': null} ] }");
    assert_eq!(schema.text(false), quoted("{'minimum':1.50,'enum':['a: b',{'z':[],'y':null}]}"));
    assert_eq!(schema.text(true), quoted("{'enum':['a: b',{'y':null,'z':[]}],'minimum':1.50}"));
}

#[test]
fn a_ref_resolves_only_to_registered_references() {
    let text = "{'type':'array','items':{'$ref':'time.json#/definitions/t'}}";
    assert_invalid(Json, text, "neither in the schema nor among its references");
    let other = "{'definitions':{'t':{'oneOf':[{'type':'null'},{'type':'string','format':'date-time'}]}}}";
    let schema = try_parse(Json, text, &[("time.json", other)]).expect("valid");
    assert_eq!(schema.describe(None), Type::Array(Type::Timestamp.into()));
    assert_invalid(Json, "{'properties':{'a':{'type':'text'}}}", "a: invalid value for `type`");
}
