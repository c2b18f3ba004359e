//! Writes `src/docs/configuration.md` from the tables of keys.

use super::key_definition::{Definition, Rule};
use super::keys::BROKER_KEYS;
use super::keys::group::GROUP_KEYS;
use super::keys::topic::TOPIC_KEYS;
use super::unsupported_kafka_keys::{KEYS_WITHOUT_EFFECT, REFUSED_KEYS};
use std::fmt::Write as _;

const SCOPES: &str = "## Settings of the node and of the cluster

Store a setting of the cluster once, and all brokers apply it without a restart:

```sh
coreline setting set coreline.backup.interval.ms=1m coreline.topic.trash.ms=1d auto.create.topics.enable=false
```

The column *belongs to* says whose each setting is:

| belongs to | meaning | if brokers differ |
| --- | --- | --- |
| node | Addresses, paths, secrets and resources of one machine | They may |
| cluster | All brokers should have the same value | `coreline status` names the key and the brokers |
| cluster (backups), cluster (security) | One broker with another value stops the backups, or admits other clients | `coreline status` also exits with 1, during a rolling change too |

- A dynamic setting of the cluster can be stored in the metadata. The stored value overrides all files until you run `coreline setting reset`. An upgrade stores none, so files keep their effect.
- The others stay in each node's file, so that the API can neither switch security off nor move the object store.
- Of secrets and of `coreline.remote.storage.url`, brokers compare only whether they are set. Settings of single listeners, and the files of dedicated controllers, are not compared.
- A new broker inherits the dynamic settings that its file lacks, and warns of any other setting of the cluster that all other brokers have. If that is a setting for backups or security, it does not start. To go without a setting on purpose, write its key with the default value.
- At every startup, a node is refused if its file lacks `authorizer.class.name` while the cluster has ACLs, or the encryption key while credentials are encrypted. So is a broker that lacks `coreline.remote.storage.url` of a cluster that has used a store, or the `coreline.backup.interval.ms` of all other brokers.
";

fn rule_text(rule: Rule) -> String {
    match rule {
        Rule::Any => String::new(),
        Rule::AtLeast(min) => format!("≥ {min}"),
        Rule::Between(min, max) => format!("{min} … {max}"),
        Rule::OneOf(words) => words.join(" \\| "),
        Rule::SomeOf(words) => format!("any of {}", words.join(", ")),
        Rule::AnyOf(words) => format!("any of {}, or empty", words.join(", ")),
        Rule::GzipLevel => "1 … 9, or -1".to_owned(),
        Rule::Replicas => "* or partition:broker, …".to_owned(),
        Rule::Paths => "`*`, or absolute paths".to_owned(),
        Rule::AddressLimits => "address:number, …".to_owned(),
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
pub fn reference_markdown() -> String {
    let mut text = String::from(
        "# Configuration\n\nThis page is generated from `src/config` by `UPDATE_DOCS=1 cargo test -p \
         coreline-config configuration_document`. Do not edit it by hand.\n\nConfigure a node with `coreline start \
         --config FILE` or with `--override key=value`, which takes precedence over the file. With \
         `--kafka-variables`, as in the container image, environment variables such as `KAFKA_NUM_PARTITIONS` are \
         also read. They take precedence over the file, and `--override` takes precedence over them. Kafka's \
         `server.properties` can be used unchanged: settings that have no effect in Coreline are listed in one \
         warning at startup. An unknown key is rejected, and the error suggests the closest known name.\n\nTwo \
         commands work without starting a node. `coreline config check --config FILE` reports errors and settings that have no \
         effect, and `coreline config show FILE [--json]` prints the effective value and the source of each \
         setting.\n\n",
    );
    text.push_str(SCOPES);
    text.push_str(
        "\n## Broker\n\n| key | type | default | valid values | dynamic | belongs to | description |\n| --- | --- | --- \
         | --- | --- | --- | --- |\n",
    );
    for d in BROKER_KEYS {
        let scope = d.scope.name();
        row(&mut text, d, &format!("{} | {scope}", if d.dynamic { "yes" } else { "no" }));
    }
    text.push_str(
        "\n## Topic\n\nAll topic settings can be changed dynamically. The broker settings in the fifth column provide \
         the defaults.\n\n| key | type | default | valid values | broker setting | description |\n| --- | --- | --- | \
         --- | --- | --- |\n",
    );
    for t in TOPIC_KEYS {
        let names: Vec<String> = t.synonyms.iter().map(|(n, _)| format!("`{n}`")).collect();
        row(&mut text, &t.key, &names.join(", "));
    }
    text.push_str(
        "\n## Group\n\nThese settings apply to individual groups and can be changed dynamically. \
         The broker settings in the fifth column provide the defaults, and their `min` and `max` variants set the \
         limits.\n\n| key | type | default | valid values | broker setting | description |\n| --- | --- | --- | --- | \
         --- | --- |\n",
    );
    for g in GROUP_KEYS {
        row(&mut text, &g.key, &g.inherited.map(|broker| format!("`{}`", broker.name)).unwrap_or_default());
    }
    text.push_str(
        "\n## Client metrics\n\nThese settings make up a subscription to client metrics (KIP-714).\n\n| key | type | default | \
         valid values | broker setting | description |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    super::client_metrics::SUBSCRIPTION_KEYS.iter().for_each(|key| row(&mut text, key, ""));
    other_keys(&mut text);
    text
}

/// Writes the keys of Kafka that the broker does not obey.
fn other_keys(text: &mut String) {
    text.push_str(
        "\n## Kafka's other keys\n\nThe following settings are rejected unless they have the value in the second \
         column, which is Kafka's default. Ignoring any other value would affect safety or correctness.\n\n| key | \
         accepted value | why other values are rejected |\n| --- | --- | --- |\n",
    );
    for refused in REFUSED_KEYS {
        let accepted = if refused.accepted.is_empty() { "empty".to_owned() } else { format!("`{}`", refused.accepted) };
        let _ = writeln!(text, "| `{}` | {accepted} | {} |", refused.name, refused.why);
    }
    text.push_str("\nThe following settings are accepted but have no effect.\n\n| reason | keys |\n| --- | --- |\n");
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
