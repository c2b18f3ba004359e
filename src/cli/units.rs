//! Durations and sizes on the command line. All flags take the same units. A number without a unit keeps the meaning that it
//! has always had for its flag, which the help names.

use coreline_client::in_words::{bytes, counted, parse_bytes};
use coreline_formats::{Error, failure};
use jiff::{Span, SpanRelativeTo, Unit};
use std::ops::RangeInclusive;
use std::time::Duration;

pub(crate) const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// Parses a duration with units, such as `90s`, `1h30m` or `PT1H30M`, to milliseconds. Days have 24 hours.
pub(crate) fn parse_duration(text: &str) -> Result<i64, Error> {
    // Months and years have no fixed length, so they have no total either.
    let total = |span: Span| span.total((Unit::Millisecond, SpanRelativeTo::days_are_24_hours()));
    let expected = "expected a duration such as 500ms, 30s, 5m, 2h, 7d or PnDTnHnMnS";
    // ISO 8601 allows a decimal comma, which would make 86,400s less than 2 minutes.
    if text.contains(',') {
        return Err(failure!("{expected}, without a comma"));
    }
    if let Some(ms) = of_one_unit(text.trim()) {
        return Ok(ms);
    }
    text.trim().parse().and_then(total).map(|ms| ms.round() as i64).map_err(|_| expected.into())
}

/// Parses what `jiff` refuses: fractions of days and weeks, and capital letters. `M` is left out, because it may mean months.
fn of_one_unit(text: &str) -> Option<i64> {
    let units = [(['w', 'W'], 7 * DAY_MS), (['d', 'D'], DAY_MS), (['h', 'H'], HOUR_MS), (['s', 'S'], 1000)];
    let (number, unit_ms) = units.into_iter().find_map(|(letters, ms)| Some((text.strip_suffix(letters)?, ms)))?;
    let is_plain = number.trim_end().chars().all(|c| c.is_ascii_digit() || c == '.');
    let ms = number.trim_end().parse::<f64>().ok().filter(|_| is_plain)? * unit_ms as f64;
    // Beyond that, a float does not hold every whole number.
    (ms < (1_u64 << 53) as f64).then(|| ms.round() as i64)
}

/// As [`parse_bytes`], also with the units of Kubernetes: `50G` is 50 GB, and `50Gi` is 50 GiB.
fn parse_size(text: &str) -> Result<u64, Error> {
    let text = text.trim();
    parse_bytes(&if text.ends_with(['k', 'K', 'M', 'G', 'T', 'i']) { format!("{text}B") } else { text.to_owned() })
}

/// As [`parse_duration`], for how long ago something was. A negative one would lead into the future.
pub(crate) fn parse_age(text: &str) -> Result<i64, Error> {
    match parse_duration(text)? {
        ..0 => Err("expected a duration such as 2h, without a minus sign or `ago`".into()),
        ms => Ok(ms),
    }
}

/// Parses a duration to milliseconds. A number without a unit counts in units of `bare_ms`.
pub(crate) fn milliseconds(text: &str, bare_ms: i64) -> Result<i64, Error> {
    match text.trim().parse::<f64>() {
        Ok(number) if number.is_finite() => Ok((number * bare_ms as f64).round() as i64),
        _ => parse_duration(text),
    }
}

/// Returns a parser of durations within a range of seconds. A number without a unit counts seconds.
pub(crate) fn duration(seconds: RangeInclusive<u64>) -> impl Fn(&str) -> Result<Duration, Error> + Clone {
    move |text| {
        let (least, most) = (*seconds.start(), *seconds.end());
        let parsed = u64::try_from(milliseconds(text, 1000)?).ok().map(Duration::from_millis);
        let valid = parsed.filter(|parsed| (Duration::from_secs(least)..=Duration::from_secs(most)).contains(parsed));
        valid.ok_or_else(|| match most {
            u64::MAX => failure!("expected at least {least}s"),
            _ => failure!("expected {least}s to {most}s"),
        })
    }
}

/// Parses a size. Where `T` is signed, it may be a negative number, which Kafka's tools read as "no limit".
pub(crate) fn size<T: TryFrom<u64> + std::str::FromStr>(text: &str) -> Result<T, Error> {
    text.parse().or_else(|_| T::try_from(parse_size(text)?).map_err(|_| failure!("the size is too large")))
}

