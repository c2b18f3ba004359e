//! Which schemas can read each other's records, as a table.

mod general;

use super::super::records::Budget;
use super::*;
use serde_json::json;
use std::sync::Arc;

fn parse(schema: &Value) -> JsonSchema {
    JsonSchema::parse(&schema.to_string(), &[]).unwrap_or_else(|cause| panic!("{schema}: {cause}"))
}

/// Returns kind and path of each problem.
fn found(other: &Value, own: &Value) -> Vec<String> {
    let problems = parse(own).problems_reading(&parse(other));
    problems.into_iter().map(|problem| format!("{} {}", problem.kind, problem.path)).collect()
}

/// Checks rows with the schema that has written, the one that reads, and the problems.
fn check_rows(rows: &[(Value, Value, &[&str])]) {
    for (other, own, expected) in rows {
        assert_eq!(found(other, own), *expected, "{other} is read as {own}");
    }
}

#[test]
fn types_may_only_grow() {
    check_rows(&[
        (json!({"type": "string"}), json!({"type": "string"}), &[]),
        (json!({"type": "string"}), json!({"type": "number"}), &["TYPE_CHANGED #/"]),
        (json!({"type": "integer"}), json!({"type": "number"}), &[]),
        (json!({"type": "number"}), json!({"type": "integer"}), &["TYPE_NARROWED #/"]),
        (json!({"type": "string"}), json!({"type": ["string", "null"]}), &[]),
        (json!({"type": ["string", "null"]}), json!({"type": "string"}), &["TYPE_CHANGED #/"]),
        (json!({"type": ["string", "null", "array"]}), json!({"type": ["string", "null"]}), &["SUM_TYPE_NARROWED #/"]),
        (json!({"type": "string"}), json!({}), &[]),
        (json!({}), json!({"type": "string"}), &["TYPE_CHANGED #/"]),
        (json!({"type": "string"}), json!(false), &["TYPE_CHANGED #/"]),
        (json!(false), json!({"type": "string"}), &[]),
        (json!({"properties": {}}), json!({"type": "object"}), &[]),
        (json!({"title": "a"}), json!({"title": "b", "description": "c"}), &[]),
    ]);
}

#[test]
fn limits_may_only_become_wider() {
    let string = |keyword: &str, value: Value| json!({"type": "string", keyword: value});
    let number = |keyword: &str, value: Value| json!({"type": "number", keyword: value});
    let draft_4 = |is_exclusive: bool| {
        let schema = "http://json-schema.org/draft-04/schema#";
        json!({"$schema": schema, "type": "number", "maximum": 10, "exclusiveMaximum": is_exclusive})
    };
    check_rows(&[
        (string("maxLength", json!(10)), string("maxLength", json!(12)), &[]),
        (string("maxLength", json!(12)), string("maxLength", json!(10)), &["MAX_LENGTH_DECREASED #/maxLength"]),
        (json!({"type": "string"}), string("maxLength", json!(10)), &["MAX_LENGTH_ADDED #/maxLength"]),
        (string("minLength", json!(1)), string("minLength", json!(2)), &["MIN_LENGTH_INCREASED #/minLength"]),
        (json!({"type": "string"}), string("minLength", json!(0)), &[]),
        (string("pattern", json!("a")), json!({"type": "string"}), &[]),
        (json!({"type": "string"}), string("pattern", json!("a")), &["PATTERN_ADDED #/pattern"]),
        (string("pattern", json!("a")), string("pattern", json!("b")), &["PATTERN_CHANGED #/pattern"]),
        (number("maximum", json!(10)), number("maximum", json!(11)), &[]),
        (number("maximum", json!(11)), number("maximum", json!(10)), &["MAXIMUM_DECREASED #/maximum"]),
        (json!({"type": "number"}), number("maximum", json!(10)), &["MAXIMUM_ADDED #/maximum"]),
        (number("exclusiveMaximum", json!(10)), number("maximum", json!(10)), &[]),
        (
            number("maximum", json!(10)),
            number("exclusiveMaximum", json!(10)),
            &["EXCLUSIVE_MAXIMUM_DECREASED #/exclusiveMaximum"],
        ),
        (draft_4(false), draft_4(true), &["EXCLUSIVE_MAXIMUM_DECREASED #/exclusiveMaximum"]),
        (draft_4(true), draft_4(false), &[]),
        (number("minimum", json!(10)), number("minimum", json!(11)), &["MINIMUM_INCREASED #/minimum"]),
        (number("minimum", json!(11)), number("minimum", json!(10)), &[]),
        (
            json!({"type": "number"}),
            number("exclusiveMinimum", json!(0)),
            &["EXCLUSIVE_MINIMUM_ADDED #/exclusiveMinimum"],
        ),
        (number("multipleOf", json!(10)), number("multipleOf", json!(2)), &[]),
        (number("multipleOf", json!(0.1)), number("multipleOf", json!(0.01)), &[]),
        (number("multipleOf", json!(10)), number("multipleOf", json!(20)), &["MULTIPLE_OF_EXPANDED #/multipleOf"]),
        (number("multipleOf", json!(10)), number("multipleOf", json!(11)), &["MULTIPLE_OF_CHANGED #/multipleOf"]),
        (json!({"type": "number"}), number("multipleOf", json!(5)), &["MULTIPLE_OF_ADDED #/multipleOf"]),
        (json!({"type": "integer"}), number("multipleOf", json!(1)), &[]),
    ]);
}

