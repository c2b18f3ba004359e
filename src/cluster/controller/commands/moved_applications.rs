//! Records which applications have moved here from the source of a mirror, and forgets them when that no longer holds.

use super::CommandError;
use super::mirror_lifecycle::{Changes, refuse};
use crate::controller::image::ClusterImage;
use crate::controller::mirrors::MirrorChange;
use crate::controller::mirrors::applications::Application;
use crate::controller::records::MetadataRecord;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

/// The beginning of the message about a move that has ended. Nodes of other releases recognise it, so it must not change.
const FOLLOWS_AGAIN: &str = "Follows the source again";

/// Returns those decisions of a command that tell which moves it has ended. Between nodes, decisions are only text.
pub fn ended_moves(decisions: Vec<String>) -> impl Iterator<Item = String> {
    decisions.into_iter().filter(|text| text.starts_with(FOLLOWS_AGAIN))
}

fn set(changes: &mut Changes, source: &str, number: u64, application: Option<Application>) {
    let change = MirrorChange::Application(source.to_owned(), number, application.map(Box::new));
    changes.records.push(MetadataRecord::Mirror(change));
}

/// Adds an application. It becomes one with those that have one of its topics or groups, unless they only took the group along.
pub(super) fn record(image: &ClusterImage, source: &str, application: &Application, changes: &mut Changes) {
    let (mut merged, mut next) = (application.clone(), 0);
    for (number, known) in image.mirrors.applications_from(source) {
        next = number + 1;
        let mut rest = known.clone();
        merged.merge(&rest.split_off(&application.groups));
        if rest.overlaps(application) || known == application {
            merged.merge(&rest);
            set(changes, source, number, None);
        } else if rest != *known {
            set(changes, source, number, Some(rest));
        }
    }
    set(changes, source, next, Some(merged));
}

fn lists(of: &Application) -> [&BTreeSet<String>; 5] {
    [&of.topics, &of.groups, &of.users, &of.client_ids, &of.transactional_ids]
}

/// Forgets the applications that have some of these names, as an operator has asked. A group that was taken along is one of its own.
pub(super) fn forget(
    image: &ClusterImage,
    source: &str,
    names: &Application,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let named = lists(names);
    let has = |known: &Application| lists(known).into_iter().zip(named).any(|(known, named)| !known.is_disjoint(named));
    let (mut found, mut kept) = (Application::default(), Application::default());
    for (number, known) in image.mirrors.applications_from(source) {
        let is_named =
            |(id, users): &(&String, &BTreeSet<String>)| names.groups.contains(*id) || !users.is_disjoint(&names.users);
        let mut rest = known.clone();
        found.merge(&rest.split_off(&known.taken_along.iter().filter(is_named).map(|(id, _)| id.clone()).gather()));
        if has(&rest) {
            set(changes, source, number, None);
            found.merge(&rest);
            continue;
        }
        kept.merge(&rest);
        if rest != *known {
            set(changes, source, number, Some(rest));
        }
    }
    let unknown = named.into_iter().zip(lists(&found)).find_map(|(named, found)| named.difference(found).next());
    if let Some(name) = unknown {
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
        let topics: BTreeSet<String> = known.topics.difference(reversed).cloned().gather();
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
