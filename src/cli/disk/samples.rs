//! Sample values for tests.

use coreline_client::broker_disks::{Directory, Disks, Replica};

/// Returns the directories /0, /1, … of 1,000 bytes with this much free space, and replicas of these sizes in the first.
pub(super) fn disks(free_bytes: &[u64], sizes: &[u64]) -> Disks {
    let directory = |(at, free_bytes): (usize, &u64)| Directory {
        path: format!("/{at}"),
        configured: format!("/{at}"),
        is_online: true,
        free_bytes: *free_bytes,
        size_bytes: 1000,
        ..Directory::default()
    };
    let replica =
        |(index, bytes): (i32, &u64)| Replica { topic: "t".to_owned(), index, bytes: *bytes, ..Replica::default() };
    let (dirs, replicas) = (free_bytes.iter().enumerate().map(directory), (0..).zip(sizes).map(replica));
    Disks { broker: 1, dirs: dirs.collect(), replicas: replicas.collect(), is_complete: true, purge_percent: 30 }
}
