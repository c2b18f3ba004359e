//! Matches the directories of `log.dirs` with the disks that the node knows. A disk is recognized by its `directory.id`, so
//! it may be mounted at another path. Only a directory that an operator has formatted counts as an empty disk:
//!
//! | the node knew disk A at `/d` | now | result |
//! | --- | --- | --- |
//! | `/d` has A | | A is online |
//! | `/d` is empty, missing or unreadable | the disk is dead, or not mounted | A is offline |
//! | `/d` has a new, unused id | it was formatted as a replacement | A is replaced |
//! | `/d` is not in `log.dirs` | | A is removed |
//!
//! A disk that was absent, or that has served although the node does not know it, *returns*: it
//! [needs a drain](KnownDisk::needs_drain), and may have replicas that the node has made again on other disks.

use super::placement_file::KnownDisk;
use coreline_formats::Error;
use uuid::Uuid;

/// What is in a configured directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// It belongs to this node.
    Formatted {
        /// Its `directory.id`; see [`KnownDisk::id`].
        id: Uuid,
        /// A broker has opened journals in it.
        has_served: bool,
    },
    /// It cannot be used, for this reason.
    Unusable(String),
}

/// Whether a disk can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It is there.
    Online,
    /// It is configured, and cannot be used for this reason. Its replicas wait for it.
    Offline(String),
    /// It is not configured any more. Its replicas are made again on other disks once other brokers lead them.
    Removed,
    /// As `Removed`, but its records will not return: a partition that has them nowhere else is lost.
    Replaced,
}

/// Returns the configured disks in their order, followed by the known ones that are not among them.
///
/// # Errors
/// Two directories have the same id, or one cannot be used that the node has never known.
pub fn recognize(configured: &[(String, Found)], known: &[KnownDisk]) -> Result<Vec<(KnownDisk, Presence)>, Error> {
    let path_of = |wanted: Uuid| {
        let has_it = |(_, found): &&(String, Found)| matches!(found, Found::Formatted { id, .. } if *id == wanted);
        configured.iter().find(has_it).map(|(path, _)| path)
    };
    let mut all: Vec<(KnownDisk, Presence)> = Vec::new();
    for (path, found) in configured {
        all.push(match found {
            Found::Formatted { id, has_served } => {
                if let Some(first) = path_of(*id).filter(|first| *first != path) {
                    return Err(same_directory(first, path).into());
                }
                // The node forgets an absent disk once its replicas are elsewhere.
                let is_forgotten = *has_served && !known.is_empty();
                let needs_drain =
                    known.iter().find(|disk| disk.id == *id).map_or(is_forgotten, |disk| disk.needs_drain);
                (KnownDisk { id: *id, path: path.clone(), needs_drain, is_replaced: false }, Presence::Online)
            }
            Found::Unusable(why) => {
                let was_here =
                    |disk: &&KnownDisk| disk.path == *path && !disk.is_replaced && path_of(disk.id).is_none();
                let disk = known.iter().find(was_here).ok_or_else(|| never_used(path, why))?;
                (KnownDisk { needs_drain: true, ..disk.clone() }, Presence::Offline(why.clone()))
            }
        });
    }
    let is_new_and_unused = |found: &Found| match found {
        Found::Formatted { id, has_served } => !has_served && known.iter().all(|disk| disk.id != *id),
        Found::Unusable(_) => false,
    };
    for disk in known {
        if all.iter().all(|(taken, _)| taken.id != disk.id) {
            let has_successor = configured.iter().any(|(path, found)| *path == disk.path && is_new_and_unused(found));
            // The metadata directory is here, whatever is at its old path now.
            let is_replaced = !disk.id.is_nil() && (disk.is_replaced || has_successor);
            let presence = if is_replaced { Presence::Replaced } else { Presence::Removed };
            all.push((KnownDisk { needs_drain: true, is_replaced, ..disk.clone() }, presence));
        }
    }
    Ok(all)
}

/// Returns the refusal of two directories with the same id.
pub fn same_directory(one: &str, other: &str) -> String {
    format!(
        "the log directories {one} and {other} have the same directory.id: they are the same directory, or one is a copy \
         of the other. Remove one of them from log.dirs"
    )
}

fn never_used(path: &str, why: &str) -> String {
    format!(
        "the log directory {path} cannot be used: {why}. If its disk is not mounted, mount it. If it is a new disk, run \
         `coreline storage add-disk --config FILE {path}`. Otherwise remove it from log.dirs"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each directory is a path and an id: 0 for none, and from 10 on for one that has served.
    fn after(configured: &[(&str, u128)]) -> Result<Vec<(u128, Presence, bool)>, Error> {
        let known = |id, path: &str| KnownDisk {
            id: Uuid::from_u128(id),
            path: path.to_owned(),
            needs_drain: false,
            is_replaced: false,
        };
        let found = |&(path, id): &(&str, u128)| match id {
            0 => (path.to_owned(), Found::Unusable("empty".to_owned())),
            _ => (path.to_owned(), Found::Formatted { id: Uuid::from_u128(id), has_served: id >= 10 }),
        };
        let all = recognize(&configured.iter().map(found).collect::<Vec<_>>(), &[known(10, "/a"), known(11, "/b")])?;
        Ok(all.into_iter().map(|(disk, presence)| (disk.id.as_u128(), presence, disk.needs_drain)).collect())
    }

    #[test]
    fn only_a_new_and_unused_disk_replaces_a_known_one() {
        use Presence::{Offline, Online, Removed, Replaced};
        let a = (10, Online, false);
        for (b, expected) in [
            (("/b", 11), vec![(11, Online, false)]),
            (("/c", 11), vec![(11, Online, false)]),
            (("/b", 0), vec![(11, Offline("empty".to_owned()), true)]),
            (("/b", 2), vec![(2, Online, false), (11, Replaced, true)]),
            (("/b", 12), vec![(12, Online, true), (11, Removed, true)]),
            (("/c", 2), vec![(2, Online, false), (11, Removed, true)]),
        ] {
            assert_eq!(after(&[("/a", 10), b]), Ok([vec![a.clone()], expected].concat()), "{b:?}");
        }
    }

    #[test]
    fn a_new_disk_at_the_old_path_of_the_metadata_directory_does_not_replace_it() {
        let known = KnownDisk { id: Uuid::nil(), path: "/m".to_owned(), needs_drain: false, is_replaced: false };
        let new = Found::Formatted { id: Uuid::from_u128(2), has_served: false };
        let all = recognize(&[("/m".to_owned(), new)], &[known]).expect("accepted");
        assert_eq!(all[1].1, Presence::Removed);
    }

    #[test]
    fn unknown_and_repeated_directories_are_refused() {
        assert!(after(&[("/a", 10), ("/c", 0)]).unwrap_err().message().contains("add-disk --config FILE /c"));
        assert!(after(&[("/a", 11), ("/b", 0)]).unwrap_err().message().contains("/b cannot be used"));
        assert!(
            after(&[("/a", 10), ("/b", 10)]).unwrap_err().message().contains("/a and /b have the same directory.id")
        );
    }
}
