//! JSON as it is written. A parser changes numbers with many digits, sorts the fields of objects, and keeps only one of several
//! with the same name. These functions expect JSON that a parser has accepted.

use coreline_registry::formats::string_len;

/// Returns brackets, commas, colons, texts and other values, each as it is written, without the blanks between them.
fn parts(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let end = match rest.as_bytes().first()? {
            b'"' => string_len(rest),
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            _ => rest.find(|c: char| c.is_whitespace() || ",]}".contains(c)).unwrap_or(rest.len()),
        };
        let (part, after) = rest.split_at(end);
        rest = after;
        Some(part)
    })
}

/// Returns the fields of an object in their order: the name and the value of each, both as they are written.
pub(super) fn fields(object: &str) -> Vec<(&str, String)> {
    let parts: Vec<&str> = parts(object).collect();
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
