//! Records which applications have moved here from the source of a mirror, and forgets them when that no longer holds.

use super::CommandError;
use super::mirror_lifecycle::{Changes, refuse};
use crate::controller::image::ClusterImage;
use crate::controller::mirrors::MirrorChange;
use crate::controller::mirrors::applications::{Application, FOLLOWS_AGAIN};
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
    let lists = |of: &Application| {
        [&of.topics, &of.groups, &of.users, &of.client_ids, &of.transactional_ids].map(BTreeSet::clone)
    };
    let named = lists(names);
    let has = |known: &Application| lists(known).iter().zip(&named).any(|(known, named)| !known.is_disjoint(named));
    let (mut found, mut kept) = (Application::default(), Application::default());
    for (number, known) in image.mirrors.applications_from(source) {
        if has(known) {
            set(changes, source, number, None);
            found.merge(known);
        } else {
            kept.merge(known);
        }
    }
    let all = lists(&found);
    if let Some(name) = named.iter().zip(&all).find_map(|(named, found)| named.difference(found).next()) {
        return refuse(format!("No application has moved here with '{name}'. See `coreline mirror describe`."));
    }
    report_forgotten(found, &kept, changes);
    Ok(())
}

/// Tells what follows the source again, which is nothing that the applications that are `kept` have, too.
fn report_forgotten(mut forgotten: Application, kept: &Application, changes: &mut Changes) {
    let mut stays = Application::default();
    stays.users.extend(forgotten.users.extract_if(.., |user| kept.users.contains(user)));
    stays.users.extend(forgotten.shared_users.extract_if(.., |user| kept.users.contains(user)));
    stays.client_ids.extend(forgotten.client_ids.extract_if(.., |id| kept.client_ids.contains(id)));
    for (text, names) in [(FOLLOWS_AGAIN, forgotten), ("Stays here with another application", stays)] {
        changes.texts.extend((names != Application::default()).then(|| format!("{text}: {}", names.in_words())));
    }
}

/// The applications of topics that are reversed have moved back. Only their other topics remain here.
pub(super) fn forget_reversed(image: &ClusterImage, source: &str, reversed: &BTreeSet<String>, changes: &mut Changes) {
    let (mut forgotten, mut kept) = (Application::default(), Application::default());
    for (number, known) in image.mirrors.applications_from(source) {
        let topics: BTreeSet<String> = known.topics.difference(reversed).cloned().collect();
        // A consumer whose input has moved back may still have its own output here.
        let has_output_here = topics == known.topics && !topics.is_empty();
        if has_output_here || !known.all_topics().any(|topic| reversed.contains(topic)) {
            kept.merge(known);
            continue;
        }
        forgotten.merge(&Application { topics: &known.topics - &topics, ..known.clone() });
        set(changes, source, number, (!topics.is_empty()).then(|| Application { topics, ..Application::default() }));
    }
    report_forgotten(forgotten, &kept, changes);
}
