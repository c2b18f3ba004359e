//! The effective settings of a running node, as a file without secrets. Only keys that the node obeys are listed: an
//! unknown key may belong to a plugin, and its value may be anything.

use super::redact::without_url_credentials;
use coreline_config::{BROKER_KEYS, BrokerConfig, DynamicValues, Kind, Source, describe_broker};
use std::fmt::Write as _;

const SECTIONS: [(Source, &str); 4] = [
    (Source::DynamicBroker, "Set at run time for this node"),
    (Source::DynamicDefaultBroker, "Set at run time for all brokers"),
    (Source::StaticBroker, "Set in the file, the environment or the command line"),
    (Source::Default, "Defaults"),
];

pub(crate) fn settings_file(config: &BrokerConfig, dynamic: DynamicValues<'_>) -> String {
    let (all, mut out) = (describe_broker(config, dynamic), String::new());
    for (source, heading) in SECTIONS {
        let _ = writeln!(out, "# {heading}");
        for key in all.iter().filter(|key| key.source == source && !key.synonyms.is_empty()) {
            put_line(&mut out, &key.name, key.kind, key.value.as_deref().unwrap_or_default());
        }
        out.push('\n');
    }
    out.push_str("# Set for one listener\n");
    let listeners = config.listeners.iter().chain(&config.quorum.listener).map(|listener| listener.name.to_lowercase());
    for listener in listeners.chain(["http".to_owned()]) {
        for key in BROKER_KEYS {
            let name = format!("listener.name.{listener}.{}", key.name);
            config.explicit(&name).inspect(|value| put_line(&mut out, &name, key.kind, value));
        }
    }
    out
}

fn put_line(out: &mut String, name: &str, kind: Kind, value: &str) {
    let value = if kind == Kind::Password { "[hidden]".to_owned() } else { without_url_credentials(value) };
    let _ = writeln!(out, "{name}={}", value.replace('\n', "\\n"));
}
