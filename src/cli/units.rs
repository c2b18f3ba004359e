//! Durations and sizes on the command line. All flags take the same units. A number without a unit keeps the meaning that it
//! has always had for its flag, which the help names.

use coreline_client::in_words::parse_bytes;
use jiff::{Span, SpanRelativeTo, Unit};
use std::ops::RangeInclusive;
use std::time::Duration;

pub(crate) const MINUTE_MS: i64 = 60_000;
pub(crate) const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// Parses a duration with units, such as `90s`, `1h30m` or `PT1H30M`, to milliseconds. Days have 24 hours.
pub(crate) fn parse_duration(text: &str) -> Result<i64, String> {
    // Months and years have no fixed length, so they have no total either.
    let total = |span: Span| span.total((Unit::Millisecond, SpanRelativeTo::days_are_24_hours()));
    let expected = "expected a duration such as 500ms, 30s, 5m, 2h, 7d or PnDTnHnMnS";
    // ISO 8601 allows a decimal comma, which would make 86,400s less than 2 minutes.
    if text.contains(',') {
        return Err(format!("{expected}, without a comma"));
    }
    text.trim().parse().and_then(total).map(|ms| ms.round() as i64).map_err(|_| expected.to_owned())
}

/// As [`parse_duration`], for how long ago something was. A negative one would lead into the future.
pub(crate) fn parse_age(text: &str) -> Result<i64, String> {
    match parse_duration(text)? {
        ..0 => Err("expected a duration such as 2h, without a minus sign or `ago`".to_owned()),
        ms => Ok(ms),
    }
}

/// Parses a duration to milliseconds. A number without a unit counts in units of `bare_ms`.
pub(crate) fn milliseconds(text: &str, bare_ms: i64) -> Result<i64, String> {
    match text.trim().parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((number * bare_ms as f64).round() as i64),
        _ => parse_duration(text),
    }
}

/// Returns a parser of durations within a range of seconds. A number without a unit counts seconds.
pub(crate) fn duration(seconds: RangeInclusive<u64>) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let (least, most) = (*seconds.start(), *seconds.end());
        let parsed = u64::try_from(milliseconds(text, 1000)?).ok().map(Duration::from_millis);
        let valid = parsed.filter(|parsed| (Duration::from_secs(least)..=Duration::from_secs(most)).contains(parsed));
        valid.ok_or_else(|| match most {
            u64::MAX => format!("expected at least {least}s"),
            _ => format!("expected {least}s to {most}s"),
        })
    }
}

/// Parses a size. Where `T` is signed, it may be a negative number, which Kafka's tools read as "no limit".
pub(crate) fn size<T: TryFrom<u64> + std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().or_else(|_| T::try_from(parse_bytes(text)?).map_err(|_| "the size is too large".to_owned()))
}

/// Parses `KEY=VALUE`, a setting of a topic or a broker. A duration or a size with a unit becomes the number that the broker
/// expects, if the key names the unit. All other values are left to the broker.
pub(crate) fn setting(text: &str) -> Result<(&str, String), String> {
    // The text may be a password without its key.
    let (key, value) = text.split_once('=').ok_or("expected a setting as KEY=VALUE")?;
    let has = |word: &str| key.split('.').any(|part| part == word);
    let number = match value.trim().parse::<f64>() {
        Ok(_) => None,
        Err(_) if has("ms") => parse_duration(value).ok().map(|ms| ms.to_string()),
        Err(_) if has("bytes") || key.ends_with(".throttled.rate") => parse_bytes(value).ok().map(|n| n.to_string()),
        Err(_) => None,
    };
    Ok((key, number.unwrap_or_else(|| value.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_number_without_a_unit_has_that_of_its_flag() {
        for (text, ms) in [("15", 900_000), ("0.5", 30_000), ("-1", -60_000), ("1.5s", 1500), ("P1DT1M", 86_460_000)] {
            assert_eq!(milliseconds(text, MINUTE_MS), Ok(ms), "{text}");
        }
        for wrong in ["", "soon", "P1M", "1y", "NaN", "inf", "5MiB", "86,400s"] {
            assert!(milliseconds(wrong, 1).is_err(), "{wrong}");
        }
        let parsed = ["1", "2m", "999ms", "121", "-5"].map(|text| duration(1..=120)(text).ok().map(|d| d.as_secs()));
        assert_eq!(parsed, [Some(1), Some(120), None, None, None]);
    }

    #[test]
    fn sizes_must_fit_their_flag() {
        assert_eq!((size::<i64>("50MiB"), size::<i64>("-1")), (Ok(50 << 20), Ok(-1)));
        assert!(size::<u64>("-1").is_err() && size::<i32>("2GiB").is_err());
    }

    #[test]
    fn settings_take_the_units_that_their_keys_name() {
        for (text, value) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=9223372036854775807", "9223372036854775807"),
            ("retention.ms=1GiB", "1GiB"),
            ("segment.bytes=1GiB", "1073741824"),
            ("leader.replication.throttled.rate=1kB", "1000"),
            ("ssl.key.password=1d=", "1d="),
        ] {
            assert_eq!(setting(text).map(|(_, value)| value).as_deref(), Ok(value), "{text}");
        }
    }

    proptest! {
        #[test]
        fn units_add_up(d in 0..9999_i64, h in 0..99_i64, m in 0..99_i64, s in 0..99_i64, ms in 0..1000_i64) {
            let total = Ok((((d * 24 + h) * 60 + m) * 60 + s) * 1000 + ms);
            prop_assert_eq!(&parse_duration(&format!("{d}d{h}h{m}m{s}s{ms}ms")), &total);
            prop_assert_eq!(&parse_duration(&format!("P{d}DT{h}H{m}M{s}.{ms:03}S")), &total);
        }

        #[test]
        fn an_accepted_duration_is_within_its_range(text in "[-+0-9.e]{0,22}(ms|s|m|h|d|w| ago){0,2}") {
            if let Ok(parsed) = duration(1..=3600)(&text) {
                prop_assert!((1000..=3_600_000).contains(&parsed.as_millis()));
            }
        }
    }
}
