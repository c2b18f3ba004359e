//! Finds which file of a crate below `src/` imports which. It reads `use` declarations with nested braces, `super::` and
//! `self::`, paths in code, and re-exports, which it follows to the file that defines the name.

use super::Source;
use std::collections::{BTreeMap, BTreeSet};

/// A module path that begins with the crate's folder: `["node", "net", "frames"]`.
type Module = Vec<String>;

/// A longer chain of re-exports than this is a loop.
const REEXPORTS_MAX: usize = 10;

/// The imports between the files of `src/` that are not tests.
pub(super) struct Imports {
    /// The files that each file imports. Names are without `src/` and `.rs`: `node/net/mod`.
    files: BTreeMap<String, BTreeSet<String>>,
}

impl Imports {
    /// Finds the imports of product code.
    pub(super) fn read(sources: &[Source]) -> Self {
        Self::of(sources.iter().filter(|source| !source.is_test()))
    }

    /// Finds the imports of product code and its unit tests.
    pub(super) fn with_tests(sources: &[Source]) -> Self {
        Self::of(sources.iter().filter(|source| !source.path.starts_with("src/testing/")))
    }

    fn of<'a>(sources: impl Iterator<Item = &'a Source>) -> Self {
        let modules: BTreeMap<Module, &Source> = sources
            .filter(|source| source.path.starts_with("src/"))
            .map(|source| (module_of(&source.path), source))
            .collect();
        let paths: BTreeMap<&Module, Paths> =
            modules.iter().map(|(module, source)| (module, Paths::read(&source.code()))).collect();
        let resolver = Resolver::new(&modules, &paths);
        let files = paths.iter().map(|(module, paths)| {
            let imported = paths.used.iter().filter_map(|path| resolver.definition(module, path));
            let others = imported.filter(|target| target != *module);
            (file_of(modules[*module]), others.map(|target| file_of(modules[&target])).collect())
        });
        Self { files: files.collect() }
    }

    /// Returns each import below `folder`, as a pair of files.
    pub(super) fn below<'a>(&'a self, folder: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let inside = move |file: &&str| file.starts_with(folder);
        let pairs = self.files.iter().flat_map(|(file, imported)| imported.iter().map(|i| (file.as_str(), i.as_str())));
        pairs.filter(move |(file, imported)| inside(file) && inside(imported))
    }

    /// Returns the circles of imports below `folder`. A circle is a largest set of files that all import each other,
    /// directly or not.
    pub(super) fn circles(&self, folder: &str) -> Vec<BTreeSet<&str>> {
        let mut reachable: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (file, imported) in self.below(folder) {
            reachable.entry(file).or_default().insert(imported);
        }
        let direct = reachable.clone();
        for (file, found) in &mut reachable {
            let mut open: Vec<&str> = direct[file].iter().copied().collect();
            while let Some(next) = open.pop() {
                for imported in direct.get(next).into_iter().flatten() {
                    if found.insert(imported) {
                        open.push(imported);
                    }
                }
            }
        }
        let mut circles: Vec<BTreeSet<&str>> = Vec::new();
        for (file, found) in reachable.iter().filter(|(file, found)| found.contains(*file)) {
            if !circles.iter().any(|circle| circle.contains(file)) {
                let circle =
                    found.iter().copied().filter(|other| reachable.get(other).is_some_and(|f| f.contains(file)));
                circles.push(circle.collect());
            }
        }
        circles
    }
}

fn module_of(path: &str) -> Module {
    let path = path.trim_start_matches("src/").trim_end_matches(".rs");
    let mut module: Module = path.split('/').map(str::to_owned).collect();
    if module.last().is_some_and(|last| ["mod", "lib", "main"].contains(&last.as_str())) {
        module.pop();
    }
    module
}

fn file_of(source: &Source) -> String {
    source.path.trim_start_matches("src/").trim_end_matches(".rs").to_owned()
}

/// The paths that one file names.
#[derive(Default)]
struct Paths {
    /// Paths of `use` declarations and of code.
    used: Vec<Vec<String>>,
    /// Paths of `pub use`, by the name that they define. They are no imports: only a file that uses the name depends on
    /// the file that defines it.
    exported: BTreeMap<String, Vec<String>>,
}

