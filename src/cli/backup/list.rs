//! `coreline backup list`: lists the backups in the object store, and estimates what they cost.

use crate::restore::when;
use crate::table::table;
use crate::tier::{StoreSettings, block_on};
use coreline_backup::{Archive, Backup, Name};
use coreline_client::in_words::bytes;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use serde_json::json;
use std::collections::BTreeSet;

const MONTH_MS: u64 = 30 * 24 * 3_600_000;
/// Each backup writes the head twice, and an index.
const WRITES_OF_A_BACKUP: u64 = 3;
/// The estimate uses this many of the newest backups. Older ones are thinned out, so some of their writes are not known.
const RECENT: usize = 16;

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

struct Listed {
    name: Name,
    /// 0 if it is not known.
    time_ms: i64,
    state: &'static str,
    partitions: usize,
    bytes: u64,
    /// The writes for its new records; `None` for the oldest one.
    writes: Option<u64>,
}

#[derive(Default)]
struct Listing {
    /// The oldest first.
    backups: Vec<Listed>,
    interval_ms: u64,
    /// The requests with which each backup lists the store.
    listings: usize,
    problems: Vec<String>,
}

pub(super) fn run(ListArgs { settings, json }: &ListArgs) -> Result<(String, Vec<String>), Error> {
    let listing = block_on(async { Listing::read(&StoreSettings::open(&settings.config()?).await?.1).await })?;
    Ok((if *json { listing.json() } else { listing.text() }, listing.problems))
}

impl Listing {
    async fn read(archive: &Archive) -> Result<Self, Error> {
        // The head first: the listing then has all objects of its backups.
        let (head, names) = (archive.head().await?, archive.names().await?);
        let Some((head, _)) = head else {
            let orphaned = "backup/head is missing from the object store, but other objects of backups are there";
            return if names.is_empty() { Ok(Self::default()) } else { Err(orphaned.into()) };
        };
        let (kept, current) = (&head.additions.kept, super::backups_in(&head));
        // The attempt that has written a later index has failed, or has not ended.
        let is_replaced = |name: &Name| name.is_marked_as_index() && current.iter().any(|newer| *name < newer.index);
        // Backups that are thinned out stay in the store for the restores that have begun, but they are too many to list.
        let recent = names.iter().rev().copied().filter(is_replaced).take(RECENT);
        let indexes: BTreeSet<Name> = recent.chain(current.iter().map(|each| each.index)).gather();
        let interval_ms = head.interval_ms.unsigned_abs();
        let (mut listing, mut earlier) =
            (Self { interval_ms, listings: Archive::listings_of_a_backup(&names), ..Self::default() }, None::<Backup>);
        for name in indexes {
            let in_head = current.iter().find(|each| each.index == name);
            let backup = match archive.backup(name).await? {
                Ok(backup) => backup,
                Err(why) => {
                    // A replaced backup may have been deleted since the listing.
                    listing.problems.extend(in_head.map(|_| why.into_message()));
                    continue;
                }
            };
            let mut needed = backup.chunks().filter(|(id, _)| !kept.is_purged(id.topic, name));
            let missing = needed.find(|(_, chunk)| !names.contains(&chunk.name));
            drop(needed);
            listing.problems.extend(in_head.and(missing).map(|(_, chunk)| Archive::missing(chunk.name)));
            let state = match in_head {
                _ if missing.is_some() => "incomplete",
                _ if backup.is_partial() => "partial",
                Some(_) if head.latest.is_some_and(|latest| latest.index == name) => "complete",
                Some(_) => "kept",
                None => "replaced",
            };
            listing.backups.push(Listed {
                name,
                time_ms: in_head.map(|each| each.time_ms).or(backup.details.as_ref().map(|d| d.time_ms)).unwrap_or(0),
                state,
                partitions: backup.chains.len(),
                bytes: backup.chunks().map(|(_, chunk)| chunk.bytes).fold(0, u64::saturating_add),
                writes: earlier.as_ref().map(|earlier| backup.writes_since(earlier) as u64),
            });
            earlier = Some(backup);
        }
        let mut said = BTreeSet::new();
        listing.problems.retain(|problem| said.insert(problem.clone()));
        Ok(listing)
    }

    /// Returns the writes and listings of 30 days with the load of the listed backups; `None` unless there are at least 2.
    fn requests_per_month(&self) -> Option<u64> {
        let recent = &self.backups[self.backups.len().saturating_sub(RECENT)..];
        let (backups, [first, later @ .., last]) = (MONTH_MS.checked_div(self.interval_ms)?, recent) else {
            return None;
        };
        let writes: u64 = recent[1..].iter().filter_map(|backup| backup.writes).sum();
        // Backups between the listed ones may be gone.
        let elapsed_ms =
            if first.time_ms > 0 { last.time_ms.saturating_sub(first.time_ms).max(0).unsigned_abs() } else { 0 };
        let for_records =
            writes.saturating_mul(MONTH_MS) / elapsed_ms.max(self.interval_ms.saturating_mul(later.len() as u64 + 1));
        Some(for_records.saturating_add(backups.saturating_mul(WRITES_OF_A_BACKUP + self.listings as u64)))
    }

    fn text(&self) -> String {
        if self.backups.is_empty() {
            return "The object store has no backup.\n".to_owned();
        }
        let row = |backup: &Listed| {
            let writes = backup.writes.map_or_else(|| "-".to_owned(), |writes| writes.to_string());
            let Listed { name, time_ms, state, partitions, .. } = *backup;
            vec![name.to_string(), when(time_ms), state.to_owned(), partitions.to_string(), bytes(backup.bytes), writes]
        };
        let rows: Vec<_> = self.backups.iter().map(row).collect();
        let estimate = match self.requests_per_month() {
            Some(requests) => format!(
                "With this load and a backup every {} ms, backups make about {requests} writes and listings in 30 days.",
                self.interval_ms
            ),
            None => "The requests of a month are estimated once the store has 2 backups.".to_owned(),
        };
        format!("{}\n{estimate}\n", table(&["name", "time", "state", "partitions", "size", "writes"], 3.., &rows))
    }

    fn json(&self) -> String {
        let backup = |backup: &Listed| {
            json!({
                "name": backup.name.to_string(), "time_ms": (backup.time_ms > 0).then_some(backup.time_ms),
                "state": backup.state, "partitions": backup.partitions, "bytes": backup.bytes, "writes": backup.writes,
            })
        };
        let listing = json!({
            "backups": self.backups.iter().map(backup).collect::<Vec<_>>(), "interval_ms": self.interval_ms,
            "requests_per_month": self.requests_per_month(), "problems": self.problems,
        });
        format!("{listing:#}\n")
    }
}
