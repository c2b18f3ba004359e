//! Chooses the backup to restore: the one that the user names, the one of a point in time, or else the last complete one that can be read.
//!
//! Replaced backups stay in the store for a while. A copy of a live bucket may have only one of those, because its head was copied
//! later than the other objects.

use coreline_backup::{Archive, Backup, Chain, Head, Latest, Name};
use coreline_client::in_words::parse_time;
use coreline_client::now_ms;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::{Error, failure};
use futures_util::TryStreamExt;
use std::collections::BTreeSet;
use std::pin::pin;

pub(crate) const NO_BACKUP: &str = "the object store has no complete backup: coreline.backup.interval.ms was not set, \
                                    or the first backup did not finish";

/// The flags that choose a backup.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Selection {
    /// Use this backup instead of the last complete one. `coreline backup list` prints the names.
    #[arg(long, value_name = "NAME", value_parser = parse_backup)]
    backup: Option<Name>,
    /// Use the last backup at or before this time, with all that was deleted since. In UTC unless an offset follows.
    #[arg(long, value_name = "TIME", value_parser = parse_point, conflicts_with = "backup")]
    at: Option<i64>,
}

impl Selection {
    /// Returns true if a flag is given.
    pub(crate) const fn is_given(&self) -> bool {
        self.backup.is_some() || self.at.is_some()
    }

    /// Returns the backup that the flags ask for; `None` without them.
    fn wanted(&self, head: &Head) -> Result<Option<Name>, Error> {
        let Some(at) = self.at else { return Ok(self.backup) };
        let points = head.additions.kept.points.iter().map(|point| (point.time_ms, point.index));
        let all = points.chain(head.latest.map(|latest| (latest.time_ms, latest.index)));
        let (oldest_ms, _) = all.clone().min().ok_or(NO_BACKUP)?;
        // The clock of a broker may be ahead of this one, and the time of each backup must choose it.
        let now_ms = now_ms();
        if at > now_ms && all.clone().all(|(time_ms, _)| time_ms < at) {
            // The last backup has the mistake that a local time without its offset was meant to precede.
            return Err(failure!(
                "--at {} is in the future: it is now {}. A time is in UTC unless an offset follows, as in \
                 2026-01-31T12:00:00+01:00. For the last backup, omit --at",
                utc(at),
                utc(now_ms)
            ));
        }
        let (_, index) = all.filter(|(time_ms, _)| *time_ms <= at).max().ok_or_else(|| {
            failure!(
                "no kept backup is as old as that: the oldest is of {}. coreline.backup.keep.ms sets how long they are kept",
                when(oldest_ms)
            )
        })?;
        Ok(Some(index))
    }
}

impl From<Name> for Selection {
    fn from(name: Name) -> Self {
        Self { backup: Some(name), at: None }
    }
}

fn parse_backup(text: &str) -> Result<Name, Error> {
    Name::parse(text.trim())
        .ok_or_else(|| "expected a name from `coreline backup list`, such as 1000000042-ffff0123456789ab".into())
}

/// A time relative to now would choose another backup on each node.
pub(crate) fn parse_point(text: &str) -> Result<i64, Error> {
    parse_time(text).ok_or_else(|| "expected a time such as 2026-01-31T12:00:00Z, or milliseconds since 1970".into())
}

/// The backup that a restore uses.
pub(crate) struct Choice {
    /// Its time is 0 if that is not known.
    pub(crate) latest: Latest,
    /// What else the operator should know about it.
    pub(crate) warning: Option<String>,
    /// The newer records that are given up with this choice, although no flag has made it.
    pub(crate) losses: Vec<String>,
    /// The topics to leave out.
    pub(crate) deleted: Vec<TopicId>,
    /// True if topics and tiered records that were deleted after the backup come back.
    pub(crate) is_point_in_time: bool,
}

/// Describes the time of a backup: `2026-12-29T10:00:00.250Z, 75 s ago`. With milliseconds, `--at` takes it for that backup.
pub(crate) fn when(time_ms: i64) -> String {
    match jiff::Timestamp::from_millisecond(time_ms) {
        Ok(time) if time_ms > 0 => format!("{time:.3}, {} s ago", now_ms().saturating_sub(time_ms) / 1000),
        _ => "an unknown time".to_owned(),
    }
}

