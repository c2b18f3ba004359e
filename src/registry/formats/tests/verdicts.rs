//! A new schema is accepted exactly if `protoc` or Apache Avro accepts it. Their verdicts are recorded in `testdata`, and
//! `scripts/test --long test_oracles` asks the programs themselves.
//!
//! | line | meaning |
//! | --- | --- |
//! | `+ TEXT`, `- TEXT` | a schema that is accepted, or rejected; `¶` stands for a line break |
//! | `= TEXT` | the beginning of the schemas that follow |
//! | `< NAME TEXT` | a reference of the schemas that follow |

use crate::SchemaType;
use crate::formats::{Parsed, Referenced};
use proptest::prelude::*;

const AVRO: &str = include_str!("testdata/avro.txt");
const PROTOBUF: &str = include_str!("testdata/protobuf.txt");

/// Returns the references of a table, and its schemas with whether they are valid.
fn table(text: &str) -> (Vec<Referenced>, Vec<(String, bool)>) {
    let (mut references, mut schemas, mut beginning) = (Vec::new(), Vec::new(), "");
    for (sign, rest) in text.lines().map(|line| line.split_at(1)) {
        match (sign, rest.trim_start().split_once(' ')) {
            ("#", _) => {}
            ("=", _) => beginning = rest,
            ("<", Some((name, text))) => references.push(Referenced { name: name.to_owned(), text: text.into() }),
            ("+" | "-", _) => schemas.push((format!("{beginning}{rest}").replace('¶', "\n"), sign == "+")),
            _ => panic!("run `scripts/python src/testing/system/serializers/record.py` for{rest}"),
        }
    }
    (references, schemas)
}

/// Returns true if a schema can be registered. Each form in which it is then stored or served must be the same schema.
fn is_accepted(kind: SchemaType, text: &str, references: &[Referenced]) -> bool {
    let new = |text: &str| Parsed::parse(kind, text, references).and_then(|new| new.check_new().map(|()| new));
    let Ok(schema) = new(text) else { return false };
    for form in [schema.canonical().to_owned(), schema.normalized()].into_iter().chain(schema.descriptor()) {
        let again = new(&form).unwrap_or_else(|why| panic!("{text}\nbecomes {form}\n{why}"));
        assert_eq!(again.meaning(true), schema.meaning(true), "{text}");
        assert!(again.problems_reading(&schema).is_empty(), "{text}");
    }
    true
}

#[test]
fn schemas_get_the_verdicts_of_protoc_and_apache_avro() {
    for (kind, text) in [(SchemaType::Avro, AVRO), (SchemaType::Protobuf, PROTOBUF)] {
        let (references, mut schemas) = table(text);
        assert!(schemas.len() > 100);
        schemas.retain(|(schema, is_valid)| is_accepted(kind, schema, &references) != *is_valid);
        assert_eq!(schemas, []);
    }
}

/// `src/testing/system/serializers/record.py` has written what release 0.2.0 (08069890) stores of the tables' schemas.
#[test]
fn what_release_0_2_0_stored_is_loaded_even_if_it_is_invalid() {
    let (references, _) = table(PROTOBUF);
    let mut invalid = 0;
    for line in include_str!("testdata/released.jsonl").lines() {
        let (kind, text): (SchemaType, String) = serde_json::from_str(line).expect("a type and a text");
        let references = if kind == SchemaType::Protobuf { &references[..] } else { &[] };
        let schema = Parsed::parse(kind, &text, references).unwrap_or_else(|why| panic!("{text}: {why}"));
        assert!(schema.problems_reading(&schema).is_empty(), "{text}");
        invalid += usize::from(schema.check_new().is_err());
    }
    assert!(invalid > 50, "only {invalid} of the stored schemas are invalid");
}

proptest! {
    #[test]
    fn schemas_that_are_spliced_together_are_rejected_or_keep_their_meaning(picks in any::<[prop::sample::Index; 4]>()) {
        for (kind, text) in [(SchemaType::Avro, AVRO), (SchemaType::Protobuf, PROTOBUF)] {
            let (references, mut schemas) = table(text);
            schemas.retain(|(_, is_valid)| *is_valid);
            let [first, second] = [0, 1].map(|n| picks[n].get(&schemas).0.split_inclusive([';', ',']).collect::<Vec<_>>());
            let spliced = [&first[..picks[2].index(first.len())], &second[picks[3].index(second.len())..]].concat();
            is_accepted(kind, &spliced.concat(), &references);
        }
    }
}
