//! Reads the syntax of RE2 in one pass. Only whether a whole text matches is of interest, so the names of groups and the
//! greed of repetitions are read and dropped.

use super::class::{self, Class, Property};
use super::{BYTES_MAX, DEPTH_MAX, PROPERTIES_MAX, PatternError, REPEAT_MAX};
use std::sync::Arc;

/// A condition on the characters before and after a position.
#[derive(Clone, Copy, Debug)]
pub(super) enum Look {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordBoundary,
    NoWordBoundary,
}

/// A part of a pattern. No node merely wraps another, so each one yields a state or has several children.
#[derive(Debug)]
pub(super) enum Node {
    Empty,
    Char(char),
    /// A position in [`Parsed::classes`].
    Class(usize),
    Look(Look),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    /// The smallest and the largest number of repetitions.
    Repeat(Box<Node>, usize, Option<usize>),
}

/// A valid pattern.
pub(super) struct Parsed {
    pub(super) root: Node,
    pub(super) classes: Vec<Class>,
    /// The number of different Unicode classes.
    pub(super) properties: usize,
    /// True if a class has `[`, `&&`, `--` or `~~`, which other syntaxes read as operators.
    pub(super) has_set_operations: bool,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

#[derive(Default)]
struct Parser<'a> {
    length: usize,
    rest: &'a str,
    flags: Flags,
    classes: Vec<Class>,
    properties: Vec<Arc<Property>>,
    has_set_operations: bool,
}

pub(super) fn parse(text: &str) -> Result<Parsed, PatternError> {
    if text.len() > BYTES_MAX {
        return Err(PatternError::TooLarge { limit: BYTES_MAX, of: "bytes" });
    }
    let mut parser = Parser { length: text.len(), rest: text, ..Parser::default() };
    let root = parser.alternatives(0)?;
    if !parser.rest.is_empty() {
        return Err(parser.expected("a ( before this )"));
    }
    let Parser { classes, properties, has_set_operations, .. } = parser;
    Ok(Parsed { root, classes, properties: properties.len(), has_set_operations })
}

fn joined(mut nodes: Vec<Node>, join: fn(Vec<Node>) -> Node) -> Node {
    if nodes.len() > 1 { join(nodes) } else { nodes.pop().unwrap_or(Node::Empty) }
}

/// Splits off a number in `{n,m}`, which has no leading zeros.
fn number(text: &str) -> Option<(usize, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let is_number = digits.len() == 1 || digits.starts_with(|c| c != '0');
    is_number.then(|| (digits.parse().unwrap_or(usize::MAX), rest))
}

/// Splits off a repetition operator. A brace that begins none is a plain character.
fn repetition(text: &str) -> Option<(usize, Option<usize>, &str)> {
    let mut chars = text.chars();
    let (min, max, rest) = match chars.next()? {
        '*' => (0, None, chars.as_str()),
        '+' => (1, None, chars.as_str()),
        '?' => (0, Some(1), chars.as_str()),
        '{' => {
            let (min, rest) = number(chars.as_str())?;
            let (max, rest) = match rest.strip_prefix(',') {
                Some(rest) => number(rest).map_or((None, rest), |(max, rest)| (Some(max), rest)),
                None => (Some(min), rest),
            };
            (min, max, rest.strip_prefix('}')?)
        }
        _ => return None,
    };
    Some((min, max, rest.strip_prefix('?').unwrap_or(rest)))
}

