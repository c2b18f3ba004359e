//! `coreline export`: prints a cluster as a file for `coreline apply`.

use super::TIMEOUT;
use super::cluster::{Cluster, Sections};
use crate::CommonArgs;
use crate::terminal::note;
use coreline_config::Source;
use coreline_desired_state::state::{Prefixes, is_transient};
use coreline_desired_state::write::{to_json, to_yaml};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::iter::once;

/// Print topics, cluster settings, roles, ACLs and quotas as YAML, for 'coreline apply'.
///
/// Secrets, users, internal topics and the settings of single brokers are left out.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Print only what has a name with this beginning, and let the file claim it for 'apply --prune'; may be repeated. The
    /// empty prefix claims everything. By default, everything is printed and nothing is claimed.
    #[arg(long, value_parser = Prefixes::check)]
    prefix: Vec<String>,
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &ExportArgs) -> Result<String, Error> {
    let claimed = Prefixes(args.prefix.iter().cloned().gather());
    let shown = if args.prefix.is_empty() { Prefixes(once(String::new()).gather()) } else { claimed.clone() };
    let mut cluster = Cluster::connect(args.common.access(TIMEOUT)?)?;
    let sections = Sections { settings: shown.claim(""), topics: true, rights: true, quotas: true };
    let mut state = cluster.state(sections, |name| shown.claim(name))?;
    cluster
        .add_inherited(&mut state, |_, source, _| !sections.settings || source != Source::DynamicDefaultBroker.wire());
    for topic in state.topics.iter_mut().flat_map(|topics| topics.values_mut()) {
        topic.config.retain(|key, _| !is_transient(key));
    }
    state.roles.iter_mut().for_each(|roles| roles.retain(|role, _| shown.claim(role)));
    state.acls.iter_mut().for_each(|acls| acls.retain(|acl| shown.claim_acl(acl)));
    state.quotas.iter_mut().for_each(|quotas| quotas.retain(|entity, _| shown.claim_quota(entity)));
    if !cluster.secrets.is_empty() {
        note(format_args!("Left out as secrets: {}", crate::table::joined(&cluster.secrets, ", ")));
    }
    Ok(if args.common.json { format!("{}\n", to_json(&state, &claimed)?) } else { to_yaml(&state, &claimed) })
}
