//! Decides whether a likely mistake is refused or only warned of. Scripts that were written for earlier versions must keep
//! working, so it is refused only on a terminal, and on a cluster with `coreline.strict.enable`.

use crate::kafka::configs::{Kind, settings};
use crate::terminal::note;
use coreline_client::ClusterAccess;
use coreline_client::each_node::brokers;
use coreline_config::founding::STRICT;
use std::collections::BTreeMap;
use std::io::IsTerminal;

/// Returns true if a likely mistake is refused, and not only warned of.
pub(crate) fn refuses_mistakes(is_strict: impl FnOnce() -> bool) -> bool {
    std::io::stdin().is_terminal() || std::io::stderr().is_terminal() || is_strict()
}

/// Fails with `what` and the flag that overrides it, or prints `what` as a warning.
pub(crate) fn refuse_or_warn(access: &ClusterAccess, what: &str, flag: &str) -> Result<(), String> {
    let is_strict = || {
        let value = settings_of_a_broker(access).and_then(|mut all| all.remove(STRICT)?);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    if refuses_mistakes(is_strict) {
        return Err(format!("{what}; nothing was changed. If that is intended, add {flag}"));
    }
    note(format_args!("WARNING: {what}. On a terminal, and with {STRICT}, this needs {flag}."));
    Ok(())
}

/// Returns the settings of the first broker that describes them to this user. A hidden one has no value.
pub(crate) fn settings_of_a_broker(access: &ClusterAccess) -> Option<BTreeMap<String, Option<String>>> {
    let mut nodes = brokers(access, &[]).ok()?;
    let found = nodes.iter_mut().filter(|node| !node.is_fenced).find_map(|node| {
        let id = node.id.to_string();
        settings(node.client().ok()?, Kind::Broker, &id).ok()
    })?;
    Some(found.iter().map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned))).collect())
}
