//! How keys, values and headers of records are shown. Whatever a producer has sent is text for the page. No I/O.
//!
//! ```text
//! names a registered schema         what the schema says, as JSON in colour, with the fields in its order
//! JSON                              the same, with line breaks if there is room
//! text without control characters   the text
//! anything else                     its bytes, in a table if they need more than one line
//! ```
//!
//! Invisible characters are shown as their code points, so that a text can neither hide nor reorder its parts.

use super::super::indent::indented;
use super::super::page_elements::{Tone, badge, bytes as in_bytes};
use crate::registry::Decoded;
use coreline_formats::log::batch::Record;
use coreline_registry::wire::{ambiguous_integer, id_headers, identify, with_prefix};
use maud::{Html, html};
use regex::Regex;
use serde::de::IgnoredAny;
use std::fmt::Write as _;
use std::sync::LazyLock;

/// Bytes in one line of a table.
const LINE_BYTES: usize = 16;

/// The lines and the bytes that a cell of a list shows without scrolling. Some browsers hide scroll bars.
const SHORT_LINES: usize = 4;
const SHORT_BYTES: usize = 240;

/// Characters without a glyph of their own, and spaces that look like the ordinary one.
static INVISIBLE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"[[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}]--[ \n\r\t]]").expect("a valid pattern")
});

/// A longer text has no colours: its page would be many times as large.
const COLOURED_BYTES_MAX: usize = 64 << 10;

