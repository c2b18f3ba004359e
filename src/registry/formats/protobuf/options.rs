//! Interprets the options of a text: checks names and values against their definitions, and encodes them as descriptors
//! have them.

use super::constants;
use super::known_files::standard_pool;
use super::lexer::Lexer;
use super::model::{Field, FileId, Kind, MessageId, Pool, Problem, Symbol, Target, problem};
use super::names::Visible;
use super::record::Datum;
use coreline_formats::protobuf_wire::{DEPTH_MAX, Raw};
use std::collections::HashMap;

/// Numbers in `descriptor.proto` of the options and values that rules depend on.
pub(super) mod number {
    // Of files.
    pub(in super::super) const OPTIMIZE_FOR: i32 = 9;
    pub(in super::super) const LITE_RUNTIME: u64 = 3;
    pub(in super::super) const CC_GENERIC_SERVICES: i32 = 16;
    pub(in super::super) const JAVA_GENERIC_SERVICES: i32 = 17;
    pub(in super::super) const JAVA_STRING_CHECK_UTF8: i32 = 27;
    // Of messages.
    pub(in super::super) const MESSAGE_SET_WIRE_FORMAT: i32 = 1;
    pub(in super::super) const MAP_ENTRY: i32 = 7;
    pub(in super::super) const MESSAGE_LEGACY_JSON_CONFLICTS: i32 = 11;
    // Of fields.
    pub(in super::super) const CTYPE: i32 = 1;
    pub(in super::super) const PACKED: i32 = 2;
    pub(in super::super) const LAZY: i32 = 5;
    pub(in super::super) const JSTYPE: i32 = 6;
    pub(in super::super) const UNVERIFIED_LAZY: i32 = 15;
    pub(in super::super) const TARGETS: i32 = 19;
    pub(in super::super) const FIELD_FEATURE_SUPPORT: i32 = 22;
    // Of enums and their values.
    pub(in super::super) const ALLOW_ALIAS: i32 = 2;
    pub(in super::super) const ENUM_LEGACY_JSON_CONFLICTS: i32 = 6;
    pub(in super::super) const VALUE_FEATURE_SUPPORT: i32 = 4;
    // Of extension ranges.
    pub(in super::super) const DECLARATION: i32 = 2;
    pub(in super::super) const VERIFICATION: i32 = 3;
    // Of all declarations.
    pub(in super::super) const UNINTERPRETED_OPTION: i32 = 999;
}

/// Returns the message that defines the options of a kind of declaration, and its pool. A schema needs to import
/// `descriptor.proto` only to extend it.
pub(super) fn definition(pool: &Pool, target: Target) -> Option<(&Pool, MessageId)> {
    let name = format!("google.protobuf.{target:?}Options");
    match pool.message_named(&name) {
        Some(id) => Some((pool, id)),
        None => standard_pool().message_named(&name).map(|id| (standard_pool(), id)),
    }
}

/// Returns the name of one of Confluent's options for tags and documentation if `name` begins with it. Confluent's registry
/// knows these in every scope and without an import, and Kafka Connect's schemas rely on that.
pub(super) fn confluent_option(name: &str) -> Option<&str> {
    let name = name.trim_start_matches(['(', '.']).split(')').next()?;
    let target = name.strip_prefix("confluent.")?.strip_suffix("_meta")?;
    matches!(target, "file" | "message" | "field" | "enum" | "enum_value").then_some(name)
}

/// Interprets the standard or the custom options of a file. One that is invalid stays as it is written.
pub(super) fn interpret(pool: &mut Pool, file: FileId, visible: &Visible, is_custom: bool) {
    for id in pool[file].all_option_sets() {
        let (mut written, mut encoded, mut violation) = (std::mem::take(&mut pool[id].written), Vec::new(), None);
        if let Some((types, of)) = definition(pool, pool[id].target) {
            let prefix = pool.prefix(pool[id].scope);
            let mut interpreter = Interpreter { pool, types, visible, prefix, set: HashMap::new(), nodes: 0 };
            written.retain(|option| {
                if option.starts_with('(') != is_custom {
                    return true;
                }
                let interpreted = interpreter.option(option, of, &mut encoded);
                if let (Err(Problem { why, .. }), None) = (&interpreted, &violation) {
                    violation = Some(format!("the option {}: {why}", option.split(' ').next().unwrap_or_default()));
                }
                interpreted.is_err()
            });
        }
        written.shrink_to_fit();
        pool[id].written = written;
        pool[id].encoded.extend(encoded);
        if let Some(why) = violation {
            let at = pool[id].at;
            pool[file].note_violation(at, why);
        }
    }
}