#[test]
fn lists_of_values_may_only_grow() {
    check_rows(&[
        (json!({"enum": ["a"]}), json!({"enum": ["a", "b"]}), &[]),
        (json!({"enum": ["a", "b"]}), json!({"enum": ["a"]}), &["ENUM_ARRAY_NARROWED #/enum"]),
        (json!({"enum": ["a", "b"]}), json!({"enum": ["a", "c"]}), &["ENUM_ARRAY_CHANGED #/enum"]),
        (json!({"type": "string"}), json!({"type": "string", "enum": ["a"]}), &["ENUM_ARRAY_NARROWED #/enum"]),
        (json!({"enum": ["a"]}), json!({"type": "string"}), &[]),
        (json!({"const": "a"}), json!({"const": "b"}), &["ENUM_ARRAY_CHANGED #/const"]),
        (json!({"const": "a"}), json!({"enum": ["a", "b"]}), &[]),
    ]);
}

/// Returns a schema of objects with these properties, and further keywords.
fn object(properties: Value, more: Value) -> Value {
    let mut schema = json!({"type": "object", "properties": properties});
    let (Value::Object(schema_keywords), Value::Object(more)) = (&mut schema, more) else { panic!("two objects") };
    schema_keywords.extend(more);
    schema
}

#[test]
fn a_new_property_needs_a_schema_that_allowed_no_others() {
    let a = || json!({"a": {"type": "string"}});
    let both = || json!({"a": {"type": "string"}, "b": {"type": "number"}});
    let (open, closed) = (json!({}), json!({"additionalProperties": false}));
    let partly = json!({"additionalProperties": {"type": "string"}});
    let required = json!({"additionalProperties": false, "required": ["b"]});
    check_rows(&[
        (
            object(a(), open.clone()),
            object(both(), open.clone()),
            &["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/b"],
        ),
        (object(a(), open.clone()), object(json!({"a": {"type": "string"}, "b": {}}), open.clone()), &[]),
        (object(a(), closed.clone()), object(both(), closed.clone()), &[]),
        (
            object(a(), closed.clone()),
            object(both(), required.clone()),
            &["REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL #/properties/b"],
        ),
        (
            object(a(), closed.clone()),
            object(json!({"a": {"type": "string"}, "b": {"type": "number", "default": 1}}), required),
            &[],
        ),
        (
            object(a(), partly.clone()),
            object(both(), partly.clone()),
            &[
                "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/b",
                "TYPE_CHANGED #/properties/b",
            ],
        ),
        (object(both(), open.clone()), object(a(), open.clone()), &[]),
        (
            object(both(), closed.clone()),
            object(a(), closed),
            &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/b"],
        ),
        (
            object(both(), partly.clone()),
            object(a(), partly),
            &[
                "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/b",
                "TYPE_CHANGED #/properties/b",
            ],
        ),
        (
            object(a(), open.clone()),
            object(a(), json!({"required": ["a"]})),
            &["REQUIRED_ATTRIBUTE_ADDED #/required/a"],
        ),
        (object(a(), json!({"required": ["a"]})), object(a(), open), &[]),
    ]);
}

