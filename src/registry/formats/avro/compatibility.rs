//! Which schemas can read what others have written, by the rules for schema resolution of Avro's specification.

use super::super::{Incompatibility, PROBLEMS_MAX};
use super::schema::{Definition, Field, NamedType, Shape, Type, short_name};
use std::collections::{HashMap, HashSet};

/// How deep named types may be nested in each other. Comparing deeper ones could overflow the stack.
const NAMED_DEPTH_MAX: usize = 128;
/// How deep all types may be nested, named or not: many arrays of arrays may lie between two named types.
const DEPTH_MAX: usize = 500;
/// A comparison ends after this number of steps, about a second, because two unions may have billions of pairs of
/// branches.
const STEPS_MAX: usize = 10_000_000;
/// So many bytes of problems count as a step.
const BYTES_PER_STEP: usize = 4;
/// The steps that a comparison of two types counts as. It is more than one because a problem also takes memory.
const TYPE_STEPS: usize = 30;
/// Longer messages are cut: there may be one for each pair of types.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// Compares two schemas.
pub(super) struct Comparison<'a> {
    /// The named types of the schema that reads.
    readers: &'a [NamedType],
    writers: &'a [NamedType],
    /// What was found for each pair of named types. A pair counts as compatible while it is compared, so that recursive
    /// types come to an end.
    found: HashMap<(usize, usize), Vec<Incompatibility>>,
    /// The path to the part of the reader's schema that is being compared.
    path: Vec<String>,
    named_depth: usize,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(readers: &'a [NamedType], writers: &'a [NamedType]) -> Self {
        Self { readers, writers, found: HashMap::new(), path: Vec::new(), named_depth: 0, depth: 0, steps: 0 }
    }

    /// Returns why values of `writer` cannot be read as `reader`.
    pub(super) fn problems(mut self, reader: &Type, writer: &Type) -> Vec<Incompatibility> {
        let problems = self.compare(reader, writer);
        if !self.is_exhausted() {
            return problems;
        }
        let message = "the schemas are too large to compare: set the compatibility level to NONE to skip the check";
        vec![self.problem("SCHEMA_TOO_COMPLEX", message.to_owned())]
    }

    const fn is_exhausted(&self) -> bool {
        self.steps > STEPS_MAX
    }

    fn compare(&mut self, reader: &Type, writer: &Type) -> Vec<Incompatibility> {
        self.steps += TYPE_STEPS;
        if self.is_exhausted() {
            return Vec::new();
        }
        if self.depth == DEPTH_MAX {
            return vec![self.too_deep()];
        }
        self.depth += 1;
        let mut problems = match (&reader.shape, &writer.shape) {
            (_, Shape::Union(branches)) => self.read_branches(reader, branches),
            (Shape::Union(branches), _) => self.find_branch(branches, writer),
            (Shape::Array(reader), Shape::Array(writer)) => self.below("items", |this| this.compare(reader, writer)),
            (Shape::Map(reader), Shape::Map(writer)) => self.below("values", |this| this.compare(reader, writer)),
            (Shape::Named(reader), Shape::Named(writer)) => self.compare_named(*reader, *writer),
            (Shape::Primitive(reader), Shape::Primitive(writer)) if is_promoted(writer, reader) => Vec::new(),
            (reader, writer) => vec![self.mismatch(reader.name(self.readers), writer.name(self.writers))],
        };
        self.depth -= 1;
        problems.truncate(PROBLEMS_MAX);
        // Problems are copied and kept for each pair of named types.
        let bytes =
            |problem: &Incompatibility| size_of::<Incompatibility>() + problem.path.len() + problem.message.len();
        self.steps += problems.iter().map(bytes).sum::<usize>() / BYTES_PER_STEP;
        problems
    }

    fn below<T>(&mut self, step: impl Into<String>, compare: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step.into());
        let result = compare(self);
        self.path.pop();
        result
    }

    fn problem(&self, kind: &'static str, mut message: String) -> Incompatibility {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Incompatibility { kind, path: format!("/{}", self.path.join("/")), message }
    }

    fn mismatch(&self, reader: &str, writer: &str) -> Incompatibility {
        self.problem("TYPE_MISMATCH", format!("values of the type {writer} cannot be read as {reader}"))
    }

    fn too_deep(&self) -> Incompatibility {
        self.problem("TYPE_MISMATCH", "the types are nested too deeply to compare".to_owned())
    }

    /// Compares a type with all branches of a union that was written.
    fn read_branches(&mut self, reader: &Type, written: &[Type]) -> Vec<Incompatibility> {
        let mut problems = Vec::new();
        for branch in written {
            problems.extend(self.compare(reader, branch));
            if problems.len() >= PROBLEMS_MAX {
                break;
            }
        }
        problems
    }

    /// Finds the branch of a union that can read the values.
    fn find_branch(&mut self, branches: &[Type], writer: &Type) -> Vec<Incompatibility> {
        let name = short_name(writer.shape.name(self.writers));
        let mut why = String::new();
        for (number, branch) in branches.iter().enumerate() {
            // Two large unions have too many pairs to compare them all.
            if let (Shape::Named(reader), Shape::Named(writer)) = (&branch.shape, &writer.shape) {
                let (reader, writer) = (&self.readers[*reader], &self.writers[*writer]);
                self.steps += 1 + reader.aliases.len();
                if !is_called(reader, writer) {
                    continue;
                }
            }
            let problems = self.below(number.to_string(), |this| this.compare(branch, writer));
            let Some(first) = problems.first() else { return Vec::new() };
            if short_name(branch.shape.name(self.readers)) == name {
                why = format!(", because {}", first.message);
            }
        }
        vec![self.problem("MISSING_UNION_BRANCH", format!("no branch of the union can read the type {name}{why}"))]
    }

    fn compare_named(&mut self, reader: usize, writer: usize) -> Vec<Incompatibility> {
        if let Some(problems) = self.found.get(&(reader, writer)) {
            return problems.clone();
        }
        if self.named_depth == NAMED_DEPTH_MAX {
            return vec![self.too_deep()];
        }
        self.found.insert((reader, writer), Vec::new());
        self.named_depth += 1;
        let mut problems = self.compare_definitions(&self.readers[reader], &self.writers[writer]);
        self.named_depth -= 1;
        problems.truncate(PROBLEMS_MAX);
        self.found.insert((reader, writer), problems.clone());
        problems
    }

    fn compare_definitions(&mut self, reader: &'a NamedType, writer: &'a NamedType) -> Vec<Incompatibility> {
        let (name, written) = (short_name(&reader.name), short_name(&writer.name));
        let mut problems = match (&reader.definition, &writer.definition) {
            (Definition::Record { fields, .. }, Definition::Record { fields: written, .. }) => {
                self.compare_fields(name, fields, written)
            }
            (Definition::Enum { symbols, default: None }, Definition::Enum { symbols: written, .. }) => {
                self.steps += symbols.len() + written.len();
                let known: HashSet<&String> = symbols.iter().collect();
                let missing: Vec<_> = written.iter().filter(|symbol| !known.contains(symbol)).cloned().collect();
                self.missing_symbols(name, &missing)
            }
            (Definition::Enum { .. }, Definition::Enum { .. }) => Vec::new(),
            (Definition::Fixed(size), Definition::Fixed(written)) if size == written => Vec::new(),
            (Definition::Fixed(size), Definition::Fixed(written)) => self.below("size", |this| {
                let message = format!("`{name}` has {size} bytes, but {written} were written");
                vec![this.problem("FIXED_SIZE_MISMATCH", message)]
            }),
            _ => return vec![self.mismatch(name, written)],
        };
        if !is_called(reader, writer) {
            let message =
                format!("`{}` was written, not `{name}`; make it an alias if the type has a new name", writer.name);
            problems.insert(0, self.below("name", |this| this.problem("NAME_MISMATCH", message)));
        }
        problems
    }

    fn missing_symbols(&mut self, name: &str, missing: &[String]) -> Vec<Incompatibility> {
        if missing.is_empty() {
            return Vec::new();
        }
        let missing = missing.get(..PROBLEMS_MAX).unwrap_or(missing).join("`, `");
        let message = format!("`{name}` does not have the symbols `{missing}`; add them, or give it a default");
        vec![self.below("symbols", |this| this.problem("MISSING_ENUM_SYMBOLS", message))]
    }

    fn compare_fields(&mut self, record: &str, fields: &[Field], written: &[Field]) -> Vec<Incompatibility> {
        self.steps += written.len() + fields.iter().map(|field| 1 + field.aliases.len()).sum::<usize>();
        let written: HashMap<&str, &Field> = written.iter().map(|field| (field.name.as_str(), field)).collect();
        let own: HashSet<&str> = fields.iter().map(|field| field.name.as_str()).collect();
        let mut problems = Vec::new();
        for (number, field) in fields.iter().enumerate() {
            let names = std::iter::once(&field.name).chain(&field.aliases);
            let mut writers = names.filter_map(|name| written.get(name.as_str()).copied());
            let writer = writers.next();
            // Readers in Java give both fields the new name, and then refuse the record. They take it if its schema is
            // their own, which then has both fields.
            let other = writer
                .and_then(|first| writers.find(|other| other.name != first.name && !own.contains(other.name.as_str())));
            problems.extend(self.below(format!("fields/{number}"), |this| match (writer, other) {
                (Some(writer), Some(other)) => {
                    let message = format!(
                        "the field `{}` of `{record}` matches both `{}` and `{}`, and records may contain both; \
                         remove an alias",
                        field.name, writer.name, other.name
                    );
                    vec![this.problem("NAME_MISMATCH", message)]
                }
                (Some(writer), None) => this.below("type", |this| this.compare(&field.of, &writer.of)),
                (None, _) if field.default.is_some() => Vec::new(),
                (None, _) => {
                    let message = format!(
                        "the field `{}` of `{record}` has no default, but is missing from the writer's schema; add a \
                         default",
                        field.name
                    );
                    vec![this.problem("READER_FIELD_MISSING_DEFAULT_VALUE", message)]
                }
            }));
            if problems.len() >= PROBLEMS_MAX {
                break;
            }
        }
        problems
    }
}

/// Returns true if the name or an alias of the reader's type is the name of the writer's type. Namespaces do not count.
fn is_called(reader: &NamedType, writer: &NamedType) -> bool {
    short_name(&reader.name) == short_name(&writer.name) || reader.aliases.contains(&writer.name)
}

/// Returns true if values of a primitive type can be read as another primitive type.
fn is_promoted(writer: &str, reader: &str) -> bool {
    writer == reader
        || match writer {
            "int" => ["long", "float", "double"].contains(&reader),
            "long" => ["float", "double"].contains(&reader),
            "float" => reader == "double",
            "string" => reader == "bytes",
            "bytes" => reader == "string",
            _ => false,
        }
}
