//! Breaks JSON into lines that people can read. A parser would sort the keys of an object, and round numbers.

use coreline_registry::json_text::tokens;

/// Deeper levels are not moved further to the right.
const DEPTH_MAX: usize = 40;

/// Returns the text in lines. Ends soon after `most` bytes. What is no JSON comes back in odd lines.
pub(super) fn indented(json: &str, most: usize) -> String {
    let (mut out, mut depth) = (String::new(), 0_usize);
    for token in tokens(json) {
        let Some(room) = most.checked_sub(out.len()) else { break };
        match token {
            "{" | "[" => {
                out.push_str(token);
                depth += 1;
                new_line(&mut out, depth);
            }
            "}" | "]" => {
                depth = depth.saturating_sub(1);
                out.truncate(out.trim_end().len());
                if !out.ends_with(['{', '[']) {
                    new_line(&mut out, depth);
                }
                out.push_str(token);
            }
            "," => {
                out.push_str(token);
                new_line(&mut out, depth);
            }
            ":" => out.push_str(": "),
            // The caller sees by the length that the text was cut.
            _ => out.push_str(&token[..token.ceil_char_boundary(room.saturating_add(1))]),
        }
    }
    out
}

fn new_line(out: &mut String, depth: usize) {
    out.push('\n');
    out.extend(std::iter::repeat_n("  ", depth.min(DEPTH_MAX)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    #[test]
    fn keys_stay_in_their_order() {
        let text = r#"{"type":"record","name":"a\"{b","fields":[{"name":"x"},1],"empty":{ },"none":[]}"#;
        let expected = r#"{
  "type": "record",
  "name": "a\"{b",
  "fields": [
    {
      "name": "x"
    },
    1
  ],
  "empty": {},
  "none": []
}"#;
        assert_eq!(indented(text, usize::MAX), expected);
        assert_eq!(indented(r#""string""#, usize::MAX), r#""string""#);
    }

    #[test]
    fn deep_and_long_texts_are_cut() {
        let length = indented(&"[".repeat(1 << 20), 1000).len();
        assert!((1001..1200).contains(&length), "{length} bytes");
        assert_eq!(indented(r#""aäaaaa""#, 2), "\"aä");
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![Just(Value::Null), any::<i32>().prop_map(|n| json!(n)), ".{0,9}".prop_map(|s| json!(s))];
        leaf.prop_recursive(4, 40, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..5).prop_map(Value::Array),
                prop::collection::btree_map(".{0,5}", inner, 0..5)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn the_meaning_stays(value in any_json()) {
            let indented = indented(&value.to_string(), usize::MAX);
            prop_assert_eq!(serde_json::from_str::<Value>(&indented).expect("still JSON"), value.clone());
            prop_assert_eq!(indented, format!("{value:#}"));
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in r#"[\[\]{}",:\\ aä]{0,30}"#) {
            let _ = indented(&text, usize::MAX);
        }
    }
}