/// A message within the options of one declaration.
#[derive(Clone, Copy)]
struct Node {
    of: MessageId,
    id: u32,
    depth: usize,
}

struct Interpreter<'a> {
    pool: &'a Pool,
    /// The pool that defines the options.
    types: &'a Pool,
    visible: &'a Visible,
    prefix: &'a str,
    /// The singular fields that are set, by the id of their node and their number, with the id of their own node. A oneof
    /// has a negative number.
    set: HashMap<(u32, i32), u32>,
    nodes: u32,
}

impl<'a> Interpreter<'a> {
    fn option(&mut self, text: &str, of: MessageId, out: &mut Vec<u8>) -> Result<(), Problem> {
        self.assignment(&mut Lexer::new(text)?, Node { of, id: 0, depth: 0 }, out)
    }

    /// Reads `name.name = value` within a message.
    fn assignment(&mut self, lexer: &mut Lexer<'_>, node: Node, out: &mut Vec<u8>) -> Result<(), Problem> {
        let field = if lexer.eat("(")? {
            let name = lexer.reference("the name of an extension")?;
            lexer.expect(")")?;
            self.extension(self.prefix, &name, node.of)?
        } else {
            let name = lexer.identifier("an option name")?;
            let field = self.types[node.of].field_named(name);
            let field = field.filter(|field| node.depth > 0 || field.number != number::UNINTERPRETED_OPTION);
            field.map_or_else(|| self.unknown_field(name, node.of), Ok)?
        };
        if !lexer.eat(".")? {
            lexer.expect("=")?;
            lexer.is_in_text_format = lexer.token == "{" && matches!(field.kind, Kind::Message(_));
            let datum = self.value(lexer, node, field)?;
            lexer.expect_end()?;
            datum.put(field, out);
            return Ok(());
        }
        let (Kind::Message(of), false) = (field.kind, field.is_repeated()) else {
            return problem(None, format!("`{}` is not a singular message, so its fields cannot be set", field.name));
        };
        self.nodes += 1;
        let id = *self.set.entry((node.id, field.number)).or_insert(self.nodes);
        let mut inner = Vec::new();
        self.assignment(lexer, child(node, of, id)?, &mut inner)?;
        Datum::Bytes(inner.into()).put(field, out);
        Ok(())
    }

    fn unknown_field<T>(&self, name: &str, of: MessageId) -> Result<T, Problem> {
        problem(None, format!("{} has no field `{name}`", self.types[of].header.full_name))
    }

