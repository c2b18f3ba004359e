//! Stored patterns that are not RE2. Release 0.3.0 accepted the syntax of the crate `regex`, with comments, nested
//! classes and set operations. New subscriptions and filters do not get here.

use regex::bytes::{Regex, RegexBuilder};

/// The largest compiled pattern that release 0.3.0 accepted, in bytes.
const SIZE_MAX: usize = 1 << 20;
/// What compiling counts as. This and the next are estimates: the crate does not count its work.
pub(super) const COMPILE_STEPS: usize = 250_000;
/// What each byte of a text counts as.
pub(super) const STEPS_PER_BYTE: usize = 64;

/// A pattern of the crate `regex` that matches whole texts.
#[derive(Clone, Debug)]
pub(super) struct Legacy(Regex);

impl Legacy {
    /// Returns `None` if release 0.3.0 would have refused the pattern.
    pub(super) fn new(text: &str) -> Option<Self> {
        let plain = unquote(text);
        // Unicode's case folding can take seconds, and makes no difference to a topic name.
        [false, true].into_iter().find_map(|unicode| {
            let build = |pattern: &str| {
                RegexBuilder::new(pattern).unicode(unicode).size_limit(SIZE_MAX).dfa_size_limit(SIZE_MAX).build().ok()
            };
            // Alone first: "a)|(b" must not become valid inside the group. The line break ends a comment.
            build(&plain)?;
            build(&format!(r"\A(?:{plain})\z")).or_else(|| build(&format!("\\A(?:{plain}\n)\\z"))).map(Self)
        })
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

/// Replaces RE2's `\Q…\E` by the escaped literal.
fn unquote(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        plain.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.push_str(&regex::escape(literal));
            rest = after;
        } else {
            let escaped = rest.chars().take(2).map(char::len_utf8).sum();
            plain.push_str(&rest[..escaped]);
            rest = &rest[escaped..];
        }
    }
    plain.push_str(rest);
    plain
}