impl Parser<'_> {
    fn expected(&self, expected: &'static str) -> PatternError {
        PatternError::Syntax { at: self.length - self.rest.len(), expected }
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self, expected: &'static str) -> Result<char, PatternError> {
        let c = self.rest.chars().next().ok_or_else(|| self.expected(expected))?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    /// Reads up to the end, or up to a closing parenthesis.
    fn alternatives(&mut self, depth: usize) -> Result<Node, PatternError> {
        let mut alternatives = vec![self.sequence(depth)?];
        while self.take("|") {
            alternatives.push(self.sequence(depth)?);
        }
        Ok(joined(alternatives, Node::Alternatives))
    }

    fn sequence(&mut self, depth: usize) -> Result<Node, PatternError> {
        let (mut nodes, mut may_repeat) = (Vec::new(), false);
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            let Some((min, max, rest)) = repetition(self.rest) else {
                let before = nodes.len();
                self.item(depth, &mut nodes)?;
                may_repeat = nodes.len() > before;
                continue;
            };
            let node = nodes.pop().filter(|_| std::mem::take(&mut may_repeat));
            let node = node.ok_or_else(|| self.expected("a character or a group before the repetition"))?;
            if !(min..=REPEAT_MAX).contains(&max.unwrap_or(min)) {
                return Err(self.expected("{n,m} with n <= m <= 1000"));
            }
            nodes.push(match (min, max) {
                (_, Some(0)) => Node::Empty,
                (1, Some(1)) => node,
                _ => Node::Repeat(Box::new(node), min, max),
            });
            self.rest = rest;
        }
        Ok(joined(nodes, Node::Sequence))
    }

    /// Reads anything but an operator. Flags add no node, and `\Q…\E` adds one for each character.
    fn item(&mut self, depth: usize, nodes: &mut Vec<Node>) -> Result<(), PatternError> {
        if self.take(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            nodes.extend(quoted.chars().map(|c| self.literal(c)));
            return Ok(());
        }
        let Flags { ignores_case, is_multi_line, dot_matches_newline } = self.flags;
        let node = match self.next("a character")? {
            '(' => return self.group(depth + 1).map(|group| nodes.extend(group)),
            '[' => self.bracketed()?,
            '^' => Node::Look(if is_multi_line { Look::LineStart } else { Look::TextStart }),
            '$' => Node::Look(if is_multi_line { Look::LineEnd } else { Look::TextEnd }),
            '.' => {
                let mut class = Class::new(false, true);
                class.add_ascii(u128::from(!dot_matches_newline) << b'\n', false);
                self.add_class(class)
            }
            '\\' if self.take("A") => Node::Look(Look::TextStart),
            '\\' if self.take("z") => Node::Look(Look::TextEnd),
            '\\' if self.take("b") => Node::Look(Look::WordBoundary),
            '\\' if self.take("B") => Node::Look(Look::NoWordBoundary),
            '\\' => {
                let mut class = Class::new(ignores_case, false);
                match self.escape(&mut class)? {
                    Some(c) => self.literal(c),
                    None => self.add_class(class),
                }
            }
            c => self.literal(c),
        };
        nodes.push(node);
        Ok(())
    }

    fn literal(&mut self, c: char) -> Node {
        if !self.flags.ignores_case {
            return Node::Char(c);
        }
        let mut class = Class::new(true, false);
        class.add_range(c, c);
        self.add_class(class)
    }

    fn add_class(&mut self, class: Class) -> Node {
        self.classes.push(class.finish());
        Node::Class(self.classes.len() - 1)
    }

    /// Reads what follows `(`. Returns `None` for flags that apply to the rest of the enclosing group.
    fn group(&mut self, depth: usize) -> Result<Option<Node>, PatternError> {
        if depth > DEPTH_MAX {
            return Err(PatternError::TooLarge { limit: DEPTH_MAX, of: "levels of groups" });
        }
        let outer = self.flags;
        if self.take("?P<") || self.take("?<") {
            let after = self.rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
            let rest = after.strip_prefix('>').filter(|_| after.len() < self.rest.len());
            self.rest = rest.ok_or_else(|| self.expected("the name of a group and >; RE2 has no look-behind"))?;
        } else if self.take("?") && self.set_flags()? == ')' {
            return Ok(None);
        }
        let node = self.alternatives(depth)?;
        self.next("a closing )")?;
        self.flags = outer;
        Ok(Some(node))
    }

    /// Reads flags such as `i-s`. Returns the `:` or `)` that ends them.
    fn set_flags(&mut self) -> Result<char, PatternError> {
        const EXPECTED: &str = "the flags i, m, s or U, and then : or ); RE2 has no look-ahead";
        let (mut is_on, mut previous) = (true, '?');
        loop {
            let c = self.next(EXPECTED)?;
            match c {
                'i' => self.flags.ignores_case = is_on,
                'm' => self.flags.is_multi_line = is_on,
                's' => self.flags.dot_matches_newline = is_on,
                'U' => {}
                '-' if is_on => is_on = false,
                ':' | ')' if previous != '-' => return Ok(c),
                _ => return Err(self.expected(EXPECTED)),
            }
            previous = c;
        }
    }

    /// Reads what follows `[`.
    fn bracketed(&mut self) -> Result<Node, PatternError> {
        let mut class = Class::new(self.flags.ignores_case, self.take("^"));
        // The first character may be a plain `]`.
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.take("]") {
            if self.posix_class(&mut class)? {
                continue;
            }
            let Some(low) = self.member(&mut class)? else { continue };
            self.has_set_operations |= self.rest.starts_with("--");
            let mut high = Some(low);
            if !self.rest.starts_with("-]") && self.take("-") {
                high = self.member(&mut class)?.filter(|high| *high >= low);
            }
            class.add_range(low, high.ok_or_else(|| self.expected("a range whose end is not below its start"))?);
        }
        Ok(self.add_class(class))
    }

    /// Reads a character in brackets, or adds a class such as `\d` and returns `None`.
    fn member(&mut self, class: &mut Class) -> Result<Option<char>, PatternError> {
        self.has_set_operations |= ["[", "&&", "--", "~~"].iter().any(|operator| self.rest.starts_with(operator));
        match self.next("a closing ]")? {
            '\\' => self.escape(class),
            c => Ok(Some(c)),
        }
    }

    /// Adds a class such as `[:alpha:]`, and returns true, if one follows.
    fn posix_class(&mut self, class: &mut Class) -> Result<bool, PatternError> {
        let Some(inner) = self.rest.strip_prefix("[:") else { return Ok(false) };
        let (is_negated, inner) = inner.strip_prefix('^').map_or((false, inner), |inner| (true, inner));
        let (name, rest) = inner.split_at(inner.bytes().take_while(u8::is_ascii_alphabetic).count());
        let Some(rest) = rest.strip_prefix(":]") else { return Ok(false) };
        let known = class::POSIX.iter().find(|(known, _)| *known == name);
        class.add_ascii(known.ok_or_else(|| self.expected("a class such as [:alpha:]"))?.1, is_negated);
        self.rest = rest;
        Ok(true)
    }

    /// Reads what follows a backslash. Returns its character, or adds its class and returns `None`.
    fn escape(&mut self, class: &mut Class) -> Result<Option<char>, PatternError> {
        const EXPECTED: &str = "an escape sequence of RE2, which has no back-references";
        let octal = |text: &str| text.bytes().take(2).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
        let (from, c) = (self.rest, self.next(EXPECTED)?);
        if let Some(mask) = class::perl(c) {
            class.add_ascii(mask, c.is_ascii_uppercase());
            return Ok(None);
        }
        let code = match c {
            'p' | 'P' => return self.property(class, c == 'P').map(|()| None),
            '0'..='7' if c == '0' || octal(self.rest) > 0 => {
                let (digits, rest) = from.split_at(1 + octal(self.rest));
                self.rest = rest;
                u32::from_str_radix(digits, 8).ok()
            }
            'x' => {
                let digits = self.argument(2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
                digits.and_then(|digits| u32::from_str_radix(&digits, 16).ok())
            }
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            _ => (c.is_ascii() && !c.is_ascii_alphanumeric()).then_some(u32::from(c)),
        };
        code.and_then(char::from_u32).map(Some).ok_or_else(|| self.expected(EXPECTED))
    }

    /// Reads a text in braces, or else this many bytes.
    fn argument(&mut self, bytes: usize) -> Option<String> {
        let (argument, rest) =
            if self.take("{") { self.rest.split_once('}') } else { self.rest.split_at_checked(bytes) }?;
        self.rest = rest;
        Some(argument.to_owned())
    }

    /// Reads what follows `\p` or `\P`.
    fn property(&mut self, class: &mut Class, is_negated: bool) -> Result<(), PatternError> {
        const EXPECTED: &str = "the name of a Unicode category or script";
        let name = self.argument(1).ok_or_else(|| self.expected(EXPECTED))?;
        let (name, is_negated) = name.strip_prefix('^').map_or((&*name, is_negated), |name| (name, !is_negated));
        let property = match self.properties.iter().find(|known| known.name == name) {
            Some(known) => Arc::clone(known),
            None if self.properties.len() == PROPERTIES_MAX => {
                return Err(PatternError::TooLarge { limit: PROPERTIES_MAX, of: "different Unicode classes" });
            }
            None => {
                let property = Arc::new(Property::new(name).ok_or_else(|| self.expected(EXPECTED))?);
                self.properties.push(Arc::clone(&property));
                property
            }
        };
        class.add_property(property, is_negated);
        Ok(())
    }
}
