//! Parses `server.properties`, which has the text format of Java's `Properties`.

use coreline_formats::cold::Gather;
use coreline_formats::text::Unchecked;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// An invalid line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {what}")]
pub struct PropertiesError {
    /// The line number, from 1.
    pub line: usize,
    /// What is wrong with the line.
    pub what: String,
}

/// A key and its value in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The number of the line on which the key stands, from 1.
    pub line: usize,
    /// The key, without escapes.
    pub key: String,
    /// The value, without escapes.
    pub value: String,
}

/// Returns keys and values of a file in UTF-8, or in UTF-16 with a byte order mark. Comments may have any bytes: Kafka's files
/// often have them in ISO-8859-1.
///
/// # Errors
/// As [`parse_properties`], and a key or value that cannot be decoded.
pub fn read_properties(bytes: &[u8]) -> Result<Vec<Property>, PropertiesError> {
    let file = Unchecked::decode(bytes);
    let found = parse_properties(&file.text)?;
    for Property { line, key, value } in &found {
        if let Some(flaw) = file.flaw_in(key).or_else(|| file.flaw_in(value)) {
            return Err(PropertiesError { line: *line, what: flaw.to_string() });
        }
    }
    Ok(found)
}

/// Returns keys and values in the order of the file. If a key is there more than once, only its last value counts, as in
/// Java.
///
/// Comments begin with `#` or `!`. Key and value are separated by `=`, `:` or blanks. A backslash begins an escape (`\n`,
/// `\t`, `\u0041`) or, at the end of a line, continues it on the next one. Lines end with `\n`, `\r` or both.
///
/// # Errors
/// A value without a key, or an invalid `\u` escape.
pub fn parse_properties(text: &str) -> Result<Vec<Property>, PropertiesError> {
    let mut found: Vec<Property> = Vec::new();
    let mut lines = natural_lines(text).enumerate();
    while let Some((number, first)) = lines.next() {
        let line = number + 1;
        let first = first.trim_start_matches(is_blank);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while continues(&logical) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            logical.push_str(next.trim_start_matches(is_blank));
        }
        let (key, value) = split(&logical);
        let fail = |why: Error| PropertiesError { line, what: why.into_message() };
        let (key, value) = (unescape(key).map_err(fail)?, unescape(value).map_err(fail)?);
        match (key.is_empty(), value.is_empty()) {
            // Only a backslash at the end of the file.
            (true, true) => {}
            (true, false) => return Err(fail("expected key=value, found no key".into())),
            (false, _) => found.push(Property { line, key, value }),
        }
    }
    let last: BTreeMap<String, usize> = found.iter().map(|p| (p.key.clone(), p.line)).gather();
    found.retain(|p| last[&p.key] == p.line);
    Ok(found)
}

/// Returns true for the characters that Java counts as blanks in these files.
const fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// Splits a text at `\n`, `\r` and `\r\n`.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let (line, end) = rest.split_at(rest.find(['\n', '\r']).unwrap_or(rest.len()));
        rest = end.strip_prefix("\r\n").or_else(|| end.strip_prefix(['\n', '\r'])).unwrap_or_default();
        Some(line)
    })
}

/// Returns true if the line ends with an odd number of backslashes. In an even number, each pair is an escaped
/// backslash.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let mut end = line.len();
    for (i, c) in line.char_indices() {
        if escaped {
            escaped = false;
        } else if c == '\\' {
            escaped = true;
        } else if c == '=' || c == ':' || is_blank(c) {
            end = i;
            break;
        }
    }
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(is_blank);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches(is_blank))
}

fn unescape(text: &str) -> Result<String, Error> {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            plain.push(c);
            continue;
        }
        match chars.next() {
            Some('n') => plain.push('\n'),
            Some('t') => plain.push('\t'),
            Some('r') => plain.push('\r'),
            Some('f') => plain.push('\u{c}'),
            Some('u') => plain.push(unicode_escape(&mut chars)?),
            Some(other) => plain.push(other),
            None => {}
        }
    }
    Ok(plain)
}

/// Reads the character of a `\u` escape. Java writes characters above `\uffff` as two escapes, a surrogate pair.
fn unicode_escape(chars: &mut std::str::Chars<'_>) -> Result<char, Error> {
    let first = code_unit(chars)?;
    let mut units = vec![first];
    if (0xd800..0xdc00).contains(&first) {
        let mut ahead = chars.clone();
        if (ahead.next(), ahead.next()) == (Some('\\'), Some('u')) {
            units.push(code_unit(&mut ahead)?);
            *chars = ahead;
        }
    }
    let found = char::decode_utf16(units).next().and_then(Result::ok);
    found.ok_or_else(|| failure!("\\u{first:04x} is half of a surrogate pair: expected the other half after it"))
}

