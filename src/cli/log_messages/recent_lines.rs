//! The newest log messages, kept in memory for debug bundles. A node does not know where its standard error leads.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

const BYTES_MAX: usize = 1 << 20;
/// A longer message is truncated, so that it does not displace all others.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Whole messages, the oldest first.
#[derive(Debug)]
pub(super) struct RecentLines(Mutex<VecDeque<u8>>);

impl RecentLines {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    fn push(&self, message: &[u8]) {
        let kept = &message[..message.len().min(MESSAGE_BYTES_MAX)];
        let mut bytes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while bytes.len() + kept.len() + 1 > BYTES_MAX {
            let end = bytes.iter().position(|byte| *byte == b'\n').expect("each message ends with a line feed");
            bytes.drain(..=end);
        }
        bytes.extend(kept);
        bytes.extend((!kept.ends_with(b"\n")).then_some(b'\n'));
    }

    /// Returns the messages without the colours that they have on a terminal.
    pub(super) fn text(&self) -> String {
        let bytes = Vec::from(self.0.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let text = String::from_utf8_lossy(&bytes);
        let mut parts = text.split("\x1b[");
        let first = parts.next().into_iter();
        first.chain(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest))).collect()
    }
}

/// Writes to standard error, and keeps a copy. `tracing` writes each message with one call.
#[derive(Debug)]
pub(super) struct Tee(pub(super) &'static RecentLines);

impl Write for Tee {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        self.0.push(message);
        coreline_shards::standard_error::write(message);
        Ok(message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lines_are_dropped_whole() {
        let lines = RecentLines::new();
        (0..2000).for_each(|number| lines.push(format!("{number:04} {:1000}\n", "").as_bytes()));
        lines.push(&vec![b'x'; 2 * BYTES_MAX]);
        lines.push(b"\x1b[32m INFO\x1b[0m made\n");
        let text = lines.text();
        assert!((BYTES_MAX - 2000..=BYTES_MAX).contains(&text.len()), "{}", text.len());
        let lengths: Vec<usize> = text.lines().map(str::len).collect();
        assert_eq!((lengths[0], &lengths[lengths.len() - 3..]), (1005, &[1005, MESSAGE_BYTES_MAX, 10][..]));
        assert!(text.contains("\n1999 ") && text.ends_with("x\n INFO made\n"));
    }
}
