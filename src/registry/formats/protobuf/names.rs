//! Finds what a name refers to, by the scoping rules of `protoc`.

use super::model::{FileId, ImportKind, Message, Pool, Symbol, TEXT_BYTES_MAX};
use std::cell::Cell;
use std::collections::HashSet;

/// So many bytes of names that are looked up count as 1 byte of text. They take time, but no memory.
const LOOKUP_BYTES_PER_TEXT: usize = 16;

/// Returns the fully qualified name of something in a scope.
pub(super) fn qualified(prefix: &str, name: &str) -> String {
    if prefix.is_empty() { name.to_owned() } else { format!("{prefix}.{name}") }
}

/// Returns `a.b.c`, `a.b` and `a` for `a.b.c`.
pub(super) fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    let whole = Some(name).filter(|name| !name.is_empty());
    std::iter::successors(whole, |name| name.rsplit_once('.').map(|(outer, _)| outer))
}

/// Returns the names that `protoc` gives the oneofs of optional fields in proto3.
pub(super) fn synthetic_oneofs(message: &Message) -> Vec<String> {
    let mut taken: HashSet<String> = message.oneofs.iter().map(|oneof| oneof.name.to_string()).collect();
    let names = message.fields.iter().filter(|field| field.is_proto3_optional).map(|field| {
        let mut name = format!("_{}", field.name.strip_prefix('_').unwrap_or(&field.name));
        while message.field_named(&name).is_some() || !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        name
    });
    names.collect()
}

/// The files whose declarations a file may use: itself, its imports, and what those import publicly.
#[derive(Debug, Default)]
pub(super) struct Visible {
    files: HashSet<FileId>,
    packages: HashSet<String>,
    /// The bytes of all names that were looked up.
    looked_up: Cell<usize>,
}

impl Visible {
    /// `import option` counts only `for_options`.
    pub(super) fn new(pool: &Pool, file: FileId, for_options: bool) -> Self {
        let mut visible = Self::default();
        let mut open = vec![file];
        while let Some(next) = open.pop() {
            if !visible.files.insert(next) {
                continue;
            }
            for package in prefixes(&pool[next].package) {
                if !visible.packages.insert(package.to_owned()) {
                    break;
                }
            }
            let imports = pool[next].imports.iter().filter(|import| match import.kind {
                ImportKind::Public => true,
                ImportKind::Plain | ImportKind::Weak => next == file,
                ImportKind::Option => next == file && for_options,
            });
            open.extend(imports.filter_map(|import| import.file));
        }
        visible
    }

    /// Returns what the lookups so far count against [`TEXT_BYTES_MAX`]. Beyond that limit, nothing is found.
    pub(super) fn cost(&self) -> usize {
        self.looked_up.get() / LOOKUP_BYTES_PER_TEXT
    }

    fn get(&self, pool: &Pool, full_name: &str) -> Option<Symbol> {
        self.looked_up.update(|bytes| bytes + full_name.len());
        let (file, symbol) = pool.symbols.get(full_name)?;
        let is_visible =
            if *symbol == Symbol::Package { self.packages.contains(full_name) } else { self.files.contains(file) };
        is_visible.then_some(*symbol)
    }

    /// Looks for a name in the scope `prefix`, and then in those around it. The first scope that has the first part of the
    /// name decides. With `only_types`, a name of one part skips whatever is no message or enum.
    pub(super) fn find(&self, pool: &Pool, prefix: &str, name: &str, only_types: bool) -> Option<Symbol> {
        if self.cost() > TEXT_BYTES_MAX {
            return None;
        }
        if let Some(full_name) = name.strip_prefix('.') {
            return self.get(pool, full_name);
        }
        let first = name.split('.').next().unwrap_or(name);
        for scope in prefixes(prefix) {
            match self.get(pool, &qualified(scope, first)) {
                None => {}
                Some(Symbol::Member | Symbol::Extension(_)) if first != name => {}
                Some(_) if first != name => return self.get(pool, &qualified(scope, name)),
                Some(symbol) if !only_types || matches!(symbol, Symbol::Message(_) | Symbol::Enum(_)) => {
                    return Some(symbol);
                }
                Some(_) => {}
            }
        }
        self.get(pool, name)
    }
}