/// A string of JSON, which may be cut off, with the colon that makes it a name; or a number or a word.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?s)"(?:[^"\\]|\\.)*(?:"(?: *:)?)?|[-0-9a-z][-+.0-9a-zE]*"#).expect("a valid pattern")
});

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
    /// The 64-bit integer that it may be, because nothing distinguishes one from a schema id with 3 bytes of data.
    pub integer: Option<i64>,
    /// As much of it as there was room for.
    pub text: String,
    /// True if the text is JSON, or its beginning.
    pub is_json: bool,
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
        Self::read_with_header(bytes, None, decode, room)
    }

    /// Reads the key or the value of a record, whose schema a header may name.
    pub(super) fn of_record(record: &Record<'_>, is_key: bool, decode: Decode<'_>, room: Room) -> Self {
        let bytes = if is_key { record.key } else { record.value };
        Self::read_with_header(bytes, id_headers(record, is_key).last(), decode, room)
    }

    /// Reads a key or value. `header` is the value of the record's header that names its schema.
    fn read_with_header(bytes: Option<&[u8]>, header: Option<&[u8]>, decode: Decode<'_>, room: Room) -> Self {
        let (text, size) = (String::new(), bytes.map_or(0, <[u8]>::len));
        let mut content = Self {
            form: Form::Null,
            schema: None,
            trouble: None,
            integer: None,
            text,
            is_json: false,
            is_cut: false,
            size,
        };
        let Some(bytes) = bytes else { return content };
        content.integer = ambiguous_integer(bytes).filter(|_| header.is_none());
        match (decode(&with_prefix(header, bytes)), header) {
            (Some(Decoded { schema, value: Ok(value), in_order }), _) => {
                let text = in_order.unwrap_or_else(|| value.to_string());
                let text = if room.is_indented { indented(&text, room.text) } else { text };
                return Self { schema: Some(schema.0), is_json: true, ..content }.with_text(&text, false, room);
            }
            (Some(decoded), None) if decoded.is_coincidence(bytes) => {}
            (Some(Decoded { schema, value: Err(why), .. }), _) => {
                (content.schema, content.trouble) = (Some(schema.0), Some(why.into_message()))
            }
            (None, Some(header)) => {
                content.trouble = identify(header).map(|(schema, _)| format!("{schema} is not registered"));
            }
            (None, None) => {}
        }
        if bytes.is_empty() {
            return Self { form: Form::Empty, ..content };
        }
        let (start, is_cut) = (&bytes[..bytes.len().min(room.text)], bytes.len() > room.text);
        let text = readable(start, is_cut);
        content.is_json = !is_cut && text.is_some_and(is_json);
        match text {
            Some(text) if room.is_indented && content.is_json => {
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
    pub(super) fn to_markup(&self, is_short: bool) -> Html {
        let is_long =
            self.text.lines().nth(SHORT_LINES).is_some() || self.form == Form::Text && self.text.len() > SHORT_BYTES;
        html! {
            @if let Some(schema) = self.schema { span.muted { "schema " (schema) } " " }
            @if let Some(why) = &self.trouble { span.muted { (visible(why)) } " " }
            @match self.form {
                Form::Null => (badge(Tone::Plain, "null")),
                Form::Empty => (badge(Tone::Plain, "empty")),
                Form::Text | Form::Bytes => pre.value.short[is_short].wrap[self.form == Form::Text] {
                    @if self.is_json && self.text.len() <= COLOURED_BYTES_MAX { (coloured(&self.text)) } @else { (visible(&self.text)) }
                },
            }
            @if let Some(integer) = self.integer { span.muted { "as a 64-bit integer: " (integer) } " " }
            @if self.is_cut { (badge(Tone::Plain, "truncated")) " " }
            @if self.is_cut || is_short && is_long { span.muted { (in_bytes(self.size as u64)) " in total" } " " }
        }
    }
}

/// Shows JSON with a colour for each kind of token.
fn coloured(json: &str) -> Html {
    let class = |token: &str| match token.as_bytes() {
        [b'"', .., b':'] => "json-name",
        [b'"', ..] => "json-string",
        _ => "json-literal",
    };
    let tokens = TOKEN.find_iter(json).map(|token| Some(token.as_str())).chain([None]);
    html! {
        @for (between, token) in TOKEN.split(json).zip(tokens) {
            (visible(between))
            @if let Some(token) = token { span.(class(token)) { (visible(token)) } }
        }
    }
}

/// Shows a text with the code point of each [invisible](INVISIBLE) character in its place.
fn visible(text: &str) -> Html {
    let invisible = INVISIBLE.find_iter(text).filter_map(|found| found.as_str().chars().next());
    html! {
        @for (part, after) in INVISIBLE.split(text).zip(invisible.map(Some).chain([None])) {
            (part)
            @if let Some(char) = after { mark { (format!("U+{:04X}", u32::from(char))) } }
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
        let schema = |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Err("<b>".into()), in_order: None });
        let page = Content::read(Some(b"\0\0\0\0\x07<"), &schema, IN_LIST).to_markup(false).into_string();
        assert!(page.contains("schema 7") && page.contains("&lt;b&gt;") && page.contains(" 3c "), "{page}");
    }

    #[test]
    fn large_content_is_cut() {
        let text = "é".repeat(3000);
        let content = read(text.as_bytes(), Room { text: 2001, ..IN_LIST });
        assert_eq!((content.text.as_str(), content.is_cut, content.size), (&text[..2000], true, 6000));
        assert!(
            content
                .to_markup(true)
                .into_string()
                .ends_with("truncated</span> <span class=\"muted\">5.86 KiB in total</span> ")
        );
        let json = format!("[{}0]", "0,".repeat(100));
        for text in 201..600 {
            let content = read(json.as_bytes(), Room { text, ..ALONE });
            assert_eq!(content.is_cut, !content.text.ends_with(']'), "line breaks count, too: {text}");
        }
        let zeros = read(&[0; 5 << 20], IN_LIST);
        assert_eq!((zeros.form, zeros.text.lines().count(), zeros.is_cut), (Form::Bytes, 4, true));
    }

    #[test]
    fn a_text_that_a_list_must_scroll_has_its_size() {
        let has_size = |text: &str, is_short| {
            read(text.as_bytes(), IN_LIST).to_markup(is_short).into_string().contains("in total")
        };
        assert!(has_size("1\n2\n3\n4\n5", true) && has_size(&"a".repeat(SHORT_BYTES + 1), true));
        assert!(!has_size("1\n2\n3\n4\n", true) && !has_size("1\n2\n3\n4\n5", false));
    }

    #[test]
    fn a_schema_tells_what_bytes_mean() {
        let decode =
            |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Ok(json!({ "a": [1, "<"] })), in_order: None });
        let read = |room| Content::read(Some(b"\0\0\0\0\x07x"), &decode, room);
        assert_eq!((read(IN_LIST).text.as_str(), read(IN_LIST).schema), ("{\"a\":[1,\"<\"]}", Some(7)));
        assert_eq!(read(ALONE).text, "{\n  \"a\": [\n    1,\n    \"<\"\n  ]\n}");
    }

    #[test]
    fn json_has_colours_and_the_order_of_its_schema() {
        let in_order = Some(r#"{"z":"<\":","a":[-1.5e3]}"#.to_owned());
        let decode = |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Ok(json!(0)), in_order: in_order.clone() });
        let page = Content::read(Some(b"x"), &decode, IN_LIST).to_markup(false).into_string().replace("&quot;", "'");
        let expected = r#"{<span class="json-name">'z':</span><span class="json-string">'&lt;\':'</span>,<span class="json-name">'a':</span>[<span class="json-literal">-1.5e3</span>]}</pre>"#;
        assert!(page.ends_with(expected), "{page}");
    }

    #[test]
    fn invisible_characters_are_shown_as_code_points() {
        let page = read("\u{202e}1\u{200b}\u{a0} é\n<\u{e0041}".as_bytes(), IN_LIST).to_markup(false).into_string();
        let expected = "<mark>U+202E</mark>1<mark>U+200B</mark><mark>U+00A0</mark> é\n&lt;<mark>U+E0041</mark></pre>";
        assert!(page.ends_with(expected), "{page}");
        let decode =
            |_: &[u8]| Some(Decoded { schema: SchemaId(7), value: Ok(json!("a\u{2066}\u{7f}")), in_order: None });
        let page = Content::read(Some(b"x"), &decode, IN_LIST).to_markup(false).into_string();
        assert!(page.contains("a<mark>U+2066</mark><mark>U+007F</mark>"), "{page}");
    }

    #[test]
    fn an_integer_is_no_missing_schema() {
        let missing = |bytes: &[u8]| {
            let (schema, _) = coreline_registry::wire::split(bytes)?;
            Some(Decoded { schema, value: Err("not found".into()), in_order: None })
        };
        for integer in [0, 255, 1 << 24, 1_700_000_000_000_i64] {
            let content = Content::read(Some(&integer.to_be_bytes()), &missing, IN_LIST);
            assert_eq!((content.schema, content.trouble, content.integer), (None, None, Some(integer)));
        }
        let trouble = |bytes| Content::read(Some(bytes), &missing, IN_LIST).trouble;
        assert_eq!((trouble(&[0; 16]), trouble(b"\0\0\0\0\x07x")), (None, Some("not found".to_owned())));
    }

    #[test]
    fn a_header_can_name_the_schema() {
        let decode =
            |bytes: &[u8]| Some(Decoded { schema: SchemaId(7), value: Ok(json!(bytes.len())), in_order: None });
        for (bytes, decoded) in [(&b"ab"[..], "19"), (b"", "17")] {
            assert_eq!(Content::read_with_header(Some(bytes), Some(&[1; 17]), &decode, IN_LIST).text, decoded);
        }
        let content = Content::read_with_header(Some(b"ab"), Some(&[1; 17]), &unknown, IN_LIST);
        let why = "schema GUID 01010101-0101-0101-0101-010101010101 is not registered";
        assert_eq!((content.text.as_str(), content.trouble.as_deref()), ("ab", Some(why)));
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
