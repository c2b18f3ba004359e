//! Regular expressions and replacements as Java has them, for the rules that make the names of users. Patterns are
//! those of the crate `regex`, which has no look-around and no back-references.

use regex::{Captures, Regex};
use std::iter::Peekable;
use std::str::Chars;

/// A regular expression of Java.
#[derive(Debug)]
pub(super) struct Pattern {
    anywhere: Regex,
    /// The same for a whole text.
    whole: Regex,
}

/// What takes the place of the matches of a [`Pattern`].
#[derive(Debug)]
pub(super) struct Replacement(Vec<Piece>);

/// What the number of a group means that the pattern does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingGroup {
    /// An error.
    Refused,
    /// Text, unless the pattern has no groups at all.
    Text,
}

/// A part of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    /// What a group of the pattern has matched.
    Group(usize),
}

/// What becomes of the letters of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Kept,
    Lower,
    Upper,
}

impl Case {
    /// Changes the letters of a name.
    pub(super) fn apply(self, name: String) -> String {
        match self {
            Self::Kept => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

impl Pattern {
    /// Reads a regular expression.
    ///
    /// # Errors
    /// Says what was expected.
    pub(super) fn new(pattern: &str) -> Result<Self, &'static str> {
        let translated = translate(pattern);
        let regex = |text: &str| {
            Regex::new(text).map_err(|_| "expected a regular expression, without look-around and back-references")
        };
        Ok(Self { anywhere: regex(&translated)?, whole: regex(&format!(r"\A(?:{translated})\z"))? })
    }

    /// Returns true if the pattern matches the whole text.
    pub(super) fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }
}

impl Replacement {
    /// Reads what replaces the matches of `pattern`.
    ///
    /// # Errors
    /// Says what was expected.
    pub(super) fn parse(text: &str, pattern: &Pattern, missing: MissingGroup) -> Result<Self, &'static str> {
        let pieces = pieces(text, &pattern.anywhere, missing);
        pieces.map(Self).ok_or("expected a replacement in which $ precedes the number or {name} of a group")
    }

    /// Replaces a whole text; `None` unless the pattern that belongs to this matches all of it.
    pub(super) fn replace_whole(&self, pattern: &Pattern, text: &str) -> Option<String> {
        let (groups, mut replaced) = (pattern.whole.captures(text)?, String::new());
        self.0.iter().for_each(|piece| piece.write(&groups, &mut replaced));
        Some(replaced)
    }

    /// Replaces the matches of the pattern that belongs to this, `most` of them.
    pub(super) fn replace(&self, pattern: &Pattern, text: &str, most: usize) -> String {
        let (mut replaced, mut copied, mut at, mut left) = (String::new(), 0, 0, most);
        while left > 0
            && at <= text.len()
            && let Some(groups) = pattern.anywhere.captures_at(text, at)
        {
            let found = groups.get(0).expect("the first group is the match");
            replaced.push_str(&text[copied..found.start()]);
            self.0.iter().for_each(|piece| piece.write(&groups, &mut replaced));
            copied = found.end();
            // Unlike the crate, Java finds an empty match directly behind another match.
            let step = if found.is_empty() { text[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
            at = copied + step;
            left -= 1;
        }
        replaced.push_str(&text[copied..]);
        replaced
    }
}

impl Piece {
    fn write(&self, groups: &Captures<'_>, replaced: &mut String) {
        match self {
            Self::Text(text) => replaced.push_str(text),
            // Java writes nothing for a group that has not taken part.
            Self::Group(number) => replaced.push_str(groups.get(*number).map_or("", |group| group.as_str())),
        }
    }
}

/// Gives Java's meaning to what the crate `regex` takes differently: classes such as `\w` have ASCII only, and `\<` is
/// a sign.
fn translate(pattern: &str) -> String {
    let mut translated = String::with_capacity(pattern.len());
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            translated.push(c);
            continue;
        }
        match chars.next() {
            Some('w') => translated.push_str("[a-zA-Z0-9_]"),
            Some('W') => translated.push_str("[^a-zA-Z0-9_]"),
            Some('d') => translated.push_str("[0-9]"),
            Some('D') => translated.push_str("[^0-9]"),
            Some('s') => translated.push_str(r"[ \t\n\x0B\f\r]"),
            Some('S') => translated.push_str(r"[^ \t\n\x0B\f\r]"),
            Some(sign @ ('<' | '>')) => translated.push(sign),
            Some(escaped) => translated.extend(['\\', escaped]),
            None => translated.push('\\'),
        }
    }
    translated
}

/// Reads a replacement for matches of `pattern`; `None` if it is malformed.
fn pieces(text: &str, pattern: &Regex, missing: MissingGroup) -> Option<Vec<Piece>> {
    let (mut pieces, mut literal) = (Vec::new(), String::new());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => literal.push(chars.next()?),
            '$' => match reference(&mut chars, pattern, missing)? {
                Piece::Text(text) => literal.push_str(&text),
                group @ Piece::Group(_) => {
                    pieces.extend([Piece::Text(std::mem::take(&mut literal)), group]);
                }
            },
            c => literal.push(c),
        }
    }
    pieces.push(Piece::Text(literal));
    Some(pieces)
}

/// Reads what follows a `$`. `$12` is the group 1 and the text `2` if there is no group 12.
fn reference(chars: &mut Peekable<Chars<'_>>, pattern: &Regex, missing: MissingGroup) -> Option<Piece> {
    if chars.next_if_eq(&'{').is_some() {
        let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
        return pattern.capture_names().position(|known| known == Some(name.as_str())).map(Piece::Group);
    }
    let last = pattern.captures_len() - 1;
    let mut number = chars.next()?.to_digit(10)? as usize;
    if number > last {
        return (last > 0 && missing == MissingGroup::Text).then(|| Piece::Text(format!("${number}")));
    }
    while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10))
        && number * 10 + digit as usize <= last
    {
        number = number * 10 + digit as usize;
        chars.next();
    }
    Some(Piece::Group(number))
}