fn code_unit(chars: &mut std::str::Chars<'_>) -> Result<u16, Error> {
    let digits: String = chars.take(4).collect();
    let valid = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| valid);
    unit.ok_or_else(|| failure!("\\u{digits}: expected four hexadecimal digits"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn pairs(bytes: &[u8]) -> Vec<(String, String)> {
        let found = read_properties(bytes).unwrap_or_else(|e| panic!("{e}: {bytes:?}"));
        found.into_iter().map(|p| (p.key, p.value)).collect()
    }

    /// Encodes a text as UTF-16 with a byte order mark.
    fn utf16(text: &str, encode: fn(u16) -> [u8; 2]) -> Vec<u8> {
        std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(encode).collect()
    }

    #[test]
    fn files_are_read_as_people_save_them() {
        let big = utf16("a=ä\r\nb=2", u16::to_be_bytes);
        let little = utf16("a=ä\r\nb=2", u16::to_le_bytes);
        let table: &[(&str, &[u8], Pairs<'_>)] = &[
            ("separators", b"a=1\n b : 2\nc 3\n#d=4\n!e\n\nf=", &[("a", "1"), ("b", "2"), ("c", "3"), ("f", "")]),
            ("continued lines", b"list=a,\\\n   b,\\\r\n\tc", &[("list", "a,b,c")]),
            ("a continued line is no comment", b"a=1,\\\n#2\nb=3", &[("a", "1,#2"), ("b", "3")]),
            ("a comment is not continued", b"# a \\\nb=1", &[("b", "1")]),
            ("a backslash at the end of the file", b"a=1\\", &[("a", "1")]),
            ("nothing but a backslash", b"a=1\n\\", &[("a", "1")]),
            ("an even number of backslashes", b"path=C:\\\\\nb=1", &[("path", "C:\\"), ("b", "1")]),
            ("escapes", b"k\\=ey=v\\tx\\u0041\\q\\n", &[("k=ey", "v\txAq\n")]),
            ("a surrogate pair", b"a=\\ud83d\\ude00!", &[("a", "\u{1f600}!")]),
            ("the last value counts", b"a=1\nb=2\na=3", &[("b", "2"), ("a", "3")]),
            ("CRLF", b"a=1\r\nb=2\r\n", &[("a", "1"), ("b", "2")]),
            ("a lone CR", b"a=1\rb=2\r\r#c\rd=4", &[("a", "1"), ("b", "2"), ("d", "4")]),
            ("form feeds", b"\x0ca\x0c=\x0c1\n\x0c\n", &[("a", "1")]),
            ("blanks at the end belong to the value", b"a=1 \n", &[("a", "1 ")]),
            ("a byte order mark", b"\xef\xbb\xbfa=1", &[("a", "1")]),
            ("UTF-8", "# für\na=ä".as_bytes(), &[("a", "ä")]),
            ("a comment in Latin-1", b"# f\xfcr\na=\\u00e4", &[("a", "ä")]),
            ("UTF-16, big endian", &big, &[("a", "ä"), ("b", "2")]),
            ("UTF-16, little endian", &little, &[("a", "ä"), ("b", "2")]),
            ("an empty file", b"", &[]),
        ];
        for (what, bytes, expected) in table {
            let expected: Vec<(String, String)> =
                expected.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            assert_eq!(pairs(bytes), expected, "{what}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        let table: &[(&[u8], &str)] = &[
            (b"a=1\n=x", "line 2: expected key=value, found no key"),
            (b"a=1,\\\n2\nb=\\u00zz", "line 3: \\u00zz: expected four hexadecimal digits"),
            (b"a=\\u+041", "line 1: \\u+041: expected four hexadecimal digits"),
            (b"a=\\ud83d.", "line 1: \\ud83d is half of a surrogate pair: expected the other half after it"),
            (b"\xff\xfea\0=\0\n\0\x3d\xd8", "line 2: the text is not valid UTF-16LE: save it as UTF-8"),
            (b"# f\xfcr\na=\xe4", "line 2: the text is not valid UTF-8: save it as UTF-8"),
            (
                b"a\0=\0",
                "line 1: the text has a NUL character, as UTF-16 without a byte order mark does: save it as UTF-8",
            ),
        ];
        for (bytes, expected) in table {
            assert_eq!(read_properties(bytes).expect_err("invalid").to_string(), *expected);
        }
        let lines: Vec<usize> = parse_properties("\n#\na=1\\\n2\nb=3").expect("valid").iter().map(|p| p.line).collect();
        assert_eq!(lines, [3, 5]);
    }

    /// Writes a key or value so that no character of it has a meaning.
    fn escaped(text: &str) -> String {
        let unit = |unit: u16| format!("\\u{unit:04x}");
        text.encode_utf16().map(unit).collect()
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read_properties(&bytes);
        }

        #[test]
        fn plain_pairs_survive_a_round_trip(pairs in prop::collection::btree_map("[a-z.]{1,10}", "[A-Za-z0-9/,]{0,12}", 0..8)) {
            let text: String = pairs.iter().map(|(k, v)| format!("{k}={v}\n")).collect();
            let read: std::collections::BTreeMap<_, _> = super::tests::pairs(text.as_bytes()).into_iter().collect();
            prop_assert_eq!(read, pairs);
        }

        #[test]
        fn any_text_survives_in_escapes(key in ".{1,10}", value in ".{0,20}") {
            let text = format!("{}={}", escaped(&key), escaped(&value));
            prop_assert_eq!(super::tests::pairs(text.as_bytes()), [(key, value)]);
        }
    }
}