/// Parses `KEY=VALUE`, a setting of a topic or a broker. A duration or a size with a unit becomes the number that the broker
/// expects, if the key names the unit. All other values are left to the broker.
pub(crate) fn setting(text: &str) -> Result<(&str, String), Error> {
    // The text may be a password without its key.
    let (key, value) = text.split_once('=').ok_or("expected a setting as KEY=VALUE")?;
    let number = match Measure::of(key).filter(|_| value.trim().parse::<f64>().is_err()) {
        Some(Measure::Time { unit_ms }) => {
            parse_duration(value).ok().filter(|ms| ms % unit_ms == 0).map(|ms| (ms / unit_ms).to_string())
        }
        Some(Measure::Size) => parse_size(value).ok().map(|count| count.to_string()),
        None => None,
    };
    Ok((key, number.unwrap_or_else(|| value.to_owned())))
}

/// What the value of a setting counts, as its key says.
#[derive(Clone, Copy)]
enum Measure {
    Time { unit_ms: i64 },
    Size,
}

impl Measure {
    fn of(key: &str) -> Option<Self> {
        let has = |word: &str| key.split('.').any(|part| part == word);
        let times = [("ms", 1), ("seconds", 1000), ("minutes", MINUTE_MS), ("hours", HOUR_MS)];
        let time = times.into_iter().find(|(word, _)| has(word)).map(|(_, unit_ms)| Self::Time { unit_ms });
        time.or((has("bytes") || key.ends_with(".throttled.rate")).then_some(Self::Size))
    }
}

/// Returns the value of a [`setting`] in words, such as `1 day 12 hours`, so that a wrong unit shows. `None` for all values but
/// durations and sizes, so never for a secret.
pub(crate) fn setting_in_words(key: &str, value: &str) -> Option<String> {
    // The largest and the negative numbers stand for no limit, or for another setting.
    let number = value.trim().parse::<i64>().ok().filter(|number| (0..i64::MAX).contains(number))?;
    let mut rest = match Measure::of(key)? {
        Measure::Size if number < 1000 => return Some(counted(number, "byte")),
        Measure::Size => return Some(format!("{} ({number} bytes)", bytes(number.unsigned_abs()))),
        Measure::Time { unit_ms } => number.checked_mul(unit_ms)?,
    };
    let mut parts = Vec::new();
    for (unit_ms, name) in
        [(DAY_MS, "day"), (HOUR_MS, "hour"), (MINUTE_MS, "minute"), (1000, "second"), (1, "millisecond")]
    {
        if rest >= unit_ms || unit_ms == 1 && parts.is_empty() {
            parts.push(counted(rest / unit_ms, name));
            rest %= unit_ms;
        }
    }
    Some(parts.join(" "))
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
            ("retention.ms=7D", "604800000"),
            ("retention.ms=1.5d", "129600000"),
            ("retention.ms=1M", "1M"),
            ("retention.ms=1e3d", "1e3d"),
            ("log.retention.hours=2d", "48"),
            ("log.retention.hours=90m", "90m"),
            ("retention.bytes=50G", "50000000000"),
            ("retention.bytes=50Gi", "53687091200"),
            ("retention.bytes=50i", "50i"),
            ("segment.bytes=1GiB", "1073741824"),
            ("leader.replication.throttled.rate=1kB", "1000"),
            ("ssl.key.password=1d=", "1d="),
        ] {
            assert_eq!(setting(text).map(|(_, value)| value).as_deref(), Ok(value), "{text}");
        }
    }

    #[test]
    fn durations_and_sizes_are_echoed_in_words_and_nothing_else_is() {
        for (key, value, words) in [
            ("retention.ms", "30", Some("30 milliseconds")),
            ("retention.ms", "0", Some("0 milliseconds")),
            ("retention.ms", "129600000", Some("1 day 12 hours")),
            ("log.retention.hours", "48", Some("2 days")),
            ("retention.bytes", "50000000000", Some("46.6 GiB (50000000000 bytes)")),
            ("retention.bytes", "1", Some("1 byte")),
            ("retention.ms", "-1", None),
            ("ssl.key.password", "1234", None),
        ] {
            assert_eq!(setting_in_words(key, value).as_deref(), words, "{key}={value}");
        }
    }

    proptest! {
        #[test]
        fn the_words_mean_the_same_duration(ms in 0..9999 * DAY_MS) {
            let words = setting_in_words("retention.ms", &ms.to_string()).expect("a duration");
            prop_assert_eq!(parse_duration(&words), Ok(ms));
        }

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
