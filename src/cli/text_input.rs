//! Text as people save it: with or without a byte order mark, in UTF-8, UTF-16 or Latin-1, with LF, CRLF or CR as line
//! ending.

use coreline_config::utf8_or_latin1;
use std::borrow::Cow;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
const UTF16_LE_MARK: &[u8] = &[0xff, 0xfe];
const UTF16_BE_MARK: &[u8] = &[0xfe, 0xff];

/// How the bytes of a text are encoded, as its byte order mark says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// No mark, or that of UTF-8: the bytes are taken as they are.
    Bytes,
    Utf16Le,
    Utf16Be,
}

/// Returns the encoding of a text and the length of its mark.
fn encoding(text: &[u8]) -> (Encoding, usize) {
    if text.starts_with(UTF8_MARK) {
        (Encoding::Bytes, UTF8_MARK.len())
    } else if text.starts_with(UTF16_LE_MARK) {
        (Encoding::Utf16Le, UTF16_LE_MARK.len())
    } else if text.starts_with(UTF16_BE_MARK) {
        (Encoding::Utf16Be, UTF16_BE_MARK.len())
    } else {
        (Encoding::Bytes, 0)
    }
}

fn decode_utf16(bytes: &[u8], encoding: Encoding) -> String {
    let unit = |pair: &[u8; 2]| match encoding {
        Encoding::Utf16Be => u16::from_be_bytes(*pair),
        _ => u16::from_le_bytes(*pair),
    };
    let decoded = char::decode_utf16(bytes.as_chunks().0.iter().map(unit));
    decoded.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Returns the text of a whole file.
pub(super) fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let (encoding, mark) = encoding(bytes);
    match encoding {
        Encoding::Bytes => utf8_or_latin1(&bytes[mark..]),
        _ => decode_utf16(&bytes[mark..], encoding).into(),
    }
}

/// Reads a text file. The error message names it.
pub(super) fn read_file(path: &Path) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|e| format!("{}: {e}", path.display()))?;
    Ok(decode(&bytes).into_owned())
}

/// Returns a text whose lines end with LF or CRLF. CR counts as in [`LoneCr::EndsLineWithoutLf`].
pub(super) fn with_line_feeds(text: String) -> String {
    if text.contains('\n') { text } else { text.replace('\r', "\n") }
}

/// The meaning of a CR that no LF follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoneCr {
    /// It ends a line, as in Java's `BufferedReader`, and so in Kafka's tools.
    EndsLine,
    /// It ends a line only if the input has no LF. Otherwise it is data, as between the segments of an HL7 message.
    EndsLineWithoutLf,
}

/// Reads lines without their ends. A byte order mark is no part of the first line; UTF-16 becomes UTF-8.
#[derive(Debug)]
pub(super) struct Lines<R> {
    input: R,
    /// `None` before the first line.
    encoding: Option<Encoding>,
    bytes_max: u64,
    /// `None` until the first chunk has decided it.
    cr_ends_line: Option<bool>,
    /// The input up to the next LF, which may hold several lines, and how much of it was returned.
    chunk: Vec<u8>,
    taken: usize,
}

impl<R: Read> Lines<io::BufReader<R>> {
    /// Returns true if the next line is known to need no wait for input.
    pub(super) fn is_next_buffered(&self) -> bool {
        self.encoding == Some(Encoding::Bytes) && self.input.buffer().contains(&b'\n')
    }
}

impl<R: BufRead> Lines<R> {
    /// Lines of more than `bytes_max` are split, so that input without line ends does not fill the memory. The search for
    /// the first LF ends there, too.
    pub(super) fn new(input: R, bytes_max: u64, lone_cr: LoneCr) -> Self {
        let cr_ends_line = (lone_cr == LoneCr::EndsLine).then_some(true);
        Self { input, encoding: None, bytes_max, cr_ends_line, chunk: Vec::new(), taken: 0 }
    }

