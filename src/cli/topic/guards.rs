//! Catches the slips with which `coreline topic` would destroy more than was meant.

use super::NewSetting;
use crate::likely_mistakes::refuse_or_warn;
use crate::record_loss;
use coreline_client::ClusterAccess;
use coreline_connection::Client;
use coreline_desired_state::retention::Changes;
use coreline_desired_state::state::{is_internal, is_of_brokers};
use std::collections::BTreeMap;

/// Says how many records new settings delete. For a protected topic, that must be accepted.
pub(super) fn check_loss(
    client: &mut Client,
    access: &ClusterAccess,
    (name, settings): (&str, &[NewSetting<'_>]),
    is_accepted: bool,
) -> Result<(), String> {
    let changes = settings.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    let cuts = record_loss::cuts(client, BTreeMap::from([(name.to_owned(), changes)]), &Changes::new())?;
    record_loss::announce(client, access, &record_loss::count(access, &cuts)?, is_accepted)
}

/// Refuses a deletion as a whole if it names an internal topic, as the output of `topic list` does.
pub(super) fn check_not_internal(access: &ClusterAccess, names: &[String]) -> Result<(), String> {
    if let Some(name) = names.iter().find(|name| is_of_brokers(name)) {
        return Err(format!(
            "{name} is an internal topic, without which the cluster loses offsets, transactions or its audit log; nothing was \
             deleted. Leave it out, or add --force"
        ));
    }
    // To the brokers it is an ordinary topic, which scripts delete to reset the registry.
    match names.iter().find(|name| is_internal(name)) {
        Some(name) => {
            refuse_or_warn(access, &format!("deleting {name} deletes all schemas of the registry"), "--force")
        }
        None => Ok(()),
    }
}
