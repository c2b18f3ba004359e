//! Limits the number of methods of a type, so that no type grows into a subsystem of its own.

use super::{Source, report, sources};
use std::collections::BTreeMap;

const METHODS_MAX: usize = 120;

/// Returns the type of a line that begins an inherent `impl` block: `Log` for `impl<R: Runtime> Log<R> {`.
fn implemented_type(line: &str) -> Option<&str> {
    let mut rest = line.strip_prefix("impl").filter(|rest| rest.starts_with([' ', '<']) && !rest.contains(" for "))?;
    let mut depth = 0;
    while depth > 0 || rest.starts_with('<') {
        depth += i32::from(rest.starts_with('<')) - i32::from(rest.starts_with('>'));
        rest = rest.strip_prefix("->").or(rest.get(1..))?;
    }
    rest.trim_start().split(['<', ' ']).next()?.rsplit("::").next()
}

/// Counts the methods of each type, by its crate and its name. Relies on the indentation of rustfmt.
fn method_counts(sources: &[Source]) -> BTreeMap<(String, String), usize> {
    let mut counts = BTreeMap::new();
    for source in sources.iter().filter(|source| !source.is_test()) {
        let folder = source.path.split('/').take(2).collect::<Vec<_>>().join("/");
        let (code, mut current) = (source.code(), None);
        for line in code.lines() {
            if line.starts_with("impl") || line == "}" {
                current = implemented_type(line);
            }
            let is_member = line.strip_prefix("    ").is_some_and(|rest| !rest.starts_with(' '));
            if let Some(name) = current.filter(|_| is_member && line.contains(" fn ")) {
                *counts.entry((folder.clone(), name.to_owned())).or_default() += 1;
            }
        }
    }
    counts
}

#[test]
fn no_type_has_too_many_methods() {
    let mut counts: Vec<_> = method_counts(&sources()).into_iter().collect();
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    println!("the largest types: {:?}", &counts[..5]);
    let too_large = counts.iter().filter(|(_, count)| *count > METHODS_MAX);
    let problem = |((folder, name), count): &((String, String), usize)| {
        format!(
            "{name} in {folder} has {count} methods, the limit is {METHODS_MAX}: move a part into a type of its own"
        )
    };
    report(&too_large.map(problem).collect::<Vec<_>>());
}

#[test]
fn methods_are_counted_across_files() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let counts = method_counts(&[
        source(
            "src/k/a.rs",
            "impl<F: Fn() -> Vec<u8>> T<F> {\n    pub async fn a() {\n        fn inner() {}\n    }\n}\n",
        ),
        source(
            "src/k/b.rs",
            "impl super::T {\n    fn b() {}\n}\nimpl Drop for T {\n    fn drop() {}\n}\nfn free() {}\n",
        ),
    ]);
    assert_eq!(counts, BTreeMap::from([(("src/k".to_owned(), "T".to_owned()), 2)]));
}
