//! Writes `src/docs/configuration.md` from the tables of keys.

use super::broker_defaults::BROKER_KEYS;
use super::kafka_keys::{KEYS_WITHOUT_EFFECT, REFUSED_KEYS};
use super::key_definition::{Definition, Rule};
use super::topic_defaults::TOPIC_KEYS;
use std::fmt::Write as _;

fn rule_text(rule: Rule) -> String {
    match rule {
        Rule::Any => String::new(),
        Rule::AtLeast(min) => format!("≥ {min}"),
        Rule::Between(min, max) => format!("{min} … {max}"),
        Rule::OneOf(words) => words.join(" \\| "),
        Rule::SomeOf(words) => format!("some of {}", words.join(", ")),
        Rule::AnyOf(words) => format!("some of {}, or empty", words.join(", ")),
        Rule::GzipLevel => "1 … 9, or -1".to_owned(),
        Rule::Replicas => "* or partition:broker, …".to_owned(),
        Rule::AddressLimits => "address:number, …".to_owned(),
        Rule::OnlyFalse(_) => "false".to_owned(),
        Rule::Share => "0 … 1".to_owned(),
        Rule::Positive => "> 0".to_owned(),
        Rule::NotEmpty => "not empty".to_owned(),
        Rule::PositiveOrUnset => "> 0, or -1".to_owned(),
    }
}

fn row(text: &mut String, d: &Definition, last: &str) {
    let default = d.default.map_or("–".to_owned(), |v| format!("`{v}`"));
    let _ =
        writeln!(text, "| `{}` | {} | {default} | {} | {last} | {} |", d.name, d.kind.name(), rule_text(d.rule), d.doc);
}

/// Returns the text of `src/docs/configuration.md`.
#[must_use]
pub fn reference_markdown() -> String {
    let mut text = String::from(
        "# Configuration\n\nWritten from `src/pure/config/broker_defaults.rs`, `topic_defaults.rs`, `group.rs` and `kafka_keys.rs` by `UPDATE_DOCS=1 cargo test --lib configuration_document`; do not edit.\n\n\
         Set keys with `coreline start --config FILE` or `--override key=value`, which takes precedence over the file. \
         With `--kafka-variables`, as in the container image, environment variables such as `KAFKA_NUM_PARTITIONS` are \
         settings, too: they take precedence over the file, and `--override` over them. \
         Kafka's `server.properties` works as it is: keys that have no meaning here are named once in a warning. \
         A key that nobody knows is refused, with the nearest known name.\n\n\
         Without starting a node, `coreline config check FILE` prints what is wrong with a file and what has no effect, and \
         `coreline config show FILE [--json]` the effective value of each key and where it comes from.\n\n## Broker\n\n\
         | key | type | default | valid | at run time | |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    for d in BROKER_KEYS {
        row(&mut text, d, if d.dynamic { "yes" } else { "no" });
    }
    text.push_str(
        "\n## Topic\n\nAll of them can change at run time. The broker's keys give the defaults.\n\n\
         | key | type | default | valid | broker's key | |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    for t in TOPIC_KEYS {
        let names: Vec<String> = t.synonyms.iter().map(|(n, _)| format!("`{n}`")).collect();
        row(&mut text, &t.key, &names.join(", "));
    }
    text.push_str(
        "\n## Group\n\nFor single consumer groups (KIP-848), at run time. The broker's keys give the defaults and, with `min` and `max` in their names, the limits.\n\n\
         | key | type | default | valid | broker's key | |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    for (key, broker) in super::group::group_keys() {
        row(&mut text, key, &format!("`{broker}`"));
    }
    other_keys(&mut text);
    text
}

/// Writes the keys of Kafka that the broker does not obey.
fn other_keys(text: &mut String) {
    text.push_str(
        "\n## Kafka's other keys\n\nThese are refused unless they have the value in the second column, which is Kafka's default. \
         Their loss would change what is safe or correct.\n\n| key | accepted | with any other value |\n| --- | --- | --- |\n",
    );
    for refused in REFUSED_KEYS {
        let accepted = if refused.accepted.is_empty() { "empty".to_owned() } else { format!("`{}`", refused.accepted) };
        let _ = writeln!(text, "| `{}` | {accepted} | {} |", refused.name, refused.why);
    }
    text.push_str("\nThese are accepted and have no effect.\n\n| why | keys |\n| --- | --- |\n");
    for group in KEYS_WITHOUT_EFFECT {
        let shown = |name: &&str| if name.ends_with('.') { format!("`{name}*`") } else { format!("`{name}`") };
        let names: Vec<String> = group.keys.iter().map(shown).collect();
        let _ = writeln!(text, "| {} | {} |", group.why, names.join(", "));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_document_is_up_to_date() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/configuration.md");
        let made = reference_markdown();
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &made).expect("the document is writable");
        }
        let committed = std::fs::read_to_string(path).unwrap_or_default();
        assert!(committed == made, "{path} is stale: UPDATE_DOCS=1 cargo test configuration_document");
    }
}
