//! Catches the slips with which `coreline topic` would destroy more than was meant.

use super::NewSetting;
use crate::accept_loss_check;
use crate::refusal_wording::refusal;
use coreline_client::ClusterAccess;
use coreline_client::trash::lack_of_room;
use coreline_config::Source;
use coreline_config::changes_that_delete_records::Changes;
use coreline_connection::Client;
use coreline_desired_state::state::{is_internal, is_of_brokers};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;
use std::iter::once;

/// Refuses new settings that delete records, unless that is accepted.
pub(super) fn check_loss(
    client: &mut Client,
    access: &ClusterAccess,
    (name, settings): (&str, &[NewSetting<'_>]),
    is_accepted: bool,
) -> Result<(), Error> {
    let changes: Changes = settings.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).gather();
    let of_topics: BTreeMap<String, Changes> = once((name.to_owned(), changes)).gather();
    let cuts = accept_loss_check::cuts(client, of_topics, (Source::DynamicDefaultBroker, &Changes::new()))?;
    accept_loss_check::check_accepted(client, &accept_loss_check::count(access, &cuts)?, is_accepted)
}

/// Refuses a deletion as a whole if it names an internal topic, as the output of `topic list` does.
pub(super) fn check_not_internal(names: &[String]) -> Result<(), Error> {
    if let Some(name) = names.iter().find(|name| is_of_brokers(name)) {
        let what = format!(
            "{name} is an internal topic, without which the cluster loses offsets, transactions or its audit log"
        );
        return Err(refusal(&what, &["--force"]).into());
    }
    match names.iter().find(|name| is_internal(name)) {
        Some(name) => {
            Err(refusal(&format!("deleting {name} deletes all schemas of the registry"), &["--force"]).into())
        }
        None => Ok(()),
    }
}

/// Refuses a deletion that cannot be undone although the trash is on.
pub(super) fn check_room_in_trash(access: &ClusterAccess, names: &[String]) -> Result<(), Error> {
    lack_of_room(access, names)?.map_or(Ok(()), |why| Err(refusal(&why, &["--accept-loss"]).into()))
}
