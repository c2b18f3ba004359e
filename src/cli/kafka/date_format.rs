//! Dates in the patterns of Java's `SimpleDateFormat`, as `kafka-consumer-perf-test` prints them.

use coreline_formats::{Error, failure};
use jiff::ZonedDateTime;

/// A part of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    /// A letter, and how often it stands there.
    Field(char, usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DateFormat(Vec<Part>);

impl DateFormat {
    /// Parses a pattern. Letters that are not in quotes are fields.
    pub(super) fn parse(pattern: &str) -> Result<Self, Error> {
        let (mut parts, mut is_quoted) = (Vec::new(), false);
        let mut chars = pattern.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                // Two quotes stand for one.
                '\'' if chars.next_if_eq(&'\'').is_some() => push_text(&mut parts, '\''),
                '\'' => is_quoted = !is_quoted,
                'y' | 'M' | 'd' | 'H' | 'k' | 'K' | 'h' | 'm' | 's' | 'S' | 'a' | 'E' | 'D' | 'u' | 'z' | 'Z' | 'X'
                    if !is_quoted =>
                {
                    match parts.last_mut() {
                        Some(Part::Field(letter, count)) if *letter == c => *count += 1,
                        _ => parts.push(Part::Field(c, 1)),
                    }
                }
                _ if !is_quoted && c.is_ascii_alphabetic() => {
                    return Err(failure!("{pattern}: the letter {c} is not supported; put text in single quotes"));
                }
                _ => push_text(&mut parts, c),
            }
        }
        if is_quoted { Err(failure!("{pattern}: expected a quote at the end of the text")) } else { Ok(Self(parts)) }
    }

    pub(super) fn format(&self, time: &ZonedDateTime) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            Part::Field(letter, count) => field(*letter, *count, time),
        };
        self.0.iter().map(part).collect()
    }
}

fn push_text(parts: &mut Vec<Part>, c: char) {
    match parts.last_mut() {
        Some(Part::Text(text)) => text.push(c),
        _ => parts.push(Part::Text(c.to_string())),
    }
}

fn field(letter: char, count: usize, time: &ZonedDateTime) -> String {
    let hour = i32::from(time.hour());
    let number = match letter {
        'y' if count == 2 => i32::from(time.year()) % 100,
        'y' => time.year().into(),
        'M' if count < 3 => time.month().into(),
        'd' => time.day().into(),

        'k' if hour == 0 => 24,
        'H' | 'k' => hour,
        'h' if hour % 12 == 0 => 12,
        'K' | 'h' => hour % 12,
        'm' => time.minute().into(),
        's' => time.second().into(),
        'S' => time.millisecond().into(),
        'D' => time.day_of_year().into(),
        'u' => time.weekday().to_monday_one_offset().into(),
        _ => return name(letter, count, time),
    };
    format!("{number:0count$}")
}

/// Formats a field that is no number.
fn name(letter: char, count: usize, time: &ZonedDateTime) -> String {
    let format = match (letter, count) {
        ('M', 3) => "%b",
        ('M', _) => "%B",
        ('E', 0..=3) => "%a",
        ('E', _) => "%A",
        ('a', _) => "%p",
        ('z', _) => "%Z",
        ('X', _) if time.offset().seconds() == 0 => return "Z".to_owned(),
        ('X', 1) => return time.strftime("%z").to_string().chars().take(3).collect(),
        ('X', 3) => "%:z",
        _ => "%z",
    };
    time.strftime(format).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn format(pattern: &str) -> Result<String, Error> {
        let time: ZonedDateTime = "2026-03-05T00:07:09.042+02:00[+02:00]".parse().expect("a time");
        DateFormat::parse(pattern).map(|format| format.format(&time))
    }

    #[test]
    fn patterns_are_those_of_java() {
        for (pattern, expected) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", "2026-03-05 00:07:09:042"),
            ("yy/M/d h:m:s a", "26/3/5 12:7:9 AM"),
            ("EEE, d MMM yyyy", "Thu, 5 Mar 2026"),
            ("EEEE MMMM D u k K", "Thursday March 64 4 24 0"),
            ("yyyy-MM-dd'T'HH:mm:ss.SSSZ", "2026-03-05T00:07:09.042+0200"),
            ("X XX", "+02 +0200"),
            ("HH 'o''clock' ''", "00 o'clock '"),
            ("", ""),
        ] {
            assert_eq!(format(pattern).as_deref(), Ok(expected));
        }
        assert_eq!(format(&"X".repeat(3)).as_deref(), Ok("+02:00"));
        assert!(format("yyyy ww").expect_err("weeks").message().contains("letter w"));
        assert!(format("HH 'h").is_err());
    }

    proptest! {
        #[test]
        fn any_pattern_is_formatted_or_refused(pattern in "[yMdHkKhmsSaEDuzZX' :%ä]{0,12}") {
            let _ = format(&pattern);
        }
    }
}
