//! Makes problems and their paths.

use crate::formats::Incompatibility;

/// Longer names are cut: each problem repeats them.
const NAME_LEN_MAX: usize = 100;

/// Creates a problem at a path below the schema that is being looked at; an empty one stands for that schema itself.
pub(super) fn problem(kind: &'static str, path: impl Into<String>, message: impl Into<String>) -> Incompatibility {
    Incompatibility { kind, path: path.into(), message: message.into() }
}

/// Puts the problems of a part of a schema below the path of that part.
pub(super) fn within(path: &str, problems: Vec<Incompatibility>) -> Vec<Incompatibility> {
    let below = |found: Incompatibility| Incompatibility { path: format!("{path}{}", found.path), ..found };
    problems.into_iter().map(below).collect()
}

/// Returns a name as a part of a path, by the rules of JSON Pointer.
pub(super) fn segment(name: &str) -> String {
    shortened(name).replace('~', "~0").replace('/', "~1")
}

/// Returns a name for a message.
pub(super) fn shortened(name: &str) -> String {
    match name.char_indices().nth(NAME_LEN_MAX) {
        Some((end, _)) => format!("{}…", name.split_at(end).0),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_to_the_part() {
        let found = within("/properties/a~1b", vec![problem("K", "", "m"), problem("K", "/maximum", "m")]);
        assert_eq!([&*found[0].path, &*found[1].path], ["/properties/a~1b", "/properties/a~1b/maximum"]);
        assert_eq!(segment("a/b~c"), "a~1b~0c");
        assert_eq!(segment(&"é".repeat(101)), format!("{}…", "é".repeat(100)));
    }
}
