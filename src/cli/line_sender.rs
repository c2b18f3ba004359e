//! Makes records of the lines of standard input, and sends them, for `coreline produce` and `kafka-console-producer`.

use crate::terminal::{Progress, note};
use crate::text_input::{Lines, LoneCr};
use coreline_client::in_words::counted;
use coreline_client::record_sender::{LineError, Sender};
use coreline_connection::NewRecord;
use coreline_formats::{Error, failure};
use coreline_shards::signals;
use std::io::{BufReader, IsTerminal};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// The bytes that are read from the input at once, and the number of such blocks that may wait in memory.
const BLOCK_BYTES: usize = 64 << 10;
const BLOCKS_AHEAD: usize = 8;
/// How often to look whether brokers have answered, while nobody types.
const LOOK_FOR_ANSWERS: Duration = Duration::from_millis(20);
/// How often to look for signals, while there is nothing else to do.
const LOOK_FOR_SIGNALS: Duration = Duration::from_millis(250);
/// The maximum length of a line. Longer lines are split, so that input without line ends does not fill the memory.
pub(super) const LINE_BYTES_MAX: u64 = 256 << 20;

/// A partition, if the line names one, and the record.
pub(super) type Parsed = (Option<i32>, NewRecord);

/// Lines that have arrived together. One message between threads for each line would cost more than sending it.
#[derive(Default)]
struct Block {
    text: Vec<u8>,
    lines: Vec<std::ops::Range<usize>>,
}

/// Reads standard input on a thread of its own, because its reads have no timeout. The thread ends with the process.
fn read_stdin(lone_cr: LoneCr) -> Receiver<std::io::Result<Block>> {
    let (blocks, received) = sync_channel(BLOCKS_AHEAD);
    std::thread::spawn(move || {
        let stdin = BufReader::with_capacity(BLOCK_BYTES, std::io::stdin().lock());
        let (mut input, mut block) = (Lines::new(stdin, LINE_BYTES_MAX, lone_cr), Block::default());
        // Only a read can end or fail, and the block is empty before each read.
        while let Some(line) = input.next_borrowed().transpose() {
            let line = match line {
                Ok(line) => line,
                Err(error) => return drop(blocks.send(Err(error))),
            };
            block.lines.push(block.text.len()..block.text.len() + line.len());
            block.text.extend_from_slice(line);
            if !input.is_next_buffered() && blocks.send(Ok(std::mem::take(&mut block))).is_err() {
                return;
            }
        }
    });
    received
}

/// Returns the bytes before and after the first `separator`; `None` if there is no separator.
pub(super) fn split_once<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = line.windows(separator.len().max(1)).position(|w| w == separator)?;
    Some((&line[..at], &line[at + separator.len()..]))
}

/// Sends the record that `parse` makes of each line; `None` skips the line. `parse` gets the number of the line, from
/// 1, and its text without the end. A record waits for at most `linger` for its batch to fill; with 0, each is sent
/// alone. If a line cannot be sent, all lines before it are sent, and the error names it. SIGINT and SIGTERM have the same effect,
/// and then end the process.
pub(super) fn send_lines(
    sender: &mut Sender,
    linger: Duration,
    lone_cr: LoneCr,
    mut parse: impl FnMut(u64, &[u8]) -> Result<Option<Parsed>, Error>,
    prompt: impl Fn(),
) -> Result<(), Error> {
    // `send_all` looks for the first signal. The second one ends the process at once.
    signals::on_terminate(|| {}).map_err(|cause| failure!("failed to install signal handlers: {cause}"))?;
    let mut done = send_all(sender, linger, lone_cr, &mut parse, prompt);
    while let Err(LineError { line, is_disconnected: false, .. }) = done {
        match sender.flush_before(line) {
            Ok(()) => break,
            // The broker has refused one of the earlier lines. Other partitions may still have lines before that one.
            earlier => done = earlier,
        }
    }
    let done = done.map_err(|error| Error::from(describe(&error, sender.sent, sender.last_line)));
    if signals::is_stop_asked() {
        if let Err(why) = &done {
            note(why);
        }
        signals::end_by_signal();
    }
    done
}

/// Says which line was not sent and why, and what became of the others. `sent` records were, up to `last_line`.
fn describe(error: &LineError, sent: u64, last_line: u64) -> String {
    let LineError { line, why, is_disconnected } = error;
    let sent = counted(sent, "record");
    if *is_disconnected {
        return format!("line {line} of standard input was not sent: {why}; {sent} sent before it");
    }
    // Whoever repeats the rest of the input must know.
    let later = if last_line > *line {
        format!(", as well as some later lines, up to line {last_line}")
    } else {
        String::new()
    };
    format!("line {line} of standard input: {why}; all lines before it were sent{later}, {sent} in total")
}

fn send_all(
    sender: &mut Sender,
    linger: Duration,
    lone_cr: LoneCr,
    parse: &mut impl FnMut(u64, &[u8]) -> Result<Option<Parsed>, Error>,
    prompt: impl Fn(),
) -> Result<(), LineError> {
    let at = |line, why| LineError { line, why, is_disconnected: false };
    let received = read_stdin(lone_cr);
    // Progress would disturb somebody who types.
    let mut progress = (!std::io::stdin().is_terminal()).then(Progress::start);
    let (mut number, mut due) = (0, None::<Instant>);
    prompt();
    loop {
        if signals::is_stop_asked() {
            return Err(at(number + 1, "interrupted by a signal".to_owned()));
        }
        let wait = due.map_or(Duration::MAX, |due| due.saturating_duration_since(Instant::now()));
        let longest = if sender.is_sending() { LOOK_FOR_ANSWERS } else { LOOK_FOR_SIGNALS };
        match received.recv_timeout(wait.min(longest)) {
            Ok(block) => {
                let Block { text, lines } = block.map_err(|cause| at(number + 1, format!("read failed: {cause}")))?;
                for line in lines.into_iter().take_while(|_| !signals::is_stop_asked()) {
                    number += 1;
                    if let Some((partition, record)) =
                        parse(number, &text[line]).map_err(|why| at(number, why.into_message()))?
                    {
                        sender.add(number, partition, record)?;
                    }
                    prompt();
                    if linger.is_zero() {
                        sender.flush_all()?;
                    }
                }
                due = if sender.has_pending() { due.or(Some(Instant::now() + linger)) } else { None };
            }
            Err(RecvTimeoutError::Timeout) => sender.proceed()?,
            Err(RecvTimeoutError::Disconnected) => break,
        }
        // Steady input would never reach the timeout, and batches that fill slowly would wait too long.
        if due.is_some_and(|due| due <= Instant::now()) {
            sender.send_all()?;
            due = None;
        }
        if let Some(progress) = &mut progress {
            progress.show(|| format!("{} sent", counted(sender.sent, "record")));
        }
    }
    sender.flush_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_separator_splits() {
        assert_eq!(split_once(b"k::v::w", b"::"), Some((&b"k"[..], &b"v::w"[..])));
        assert_eq!(split_once(b"kv", b":"), None);
        assert_eq!(split_once(b":v", b":"), Some((&b""[..], &b"v"[..])));
    }

    #[test]
    fn an_error_tells_what_was_sent() {
        let refused = LineError { line: 4, why: "no key".to_owned(), is_disconnected: false };
        let text = "line 4 of standard input: no key; all lines before it were sent";
        assert_eq!(describe(&refused, 3, 3), format!("{text}, 3 records in total"));
        assert_eq!(
            describe(&refused, 5, 7),
            format!("{text}, as well as some later lines, up to line 7, 5 records in total")
        );
    }
}
