//! The output of the commands, and what they need to know of the terminal: colours, progress, and whether somebody still
//! reads the output. Everything but the data of records is printed here, and loses its control characters on the way.

use coreline_client::in_words::{is_unprintable, printable};
use coreline_formats::{Error, failure};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::ffi::OsStr;
use std::fmt::Display;
use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Shorter work shows no progress.
const PROGRESS_AFTER: Duration = Duration::from_secs(1);
const PROGRESS_EVERY: Duration = Duration::from_millis(200);
/// Clears the terminal, and moves the cursor to its upper left corner.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// Prints a line to standard error. Ignores errors, at which `eprintln!` would panic: nobody may read it any more.
pub(super) fn note(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{}", without_controls(&line.to_string(), false));
}

/// Prints to standard output. A closed pipe is not an error: its reader, `head` for example, wants no more.
pub(super) fn print(text: &str) -> Result<(), Error> {
    printed(write_after("", text))
}

/// As [`print()`], and ends the process if that fails: a reassignment must not begin if a full disk has not taken what undoes it.
pub(super) fn print_or_exit(text: &str) {
    if let Err(problem) = print(text) {
        note(problem);
        std::process::exit(1);
    }
}

/// Prints a text that may be saved and used as it is, such as a schema. Only a terminal gets it escaped.
pub(super) fn print_document(text: &str) -> Result<(), Error> {
    let mut out = std::io::stdout();
    if out.is_terminal() { print(text) } else { printed(out.write_all(text.as_bytes()).and_then(|()| out.flush())) }
}

fn printed(written: std::io::Result<()>) -> Result<(), Error> {
    match written {
        Err(cause) if cause.kind() != ErrorKind::BrokenPipe => {
            Err(failure!("failed to write to standard output: {cause}"))
        }
        _ => Ok(()),
    }
}

/// Replaces what the terminal shows. Returns false if the terminal is closed.
pub(super) fn redraw(text: &str) -> bool {
    write_after(CLEAR, text).is_ok()
}

fn write_after(codes: &str, text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout();
    let text = codes.to_owned() + &without_controls(text, has_colours(&out));
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}

/// Escapes all control characters except line ends, tabs and, if `keeps_colours`, the codes of [`paint`]. The notation is
/// that of JSON, so JSON keeps its meaning. Only whoever formats a name can tell its line ends from those of the output: names
/// must also pass through [`printable`] or a table.
pub(super) fn without_controls(text: &str, keeps_colours: bool) -> String {
    let is_colour =
        |rest: &str| ["\x1b[0m", "\x1b[31m", "\x1b[32m", "\x1b[33m"].iter().any(|code| rest.starts_with(code));
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_kept =
            |rest: &str| matches!(c, '\n' | '\t') || rest.starts_with("\r\n") || keeps_colours && is_colour(rest);
        if !is_unprintable(c) || is_kept(&text[at..]) {
            escaped.push(c);
        } else {
            escaped += &format!("\\u{:04x}", u32::from(c));
        }
    }
    escaped
}

/// Asks for a line on the terminal that is standard input, without showing what is typed.
pub(super) fn read_hidden(prompt: &str) -> Result<String, Error> {
    let read = || -> std::io::Result<String> {
        let (stdin, mut line) = (std::io::stdin(), String::new());
        let usual = tcgetattr(&stdin)?;
        let mut hidden = usual.clone();
        hidden.local_modes = usual.local_modes.difference(LocalModes::ECHO).union(LocalModes::ECHONL);
        tcsetattr(&stdin, OptionalActions::Now, &hidden)?;
        let result = write!(std::io::stderr(), "{prompt}").and_then(|()| stdin.read_line(&mut line));
        tcsetattr(&stdin, OptionalActions::Now, &usual)?;
        result.map(|_| line)
    };
    read().map_err(|cause| failure!("failed to read from the terminal: {cause}"))
}

/// The colour of a word. The numbers are those of the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
}

/// Returns true if an output may have colours: it is a terminal, and `NO_COLOR` is not set.
pub(super) fn has_colours(output: &impl IsTerminal) -> bool {
    output.is_terminal() && allows_colours(std::env::var_os("NO_COLOR").as_deref(), std::env::var_os("TERM").as_deref())
}

/// Decides by the environment variables, as <https://no-color.org> describes them.
fn allows_colours(no_color: Option<&OsStr>, term: Option<&OsStr>) -> bool {
    no_color.is_none_or(OsStr::is_empty) && term.is_none_or(|term| term != "dumb")
}

/// Returns one printable line, in a colour if `has_colours`.
pub(super) fn paint(text: &str, colour: Colour, has_colours: bool) -> String {
    let text = printable(text);
    if has_colours { format!("\x1b[{}m{text}\x1b[0m", colour as u8) } else { text }
}