impl Paths {
    fn read(code: &str) -> Self {
        let tokens = tokens(code);
        let mut paths = Self::default();
        let mut at = 0;
        while at < tokens.len() {
            let before = at.checked_sub(1).map(|before| tokens[before].as_str());
            if tokens[at] == "use" && tokens.get(at + 1).is_some_and(|next| next != "<") {
                // True if `use` follows `pub` or `pub(…)`.
                let exported = matches!(before, Some("pub" | ")"));
                at = paths.read_tree(&tokens, at + 1, &[], exported);
            } else if tokens[at] == "in" && before == Some("(") {
                // `pub(in path)` imports nothing.
                while tokens.get(at).is_some_and(|token| token != ")") {
                    at += 1;
                }
            } else if is_identifier(&tokens[at]) && before != Some("::") {
                let mut path = vec![tokens[at].clone()];
                while tokens.get(at + 1).is_some_and(|t| t == "::")
                    && tokens.get(at + 2).is_some_and(|t| is_identifier(t))
                {
                    path.push(tokens[at + 2].clone());
                    at += 2;
                }
                if path.len() > 1 {
                    paths.used.push(path);
                }
            }
            at += 1;
        }
        paths
    }

    /// Reads one tree of a `use` declaration that begins at `at`. Returns the position after it.
    fn read_tree(&mut self, tokens: &[String], mut at: usize, prefix: &[String], exported: bool) -> usize {
        let mut path = prefix.to_vec();
        while let Some(token) = tokens.get(at) {
            match token.as_str() {
                "::" => at += 1,
                "{" => {
                    at += 1;
                    while tokens.get(at).is_some_and(|token| token != "}") {
                        at = self.read_tree(tokens, at, &path, exported);
                        at += usize::from(tokens.get(at).is_some_and(|token| token == ","));
                    }
                    return at + 1;
                }
                // `*` imports everything of a module, so it counts as an import of the module, even after `pub`.
                "*" => {
                    self.used.push(path);
                    return at + 1;
                }
                "as" => {
                    self.add(path, tokens.get(at + 1).cloned(), exported);
                    return at + 2;
                }
                token if is_identifier(token) => {
                    path.push(token.to_owned());
                    at += 1;
                }
                _ => break,
            }
        }
        self.add(path, None, exported);
        at
    }

    fn add(&mut self, mut path: Vec<String>, alias: Option<String>, exported: bool) {
        // `a::{self}` is `a`.
        if path.len() > 1 && path.last().is_some_and(|last| last == "self") {
            path.pop();
        }
        match (alias.or_else(|| path.last().cloned()), exported) {
            (Some(name), true) => drop(self.exported.insert(name, path)),
            _ => self.used.push(path),
        }
    }
}

/// Finds the files that define the names of paths.
struct Resolver<'a> {
    modules: &'a BTreeMap<Module, &'a Source>,
    paths: &'a BTreeMap<&'a Module, Paths>,
}

impl<'a> Resolver<'a> {
    fn new(modules: &'a BTreeMap<Module, &'a Source>, paths: &'a BTreeMap<&'a Module, Paths>) -> Self {
        Self { modules, paths }
    }

    /// Returns the module that defines the item that `path` names in `module`; `None` for an item of another crate.
    fn definition(&self, module: &Module, path: &[String]) -> Option<Module> {
        let (mut module, mut path) = (module.clone(), path.to_vec());
        for _ in 0..REEXPORTS_MAX {
            let (found, rest) = self.split(&module, &path)?;
            match rest.first().and_then(|name| self.paths[&found].exported.get(name)) {
                Some(exported) if *exported != path || found != module => {
                    path = exported.iter().chain(&rest[1..]).cloned().collect();
                    module = found;
                }
                _ => return Some(found),
            }
        }
        None
    }

