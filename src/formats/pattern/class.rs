//! Sets of characters. As in RE2, `\d`, `\s`, `\w` and `[:alpha:]` contain only ASCII.
//!
//! ASCII is a bit mask. Other characters are looked up when they occur, so no class costs time in proportion to the
//! number of characters in it.

use regex::Regex;
use std::sync::Arc;

/// What compiling a [`Property`] counts as, in steps of a match.
pub(super) const PROPERTY_COMPILE_STEPS: usize = 100_000;

/// The bits of the ASCII characters from `low` to `high`.
const fn bits(low: u8, high: u8) -> u128 {
    (u128::MAX << low) & (u128::MAX >> (127 - high))
}

const UPPER: u128 = bits(b'A', b'Z');
const LOWER: u128 = bits(b'a', b'z');
const DIGIT: u128 = bits(b'0', b'9');
const ALNUM: u128 = UPPER | LOWER | DIGIT;
const WORD: u128 = ALNUM | 1 << b'_';
const SPACE: u128 = bits(b'\t', b'\r') | 1 << b' ';

/// Returns the characters of `\d`, `\s` or `\w`, by the letter in either case.
pub(super) fn perl(letter: char) -> Option<u128> {
    match letter {
        'd' | 'D' => Some(DIGIT),
        // RE2 leaves out the vertical tab.
        's' | 'S' => Some(SPACE & !(1 << 0x0b)),
        'w' | 'W' => Some(WORD),
        _ => None,
    }
}

/// The classes that are written as `[:name:]`.
pub(super) const POSIX: [(&str, u128); 14] = [
    ("alnum", ALNUM),
    ("alpha", UPPER | LOWER),
    ("ascii", u128::MAX),
    ("blank", 1 << b'\t' | 1 << b' '),
    ("cntrl", bits(0, 0x1f) | 1 << 0x7f),
    ("digit", DIGIT),
    ("graph", bits(b'!', b'~')),
    ("lower", LOWER),
    ("print", bits(b' ', b'~')),
    ("punct", bits(b'!', b'~') & !ALNUM),
    ("space", SPACE),
    ("upper", UPPER),
    ("word", WORD),
    ("xdigit", DIGIT | bits(b'A', b'F') | bits(b'a', b'f')),
];

/// A Unicode category or script. The crate `regex` has the tables.
#[derive(Debug)]
pub(super) struct Property {
    pub(super) name: String,
    regex: Regex,
    ascii: u128,
}

impl Property {
    /// Returns `None` if there is none of this name.
    pub(super) fn new(name: &str) -> Option<Self> {
        let is_name = name.len() <= 32 && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        let regex = is_name.then(|| Regex::new(&format!(r"\p{{{name}}}")).ok())??;
        let mut property = Self { name: name.to_owned(), regex, ascii: 0 };
        property.ascii = (0..128_u8).filter(|c| property.contains(char::from(*c))).map(|c| 1_u128 << c).sum();
        Some(property)
    }

    fn contains(&self, c: char) -> bool {
        self.regex.is_match(c.encode_utf8(&mut [0; 4]))
    }
}

/// A set of characters. It can be searched after [`Class::finish`].
#[derive(Clone, Debug, Default)]
pub(super) struct Class {
    ascii: u128,
    /// Ranges beyond ASCII, ascending and without overlaps.
    ranges: Vec<(char, char)>,
    /// Each with whether it is negated. No pair occurs twice.
    properties: Vec<(Arc<Property>, bool)>,
    ignores_case: bool,
    /// Applies to all of the above.
    is_negated: bool,
}

impl Class {
    pub(super) fn new(ignores_case: bool, is_negated: bool) -> Self {
        Self { ignores_case, is_negated, ..Self::default() }
    }

    pub(super) fn add_range(&mut self, low: char, high: char) {
        if low.is_ascii() {
            self.add_mask(bits(low as u8, high.min('\x7f') as u8), false);
        }
        if !high.is_ascii() {
            self.ranges.push((low.max('\u{80}'), high));
        }
    }

    /// Adds a set of ASCII characters, or all characters that are not in it.
    pub(super) fn add_ascii(&mut self, mask: u128, is_negated: bool) {
        self.add_mask(mask, is_negated);
        if is_negated {
            self.ranges.push(('\u{80}', char::MAX));
        }
    }

    pub(super) fn add_property(&mut self, property: Arc<Property>, is_negated: bool) {
        self.add_mask(property.ascii, is_negated);
        if !self.properties.iter().any(|(known, negated)| Arc::ptr_eq(known, &property) && *negated == is_negated) {
            self.properties.push((property, is_negated));
        }
    }

    /// As in RE2, the other case is added before the negation: `(?i)[[:^lower:]]` has no letter.
    fn add_mask(&mut self, mut mask: u128, is_negated: bool) {
        if self.ignores_case {
            mask |= (mask & UPPER) << 32 | (mask & LOWER) >> 32;
        }
        self.ascii |= if is_negated { !mask } else { mask };
    }

    /// Sorts and merges the ranges.
    pub(super) fn finish(mut self) -> Self {
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|later, earlier| {
            let overlaps = later.0 <= earlier.1;
            if overlaps {
                earlier.1 = earlier.1.max(later.1);
            }
            overlaps
        });
        self
    }

    #[inline]
    pub(super) fn contains(&self, c: char) -> bool {
        let is_listed = self.lists(c) || (!c.is_ascii() && self.ignores_case && self.lists_other_case(c));
        is_listed != self.is_negated
    }

    #[inline]
    fn lists(&self, c: char) -> bool {
        if c.is_ascii() {
            return self.ascii >> u32::from(c) & 1 == 1;
        }
        let range = self.ranges.get(self.ranges.partition_point(|(_, high)| *high < c));
        range.is_some_and(|(low, _)| *low <= c)
            || self.properties.iter().any(|(property, is_negated)| property.contains(c) != *is_negated)
    }

    /// Only single characters beyond ASCII count as the other case of such a character: `ß` is not `SS`.
    fn lists_other_case(&self, c: char) -> bool {
        let (mut lower, mut upper) = (c.to_lowercase(), c.to_uppercase());
        let others = [(lower.len(), lower.next()), (upper.len(), upper.next())];
        others.into_iter().any(|(count, other)| count == 1 && other.is_some_and(|c| !c.is_ascii() && self.lists(c)))
    }
}