#[test]
fn objects_are_compared_as_a_whole_and_in_depth() {
    let with = |more: Value| object(json!({}), more);
    let nested = |name: &str| object(json!({"a": object(json!({"b/c": {"type": name}}), json!({}))}), json!({}));
    let patterns = |more: Value| {
        object(more, json!({"additionalProperties": false, "patternProperties": {"^I_": {"type": "integer"}}}))
    };
    let dependent = |name: &str| {
        let schema = "https://json-schema.org/draft/2019-09/schema";
        let dependent = json!({"a": {"properties": {"b": {"type": name}}}});
        json!({"$schema": schema, "type": "object", "dependentSchemas": dependent})
    };
    check_rows(&[
        (nested("string"), nested("number"), &["TYPE_CHANGED #/properties/a/properties/b~1c"]),
        (
            with(json!({})),
            with(json!({"additionalProperties": false})),
            &["ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties"],
        ),
        (
            with(json!({})),
            with(json!({"additionalProperties": {"type": "string"}})),
            &["ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties"],
        ),
        (
            with(json!({"additionalProperties": {"type": "string"}})),
            with(json!({"additionalProperties": {"type": "number"}})),
            &["TYPE_CHANGED #/additionalProperties"],
        ),
        (with(json!({"additionalProperties": false})), with(json!({})), &[]),
        (patterns(json!({})), patterns(json!({"I_1": {"type": "number"}})), &[]),
        (
            with(json!({})),
            with(json!({"patternProperties": {"^x": {"type": "string"}}})),
            &["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/patternProperties/^x"],
        ),
        (
            patterns(json!({})),
            with(json!({"additionalProperties": false})),
            &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/patternProperties/^I_"],
        ),
        (
            with(json!({"maxProperties": 2})),
            with(json!({"maxProperties": 1})),
            &["MAX_PROPERTIES_DECREASED #/maxProperties"],
        ),
        (with(json!({})), with(json!({"minProperties": 1})), &["MIN_PROPERTIES_ADDED #/minProperties"]),
        (with(json!({})), with(json!({"dependencies": {"a": ["b"]}})), &["DEPENDENCY_ARRAY_ADDED #/dependencies/a"]),
        (
            with(json!({"dependencies": {"a": ["b"]}})),
            with(json!({"dependencies": {"a": ["b", "c"]}})),
            &["DEPENDENCY_ARRAY_EXTENDED #/dependencies/a"],
        ),
        (
            with(json!({"dependencies": {"a": ["b"]}})),
            with(json!({"dependencies": {"a": ["c"]}})),
            &["DEPENDENCY_ARRAY_CHANGED #/dependencies/a"],
        ),
        (
            with(json!({})),
            with(json!({"dependencies": {"a": {"required": ["b"]}}})),
            &["DEPENDENCY_SCHEMA_ADDED #/dependencies/a"],
        ),
        (dependent("string"), dependent("number"), &["TYPE_CHANGED #/dependentSchemas/a/properties/b"]),
        (
            with(json!({})),
            with(json!({"propertyNames": {"maxLength": 3}})),
            &["MAX_LENGTH_ADDED #/propertyNames/maxLength"],
        ),
    ]);
}