/// Shows the progress of long work in the last line of a terminal. Dropping it removes the line.
#[derive(Debug)]
pub(super) struct Progress {
    /// The time of the next update; `None` if standard error is no terminal.
    next: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    pub(super) fn start() -> Self {
        Self::begin(std::io::stderr().is_terminal(), Instant::now())
    }

    fn begin(is_terminal: bool, now: Instant) -> Self {
        Self { next: is_terminal.then(|| now + PROGRESS_AFTER), is_shown: false }
    }

    /// Returns true if it is time for an update, and plans the next one.
    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self.next.is_some_and(|next| next <= now);
        if is_due {
            self.next = Some(now + PROGRESS_EVERY);
        }
        is_due
    }

    /// Shows a text that is no longer than a line, unless the last update was moments ago.
    pub(super) fn show(&mut self, text: impl FnOnce() -> String) {
        if self.is_due(Instant::now()) {
            self.is_shown = true;
            self.write(&printable(&text()));
        }
    }

    /// Errors are ignored: progress is not worth a failure.
    fn write(&self, text: &str) {
        let mut out = std::io::stderr();
        let _ = write!(out, "\r{text:<78}\r").and_then(|()| out.flush());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_shown {
            self.write("");
        }
    }
}

/// Does long work, and shows on a terminal how many seconds it has taken so far, and of how many if that is known.
pub(super) fn with_clock<T>(seconds: Option<f64>, work: impl FnOnce() -> T) -> T {
    let (started, of) = (Instant::now(), seconds.map(|seconds| format!(" of {seconds:.0}")).unwrap_or_default());
    with_progress(move || format!("{}{of} seconds", started.elapsed().as_secs()), work)
}

/// Does long work. Meanwhile, another thread shows on a terminal the progress that `text` returns.
pub(super) fn with_progress<T>(text: impl Fn() -> String + Send, work: impl FnOnce() -> T) -> T {
    if !std::io::stderr().is_terminal() {
        return work();
    }
    std::thread::scope(|scope| {
        let (working, ended) = channel::<()>();
        scope.spawn(move || {
            let mut progress = Progress::start();
            while ended.recv_timeout(PROGRESS_EVERY) == Err(RecvTimeoutError::Timeout) {
                progress.show(&text);
            }
        });
        let done = work();
        drop(working);
        done
    })
}

/// Calls `then` on a thread of its own when nobody reads standard output any more: the reader of the pipe has ended, or
/// the terminal is closed. Without this, a command that waits for news would notice it only at the next output.
pub(super) fn when_stdout_closes(then: impl FnOnce() + Send + 'static) {
    let wait = move || {
        let stdout = std::io::stdout();
        loop {
            let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
            match poll(&mut watched, None) {
                Err(rustix::io::Errno::INTR) => {}
                Ok(_) => return then(),
                // The output cannot be watched; a write will show that it is closed.
                Err(_) => return,
            }
        }
    };
    // Without the thread, a write will show it, too.
    let _ = std::thread::Builder::new().name("coreline-output".to_owned()).spawn(wait);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_begins_after_a_second_on_terminals_only() {
        let started = Instant::now();
        let due = |is_terminal: bool| -> Vec<u64> {
            let mut progress = Progress::begin(is_terminal, started);
            (0..15)
                .map(|tenths| tenths * 100)
                .filter(|ms| progress.is_due(started + Duration::from_millis(*ms)))
                .collect()
        };
        assert_eq!((due(true), due(false)), (vec![1000, 1200, 1400], vec![]));
    }

    #[test]
    fn output_keeps_only_its_layout_and_its_own_colours() {
        assert_eq!(without_controls("a\tb\r\n\x1b[2J\rc\n", true), "a\tb\r\n\\u001b[2J\\u000dc\n");
        for colour in [Colour::Red, Colour::Green, Colour::Yellow] {
            let painted = paint("ok", colour, true);
            assert!(without_controls(&painted, true) == painted && !without_controls(&painted, false).contains('\x1b'));
        }
    }

    proptest::proptest! {
        #[test]
        fn json_keeps_its_meaning(name in "[a\\\\\\x00-\\x1f\\x7f-\\x9f\u{202e}]{0,9}") {
            let json = without_controls(&serde_json::json!(name).to_string(), false);
            assert!(!json.contains(is_unprintable));
            assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), name);
        }
    }

    #[test]
    fn colours_can_be_turned_off() {
        let allows =
            |no_color: Option<&str>, term: Option<&str>| allows_colours(no_color.map(OsStr::new), term.map(OsStr::new));
        assert!(allows(None, None) && allows(Some(""), Some("xterm")));
        assert!(!allows(Some("1"), Some("xterm")) && !allows(None, Some("dumb")));
        assert_eq!(paint("ok", Colour::Green, true), "\x1b[32mok\x1b[0m");
        assert_eq!(paint("ok", Colour::Green, false), "ok");
    }
}
