//! How keys, values and headers of records are shown. Whatever a producer has sent is text for the page. No I/O.
//!
//! ```text
//! begins with the id of a schema    what the schema says, as JSON
//! JSON                              the same, with line breaks if there is room
//! text without control characters   the text
//! anything else                     its bytes, in a table if they need more than one line
//! ```

use super::super::indent::indented;
use super::super::page_elements::{Mood, badge, bytes as in_bytes};
use crate::registry::Decoded;
use maud::{Markup, html};
use serde::de::IgnoredAny;
use std::fmt::Write as _;

/// Bytes in one line of a table.
const LINE_BYTES: usize = 16;

/// Decodes what begins with the id of a schema.
pub(super) type Decode<'a> = &'a dyn Fn(&[u8]) -> Option<Decoded>;

/// How much is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    /// Bytes of a text.
    pub text: usize,
    /// Bytes in a table.
    pub table: usize,
    /// JSON has line breaks.
    pub is_indented: bool,
}

/// The room in a list of records.
pub(super) const IN_LIST: Room = Room { text: 2 << 10, table: 64, is_indented: false };
/// The room on the page of one record.
pub(super) const ALONE: Room = Room { text: 1 << 20, table: 64 << 10, is_indented: true };

/// What a key or value contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Content {
    pub form: Form,
    /// The schema whose id it begins with.
    pub schema: Option<i32>,
    /// Why the schema does not say what it contains.
    pub trouble: Option<String>,
    /// As much of it as there was room for.
    pub text: String,
    /// True if there is more.
    pub is_cut: bool,
    /// The bytes of all of it.
    pub size: usize,
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// There is none, as in a tombstone.
    Null,
    /// It has no bytes.
    Empty,
    Text,
    Bytes,
}

impl Content {
    /// Reads a key or value.
    pub(super) fn read(bytes: Option<&[u8]>, decode: Decode<'_>, room: Room) -> Self {
        let mut content =
            Self { form: Form::Null, schema: None, trouble: None, text: String::new(), is_cut: false, size: 0 };
        let Some(bytes) = bytes else { return content };
        content.size = bytes.len();
        if bytes.is_empty() {
            return Self { form: Form::Empty, ..content };
        }
        if let Some(Decoded { schema, value }) = decode(bytes) {
            content.schema = Some(schema.0);
            match value {
                Ok(value) => {
                    let text = if room.is_indented { format!("{value:#}") } else { value.to_string() };
                    return content.with_text(&text, false, room);
                }
                Err(why) => content.trouble = Some(why),
            }
        }
        let (start, is_cut) = (&bytes[..bytes.len().min(room.text)], bytes.len() > room.text);
        match readable(start, is_cut) {
            Some(text) if room.is_indented && !is_cut && is_json(text) => {
                content.with_text(&indented(text, room.text), false, room)
            }
            Some(text) => content.with_text(text, is_cut, room),
            None => {
                let start = &bytes[..bytes.len().min(room.table)];
                Self { form: Form::Bytes, text: table(start), is_cut: start.len() < bytes.len(), ..content }
            }
        }
    }

    fn with_text(self, text: &str, is_cut: bool, room: Room) -> Self {
        let end = text.floor_char_boundary(room.text);
        Self { form: Form::Text, text: text[..end].to_owned(), is_cut: is_cut || end < text.len(), ..self }
    }

    /// Shows it.
    pub(super) fn to_markup(&self, is_short: bool) -> Markup {
        html! {
            @if let Some(schema) = self.schema { span.muted { "schema " (schema) } " " }
            @if let Some(why) = &self.trouble { span.muted { (why) } " " }
            @match self.form {
                Form::Null => (badge(Mood::Plain, "null")),
                Form::Empty => (badge(Mood::Plain, "empty")),
                Form::Text | Form::Bytes => pre.value.short[is_short].wrap[self.form == Form::Text] { (self.text) },
            }
            @if self.is_cut { span.muted { "… " (in_bytes(self.size as u64)) " in all" } }
        }
    }
}

