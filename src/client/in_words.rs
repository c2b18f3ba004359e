//! Durations, sizes, times and names as people read and write them.

use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use std::fmt::Display;

/// Formats a duration with three digits and a unit.
pub fn time(nanos: i64) -> String {
    let nanos = nanos as f64;
    let (value, unit) = match nanos {
        n if n < 999.5e3 => (n / 1e3, "µs"),
        n if n < 999.5e6 => (n / 1e6, "ms"),
        n => (n / 1e9, "s"),
    };
    format!("{} {unit}", three_digits(value))
}

/// Formats a number of bytes with three digits and a unit.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if count < 1000 {
        return format!("{count} B");
    }
    let (mut value, mut unit) = (count as f64 / 1024.0, 0);
    while value >= 999.5 && unit + 1 < UNITS.len() {
        (value, unit) = (value / 1024.0, unit + 1);
    }
    format!("{} {}", three_digits(value), UNITS[unit])
}

/// Parses a size such as `1048576`, `1.5MiB` or `2 GB`, rounded to whole bytes. `1M` is refused: it could mean either.
pub fn parse_bytes(text: &str) -> Result<u64, Error> {
    const UNITS: [(&str, u64); 10] = [
        ("KiB", 1 << 10),
        ("MiB", 1 << 20),
        ("GiB", 1 << 30),
        ("TiB", 1 << 40),
        ("kB", 1000),
        ("KB", 1000),
        ("MB", 1_000_000),
        ("GB", 1_000_000_000),
        ("TB", 1_000_000_000_000),
        ("B", 1),
    ];
    let with_unit = UNITS.iter().find_map(|(unit, factor)| Some((text.trim().strip_suffix(unit)?, *factor)));
    let (number, factor) = with_unit.unwrap_or((text, 1));
    // A float cannot hold every large integer.
    let count = match number.trim().parse::<u64>() {
        Ok(whole) => whole.checked_mul(factor),
        Err(_) => {
            let count = number.trim().parse::<f64>().ok().map(|number| number * factor as f64);
            count.filter(|count| (0.0..u64::MAX as f64).contains(count)).map(|count| count.round() as u64)
        }
    };
    count.ok_or_else(|| "expected a size such as 1048576 or 1MiB, in B, KiB, MiB, GiB, TiB, kB, MB, GB or TB".into())
}

/// Returns true for a character that can end a line, control a terminal, or reverse the text that follows.
pub fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes a text that somebody else has chosen, such as a group id, so that it stays one harmless line.
pub fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    text.chars().for_each(|c| if is_unprintable(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) });
    escaped
}

/// Says that something does not exist: `group "billing" does not exist`. All commands use this wording.
pub fn not_found(kind: &str, name: impl Display) -> String {
    format!("{kind} \"{}\" does not exist", printable(&name.to_string()))
}

/// Says that a broker does not exist, and which do.
pub fn unknown_broker(id: i32, known: impl Iterator<Item = i32>) -> String {
    let known: Vec<String> = known.map(|id| id.to_string()).collect();
    format!("{}: the cluster has {}", not_found("broker", id), known.join(", "))
}

/// As [`not_found`], for a topic or a partition. Scripts look for Kafka's name of this error.
pub fn not_hosted(kind: &str, name: impl Display) -> String {
    format!("{} ({})", not_found(kind, name), ErrorCode::UnknownTopicOrPartition.name())
}

/// Formats a count with a noun whose plural ends in "s": `1 topic`, `2 topics`.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

fn three_digits(value: f64) -> String {
    let digits = if value < 9.995 {
        2
    } else if value < 99.95 {
        1
    } else {
        0
    };
    format!("{value:.digits$}")
}

/// Reads a time such as `2026-01-31 12:00`, in UTC unless a UTC offset follows, or a number of milliseconds. Returns
/// milliseconds since the epoch.
pub fn parse_time(text: &str) -> Option<i64> {
    text.trim().parse().ok().or_else(|| parse_date_time(text))
}

/// Does the same, but takes no number: somebody may mean a year.
pub fn parse_date_time(text: &str) -> Option<i64> {
    let text = text.trim();
    let in_utc = || Some(text.parse::<DateTime>().ok()?.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp());
    text.parse::<Timestamp>().ok().or_else(in_utc).map(Timestamp::as_millisecond)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn sizes_have_binary_and_decimal_units() {
        for (text, count) in [("7", 7), ("7B", 7), ("1.5KiB", 1536), (" 2 MB ", 2_000_000), ("1e6", 1_000_000)] {
            assert_eq!(parse_bytes(text), Ok(count), "{text}");
        }
        for wrong in ["", "MiB", "1M", "1Mb", "-1", "inf", "NaN", "16777216TiB", "1e20"] {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn sizes_are_read_exactly_and_as_they_are_printed(count: u64, shift in 15..64_u32) {
            prop_assert_eq!(parse_bytes(&count.to_string()), Ok(count));
            prop_assert_eq!(parse_bytes(&format!("{}KiB", count >> 10)), Ok(count >> 10 << 10));
            let count = count >> shift;
            prop_assert!(parse_bytes(&bytes(count)).is_ok_and(|read| read.abs_diff(count) <= count / 100));
        }

        #[test]
        fn only_unprintable_characters_are_escaped(text in "(?s).{0,20}") {
            let escaped = printable(&text);
            prop_assert!(!escaped.contains(is_unprintable));
            prop_assert_eq!(escaped == text, !text.contains(is_unprintable));
        }
    }

    #[test]
    fn only_a_count_of_one_takes_the_singular() {
        assert_eq!([0, 1, 11].map(|count| counted(count, "topic")), ["0 topics", "1 topic", "11 topics"]);
    }

    #[test]
    fn times_have_three_digits() {
        let all = [0, 1_234, 12_345, 999_499, 999_500, 12_345_678, 123_456_789, 1_234_567_890, 99_000_000_000];
        let said = all.map(time);
        let expected = ["0.00 µs", "1.23 µs", "12.3 µs", "999 µs", "1.00 ms", "12.3 ms", "123 ms", "1.23 s", "99.0 s"];
        assert_eq!(said, expected);
    }

    #[test]
    fn sizes_have_three_digits() {
        let all = [0, 999, 1000, 1024, 10 << 10, 1000 << 10, 3 << 30, u64::MAX];
        let expected = ["0 B", "999 B", "0.98 KiB", "1.00 KiB", "10.0 KiB", "0.98 MiB", "3.00 GiB", "16384 PiB"];
        assert_eq!(all.map(bytes), expected);
    }

    #[test]
    fn times_are_read_as_people_write_them() {
        let noon = Some(1_769_860_800_000);
        let texts = ["2026-01-31 12:00", "2026-01-31T12:00:00Z", " 2026-01-31T13:00:00+01:00", "1769860800000"];
        assert_eq!(texts.map(parse_time), [noon; 4]);
        assert_eq!(parse_time("2026-01-31"), noon.map(|noon| noon - 43_200_000));
        assert_eq!(parse_time("1970-01-01T00:00:01.500"), Some(1500));
        assert_eq!(["", "noon", "2026-13-01"].map(parse_time), [None; 3]);
        assert_eq!((parse_time("2026"), parse_date_time("2026")), (Some(2026), None));
    }
}