    /// Splits a path into the innermost module on it and the rest of the path.
    fn split(&self, module: &Module, path: &[String]) -> Option<(Module, Vec<String>)> {
        let mut full = module.clone();
        let mut rest = path;
        match path.first()?.as_str() {
            "crate" => (full, rest) = (module.get(..1)?.to_vec(), &path[1..]),
            "self" => rest = &path[1..],
            "super" => {
                while rest.first().is_some_and(|name| name == "super") {
                    full.pop()?;
                    rest = &rest[1..];
                }
            }
            child => {
                let of_module = |name: &str| self.modules.contains_key(&[&full[..], &[name.to_owned()]].concat());
                if !of_module(child) && !self.paths[module].exported.contains_key(child) {
                    return None;
                }
            }
        }
        while let Some((name, behind)) = rest.split_first() {
            full.push(name.clone());
            if !self.modules.contains_key(&full) {
                full.pop();
                break;
            }
            rest = behind;
        }
        self.modules.contains_key(&full).then(|| (full, rest.to_vec()))
    }
}

fn is_identifier(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Splits code into identifiers, `::`, and single characters. Skips text in quotes. The code must not contain comments.
fn tokens(code: &str) -> Vec<String> {
    let chars: Vec<char> = code.chars().collect();
    let mut tokens = Vec::new();
    let mut at = 0;
    while at < chars.len() {
        let c = chars[at];
        let word = chars[at..].iter().take_while(|c| c.is_alphanumeric() || **c == '_').count();
        let hashes = chars[at + word..].iter().take_while(|c| **c == '#').count();
        let raw = matches!(chars[at..at + word], ['r'] | ['b', 'r']);
        if raw && chars.get(at + word + hashes) == Some(&'"') {
            let end: Vec<char> = std::iter::once('"').chain(std::iter::repeat_n('#', hashes)).collect();
            at += word + hashes + 1;
            at += chars[at..].windows(end.len()).position(|w| *w == end[..]).unwrap_or(chars.len() - at) + end.len();
        } else if word > 0 {
            tokens.push(chars[at..at + word].iter().collect());
            at += word;
        } else if c == '"' {
            at += 1;
            while chars.get(at).is_some_and(|c| *c != '"') {
                at += if chars[at] == '\\' { 2 } else { 1 };
            }
            at += 1;
        } else if c == '\'' && (chars.get(at + 1) == Some(&'\\') || chars.get(at + 2) == Some(&'\'')) {
            // The quote begins a character, not a lifetime.
            at += if chars[at + 1] == '\\' { 3 } else { 2 };
            while chars.get(at).is_some_and(|c| *c != '\'') {
                at += 1;
            }
            at += 1;
        } else {
            let double = c == ':' && chars.get(at + 1) == Some(&':');
            if !c.is_whitespace() {
                tokens.push(if double { "::".to_owned() } else { c.to_string() });
            }
            at += if double { 2 } else { 1 };
        }
    }
    tokens
}

#[test]
fn imports_are_found_in_every_form() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let sources = [
        source("src/k/a/mod.rs", "mod b;\npub mod c;\npub(crate) use b::{B as Renamed, inner::*};\npub use c::C;"),
        source("src/k/a/b.rs", "use super::c::{self, D, nested::{E, F}};\nfn f() -> &'static str { \"crate::d::X\" }"),
        source("src/k/a/c.rs", "fn g() { let x = '\"'; crate::d::run(x); }"),
        source(
            "src/k/d.rs",
            "use crate::{a::{C, Renamed}, e};\nuse std::fmt;\nimpl<'a> X for Y { fn h() -> impl Z + use<'a> {} }",
        ),
        source("src/k/e.rs", "// use crate::d;\nuse self::inner::G;\nmod inner { }\npub(in crate::a) fn i() {}"),
    ];
    let imports = Imports::read(&sources);
    let found: Vec<_> = imports.below("k/").map(|(a, b)| (&a[2..], &b[2..])).collect();
    let expected = [("a/b", "a/c"), ("a/c", "d"), ("a/mod", "a/b"), ("d", "a/b"), ("d", "a/c"), ("d", "e")];
    assert_eq!(found, expected);
    assert_eq!(imports.circles(""), [BTreeSet::from(["k/a/b", "k/a/c", "k/d"])]);
    assert!(imports.circles("k/a/").is_empty());
}
