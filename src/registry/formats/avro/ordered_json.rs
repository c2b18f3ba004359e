//! JSON as Apache Avro's parser reads and writes it: with comments, with keys in the order of the text, and with integers of
//! any size. `serde_json` sorts keys and rounds large integers, but schemas are stored and compared as texts.

use super::super::readable::float;
use crate::json_text::string_len;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::{Error, failure};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt::{self, Write};

/// The deepest nesting of objects and arrays. It equals that of `serde_json`.
pub(super) const NESTING_MAX: usize = 127;

/// A value.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::formats) enum Json {
    /// Null, a boolean, a string or a number.
    Plain(Value),
    /// The text of a number that does not fit into 64 bits.
    BigNumber(String),
    List(Vec<Json>),
    /// An object. Each key is there once.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a text. The error has line and column.
    pub(in crate::formats) fn parse(text: &str) -> Result<Self, Error> {
        let mut parser = Parser { rest: text };
        let parsed = parser.value(0).and_then(|value| {
            // Not even a comment may follow.
            parser.rest = parser.rest.trim_start_matches(|c| c <= ' ');
            if parser.rest.is_empty() { Ok(value) } else { Err("expected the end of the text".into()) }
        });
        parsed.map_err(|why| {
            let before = &text[..text.len() - parser.rest.len()];
            let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
            failure!("{why} at line {} column {column}", before.split('\n').count())
        })
    }

    /// Creates an object.
    pub(super) fn object<'a>(entries: impl IntoIterator<Item = (&'a str, Json)>) -> Self {
        Self::Object(entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }

    /// Creates a list of strings.
    pub(super) fn strings(strings: &[String]) -> Self {
        Self::List(strings.iter().map(|text| text.as_str().into()).collect())
    }

    /// Creates a floating-point number, or the string that stands for one that JSON lacks.
    pub(super) fn float(value: f64) -> Self {
        Self::Plain(float(value))
    }

    /// Returns the entries of an object; nothing for other values.
    pub(in crate::formats) fn entries(&self) -> &[(String, Json)] {
        if let Self::Object(entries) = self { entries } else { &[] }
    }

    /// Returns what an object has for a key.
    pub(in crate::formats) fn get(&self, key: &str) -> Option<&Json> {
        self.entries().iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    /// Returns a text; `None` for other values.
    pub(in crate::formats) fn as_str(&self) -> Option<&str> {
        if let Self::Plain(value) = self { value.as_str() } else { None }
    }

    /// Returns the same value with sorted keys.
    pub(super) fn sorted(&self) -> Self {
        match self {
            Self::List(items) => Self::List(items.iter().map(Self::sorted).collect()),
            Self::Object(entries) => {
                let mut entries: Vec<_> = entries.iter().map(|(key, value)| (key.clone(), value.sorted())).collect();
                entries.order_by(|(a, _), (b, _)| a.cmp(b));
                Self::Object(entries)
            }
            other => other.clone(),
        }
    }

    /// Returns the value as `serde_json` would have parsed it.
    pub(super) fn to_value(&self) -> Value {
        match self {
            Self::Plain(value) => value.clone(),
            Self::BigNumber(digits) => digits.parse().map_or(Value::Null, float),
            Self::List(items) => items.iter().map(Self::to_value).collect(),
            Self::Object(entries) => {
                Value::Object(entries.iter().map(|(key, value)| (key.clone(), value.to_value())).gather())
            }
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::Plain(text.into())
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Plain(Value::String(text)) => write_string(f, text),
            Self::Plain(value) if value.is_f64() => write_float(f, value.as_f64().unwrap_or_default()),
            Self::Plain(value) => write!(f, "{value}"),
            Self::BigNumber(digits) => f.write_str(digits),
            Self::List(items) => {
                f.write_char('[')?;
                items.iter().enumerate().try_for_each(|(index, item)| write!(f, "{}{item}", comma(index)))?;
                f.write_char(']')
            }
            Self::Object(entries) => {
                f.write_char('{')?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    f.write_str(comma(index))?;
                    write_string(f, key)?;
                    write!(f, ":{value}")?;
                }
                f.write_char('}')
            }
        }
    }
}

fn write_string(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' => write!(f, "\\{c}"),
            '\n' | '\r' | '\t' => write!(f, "{}", c.escape_default()),
            '\u{8}' => f.write_str("\\b"),
            '\u{c}' => f.write_str("\\f"),
            '\0'..' ' => write!(f, "\\u{:04X}", u32::from(c)),
            _ => f.write_char(c),
        }?;
    }
    f.write_char('"')
}

