//! Estimates the memory of the regular expressions in a validator, without compiling them. `^\p{L}{1,100}$` takes 5 MB, because a
//! repetition copies what it repeats.

use serde_json::Value;

const PATTERN_BYTES: usize = 4000;
/// Counting ends here, far above what a validator may take. The library's own limit is for each lookaround, not for a pattern.
const PATTERN_BYTES_MAX: usize = 1 << 32;
const CHARACTER_BYTES: usize = 100;
/// A class that has all of UTF-8, such as `.`
const WIDE_CLASS_BYTES: usize = 500;
/// A class such as `\p{L}`.
const PROPERTY_BYTES: usize = 50_000;

/// Returns the size of all patterns in a schema.
pub(super) fn of_schema(schema: &Value) -> usize {
    let of_entry = |(key, value): (&String, &Value)| match (key.as_str(), value) {
        ("pattern", Value::String(pattern)) => of_pattern(pattern),
        ("patternProperties", Value::Object(by_pattern)) => {
            by_pattern.keys().map(|pattern| of_pattern(pattern)).sum::<usize>() + of_schema(value)
        }
        _ => of_schema(value),
    };
    match schema {
        Value::Object(entries) => entries.iter().map(of_entry).sum(),
        Value::Array(items) => items.iter().map(of_schema).sum(),
        _ => 0,
    }
}

fn of_pattern(pattern: &str) -> usize {
    // `begun` has the total at the start of each open group or class, and `last` is the size of what a repetition would copy.
    let (mut total, mut last, mut begun, mut is_in_class) = (PATTERN_BYTES, 0_usize, Vec::new(), false);
    let mut characters = pattern.chars();
    while let Some(character) = characters.next().filter(|_| total < PATTERN_BYTES_MAX) {
        match (character, is_in_class) {
            ('(' | '[', false) => {
                begun.push(total);
                is_in_class = character == '[';
                continue;
            }
            (')', false) | (']', true) => {
                (last, is_in_class) = (total - begun.pop().unwrap_or(total), false);
                continue;
            }
            ('{', false) => {
                let bounds: String = characters.by_ref().take_while(|next| *next != '}').collect();
                let times =
                    bounds.split(',').filter_map(|bound| bound.trim().parse::<usize>().ok()).max().unwrap_or(1).max(1);
                total = total.saturating_add(last.saturating_mul(times - 1));
                last = last.saturating_mul(times);
                continue;
            }
            ('\\', _) => {
                last = match characters.next() {
                    Some('p' | 'P') => {
                        if characters.next() == Some('{') {
                            characters.find(|next| *next == '}');
                        }
                        PROPERTY_BYTES
                    }
                    Some('D' | 'S' | 'W') => WIDE_CLASS_BYTES,
                    _ => CHARACTER_BYTES,
                }
            }
            ('.', false) | ('^', true) => last = WIDE_CLASS_BYTES,
            // The characters of a class share a state.
            (_, true) => last = CHARACTER_BYTES / 4,
            ('*' | '+' | '?', false) => continue,
            _ => last = CHARACTER_BYTES,
        }
        total = total.saturating_add(last);
    }
    total.min(PATTERN_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn repetitions_multiply_only_what_they_repeat() {
        let table = [
            (r"\p{L}{1,100}", 100 * PROPERTY_BYTES),
            (r"([\pL]{2}a){3,}", 3 * (2 * PROPERTY_BYTES + CHARACTER_BYTES)),
            (r"\d{8}-\d{4}-\d{12}", 26 * CHARACTER_BYTES),
            (&r"(?=\p{L}{1,100})".repeat(60), 60 * (100 * PROPERTY_BYTES + CHARACTER_BYTES)),
            (r"((.{1000}){1000}){1000}", PATTERN_BYTES_MAX - PATTERN_BYTES),
        ];
        for (pattern, bytes) in table {
            assert_eq!(of_pattern(pattern) - PATTERN_BYTES, bytes, "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn any_text_has_a_size(pattern in r"[\\pL{}()\[\]^.,90]{0,40}") {
            prop_assert!((PATTERN_BYTES..=PATTERN_BYTES_MAX).contains(&of_pattern(&pattern)));
        }
    }
}