/// Returns the text that the bytes are; `None` if they are none, or have control characters. If they are cut off, so may be
/// the last character.
fn readable(bytes: &[u8], is_cut: bool) -> Option<&str> {
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if is_cut && error.error_len().is_none() => {
            std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_strange = |char: char| char.is_control() && !['\n', '\r', '\t'].contains(&char);
    (!text.contains(is_strange)).then_some(text)
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Shows bytes in lines: the place of the first one, all of them, and the characters that they stand for. A single line needs
/// neither a place nor columns.
fn table(bytes: &[u8]) -> String {
    let (mut out, is_single) = (String::new(), bytes.len() <= LINE_BYTES);
    for (line, part) in bytes.chunks(LINE_BYTES).enumerate() {
        if !is_single {
            let _ = write!(out, "{:06x}  ", line * LINE_BYTES);
        }
        for byte in part {
            let _ = write!(out, "{byte:02x} ");
        }
        if !is_single {
            (part.len()..LINE_BYTES).for_each(|_| out.push_str("   "));
        }
        out.push(' ');
        out.extend(part.iter().map(|byte| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '·' }));
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_registry::SchemaId;
    use proptest::prelude::*;
    use serde_json::json;

    fn unknown(_bytes: &[u8]) -> Option<Decoded> {
        None
    }

    fn read(bytes: &[u8], room: Room) -> Content {
        Content::read(Some(bytes), &unknown, room)
    }

    #[test]
    fn each_content_has_its_form() {
        let table: &[(&[u8], Form, &str)] = &[
            (b"", Form::Empty, ""),
            (b"hello", Form::Text, "hello"),
            (b"<script>alert(1)</script>", Form::Text, "<script>alert(1)</script>"),
            (b"a\r\n\tb", Form::Text, "a\r\n\tb"),
            ("\u{202e}שלום".as_bytes(), Form::Text, "\u{202e}שלום"),
            (b"{\"a\":1}", Form::Text, "{\"a\":1}"),
            (b"a\0b", Form::Bytes, "61 00 62  a·b\n"),
            (b"\xff", Form::Bytes, "ff  ·\n"),
            (b"\x1b[31m", Form::Bytes, "1b 5b 33 31 6d  ·[31m\n"),
            (
                b"0123456789abcdef\0",
                Form::Bytes,
                "000000  30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66  0123456789abcdef\n\
                 000010  00                                               ·\n",
            ),
        ];
        for (bytes, form, text) in table {
            let content = read(bytes, IN_LIST);
            assert_eq!((content.form, content.text.as_str()), (*form, *text), "{bytes:?}");
            assert_eq!((content.size, content.is_cut), (bytes.len(), false), "{bytes:?}");
        }
        assert_eq!(Content::read(None, &unknown, IN_LIST).form, Form::Null);
    }

    #[test]
    fn a_page_never_takes_content_for_markup() {
        let page = read(b"<script>alert('1')</script>\"", IN_LIST).to_markup(true).into_string();
        assert_eq!(page, "<pre class=\"value short wrap\">&lt;script&gt;alert('1')&lt;/script&gt;&quot;</pre>");
        let schema = |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Err("<b>".to_owned()) });
        let page = Content::read(Some(b"\0\0\0\0\x07<"), &schema, IN_LIST).to_markup(false).into_string();
        assert!(page.contains("schema 7") && page.contains("&lt;b&gt;") && page.contains(" 3c "), "{page}");
    }

    #[test]
    fn large_content_is_cut() {
        let text = "é".repeat(3000);
        let content = read(text.as_bytes(), Room { text: 2001, ..IN_LIST });
        assert_eq!((content.text.as_str(), content.is_cut, content.size), (&text[..2000], true, 6000));
        assert!(content.to_markup(true).into_string().ends_with("… 5.86 KiB in all</span>"));
        let zeros = read(&[0; 5 << 20], IN_LIST);
        assert_eq!((zeros.form, zeros.text.lines().count(), zeros.is_cut), (Form::Bytes, 4, true));
    }

    #[test]
    fn a_schema_tells_what_bytes_mean() {
        let decode = |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Ok(json!({ "a": [1, "<"] })) });
        let read = |room| Content::read(Some(b"\0\0\0\0\x07x"), &decode, room);
        assert_eq!((read(IN_LIST).text.as_str(), read(IN_LIST).schema), ("{\"a\":[1,\"<\"]}", Some(7)));
        assert_eq!(read(ALONE).text, "{\n  \"a\": [\n    1,\n    \"<\"\n  ]\n}");
    }

    #[test]
    fn json_keeps_its_numbers_and_order() {
        let json = "{\"z\" : 12345678901234567890.10,\"a\":[ ],\"t\":\"a,{\\\"b\\\\\",\"o\":{}}";
        let expected = "{\n  \"z\": 12345678901234567890.10,\n  \"a\": [],\n  \"t\": \"a,{\\\"b\\\\\",\n  \"o\": {}\n}";
        assert_eq!(read(json.as_bytes(), ALONE).text, expected);
        assert_eq!(read(b"{\"a\":1", ALONE).text, "{\"a\":1", "it is no JSON");
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        assert!(read(deep.as_bytes(), ALONE).text.len() <= ALONE.text);
    }

    proptest! {
        #[test]
        fn any_bytes_are_shown(bytes in prop::collection::vec(any::<u8>(), 0..300), text in 0..200_usize, table in 0..99_usize) {
            for is_indented in [true, false] {
                let content = read(&bytes, Room { text, table, is_indented });
                prop_assert_eq!(content.size, bytes.len());
                prop_assert!(content.form == Form::Bytes || content.text.len() <= text);
                content.to_markup(false);
            }
        }
    }
}
