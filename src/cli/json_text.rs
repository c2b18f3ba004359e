//! The fields of a JSON object as they are written, which a parser does not keep. It must have accepted the text.

use coreline_registry::json_text::tokens;

/// Returns the fields of an object in their order: the name and the value of each, both as they are written.
pub(super) fn fields(object: &str) -> Vec<(&str, String)> {
    let parts: Vec<&str> = tokens(object).collect();
    let mut depth = 0;
    let is_between_fields = |part: &&str| {
        match *part {
            "{" | "[" => depth += 1,
            "}" | "]" => depth -= 1,
            _ => {}
        }
        depth == 0 && *part == ","
    };
    let fields = parts[1..parts.len() - 1].split(is_between_fields).filter(|field| !field.is_empty());
    fields.map(|field| (field[0], field[2..].concat())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_returned_as_they_are_written() {
        assert!(fields(" { } ").is_empty());
        let object = "{ \"b\" : [ 1.10 ,{\"c\":2, \"d\":[]} ],\t\"a\\\"\\\\\": \"}, \\\" \" ,\"b\":null\n}\n";
        let expected = [("\"b\"", "[1.10,{\"c\":2,\"d\":[]}]"), ("\"a\\\"\\\\\"", "\"}, \\\" \""), ("\"b\"", "null")];
        assert_eq!(fields(object), expected.map(|(name, value)| (name, value.to_owned())));
    }
}
