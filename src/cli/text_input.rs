//! Reads text files, and the lines of standard input, with LF, CRLF or CR as line ending.

use coreline_formats::text::{byte_order_mark, decode};
use coreline_formats::{Error, failure};
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

/// The length of the longest byte order mark, which is that of UTF-8.
const MARK_BYTES_MAX: usize = 3;

/// How the bytes of an input are encoded, as its byte order mark says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// No mark, or that of UTF-8: the bytes are taken as they are, because records need not be text.
    Bytes,
    Utf16 {
        mark: [u8; 2],
    },
}

/// Reads a text file. The error message names it.
pub(super) fn read_file(path: &Path) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|e| failure!("{}: {e}", path.display()))?;
    let text = decode(&bytes).map_err(|e| failure!("{}: {e}", path.display()))?;
    Ok(text.into_owned())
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
        if let Encoding::Utf16 { mark } = encoding {
            return self.read_utf16(chunk, mark);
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
        while first.len() < MARK_BYTES_MAX && first.last() != Some(&b'\n') {
            let mut byte = [0];
            match self.input.read(&mut byte) {
                Ok(0) => break,
                Ok(_) => first.push(byte[0]),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        let mark = byte_order_mark(&first);
        let encoding = <[u8; 2]>::try_from(mark).map_or(Encoding::Bytes, |mark| Encoding::Utf16 { mark });
        self.encoding = Some(encoding);
        Ok((first[mark.len()..].to_vec(), encoding))
    }

    /// Reads a chunk of UTF-16. `bytes` has those of its first half unit that were read already.
    fn read_utf16(&mut self, mut bytes: Vec<u8>, mark: [u8; 2]) -> io::Result<Vec<u8>> {
        let end = if u16::from_be_bytes(mark) == 0xfeff { [0, b'\n'] } else { [b'\n', 0] };
        while (bytes.len() as u64) < self.bytes_max {
            let had = bytes.len();
            self.input.by_ref().take(2 - had as u64 % 2).read_to_end(&mut bytes)?;
            if bytes.len() == had || (bytes.len().is_multiple_of(2) && bytes.ends_with(&end)) {
                break;
            }
        }
        let marked = [mark.as_slice(), bytes.as_slice()].concat();
        let text = decode(&marked).map_err(|error| io::Error::new(ErrorKind::InvalidData, error.flaw))?;
        Ok(text.into_owned().into_bytes())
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
        assert!(found.iter().all(|line| line.len() <= 4 + MARK_BYTES_MAX), "{found:?}");
    }

    #[test]
    fn bytes_need_not_be_text_unless_they_claim_to_be_utf16() {
        let mut binary = Lines::new(&b"\xe4\0\xff\n"[..], 99, LoneCr::EndsLine);
        assert_eq!(binary.next().expect("memory can be read"), Some(b"\xe4\0\xff".to_vec()));
        let mut cut_off = Lines::new(&b"\xff\xfea\0\n\0\x3d\xd8"[..], 99, LoneCr::EndsLine);
        assert_eq!(cut_off.next().expect("a valid line"), Some(b"a".to_vec()));
        let error = cut_off.next().expect_err("half of a surrogate pair");
        assert_eq!(error.to_string(), "the text is not valid UTF-16LE: save it as UTF-8");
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
            let marked = ["\u{feff}".as_bytes(), text.as_bytes()].concat();
            prop_assert_eq!(&lines(&marked), &plain);
            prop_assert_eq!(&lines(&utf16(&text, u16::to_le_bytes)), &plain);
            prop_assert_eq!(&lines(&utf16(&text, u16::to_be_bytes)), &plain);
        }

        #[test]
        fn any_bytes_are_read(input in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut lines = Lines::new(&input[..], 16, LoneCr::EndsLine);
            while let Some(line) = lines.next().transpose() {
                prop_assert!(line.is_ok() || byte_order_mark(&input).len() == 2);
            }
            let _ = decode(&input);
        }
    }
}
