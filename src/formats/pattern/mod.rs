//! Regular expressions that clients send: subscriptions, filters and selections. They have the syntax and the meaning of
//! RE2, as in Kafka, and always match a whole text.
//!
//! They run on shards, so their cost must be known. The crate `regex` limits memory but not time, and does not tell how
//! much work a match was. Here, compiling takes time in proportion to the text and the states, and matching counts its
//! steps, so that a caller with many texts can pause.
//!
//! | file | job |
//! | --- | --- |
//! | `parser` | RE2's syntax |
//! | `class` | sets of characters |
//! | `automaton` | the states of a pattern, their cost, and the match |
//! | `legacy` | stored patterns in the syntax of release 0.3.0 |

mod automaton;
mod class;
mod legacy;
mod parser;
#[cfg(test)]
mod tests;

use automaton::{Automaton, Scratch};

/// The longest pattern, in bytes. It is the longest string in a key of `__consumer_offsets`.
pub const BYTES_MAX: usize = i16::MAX as usize;
/// The most states of a pattern: about one for each character and operator, after `{n,m}` is written out.
pub(crate) const STATES_MAX: usize = 65_536;
/// The most steps of one match. A step, the visit of one state, takes a few nanoseconds.
pub const STEPS_MAX: usize = 2_000_000;
/// A pattern is refused if an ASCII text of this length could take more than [`STEPS_MAX`]. No topic name is longer.
pub const NAME_LEN_MAX: usize = 255;
/// The deepest nesting of groups.
const DEPTH_MAX: usize = 100;
/// The largest number in `{n,m}`, as in RE2.
const REPEAT_MAX: usize = 1000;
/// The most different Unicode classes, such as `\p{L}`, in a pattern. Each takes up to a millisecond to compile.
const PROPERTIES_MAX: usize = 4;

/// Why a pattern is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// It is not valid RE2.
    #[error("at byte {at}: expected {expected}")]
    Syntax {
        /// Where the parser has stopped.
        at: usize,
        /// What would be valid there.
        expected: &'static str,
    },
    /// It exceeds a limit.
    #[error("expected at most {limit} {of}; use a simpler pattern")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What it counts.
        of: &'static str,
    },
}

/// A compiled pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    engine: Engine,
    compile_steps: usize,
}

#[derive(Clone, Debug)]
enum Engine {
    Automaton(Automaton),
    Legacy(legacy::Legacy),
}

impl Pattern {
    /// Compiles a pattern from a request.
    ///
    /// # Errors
    /// It is not valid RE2, or exceeds a limit.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        Self::compile(text, parser::parse(text)?)
    }

    /// Compiles the pattern of a setting, which release 0.3.0 may have stored. What RE2 refuses, and the set operations
    /// in classes that RE2 reads as plain characters, mean what they meant in that release.
    ///
    /// # Errors
    /// It is valid in neither syntax.
    pub fn stored(text: &str) -> Result<Self, PatternError> {
        let legacy = || {
            let engine = Engine::Legacy(legacy::Legacy::new(text)?);
            Some(Self { engine, compile_steps: legacy::COMPILE_STEPS })
        };
        match parser::parse(text) {
            Ok(parsed) if parsed.has_set_operations => legacy().map_or_else(|| Self::compile(text, parsed), Ok),
            parsed => parsed.and_then(|parsed| Self::compile(text, parsed)).or_else(|error| legacy().ok_or(error)),
        }
    }

    fn compile(text: &str, parsed: parser::Parsed) -> Result<Self, PatternError> {
        let for_properties = parsed.properties * class::PROPERTY_COMPILE_STEPS;
        let automaton = Automaton::new(parsed)?;
        let compile_steps = 256 + 16 * (text.len() + automaton.states()) + for_properties;
        Ok(Self { engine: Engine::Automaton(automaton), compile_steps })
    }

    /// Returns about how many steps of a match take as long as compiling did.
    pub fn compile_steps(&self) -> usize {
        self.compile_steps
    }

    /// Returns a matcher, which is cheaper for many texts than [`Self::is_match`].
    pub fn matcher(&self) -> Matcher<'_> {
        Matcher { pattern: self, scratch: Scratch::default(), steps: 0 }
    }

    /// Returns true if the pattern matches a whole name. A longer text than [`NAME_LEN_MAX`], or one that is not ASCII,
    /// also fails to match if it takes more than [`STEPS_MAX`].
    pub fn is_match(&self, name: &str) -> bool {
        self.matcher().matches(name) == Ok(true)
    }
}

/// Matches texts against one pattern, and counts the work.
#[derive(Debug)]
pub struct Matcher<'a> {
    pattern: &'a Pattern,
    scratch: Scratch,
    steps: usize,
}

impl Matcher<'_> {
    /// Returns true if the pattern matches the whole text.
    ///
    /// # Errors
    /// The text takes more than [`STEPS_MAX`]. That cannot happen to a topic name.
    pub fn matches(&mut self, text: &str) -> Result<bool, PatternError> {
        let (matches, steps) = match &self.pattern.engine {
            Engine::Automaton(automaton) => automaton.run(text, &mut self.scratch),
            Engine::Legacy(legacy) => (Some(legacy.matches(text)), legacy::STEPS_PER_BYTE * text.len()),
        };
        self.steps += steps;
        matches.ok_or(PatternError::TooLarge { limit: STEPS_MAX, of: "steps to match one text" })
    }

    /// Returns the steps of all matches so far.
    pub fn steps(&self) -> usize {
        self.steps
    }
}

/// For fuzzing: compiles the first line, and matches the rest. A name never exceeds the limit of an accepted pattern.
pub fn fuzz(data: &[u8]) {
    let data = String::from_utf8_lossy(data);
    let (text, name) = data.split_once('\n').unwrap_or((&data, "orders-1"));
    if let Ok(pattern) = Pattern::new(text) {
        let matched = pattern.matcher().matches(name);
        assert!(matched.is_ok() || name.len() > NAME_LEN_MAX || !name.is_ascii());
    }
}

/// Inputs for [`fuzz`] to start from.
pub fn fuzz_seeds() -> Vec<Vec<u8>> {
    let seeds = [r"^orders-\w{1,32}$", "(?i:a|[^[:digit:]\\x41-\\x{5a}])*?\\b\\Q.\\E\nAb.", r"(?P<n>\101+|\PN){2,}\z"];
    seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
}