#[test]
fn arrays_are_compared_item_by_item() {
    let items =
        |items: Value, additional: Value| json!({"type": "array", "items": items, "additionalItems": additional});
    let all = |items: Value| json!({"type": "array", "items": items});
    let prefix = |name: &str| {
        let schema = "https://json-schema.org/draft/2020-12/schema";
        json!({"$schema": schema, "type": "array", "prefixItems": [{"type": name}], "items": false})
    };
    let (string, number) = (|| json!({"type": "string"}), || json!({"type": "number"}));
    check_rows(&[
        (json!({"type": "array"}), all(string()), &["SCHEMA_ADDED #/items"]),
        (all(string()), json!({"type": "array"}), &[]),
        (all(number()), all(string()), &["TYPE_CHANGED #/items"]),
        (items(json!([string()]), json!(false)), items(json!([string(), number()]), json!(false)), &[]),
        (
            items(json!([string()]), json!(true)),
            items(json!([string(), number()]), json!(true)),
            &["ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1"],
        ),
        (
            items(json!([string(), number()]), json!(false)),
            items(json!([string()]), json!(false)),
            &["ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL #/items/1"],
        ),
        (
            items(json!([string()]), json!(true)),
            items(json!([string()]), json!(false)),
            &["ADDITIONAL_ITEMS_REMOVED #/additionalItems"],
        ),
        (prefix("string"), prefix("number"), &["TYPE_CHANGED #/prefixItems/0"]),
        (
            json!({"type": "array", "maxItems": 2}),
            json!({"type": "array", "maxItems": 1, "uniqueItems": true}),
            &["MAX_ITEMS_DECREASED #/maxItems", "UNIQUE_ITEMS_ADDED #/uniqueItems"],
        ),
        (json!({"type": "array"}), json!({"type": "array", "contains": string()}), &["SCHEMA_ADDED #/contains"]),
        (json!({"type": "array", "contains": {"const": 1}}), json!({"type": "array", "contains": number()}), &[]),
    ]);
}

#[test]
fn each_member_of_a_choice_must_fit() {
    let (string, number, nothing) =
        (|| json!({"type": "string"}), || json!({"type": "number"}), || json!({"type": "null"}));
    let optional = |name: &str| {
        let object = object(json!({"a": {"type": name}}), json!({"additionalProperties": false}));
        json!({"oneOf": [nothing(), object]})
    };
    check_rows(&[
        (string(), json!({"oneOf": [nothing(), string()]}), &[]),
        (json!({"oneOf": [number()]}), json!({"oneOf": [string(), number()]}), &[]),
        (
            json!({"oneOf": [string(), number()]}),
            json!({"oneOf": [string()]}),
            &["SUM_TYPE_NARROWED #/", "TYPE_CHANGED #/oneOf/0"],
        ),
        (
            optional("string"),
            optional("number"),
            &["COMBINED_TYPE_SUBSCHEMAS_CHANGED #/", "TYPE_CHANGED #/oneOf/1/properties/a"],
        ),
        (string(), json!({"anyOf": [number(), nothing()]}), &["TYPE_CHANGED #/", "TYPE_CHANGED #/anyOf/0"]),
        (json!({"type": ["string", "null"]}), json!({"anyOf": [nothing(), string()]}), &[]),
        (json!({"anyOf": [string(), nothing()]}), json!({"type": ["string", "null"]}), &[]),
    ]);
}

#[test]
fn conditions_are_looked_at_one_by_one() {
    let test = |needed: Value| json!({"type": "object", "if": {"required": ["a"]}, "then": {"required": needed}});
    check_rows(&[
        (json!({"type": "string", "maxLength": 3}), json!({"allOf": [{"type": "string"}, {"maxLength": 5}]}), &[]),
        (
            json!({"type": "string"}),
            json!({"allOf": [{"type": "string"}, {"maxLength": 5}]}),
            &["MAX_LENGTH_ADDED #/allOf/1/maxLength"],
        ),
        (
            json!({"allOf": [{"type": "string"}, {"enum": ["red"]}]}),
            json!({"allOf": [{"enum": ["red", "blue"]}, {"type": "string"}]}),
            &[],
        ),
        (json!({"not": {"type": "number"}}), json!({"not": {"type": "integer"}}), &[]),
        (json!({"not": {"type": "integer"}}), json!({"not": {"type": "number"}}), &["NOT_TYPE_EXTENDED #/not"]),
        (json!({"type": "string"}), json!({"type": "string", "not": {"type": "null"}}), &[]),
        (test(json!(["b"])), test(json!(["b", "c"])), &["REQUIRED_ATTRIBUTE_ADDED #/then/required/c"]),
        (test(json!(["b", "c"])), test(json!(["b"])), &[]),
    ]);
}

#[test]
fn unevaluated_properties_are_those_that_no_schema_names() {
    let schema = |more: Value, unevaluated: Value| {
        let version = "https://json-schema.org/draft/2020-12/schema";
        json!({"$schema": version, "type": "object", "allOf": [{"properties": more}], "unevaluatedProperties": unevaluated})
    };
    let (a, both) = (|| json!({"a": {"type": "string"}}), || json!({"a": {"type": "string"}, "b": {"type": "string"}}));
    check_rows(&[
        (schema(a(), json!(false)), schema(both(), json!(false)), &[]),
        (
            schema(both(), json!(false)),
            schema(a(), json!(false)),
            &["PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/b"],
        ),
        (
            schema(a(), json!(true)),
            schema(a(), json!(false)),
            &["UNEVALUATED_PROPERTIES_REMOVED #/unevaluatedProperties"],
        ),
    ]);
}

