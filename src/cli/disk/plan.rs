//! Chooses another directory of the same broker for each replica of a directory that is drained.

use coreline_client::broker_disks::{Disks, Move, Replica};
use coreline_client::in_words::{bytes, counted};
use coreline_cluster::disks::disk_placement::{Candidate, choose};
use coreline_formats::cold::Order;
use coreline_formats::protocol::topic_name::id_of_hidden;
use coreline_formats::{Error, failure};
use std::cmp::Reverse;

/// Returns the directories that can take replicas. Their `free_bytes` are what a drain may use.
///
/// That is 90 % of the free space, because the broker refuses a move that needs more. While the broker has topics in the trash,
/// it is also no more than what keeps them from being purged. Moves in progress have their part already.
fn candidates(disks: &Disks, drained: usize) -> Vec<Candidate> {
    let has_trash = disks.replicas.iter().any(|replica| id_of_hidden(&replica.topic).is_some());
    let usable = disks.dirs.iter().enumerate().filter(|(at, dir)| *at != drained && dir.is_online && !dir.is_cordoned);
    let all = usable.map(|(at, dir)| {
        let arriving = || disks.replicas.iter().filter(move |replica| replica.next == Some(at));
        let purge_bytes = if has_trash { dir.size_bytes / 100 * disks.purge_percent } else { 0 };
        let spare_bytes = dir.free_bytes.saturating_sub(purge_bytes).min(dir.free_bytes / 10 * 9);
        Candidate {
            disk: u16::try_from(at).unwrap_or(u16::MAX),
            free_bytes: spare_bytes.saturating_sub(arriving().map(Replica::missing_bytes).sum()),
            size_bytes: dir.size_bytes,
            replicas: (disks.on(at).count() + arriving().count()) as u64,
            ..Candidate::default()
        }
    });
    all.collect()
}

/// Returns the moves that must still be requested, so that a directory becomes empty and stays so.
///
/// # Errors
/// Says why the directory cannot be drained, and what to do.
pub(super) fn plan(disks: &Disks, drained: usize) -> Result<Vec<Move<'_>>, Error> {
    let (broker, path) = (disks.broker, &disks.dirs[drained].path);
    if !disks.is_complete {
        return Err(failure!(
            "broker {broker} does not list all its replicas: only Coreline does, and only its disks can be drained"
        ));
    }
    if !disks.dirs[drained].is_online {
        return Err(failure!(
            "{path} is offline, so its replicas cannot be copied. Repair and mount its disk and restart broker {broker}, or see \
             disks.md#add-a-disk-or-replace-a-failed-disk in the manual"
        ));
    }
    let mut candidates = candidates(disks, drained);
    if candidates.is_empty() {
        return Err(failure!(
            "broker {broker} has no other log directory that is online and not cordoned. Add one with `coreline storage \
             add-disk`, or lift a cordon with `coreline disk drain DIR --cancel`"
        ));
    }
    let spare_bytes: u64 = candidates.iter().map(|disk| disk.free_bytes).sum();
    let (mut moves, mut leaving) = (Vec::new(), Vec::new());
    for replica in &disks.replicas {
        match (replica.dir == drained, replica.next) {
            (true, None) => leaving.push(replica),
            // The broker refuses a request for a cordoned directory, also one that only cancels a move.
            (false, Some(next)) if next == drained && disks.dirs[replica.dir].is_cordoned => leaving.push(replica),
            (false, Some(next)) if next == drained => moves.push((replica, replica.dir)),
            _ => {}
        }
    }
    leaving.order_by_key(|replica| Reverse(replica.bytes));
    for replica in &leaving {
        let fitting: Vec<Candidate> =
            candidates.iter().copied().filter(|disk| disk.free_bytes >= replica.bytes).collect();
        let chosen = choose(&fitting).and_then(|chosen| candidates.iter_mut().find(|disk| disk.disk == chosen));
        let Some(disk) = chosen else {
            return Err(failure!(
                "the other disks of broker {broker} have no room for {} ({}): {path} has {} in {} to move, and they can take {} \
                 in all. Add a disk, purge the trash, or reassign partitions to other brokers",
                replica.name(),
                bytes(replica.bytes),
                bytes(leaving.iter().map(|replica| replica.bytes).sum()),
                counted(leaving.len(), "replica"),
                bytes(spare_bytes)
            ));
        };
        (disk.free_bytes, disk.replicas) = (disk.free_bytes - replica.bytes, disk.replicas + 1);
        moves.push((replica, usize::from(disk.disk)));
    }
    Ok(moves)
}

#[cfg(test)]
mod tests {
    use super::super::samples::disks;
    use super::*;
    use coreline_formats::ids::TopicId;
    use coreline_formats::protocol::topic_name::hidden;

    fn targets(disks: &Disks) -> Result<Vec<(i32, usize)>, Error> {
        Ok(plan(disks, 0)?.into_iter().map(|(replica, to)| (replica.index, to)).collect())
    }

    #[test]
    fn replicas_are_spread_and_go_only_where_they_fit() {
        assert_eq!(targets(&disks(&[0, 500, 500], &[0; 4])), Ok(vec![(0, 1), (1, 2), (2, 1), (3, 2)]));
        assert_eq!(targets(&disks(&[0, 200, 500], &[100, 450])), Ok(vec![(1, 2), (0, 1)]));
        for sizes in [&[451][..], &[300, 300, 300]] {
            assert!(
                targets(&disks(&[0, 500, 500], sizes)).is_err_and(|why| why.message().contains("have no room")),
                "{sizes:?}"
            );
        }
    }

    #[test]
    fn a_drain_does_not_cause_a_purge_of_the_trash() {
        let mut all = disks(&[0, 500], &[150, 100]);
        assert!(targets(&all).is_ok());
        all.replicas[1].topic = hidden("t", TopicId::default());
        assert!(targets(&all).is_err_and(|why| why.message().contains("have no room")));
    }

    #[test]
    fn moves_in_progress_keep_their_room_and_those_to_the_drained_disk_end() {
        let mut all = disks(&[0, 500], &[400, 100, 10]);
        all.replicas[0].next = Some(1);
        (all.replicas[2].dir, all.replicas[2].next) = (1, Some(0));
        assert!(targets(&all).is_err());
        all.replicas[0].copied_bytes = 50;
        assert_eq!(targets(&all), Ok(vec![(2, 1), (1, 1)]));
    }

    #[test]
    fn what_cannot_be_drained_is_refused() {
        type Change = fn(&mut Disks);
        let changes: [(Change, &str); 4] = [
            (|all| all.dirs[0].is_online = false, "/0 is offline"),
            (|all| all.dirs[1].is_online = false, "no other log directory"),
            (|all| all.dirs[1].is_cordoned = true, "no other log directory"),
            (|all| all.is_complete = false, "only Coreline"),
        ];
        for (change, words) in changes {
            let mut all = disks(&[0, 500], &[]);
            change(&mut all);
            assert!(targets(&all).is_err_and(|why| why.message().contains(words)), "{words}");
        }
    }
}