    /// Returns the next line; `None` at the end of the input.
    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.next_borrowed()?.map(<[u8]>::to_vec))
    }

    /// As [`Self::next`], without a copy.
    pub(super) fn next_borrowed(&mut self) -> io::Result<Option<&[u8]>> {
        if self.taken == self.chunk.len() {
            (self.chunk, self.taken) = (self.read_chunk()?, 0);
            if self.chunk.is_empty() {
                return Ok(None);
            }
        }
        let cr_ends_line = *self.cr_ends_line.get_or_insert(!self.chunk.ends_with(b"\n"));
        // A chunk ends at its first LF, so only a CR needs a search.
        let find_end = |rest: &[u8]| {
            let cr = (cr_ends_line && rest.contains(&b'\r')).then(|| rest.iter().position(|byte| *byte == b'\r'));
            cr.flatten().or_else(|| rest.strip_suffix(b"\n").map(<[u8]>::len))
        };
        let mut end = find_end(&self.chunk[self.taken..]);
        if end.is_none() && self.taken > 0 {
            // The chunk has reached its limit in the middle of a short line.
            let more = self.read_chunk()?;
            (self.chunk, self.taken) = ([&self.chunk[self.taken..], &more].concat(), 0);
            end = find_end(&self.chunk);
        }
        let (line, after) = self.chunk[self.taken..].split_at(end.unwrap_or(self.chunk.len() - self.taken));
        self.taken += line.len() + if after == b"\r\n" { 2 } else { after.len().min(1) };
        let line = if after == b"\n" { line.strip_suffix(b"\r").unwrap_or(line) } else { line };
        Ok(Some(line))
    }

    /// Reads up to and including the next LF. Returns nothing at the end of the input.
    fn read_chunk(&mut self) -> io::Result<Vec<u8>> {
        let (mut chunk, encoding) = match self.encoding {
            Some(encoding) => (Vec::new(), encoding),
            None => self.begin()?,
        };
        if encoding != Encoding::Bytes {
            return self.read_utf16(chunk, encoding);
        }
        if !chunk.ends_with(b"\n") {
            self.input.by_ref().take(self.bytes_max).read_until(b'\n', &mut chunk)?;
        }
        Ok(chunk)
    }

    /// Reads the first bytes to find a mark. Returns what follows the mark.
    fn begin(&mut self) -> io::Result<(Vec<u8>, Encoding)> {
        let mut first = Vec::new();
        // One byte at a time, because a person may type: a line end decides, too.
        while first.len() < UTF8_MARK.len() && first.last() != Some(&b'\n') {
            let mut byte = [0];
            match self.input.read(&mut byte) {
                Ok(0) => break,
                Ok(_) => first.push(byte[0]),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        let (encoding, mark) = encoding(&first);
        self.encoding = Some(encoding);
        Ok((first.split_off(mark), encoding))
    }

    /// Reads a chunk of UTF-16. `bytes` has those of its first half unit that were read already.
    fn read_utf16(&mut self, mut bytes: Vec<u8>, encoding: Encoding) -> io::Result<Vec<u8>> {
        let end = if encoding == Encoding::Utf16Be { [0, b'\n'] } else { [b'\n', 0] };
        while (bytes.len() as u64) < self.bytes_max {
            let had = bytes.len();
            self.input.by_ref().take(2 - had as u64 % 2).read_to_end(&mut bytes)?;
            if bytes.len() == had || (bytes.len().is_multiple_of(2) && bytes.ends_with(&end)) {
                break;
            }
        }
        Ok(decode_utf16(&bytes, encoding).into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn lines(input: &[u8]) -> Vec<String> {
        read_all(Lines::new(input, 1 << 20, LoneCr::EndsLineWithoutLf))
    }

    fn read_all(mut lines: Lines<&[u8]>) -> Vec<String> {
        let mut found = Vec::new();
        while let Some(line) = lines.next().expect("memory can be read") {
            found.push(String::from_utf8(line).expect("text"));
        }
        found
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        std::iter::once('\u{feff}').chain(text.chars()).collect::<String>().encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn lines_lose_their_ends_and_the_mark() {
        let table: [(&[u8], &[&str]); 10] = [
            (b"", &[]),
            (b"\n", &[""]),
            (b"a", &["a"]),
            (b"a b\r\n\r\n c\n", &["a b", "", " c"]),
            (b"a\rb\r\rc\r", &["a", "b", "", "c"]),
            (b"a\rb\r\nc\rd\r", &["a\rb", "c\rd\r"]),
            (b"\xef\xbb\xbf", &[]),
            (b"\xef\xbb\xbfa\nb", &["a", "b"]),
            (b"\xef\xbb\xbf\n", &[""]),
            (b"a\n\xef\xbb\xbfb", &["a", "\u{feff}b"]),
        ];
        for (input, expected) in table {
            assert_eq!(lines(input), expected, "{input:?}");
        }
        // A unit may contain the byte of a line end.
        let text = "ab\r\n\u{0a0a}\u{010a}\n\nend";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(lines(&utf16(text, unit)), ["ab", "\u{0a0a}\u{010a}", "", "end"]);
        }
    }

    #[test]
    fn a_lone_cr_may_end_every_line() {
        assert_eq!(read_all(Lines::new(b"a\rb\r\nc\n\rd", 99, LoneCr::EndsLine)), ["a", "b", "c", "", "d"]);
        let longer_than_the_limit = Lines::new(&b"abc\rdef\rghi\rjkl"[..], 6, LoneCr::EndsLineWithoutLf);
        assert_eq!(read_all(longer_than_the_limit), ["abc", "def", "ghi", "jkl"]);
        assert_eq!(["a\rb\r", "a\rb\n"].map(|text| with_line_feeds(text.to_owned())), ["a\nb\n", "a\rb\n"]);
    }

    #[test]
    fn long_lines_are_split() {
        let mut lines = Lines::new(&b"abcdefgh\nij"[..], 4, LoneCr::EndsLine);
        let mut found = Vec::new();
        while let Some(line) = lines.next().expect("memory can be read") {
            found.push(line);
        }
        assert_eq!(found.concat(), b"abcdefghij");
        assert!(found.iter().all(|line| line.len() <= 4 + UTF8_MARK.len()), "{found:?}");
    }

    #[test]
    fn files_are_decoded() {
        let encodings: [&[u8]; 5] = [
            b"a=\xc3\xa4\n",
            b"\xef\xbb\xbfa=\xc3\xa4\n",
            b"a=\xe4\n",
            b"\xff\xfea\0=\0\xe4\0\n\0",
            b"\xfe\xff\0a\0=\0\xe4\0\n",
        ];
        for bytes in encodings {
            assert_eq!(decode(bytes), "a=ä\n", "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn every_encoding_gives_the_same_lines(text in "[^\r\n\u{feff}\u{0}]{0,8}(\n[^\r\n\u{0}]{0,8}){0,5}") {
            let plain = lines(text.as_bytes());
            prop_assert_eq!(&plain, &text.lines().map(str::to_owned).collect::<Vec<_>>());
            for ending in ["\r", "\r\n"] {
                let other = text.replace('\n', ending);
                prop_assert_eq!(&lines(other.as_bytes()), &plain);
                prop_assert_eq!(&lines(&utf16(&other, u16::to_le_bytes)), &plain);
            }
            let marked = [UTF8_MARK, text.as_bytes()].concat();
            prop_assert_eq!(&lines(&marked), &plain);
            prop_assert_eq!(&lines(&utf16(&text, u16::to_le_bytes)), &plain);
            prop_assert_eq!(&lines(&utf16(&text, u16::to_be_bytes)), &plain);
        }

        #[test]
        fn any_bytes_are_read(input in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut lines = Lines::new(&input[..], 16, LoneCr::EndsLine);
            while lines.next().expect("memory can be read").is_some() {}
            decode(&input);
        }
    }
}