#[test]
fn references_lead_to_other_schemas_and_back() {
    let of_definition = |name: &str| json!({"type": "array", "items": {"$ref": "#/definitions/a"}, "definitions": {"a": {"type": name}}});
    let list = |name: &str| {
        let properties = json!({"next": {"$ref": "#"}, "value": {"type": name}});
        object(properties, json!({"additionalProperties": false}))
    };
    check_rows(&[
        (of_definition("string"), json!({"type": "array", "items": {"type": "string"}}), &[]),
        (of_definition("string"), of_definition("number"), &["TYPE_CHANGED #/items"]),
        (list("integer"), list("number"), &[]),
        (list("number"), list("integer"), &["TYPE_NARROWED #/properties/value"]),
    ]);
}

fn referenced(name: &str, schema: &Value) -> Referenced {
    Referenced { name: name.to_owned(), text: Arc::from(schema.to_string()) }
}

#[test]
fn a_schema_needs_what_it_refers_to() {
    let customer = |name: &str| json!({"type": "object", "properties": {"id": {"type": name}}});
    let text = json!({"properties": {"c": {"$ref": "customer.json#/properties/id"}}}).to_string();
    let [string, number] = ["string", "number"]
        .map(|name| JsonSchema::parse(&text, &[referenced("customer.json", &customer(name))]).expect("all references"));
    let problems = number.problems_reading(&string);
    assert_eq!((problems.len(), &*problems[0].path), (1, "#/properties/c"));
    // Names are relative to the address of the schema that refers to them.
    let text = r#"{"$id": "http://example.com/a/order.json", "allOf": [{"$ref": "customer.json"}]}"#;
    let references = [referenced("http://example.com/a/customer.json", &customer("string"))];
    for version in ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"] {
        let text = text.replacen('{', &format!(r#"{{"$schema": "{version}", "#), 1);
        JsonSchema::parse(&text, &references).expect("the reference is found");
        let missing = JsonSchema::parse(&text, &[]).expect_err("it is missing").to_string();
        assert!(missing.contains("customer.json, which is not among the references"), "{missing}");
    }
    let nowhere = JsonSchema::parse(r##"{"$ref": "#/definitions/a"}"##, &[]).expect_err("no such definition");
    assert!(nowhere.to_string().contains("/definitions/a"), "{nowhere}");
}

#[test]
fn the_text_keeps_its_order_unless_it_is_normalized() {
    let schema = JsonSchema::parse("{ \"type\": \"object\",\n \"$id\": \"a\" }", &[]).expect("valid");
    assert_eq!(schema.canonical(), r#"{"type":"object","$id":"a"}"#);
    assert_eq!(schema.normalized(), r#"{"$id":"a","type":"object"}"#);
    let decode = |data: &[u8]| schema.decode(data, Budget::default()).map_err(|error| error.to_string());
    assert_eq!(decode(br#"{"b": [1, "x"]}"#), Ok(json!({"b": [1, "x"]})));
    assert!(decode(b"{").is_err_and(|cause| cause.starts_with("expected JSON")));
}

#[test]
fn what_is_no_schema_is_refused_with_the_place() {
    for (text, expected) in [
        ("{", "must be valid JSON"),
        ("3", "draft 7, at #:"),
        (r#"{"properties": {"a": {"type": "strin"}}}"#, "draft 7, at #/properties/a/type:"),
        (r#"{"$schema": "https://json-schema.org/draft/2020-12/schema", "items": []}"#, "draft 2020-12, at #/items:"),
        (r#"{"items": {"pattern": "(a"}}"#, "draft 7, at #/items"),
        ("[".repeat(10_000).as_str(), "must be valid JSON"),
    ] {
        let checked = JsonSchema::parse(text, &[]).and_then(|schema| schema.check_new());
        let cause = checked.expect_err(expected).to_string();
        assert!(cause.contains(expected), "{cause}");
    }
    for version in ["http://json-schema.org/draft-04/schema#", "http://json-schema.org/draft-07/schema#"] {
        let email = json!({"$schema": version, "items": {"type": "string", "pattern": r"^[\w-\.]+@[\w-]+$"}});
        let checked = parse(&email).check_new();
        checked.expect("a pattern that JavaScript takes without its flag `u`");
    }
    // A version that nobody knows counts as the usual one.
    let own = parse(&json!({"$schema": "http://example.com/own", "items": [{}]}));
    own.check_new().expect("valid in draft 7");
}

#[test]
fn deep_schemas_end_with_an_answer() {
    let nested = (0..100).fold(json!({"type": "string"}), |inner, _| json!({"type": "array", "items": inner}));
    assert_eq!(found(&nested, &nested), [""; 0]);
    let definition = |n: usize| {
        let next = json!({"$ref": format!("#/definitions/{}", (n + 1) % 2000)});
        (n.to_string(), object(json!({"next": next}), json!({})))
    };
    let definitions: serde_json::Map<String, Value> = (0..2000).map(definition).collect();
    let chain = json!({"$ref": "#/definitions/0", "definitions": definitions});
    assert_eq!(found(&chain, &chain), ["SCHEMA_TOO_COMPLEX #/"]);
}

#[test]
fn names_are_matched_without_much_memory() {
    let schema = |properties: Value, patterns: Value| {
        object(properties, json!({"additionalProperties": false, "patternProperties": patterns}))
    };
    let (none, a) = (|| json!({}), || json!({"a": {"type": "string"}}));
    let numbers = || json!({r"^\w{1,60}$": {"type": "integer"}});
    let large: Value = (0..100).map(|n| (format!("^{n}.{{900}}$"), json!({}))).collect();
    check_rows(&[
        (
            schema(none(), numbers()),
            schema(a(), numbers()),
            &[
                "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/a",
                "TYPE_CHANGED #/properties/a",
            ],
        ),
        (schema(a(), large.clone()), schema(a(), large), &["SCHEMA_TOO_COMPLEX #/"]),
    ]);
}

#[test]
fn a_long_list_of_values_is_not_compared_for_ever() {
    let properties = |schema: fn(usize) -> Value| (0..420).map(|n| (n.to_string(), schema(n))).collect::<Value>();
    let listed = json!({"definitions": {"e": {"enum": (0..20_000).collect::<Vec<_>>()}}});
    let own = object(properties(|_| json!({"$ref": "#/definitions/e"})), listed);
    let other = object(properties(|n| json!({"const": n})), json!({}));
    assert_eq!(found(&other, &own), ["SCHEMA_TOO_COMPLEX #/"]);
}

#[test]
fn problems_are_not_copied_without_a_limit() {
    let names = Vec::from_iter((0..50).map(|n| format!("{n:0100}")));
    let own =
        json!({"definitions": {"d": {"required": names}}, "anyOf": vec![json!({"$ref": "#/definitions/d"}); 5000]});
    assert_eq!(found(&json!({"type": "object"}), &own), ["SCHEMA_TOO_COMPLEX #/"]);
}

#[test]
fn many_dependencies_are_not_compared_for_ever() {
    let other = json!({"type": "object", "allOf": vec![json!({}); 30_000]});
    let own = json!({"dependencies": (0..30_000).map(|n| (n.to_string(), json!({}))).collect::<Value>()});
    assert_eq!(found(&other, &own), ["SCHEMA_TOO_COMPLEX #/"]);
}

/// Each item that fails gets an error with a copy of the subschema.
#[test]
fn a_failure_is_not_explained_with_many_copies_of_a_negated_schema() {
    let negated = json!({"type": "string", "examples": vec![json!({"a": 0}); 1000]});
    let schema = parse(&json!({"anyOf": [{"type": "null"}, {"type": "array", "items": {"not": negated}}]}));
    let is_explained =
        |items| !schema.encode(&json!(vec!["x"; items])).expect_err("invalid").to_string().contains("too large");
    assert_eq!([is_explained(1), is_explained(100)], [true, false]);
    assert!(schema.encode(&json!(vec![1; 100])).is_ok());
}
