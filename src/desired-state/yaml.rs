//! Parses YAML to a tree that knows its lines.
//!
//! Every scalar stays text, so a topic may be named `no` or `007`. Aliases share their node, and count with its whole weight:
//! a short file cannot expand to much work.

use crate::state::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

/// The size of the largest file.
pub const BYTES_MAX: usize = 16 << 20;
/// The deepest nesting. The format needs 5 levels.
const DEPTH_MAX: usize = 16;
/// The limit on the weight of a file: [`NODE_WEIGHT`] for each node, and the bytes of its text, with aliases expanded.
const WEIGHT_MAX: usize = 128 << 20;
const NODE_WEIGHT: usize = 64;

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) line: usize,
    pub(crate) value: Value,
}

#[derive(Debug)]
pub(crate) enum Value {
    Null,
    Text {
        text: String,
        is_quoted: bool,
    },
    List(Vec<Rc<Node>>),
    /// No two entries have the same key.
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) line: usize,
    pub(crate) node: Rc<Node>,
}

struct Builder<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// The nodes that aliases may name, with their weights.
    anchors: BTreeMap<usize, (Rc<Node>, usize)>,
    weight: usize,
}

/// Parses a file with one document.
pub(crate) fn parse(text: &str) -> Result<Rc<Node>, Problem> {
    if text.len() > BYTES_MAX {
        return Err(Problem::at(1, format!("expected at most {} MiB: split the file by prefix", BYTES_MAX >> 20)));
    }
    // The library takes it for the end of the input, and would drop the rest.
    if let Some((before, _)) = text.split_once('\0') {
        return Err(Problem::at(
            before.split('\n').count(),
            "expected text, but found a NUL byte: save the file as UTF-8",
        ));
    }
    let mut builder = Builder { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), weight: 0 };
    let mut root = None;
    loop {
        match builder.next()? {
            (Event::StreamEnd, line) => return root.ok_or_else(|| Problem::at(line, "the file is empty")),
            (Event::StreamStart | Event::DocumentStart | Event::DocumentEnd | Event::Nothing, _) => {}
            (event, line) => match builder.node(event, line, 0)? {
                empty if matches!(empty.value, Value::Null) => {}
                _ if root.is_some() => {
                    return Err(Problem::at(line, "expected one YAML document, but this is a second"));
                }
                node => root = Some(node),
            },
        }
    }
}

impl Builder<'_> {
    fn next(&mut self) -> Result<(Event, usize), Problem> {
        self.parser.next_token().map(|(event, at)| (event, at.line())).map_err(|error| {
            let hint = if error.info().contains("alias") { "; put a name with * in quotes, as in \"*\"" } else { "" };
            Problem::at(error.marker().line(), format!("invalid YAML: {}{hint}", error.info()))
        })
    }

    fn weigh(&mut self, weight: usize, line: usize) -> Result<(), Problem> {
        self.weight += weight;
        if self.weight > WEIGHT_MAX {
            let limit = WEIGHT_MAX >> 20;
            return Err(Problem::at(line, format!("with its aliases, the file needs more than {limit} MiB: split it")));
        }
        Ok(())
    }

    /// Reads the node that begins with an event.
    fn node(&mut self, event: Event, line: usize, depth: usize) -> Result<Rc<Node>, Problem> {
        if depth > DEPTH_MAX {
            return Err(Problem::at(line, format!("expected at most {DEPTH_MAX} levels of nesting")));
        }
        let before = self.weight;
        self.weigh(NODE_WEIGHT, line)?;
        let (value, anchor) = match event {
            Event::Alias(anchor) => {
                let found = self.anchors.get(&anchor).cloned();
                let (node, weight) =
                    found.ok_or_else(|| Problem::at(line, "an alias must follow the end of its anchor"))?;
                return self.weigh(weight, line).map(|()| node);
            }
            Event::Scalar(text, style, anchor, None) => {
                self.weigh(text.len(), line)?;
                let is_quoted = style != TScalarStyle::Plain;
                let is_null = !is_quoted && ["", "~", "null", "Null", "NULL"].contains(&text.as_str());
                (if is_null { Value::Null } else { Value::Text { text, is_quoted } }, anchor)
            }
            Event::SequenceStart(anchor, None) => (Value::List(self.list(depth + 1)?), anchor),
            Event::MappingStart(anchor, None) => (Value::Map(self.map(depth + 1)?), anchor),
            _ => {
                return Err(Problem::at(line, "expected a value without a tag: put text that begins with ! in quotes"));
            }
        };
        let node = Rc::new(Node { line, value });
        if anchor > 0 {
            self.anchors.insert(anchor, (Rc::clone(&node), self.weight - before));
        }
        Ok(node)
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Rc<Node>>, Problem> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(items),
                (event, line) => items.push(self.node(event, line, depth)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Vec<Entry>, Problem> {
        let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
        loop {
            let (event, line) = self.next()?;
            if event == Event::MappingEnd {
                // Keys of its own take precedence over merged ones.
                entries.extend(merged.into_iter().filter(|entry: &Entry| keys.insert(entry.key.clone())));
                return Ok(entries);
            }
            let key = self.node(event, line, depth)?;
            let Value::Text { text: key, is_quoted } = &key.value else {
                return Err(Problem::at(line, "expected a name before the colon: put it in quotes"));
            };
            let (event, value_line) = self.next()?;
            let node = self.node(event, value_line, depth)?;
            match &node.value {
                Value::Map(others) if key == "<<" && !is_quoted => merged.extend_from_slice(others),
                _ if key == "<<" && !is_quoted => {
                    return Err(Problem::at(line, "expected one alias of a map after <<"));
                }
                _ if keys.insert(key.clone()) => entries.push(Entry { key: key.clone(), line, node }),
                _ => return Err(Problem::at(line, format!("{key:?} appears twice: remove one"))),
            }
        }
    }
}