fn utc(time_ms: i64) -> String {
    jiff::Timestamp::from_millisecond(time_ms).map_or_else(|_| time_ms.to_string(), |time| format!("{time:.0}"))
}

/// Describes the time before which records are too old for a `retention.ms` now.
pub(crate) fn expired_before(retention_ms: i64) -> String {
    utc(now_ms().saturating_sub(retention_ms).max(0))
}

fn latest_of(index: Name, backup: &Backup) -> Latest {
    Latest { index, time_ms: backup.details.as_ref().map_or(0, |details| details.time_ms) }
}

/// Returns the newest complete backup among `names` that `is_wanted`.
pub(super) async fn earlier_backup(
    archive: &Archive,
    names: &BTreeSet<Name>,
    is_wanted: impl Fn(&Backup) -> bool,
) -> Result<Option<(Latest, Backup)>, Error> {
    let mut backups = pin!(archive.backups(names.iter().rev().copied().filter(|name| name.is_marked_as_index())));
    while let Some((index, backup)) = backups.try_next().await? {
        if let Some(backup) = backup.ok().filter(|backup| !backup.is_partial() && is_wanted(backup)) {
            return Ok(Some((latest_of(index, &backup), backup)));
        }
    }
    Ok(None)
}

impl Choice {
    fn new(
        head: &Head,
        selection: &Selection,
        (latest, backup): (Latest, &Backup),
        mut warning: Option<String>,
    ) -> Self {
        let (additions, is_latest) = (&head.additions, head.latest.is_some_and(|last| last.index == latest.index));
        // A restore makes its backup the last one, so the other nodes learn from the head what the first one has chosen.
        let is_asked_for =
            selection.at.is_some() || if is_latest { additions.is_point_in_time } else { selection.backup.is_some() };
        let is_point_in_time = is_asked_for && additions.kept.holds(latest.index, backup);
        let mut deleted: BTreeSet<TopicId> = additions.kept.purged_of(latest.index).gather();
        if is_point_in_time {
            let effect = "topics and records that were deleted after this backup come back. Retention then deletes those again \
                          that are too old";
            warning = Some(warning.map_or_else(|| effect.to_owned(), |other| format!("{effect}. Also, {other}")));
        } else {
            deleted.extend(&head.deleted);
        }
        Self { latest, warning, losses: Vec::new(), deleted: deleted.into_iter().collect(), is_point_in_time }
    }

    /// Returns the offset to which the log start of a tiered partition goes back, if it does.
    pub(crate) fn revived_start(&self, chain: &Chain) -> Option<i64> {
        chain.tiered.filter(|_| self.is_point_in_time).map(|tiered| tiered.start)
    }

    pub(crate) async fn make(archive: &Archive, head: &Head, selection: &Selection) -> Result<(Self, Backup), Error> {
        let wanted = selection.wanted(head)?;
        let partial = head.additions.partial.filter(|partial| Some(partial.index) != wanted);
        let partial = partial.map(|Latest { index, time_ms }| {
            format!(
                "there is a partial backup of {}, with newer records of the partitions that could be copied. A restore of \
                 another backup discards it. To see its plan, add --backup {index}",
                when(time_ms)
            )
        });
        let Some(index) = wanted.or(head.latest.map(|latest| latest.index)) else {
            return Err(partial.map_or_else(|| NO_BACKUP.into(), |partial| failure!("{NO_BACKUP}. However, {partial}")));
        };
        match archive.backup(index).await? {
            Ok(backup) => {
                let latest = head.latest.filter(|latest| latest.index == index).unwrap_or(latest_of(index, &backup));
                Ok((Self::new(head, selection, (latest, &backup), partial), backup))
            }
            Err(why) if wanted.is_some() => Err(why),
            Err(why) => {
                let earlier = earlier_backup(archive, &archive.names().await?, |_| true).await?;
                let (latest, backup) = earlier.ok_or_else(|| failure!("{why}, and there is no earlier backup"))?;
                let losses = vec![format!(
                    "all that is newer than backup {}, which may have topics that were deleted since: {why}",
                    latest.index
                )];
                Ok((Self { losses, ..Self::new(head, selection, (latest, &backup), None) }, backup))
            }
        }
    }
}
