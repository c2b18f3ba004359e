//! The settings of the old cluster that the metadata cannot hold, and that the file of a restored node lacks.

use super::Restore;
use coreline_backup::backed_up_broker_settings::{self, Defaults};
use coreline_cluster::controller::format::NewFile;
use coreline_config::{AUTHORIZER_KEY, BrokerConfig, broker_key, keys, shared_defaults};
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

const OFFSETS_RETENTION: &str = keys::OFFSETS_RETENTION_MINUTES.name;

/// Returns those settings with their old values.
pub(super) fn lacking(restore: &Restore, config: &BrokerConfig) -> Defaults {
    let details = restore.backup.details.iter();
    let all = details.flat_map(|details| backed_up_broker_settings::lacking(&details.defaults, config, &restore.new));
    all.filter(|(name, _)| broker_key(name).is_ok_and(|key| !key.dynamic)).gather()
}

/// Lets the node keep committed offsets as long as the old cluster did, until its own file says otherwise.
pub(super) fn inherit(restore: &Restore, config: &BrokerConfig) {
    config.inherit(lacking(restore, config).remove_entry(OFFSETS_RETENTION).into_iter().gather());
}

/// Returns the file with what the node has [inherited](inherit), if it has.
pub(super) fn inherited_file(config: &BrokerConfig) -> Option<NewFile> {
    let inherited = Some(config.inherit(BTreeMap::new())).filter(|inherited| !inherited.is_empty())?;
    Some((shared_defaults::FILE.to_owned(), shared_defaults::encode(&inherited).into()))
}

/// Returns an objection if the old cluster had an authorizer, and the node's file does not mention one. Older backups do not record
/// the setting, but only a cluster with an authorizer can have ACLs.
pub(super) fn open_to_everybody(restore: &Restore, config: &BrokerConfig) -> Option<String> {
    let had_one =
        restore.old.security.acls.iter().next().is_some() || lacking(restore, config).contains_key(AUTHORIZER_KEY);
    (had_one && config.explicit(AUTHORIZER_KEY).is_none()).then(|| {
        format!(
            "the old cluster had an authorizer, but this node lacks {AUTHORIZER_KEY}, so it would serve all records to \
             every client. Add that setting and super.users to its file. To go without an authorizer, write the key with \
             an empty value"
        )
    })
}