/// Writes a number as Java does: `0.5`, `1.0E10`.
fn write_float(f: &mut fmt::Formatter<'_>, value: f64) -> fmt::Result {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return write!(f, "{value:?}");
    }
    let text = format!("{value:E}");
    f.write_str(&if text.contains('.') { text } else { text.replace('E', ".0E") })
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    /// Skips whitespace and comments, and returns the next character.
    fn skip_blanks(&mut self) -> Result<Option<char>, Error> {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
            if let Some(comment) = self.rest.strip_prefix("//") {
                self.rest = comment.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").ok_or("a comment has no end")?.1;
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    fn eat(&mut self, symbol: char) -> Result<bool, Error> {
        let is_next = self.skip_blanks()? == Some(symbol);
        self.rest = &self.rest[usize::from(is_next)..];
        Ok(is_next)
    }

    /// Reads the separator before a member, or the end of the object or array. Returns true if a member follows.
    fn has_member(&mut self, is_first: bool, end: char) -> Result<bool, Error> {
        if self.eat(end)? {
            return Ok(false);
        }
        if is_first || self.eat(',')? { Ok(true) } else { Err(failure!("expected `,` or `{end}`")) }
    }

    fn value(&mut self, depth: usize) -> Result<Json, Error> {
        if matches!(self.skip_blanks()?, Some('[' | '{')) && depth == NESTING_MAX {
            return Err(failure!("objects and arrays are nested more than {NESTING_MAX} levels deep"));
        }
        if self.eat('[')? {
            let mut items = Vec::new();
            while self.has_member(items.is_empty(), ']')? {
                items.push(self.value(depth + 1)?);
            }
            items.shrink_to_fit();
            return Ok(Json::List(items));
        }
        if self.eat('{')? {
            return self.object(depth);
        }
        if self.rest.starts_with('"') {
            return self.string().map(|text| Json::Plain(text.into()));
        }
        self.word()
    }

    fn object(&mut self, depth: usize) -> Result<Json, Error> {
        let (mut entries, mut places) = (Vec::<(String, Json)>::new(), HashMap::new());
        while self.has_member(entries.is_empty(), '}')? {
            let key = self.string()?;
            if !self.eat(':')? {
                return Err("expected `:`".into());
            }
            let value = self.value(depth + 1)?;
            match places.entry(key.clone()) {
                Entry::Vacant(place) => {
                    place.insert(entries.len());
                    entries.push((key, value));
                }
                // As everywhere, the last value of a key counts.
                Entry::Occupied(place) => entries[*place.get()].1 = value,
            }
        }
        entries.shrink_to_fit();
        Ok(Json::Object(entries))
    }

    fn string(&mut self) -> Result<String, Error> {
        if self.skip_blanks()? != Some('"') {
            return Err("expected a string".into());
        }
        let (string, rest) = self.rest.split_at(string_len(self.rest.as_bytes()));
        let string = serde_json::from_str(string)
            .map_err(|_| "a string has no end, an invalid escape sequence or a control character")?;
        self.rest = rest;
        Ok(string)
    }

    /// Reads a number, a boolean or null.
    fn word(&mut self) -> Result<Json, Error> {
        let rest = self.rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+-.".contains(c));
        let word = &self.rest[..self.rest.len() - rest.len()];
        let digits = word.strip_prefix('-').unwrap_or(word);
        let is_integer = digits.starts_with(|c| c != '0') && digits.bytes().all(|byte| byte.is_ascii_digit());
        let value = match serde_json::from_str::<Value>(word) {
            _ if word == "-0" => Json::Plain(0.into()),
            Ok(value) if !(is_integer && value.is_f64()) => Json::Plain(value),
            _ if is_integer => Json::BigNumber(word.to_owned()),
            // Java reads `1e999` as infinity.
            Err(_) if serde_json::from_str::<IgnoredAny>(word).is_ok() && word.parse::<f64>().is_ok() => {
                Json::BigNumber(word.to_owned())
            }
            _ => return Err("expected a value".into()),
        };
        self.rest = rest;
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn keys_keep_their_order() {
        let text = r#" {"b": [1, -2, 2.5, null], "a": {"z": true, "y": "ü\n"}, "b2": 1, "b": 3} "#;
        let json = Json::parse(text).expect("valid");
        assert_eq!(json.to_string(), r#"{"b":3,"a":{"z":true,"y":"ü\n"},"b2":1}"#);
        assert_eq!(json.sorted().to_string(), r#"{"a":{"y":"ü\n","z":true},"b":3,"b2":1}"#);
        assert_eq!(json.get("a").and_then(|a| a.get("y")).and_then(Json::as_str), Some("ü\n"));
    }

    #[test]
    fn deep_texts_are_refused() {
        let nested = |depth| format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
        assert!(Json::parse(&nested(127)).is_ok());
        assert!(Json::parse(&nested(128)).is_err());
        assert!(Json::parse(&nested(100_000)).is_err());
    }

    proptest! {
        #[test]
        fn texts_without_comments_mean_what_they_mean_to_serde(
            text in r#"([\[\]{}:, ]|"a"|"\\u00e9\\n"|"|null|true|1|-|\.5|e2){0,12}"#,
        ) {
            let parsed = Json::parse(&text).ok();
            if let Ok(expected) = serde_json::from_str::<Value>(&text) {
                prop_assert_eq!(parsed.as_ref().map(Json::to_value), Some(expected));
            } else if !text.contains('e') {
                prop_assert_eq!(&parsed, &None);
            }
            if let Some(parsed) = parsed {
                prop_assert_eq!(Json::parse(&parsed.to_string()), Ok(parsed));
            }
        }
    }
}
