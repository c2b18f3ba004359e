//! A field for each setting of a topic, with a unit for times and sizes. An empty field changes nothing, so a form does not undo
//! what somebody else has changed since it was opened. No I/O.
//!
//! ```text
//! set.retention.ms=1.5 & unit.retention.ms=hours     retention.ms=5400000
//! reset=segment.ms                                   the default applies again
//! edit=flush.ms                                      only this field is shown outside "More settings"
//! ```

use crate::answer::Refusal;
use crate::console::settings::Setting;
use crate::request::Params;
use coreline_config::{Definition, Kind, Rule, TOPIC_KEYS, keys};
use maud::{Html, html};

type Units = &'static [(&'static str, i64)];

const TIMES: Units = &[("ms", 1), ("seconds", 1000), ("minutes", 60_000), ("hours", 3_600_000), ("days", 86_400_000)];
const SIZES: Units = &[("bytes", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];
/// The settings that are always shown.
const COMMON: [&str; 5] = [
    keys::topic::CLEANUP_POLICY.name,
    keys::topic::RETENTION_MS.name,
    keys::topic::RETENTION_BYTES.name,
    keys::topic::MAX_MESSAGE_BYTES.name,
    keys::topic::MIN_INSYNC_REPLICAS.name,
];

fn units_of(key: &str) -> Units {
    match key.rsplit('.').next() {
        Some("ms") => TIMES,
        Some("bytes") => SIZES,
        _ => &[],
    }
}

/// Returns a value in the largest unit that divides it.
fn in_unit(key: &str, value: &str) -> Option<(i64, &'static str)> {
    let value = value.parse::<i64>().ok().filter(|value| *value > 0)?;
    let (unit, factor) = units_of(key).iter().rfind(|(_, factor)| value % factor == 0)?;
    Some((value / factor, *unit))
}

/// Returns a value as the broker has it, and in a larger unit if one fits: `7200000 (2 hours)`.
pub(super) fn with_unit(key: &str, value: &str) -> String {
    match in_unit(key, value).filter(|(count, _)| count.to_string() != value) {
        Some((1, unit)) => format!("{value} (1 {})", unit.trim_end_matches('s')),
        Some((count, unit)) => format!("{value} ({count} {unit})"),
        None => value.to_owned(),
    }
}

/// Multiplies a number, which may have a fraction, without rounding.
fn times(number: &str, factor: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let product = i128::from(format!("{whole}{fraction}").parse::<u64>().ok()?) * i128::from(factor);
    let divisor = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    i64::try_from(product / divisor).ok().filter(|_| product % divisor == 0)
}

/// Returns the settings that a form sets, with their values as the broker expects them.
pub(super) fn read(form: &Params) -> Result<Vec<(String, String)>, Refusal> {
    let fields = form.pairs().iter().filter_map(|(name, value)| Some((name.strip_prefix("set.")?, value.trim())));
    let setting = |(key, value): (&str, &str)| -> Result<(String, String), Refusal> {
        // Negative values stand for "no limit" and the like.
        let Some(unit) = form.get(&format!("unit.{key}")).filter(|_| !value.starts_with('-')) else {
            return Ok((key.to_owned(), value.to_owned()));
        };
        let factor = units_of(key).iter().find(|(known, _)| *known == unit);
        let number = factor.and_then(|(_, factor)| times(value, *factor)).ok_or_else(|| {
            let expected =
                "a number such as 12 or 1.5 that gives a whole number of milliseconds or bytes within 63 bits";
            Refusal::wrong(format!("{key}: expected {expected}, got {value} {unit}"))
        })?;
        Ok((key.to_owned(), number.to_string()))
    };
    fields.filter(|(_, value)| !value.is_empty()).map(setting).collect()
}

/// Returns the parameters that the confirmation must repeat. `settings` has lines of `NAME=VALUE`, for links and scripts.
pub(super) fn entered(form: &Params) -> impl Iterator<Item = &(String, String)> {
    form.pairs().iter().filter(move |(name, _)| match name.split_once('.') {
        Some(("set" | "unit", key)) => form.get(&format!("set.{key}")).is_some(),
        _ => ["reset", "settings"].contains(&name.as_str()),
    })
}

/// Shows the fields. `current` is empty for a new topic.
pub(super) fn fields(form: &Params, current: &[Setting]) -> Html {
    let now = |key: &Definition| current.iter().find(|setting| setting.name == key.name);
    let is_shown = |key: &&Definition| {
        let is_usual = COMMON.contains(&key.name) || now(key).is_some_and(Setting::is_of_topic);
        form.get("edit").map_or(is_usual, |only| only == key.name) || form.get(&format!("set.{}", key.name)).is_some()
    };
    let (shown, others): (Vec<&Definition>, Vec<_>) = TOPIC_KEYS.iter().map(|topic| &topic.key).partition(is_shown);
    html! {
        div {
            @for key in shown { (field(key, form, now(key))) }
            details #more { summary { "More settings" } @for key in others { (field(key, form, now(key))) } }
        }
    }
}

fn field(key: &Definition, form: &Params, now: Option<&Setting>) -> Html {
    let (name, unit_name, units) = (format!("set.{}", key.name), format!("unit.{}", key.name), units_of(key.name));
    let (value, before) = (form.get(&name).unwrap_or_default(), now.and_then(|now| now.value.as_deref()));
    let usual =
        before.or(key.default).and_then(|value| in_unit(key.name, value)).filter(|(count, _)| *count < i64::MAX);
    // A number without a unit keeps its meaning. Otherwise a large unit is the safer guess: too small a retention deletes records.
    let guess = usual.map(|(_, unit)| unit).or(units.get(3).map(|(unit, _)| *unit));
    let unit = form.get(&unit_name).or(guess.filter(|_| value.is_empty()));
    let choices: Vec<String> = match (key.kind, key.rule) {
        (Kind::Boolean, _) => vec!["true".to_owned(), "false".to_owned()],
        (_, Rule::OneOf(words)) => words.iter().map(|word| (*word).to_owned()).collect(),
        (_, Rule::AnyOf(words @ [_, _])) => vec![words[0].to_owned(), words[1].to_owned(), words.join(",")],
        _ => Vec::new(),
    };
    let empty = if now.is_some() { "unchanged" } else { "default" };
    html! {
        div.setting {
            label {
                span.mono { (key.name) }
                @if choices.is_empty() {
                    input name=(name) value=(value) placeholder=(empty) spellcheck="false" autocapitalize="none";
                } @else {
                    select name=(name) {
                        option value="" { (empty) }
                        @for choice in &choices { option selected[choice == value] { (choice) } }
                    }
                }
            }
            @if !units.is_empty() {
                select name=(unit_name) aria-label={ "Unit of " (key.name) } {
                    @for (choice, _) in units { option selected[unit == Some(*choice)] { (choice) } }
                }
            }
            @if now.is_some_and(Setting::is_of_topic) {
                label.check { input type="checkbox" name="reset" value=(key.name) checked[form.all("reset").any(|name| name == key.name)]; "Reset to default" }
            }
            p.muted {
                @if let Some(before) = before.filter(|before| !before.is_empty()) { strong { "Now " (with_unit(key.name, before)) ". " } }
                (key.doc)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn value(key: &str, number: &str, unit: &str) -> Option<String> {
        let form = Params::default().with(&format!("set.{key}"), number).with(&format!("unit.{key}"), unit);
        let confirmed = entered(&form).fold(Params::default(), |all, (name, value)| all.with(name, value));
        read(&confirmed).ok().map(|set| set.into_iter().map(|(_, value)| value).collect())
    }

    #[test]
    fn numbers_are_multiplied_by_their_unit() {
        for (key, number, unit, expected) in [
            ("retention.ms", "1.5", "hours", Some("5400000")),
            ("retention.ms", "-1", "days", Some("-1")),
            ("retention.ms", "", "days", Some("")),
            ("segment.bytes", " 2 ", "GiB", Some("2147483648")),
            ("cleanup.policy", "compact", "", Some("compact")),
            ("retention.ms", "1,5", "days", None),
            ("retention.ms", "0.5", "ms", None),
            ("retention.ms", "1", "GiB", None),
            ("retention.ms", "9223372036854775807", "days", None),
        ] {
            assert_eq!(value(key, number, unit).as_deref(), expected, "{key} {number} {unit}");
        }
        let shown = ["86400000", "7200000", "1001", "-1"].map(|value| with_unit("retention.ms", value));
        assert_eq!(shown, ["86400000 (1 day)", "7200000 (2 hours)", "1001", "-1"]);
    }

    proptest! {
        #[test]
        fn a_value_is_shown_in_a_unit_that_leads_back_to_it(count in 1..1_000_000_i64, unit in 0..5_usize, other in "[-+.0-9]{0,45}") {
            let ms = (count * TIMES[unit].1).to_string();
            let (count, unit) = in_unit("flush.ms", &ms).expect("positive");
            prop_assert_eq!(value("flush.ms", &count.to_string(), unit), Some(ms));
            value("segment.bytes", &other, "TiB");
        }
    }
}
