//! What holds for all schemas.

use super::{found, referenced};
use crate::formats::json::{JsonSchema, compare, read};
use crate::formats::records::Budget;
use jsonschema::{Draft, draft7};
use proptest::prelude::*;
use serde_json::{Value, json};

/// Returns schemas whose values are those of [`values`], more or less.
fn schemas() -> impl Strategy<Value = Value> {
    let listed = vec![json!(null), json!(true), json!(1), json!(2), json!("a"), json!("bc")];
    let leaf = prop_oneof![
        Just(json!(true)),
        Just(json!(false)),
        Just(json!({"type": ["string", "null"]})),
        (0..3_u32, 0..4_u32).prop_map(|(min, max)| json!({"type": "string", "minLength": min, "maxLength": max})),
        (0..3_u32, 0..3_u32).prop_map(|(min, max)| json!({"type": "integer", "minimum": min, "maximum": max})),
        (0..3_u32).prop_map(|min| json!({"type": "number", "exclusiveMinimum": min})),
        prop::sample::subsequence(listed, 1..5).prop_map(|values| json!({"enum": values})),
    ];
    leaf.prop_recursive(3, 16, 3, |inner| {
        let names = prop::sample::subsequence(vec!["a", "b"], 0..=2);
        let properties = prop::collection::btree_map("[ab]", inner.clone(), 0..3);
        let list = || prop::collection::vec(inner.clone(), 1..3);
        prop_oneof![
            (properties, names, inner.clone()).prop_map(|(properties, required, rest)| {
                json!({"type": "object", "properties": properties, "required": required, "additionalProperties": rest})
            }),
            inner.clone().prop_map(|items| json!({"type": "array", "items": items})),
            list().prop_map(|items| json!({"type": "array", "items": items, "additionalItems": false})),
            list().prop_map(|members| json!({"anyOf": members})),
            list().prop_map(|members| json!({"allOf": members})),
            inner.prop_map(|excluded| json!({"not": excluded})),
        ]
    })
}

fn values() -> impl Strategy<Value = Value> {
    let known =
        [json!(null), json!(true), json!(0), json!(1), json!(2), json!(1.5), json!(""), json!("a"), json!("bc")];
    prop::sample::select(known.to_vec()).prop_recursive(2, 8, 3, |inner| {
        prop_oneof![
            prop::collection::btree_map("[abc]", inner.clone(), 0..3).prop_map(|properties| json!(properties)),
            prop::collection::vec(inner, 0..3).prop_map(|items| json!(items)),
        ]
    })
}

/// Returns anything that has the keywords of schemas.
fn nonsense() -> impl Strategy<Value = Value> {
    let keywords = vec![
        "$ref",
        "$id",
        "type",
        "enum",
        "const",
        "not",
        "if",
        "then",
        "contains",
        "allOf",
        "anyOf",
        "oneOf",
        "items",
        "prefixItems",
        "additionalItems",
        "properties",
        "patternProperties",
        "additionalProperties",
        "required",
        "dependencies",
        "unevaluatedProperties",
        "propertyNames",
        "maximum",
        "exclusiveMaximum",
        "multipleOf",
        "a",
        "0",
    ];
    let texts = prop::sample::select(vec!["#", "#/properties/a", "other", "a", "string", "http://[", "^(a", "%"]);
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        (-1..2_i64).prop_map(Value::from),
        texts.prop_map(Value::from)
    ];
    leaf.prop_recursive(4, 32, 4, move |inner| {
        let keyword = prop::sample::select(keywords.clone());
        prop_oneof![
            3 => prop::collection::btree_map(keyword, inner.clone(), 0..5).prop_map(|keywords| json!(keywords)),
            1 => prop::collection::vec(inner, 0..3).prop_map(Value::from),
        ]
    })
}

proptest! {
    #[test]
    fn a_schema_reads_its_own_records(schema in schemas()) {
        prop_assert_eq!(found(&schema, &schema), Vec::<String>::new());
    }

    #[test]
    fn what_fits_the_other_schema_fits_this_one(
        other in schemas(), own in schemas(), samples in prop::collection::vec(values(), 20),
    ) {
        if found(&other, &own).is_empty() {
            let [is_written, is_read] = [&other, &own].map(|schema| draft7::new(schema).expect("a valid schema"));
            for value in samples.iter().filter(|value| is_written.is_valid(value)) {
                prop_assert!(is_read.is_valid(value), "{} fits {}, but not {}", value, other, own);
            }
        }
    }

    #[test]
    fn nonsense_does_not_panic(schema in nonsense(), other in nonsense(), draft in 0..3_usize) {
        let draft = [Draft::Draft4, Draft::Draft7, Draft::Draft202012][draft];
        let _ = JsonSchema::parse(&schema.to_string(), &[]);
        let models = [&schema, &other].map(|schema| read::read(schema, draft, read::References::parse(&[], draft)?));
        if let [Ok(own), Ok(other)] = &models {
            let _ = compare::compare(own, other);
        }
    }

    #[test]
    fn arbitrary_text_does_not_panic(text in any::<String>(), data in prop::collection::vec(any::<u8>(), 0..40)) {
        if let Ok(schema) = JsonSchema::parse(&text, &[referenced("a", &json!({}))]) {
            let _ = schema.decode(&data, Budget::default());
        }
    }
}
