//! The text of a schema without blanks.

use crate::json_text::tokens;
use std::borrow::Cow;

/// Removes the blanks of a JSON text, and writes each character of its strings in one way: `\u00e9` becomes `é`. Keys keep
/// their order.
pub(super) fn without_blanks(text: &str) -> String {
    let mut compact = String::with_capacity(text.len());
    compact.extend(tokens(text).map(in_one_way));
    compact
}

fn in_one_way(string: &str) -> Cow<'_, str> {
    if !string.contains('\\') {
        return Cow::Borrowed(string);
    }
    let again = serde_json::from_str::<String>(string).and_then(|value| serde_json::to_string(&value));
    again.map_or(Cow::Borrowed(string), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    #[test]
    fn strings_and_the_order_of_keys_stay() {
        let text = "{\n  \"b\" : \"a \\\" b\",\t\"a\": [ 1.50, \"\\u00e9\\/\\n\" ] }\r\n";
        assert_eq!(without_blanks(text), r#"{"b":"a \" b","a":[1.50,"é/\n"]}"#);
    }

    proptest! {
        #[test]
        fn a_text_with_blanks_becomes_the_one_without(
            values in prop::collection::btree_map(any::<String>(), prop::collection::vec(any::<(String, i64)>(), 0..4), 0..4),
        ) {
            let value: Value = json!(values);
            let pretty = serde_json::to_string_pretty(&value).expect("a value");
            prop_assert_eq!(without_blanks(&pretty), value.to_string());
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in r#"["\\ a-cé{}]{0,30}"#) {
            let _ = without_blanks(&text);
        }
    }
}