    fn extension(&self, prefix: &str, name: &str, of: MessageId) -> Result<&'a Field, Problem> {
        let found = self.visible.find(self.pool, prefix, name, false);
        let found = found.or_else(|| self.visible.find(self.pool, "", confluent_option(name)?, false));
        let Some(Symbol::Extension(id)) = found else {
            return problem(None, format!("`{name}` is not a known extension; import the file that defines it"));
        };
        let extension = &self.pool[id];
        let is_linked = extension.extendee.id == Some(of) && extension.field.kind != Kind::Unresolved;
        if !is_linked || !std::ptr::eq(self.pool, self.types) {
            return problem(None, format!("`{name}` does not extend {}", self.types[of].header.full_name));
        }
        Ok(&extension.field)
    }

    /// Reads one value for a field of `node`.
    fn value(&mut self, lexer: &mut Lexer<'_>, node: Node, field: &Field) -> Result<Datum<'static>, Problem> {
        self.nodes += 1;
        if !field.is_repeated() && self.set.insert((node.id, field.number), self.nodes).is_some() {
            return problem(None, format!("`{}` is set twice", field.name));
        }
        let Kind::Message(of) = field.kind else { return constants::read(lexer, self.types, field.kind) };
        Ok(Datum::Bytes(self.message(lexer, child(node, of, self.nodes)?)?.into()))
    }

    /// Reads a message in the text format.
    fn message(&mut self, lexer: &mut Lexer<'_>, node: Node) -> Result<Vec<u8>, Problem> {
        let end = if lexer.eat("<")? { ">" } else { lexer.expect("{").map(|()| "}")? };
        let (message, mut out, mut required) = (&self.types[node.of], Vec::new(), 0);
        while !lexer.eat(end)? {
            let field = if lexer.eat("[")? {
                let name = lexer.dotted("the name of an extension")?;
                if lexer.eat("/")? {
                    self.any(lexer, node, &name, &mut out)?;
                    continue;
                }
                lexer.expect("]")?;
                self.extension(self.types.prefix(message.header.scope), &name, node.of)?
            } else {
                let name = lexer.identifier("a field name")?;
                // A group may go by the name of its type.
                let group = || message.field_named(&name.to_ascii_lowercase()).filter(|field| field.is_delimited);
                message.field_named(name).or_else(group).map_or_else(|| self.unknown_field(name, node.of), Ok)?
            };
            if field.oneof.is_some_and(|oneof| self.set.insert((node.id, !oneof.cast_signed()), 0).is_some()) {
                return problem(None, format!("`{}` is not the only field of its oneof that is set", field.name));
            }
            required += u32::from(field.is_required);
            self.member(lexer, node, field, &mut out)?;
        }
        if required < message.required_fields {
            return problem(None, format!("a required field of {} is missing", message.header.full_name));
        }
        Ok(out)
    }

    /// Reads what follows the name of a field in the text format.
    fn member(&mut self, lexer: &mut Lexer<'_>, node: Node, field: &Field, out: &mut Vec<u8>) -> Result<(), Problem> {
        if !lexer.eat(":")? && !matches!(field.kind, Kind::Message(_)) {
            return lexer.unexpected("`:`");
        }
        if !(field.is_repeated() && lexer.eat("[")?) {
            self.value(lexer, node, field)?.put(field, out);
        } else if !lexer.eat("]")? {
            self.value(lexer, node, field)?.put(field, out);
            while !lexer.eat("]")? {
                lexer.expect(",")?;
                self.value(lexer, node, field)?.put(field, out);
            }
        }
        skip_separator(lexer)
    }

    /// Reads the rest of `[type.googleapis.com/shop.Order] { … }`.
    fn any(&mut self, lexer: &mut Lexer<'_>, node: Node, host: &str, out: &mut Vec<u8>) -> Result<(), Problem> {
        let name = lexer.dotted("a message type")?;
        lexer.expect("]")?;
        lexer.eat(":")?;
        let is_any = &*self.types[node.of].header.full_name == "google.protobuf.Any";
        let is_valid = is_any && matches!(host, "type.googleapis.com" | "type.googleprod.com");
        let found = self.visible.find(self.pool, "", &name, true).filter(|_| std::ptr::eq(self.pool, self.types));
        let (Some(Symbol::Message(of)), true) = (found, is_valid) else {
            return problem(None, format!("{host}/{name} is not a known type, or is not in a google.protobuf.Any"));
        };
        self.nodes += 1;
        if self.set.insert((node.id, 1), self.nodes).is_some() {
            return problem(None, "the value of a google.protobuf.Any is set twice");
        }
        let value = self.message(lexer, child(node, of, self.nodes)?)?;
        Raw::Bytes(format!("{host}/{name}").as_bytes()).put(1, out);
        Raw::Bytes(&value).put(2, out);
        skip_separator(lexer)
    }
}

fn child(parent: Node, of: MessageId, id: u32) -> Result<Node, Problem> {
    if parent.depth == DEPTH_MAX {
        return problem(None, format!("the value is nested more than {DEPTH_MAX} levels deep"));
    }
    Ok(Node { of, id, depth: parent.depth + 1 })
}

fn skip_separator(lexer: &mut Lexer<'_>) -> Result<(), Problem> {
    if matches!(lexer.token, "," | ";") { lexer.advance().map(drop) } else { Ok(()) }
}
