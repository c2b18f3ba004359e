//! Records which applications have moved here from the source of a mirror, and forgets them when that no longer holds.

use super::CommandError;
use super::mirror_lifecycle::{Changes, refuse};
use crate::controller::image::ClusterImage;
use crate::controller::mirrors::applications::Application;
use crate::controller::mirrors::{LinkState, MirrorChange};
use crate::controller::records::MetadataRecord;
use std::collections::BTreeSet;

fn set(changes: &mut Changes, source: &str, number: u64, application: Option<Application>) {
    let change = MirrorChange::Application(source.to_owned(), number, application.map(Box::new));
    changes.records.push(MetadataRecord::Mirror(change));
}

/// Adds an application. It becomes one with those that have one of its topics or groups.
pub(super) fn record(image: &ClusterImage, source: &str, application: &Application, changes: &mut Changes) {
    let (mut merged, mut next) = (application.clone(), 0);
    for (number, known) in image.mirrors.applications_from(source) {
        next = number + 1;
        if known.overlaps(application) || known == application {
            merged.merge(known);
            set(changes, source, number, None);
        }
    }
    set(changes, source, next, Some(merged));
}

/// Forgets the applications that have some of these names, as an operator has asked.
pub(super) fn forget(
    image: &ClusterImage,
    source: &str,
    names: &Application,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let has = |known: &Application| known.overlaps(names) || !known.users.is_disjoint(&names.users);
    let mut found = Application::default();
    for (number, known) in image.mirrors.applications_from(source).filter(|(_, known)| has(known)) {
        set(changes, source, number, None);
        changes.texts.push(format!("Follows the source again: {}", known.in_words()));
        found.merge(known);
    }
    let missing = [(&names.topics, &found.topics), (&names.groups, &found.groups), (&names.users, &found.users)];
    match missing.into_iter().find_map(|(named, found)| named.difference(found).next()) {
        Some(name) => refuse(format!("No application has moved here with '{name}'. See `coreline mirror describe`.")),
        None => Ok(()),
    }
}

/// A new link begins a second attempt for the applications of which no topic is left here, as after a rehearsal. While
/// another link follows the source, the move is still the same one.
pub(super) fn forget_rehearsals(image: &ClusterImage, source: &str, changes: &mut Changes) {
    if image.mirrors.links.values().any(|link| link.source_cluster_id == source && link.state != LinkState::Promoted) {
        return;
    }
    for (number, known) in image.mirrors.applications_from(source) {
        if known.all_topics().all(|topic| image.topic(topic).is_none()) {
            set(changes, source, number, None);
        }
    }
}

/// The applications of topics that are reversed have moved back. Only their other topics remain here.
pub(super) fn forget_reversed(image: &ClusterImage, source: &str, reversed: &BTreeSet<String>, changes: &mut Changes) {
    for (number, known) in image.mirrors.applications_from(source) {
        let topics: BTreeSet<String> = known.topics.difference(reversed).cloned().collect();
        if known.all_topics().any(|topic| reversed.contains(topic)) {
            // A consumer whose input has moved back may still have its own output here.
            let stays = topics == known.topics && !topics.is_empty();
            if !stays {
                set(
                    changes,
                    source,
                    number,
                    (!topics.is_empty()).then(|| Application { topics, ..Application::default() }),
                );
            }
        }
    }
}
