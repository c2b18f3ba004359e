//! Chooses the backup to restore: the one that the user names, or else the last complete one that can be read.
//!
//! Replaced backups stay in the store for a while. A copy of a live bucket may have only one of those, because its head was copied
//! later than the other objects.

use coreline_backup::{Archive, Backup, Head, Latest, Name};
use coreline_client::now_ms;
use std::collections::BTreeSet;

pub(super) const NO_BACKUP: &str = "the object store has no complete backup: coreline.backup.interval.ms was not set, \
                                    or the first backup did not finish";

/// The backup that a restore uses.
pub(super) struct Choice {
    /// Its time is 0 if that is not known.
    pub(super) latest: Latest,
    /// Why it is not the newest one.
    pub(super) warning: Option<String>,
}

/// Describes the time of a backup: `2026-12-29T10:00:00Z, 75 s ago`.
pub(crate) fn when(time_ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(time_ms) {
        Ok(time) if time_ms > 0 => format!("{time:.0}, {} s ago", now_ms().saturating_sub(time_ms) / 1000),
        _ => "an unknown time".to_owned(),
    }
}

fn latest_of(index: Name, backup: &Backup) -> Latest {
    Latest { index, time_ms: backup.details.as_ref().map_or(0, |details| details.time_ms) }
}

/// Returns the newest complete backup among `names` that `is_wanted`.
pub(super) async fn earlier_backup(
    archive: &Archive,
    names: &BTreeSet<Name>,
    is_wanted: impl Fn(&Backup) -> bool,
) -> Result<Option<(Latest, Backup)>, String> {
    for index in names.iter().rev().filter(|name| name.is_marked_as_index()) {
        let backup = archive.backup(*index).await?.ok();
        if let Some(backup) = backup.filter(|backup| !backup.is_partial() && is_wanted(backup)) {
            return Ok(Some((latest_of(*index, &backup), backup)));
        }
    }
    Ok(None)
}

impl Choice {
    pub(super) async fn make(archive: &Archive, head: &Head, wanted: Option<Name>) -> Result<(Self, Backup), String> {
        let partial = head.additions.partial.filter(|partial| Some(partial.index) != wanted);
        let partial = partial.map(|Latest { index, time_ms }| {
            format!(
                "there is a partial backup of {}, with newer records of the partitions that could be copied. A restore of \
                 another backup discards it. To see its plan, add --backup {index}",
                when(time_ms)
            )
        });
        let Some(index) = wanted.or(head.latest.map(|latest| latest.index)) else {
            return Err(
                partial.map_or_else(|| NO_BACKUP.to_owned(), |partial| format!("{NO_BACKUP}. However, {partial}"))
            );
        };
        match archive.backup(index).await? {
            Ok(backup) => {
                let latest = head.latest.filter(|latest| latest.index == index).unwrap_or(latest_of(index, &backup));
                Ok((Self { latest, warning: partial }, backup))
            }
            Err(why) if wanted.is_some() => Err(why),
            Err(why) => {
                let earlier = earlier_backup(archive, &archive.names().await?, |_| true).await?;
                let (latest, backup) = earlier.ok_or_else(|| format!("{why}, and there is no earlier backup"))?;
                let warning =
                    format!("{why}, so this is an earlier backup. It may have topics that were deleted since");
                Ok((Self { latest, warning: Some(warning) }, backup))
            }
        }
    }
}
