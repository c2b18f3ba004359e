//! Finds the deleted topics that had the name of the chosen one. The operator often means one of those, because a client has created
//! the chosen one after the deletion.

use crate::restore::backup_selection::{NO_BACKUP, when};
use crate::table::shell_word;
use coreline_backup::{Archive, Name};
use coreline_client::in_words::{counted, printable};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use futures_util::TryStreamExt;
use std::collections::BTreeSet;
use std::pin::pin;

/// Names the last backup of each, the newest first. `chosen` is a topic of the backup `newest`.
pub(super) async fn warnings(
    archive: &Archive,
    name: &str,
    (newest, chosen): (Name, TopicId),
) -> Result<Vec<String>, Error> {
    let kept = archive.head().await?.ok_or(NO_BACKUP)?.0.additions.kept;
    let indexes: BTreeSet<Name> = kept.before_deletions().chain([newest]).gather();
    let mut backups = pin!(archive.backups(indexes.into_iter().rev()));
    let mut seen: BTreeSet<TopicId> = std::iter::once(chosen).gather();
    let mut warnings = Vec::new();
    while let Some((index, backup)) = backups.try_next().await? {
        let Ok((image, backup)) = backup.and_then(|backup| Ok((backup.image()?, backup))) else { continue };
        let trashed = image.formerly_named(name).filter(|(topic, _)| topic.is_trashed());
        let taken_ms = backup.details.as_ref().map_or(0, |details| details.time_ms);
        for (topic, time_ms) in image.topic(name).map(|topic| (&**topic, taken_ms)).into_iter().chain(trashed) {
            if seen.insert(topic.id) && !kept.is_purged(topic.id, index) {
                let chains = backup.chains.iter().filter(|(id, _)| id.topic == topic.id);
                let offsets = counted(chains.map(|(_, chain)| chain.end).fold(0, i64::saturating_add), "offset");
                let how = match topic.is_trashed() {
                    true => format!("use --topic {}", shell_word(&topic.name)),
                    false => "add".to_owned(),
                };
                warnings.push(format!(
                    "the backups also have a deleted topic {} that had reached {offsets}, last of {}. To restore that one, {how} --backup {index}",
                    printable(name),
                    when(time_ms)
                ));
            }
        }
    }
    Ok(warnings)
}
