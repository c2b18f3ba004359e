//! What a fault of a disk or a stall excuses: on which server, for which partition, and until when.
//!
//! | excused | until |
//! | --- | --- |
//! | a core answers with older metadata than another one has told | [`CORES_CATCH_UP`] after the fault |
//! | compaction gives a partition up, as in Kafka | the process that has met the fault ends |
//! | a replica is set aside as corrupt | the same. Its directory stays |
//! | a compacted replica is set aside as outdated | the end, if it was removed or replaced once, or its leader epoch changed during its first copy, or its server has lost files or got old ones back |

use crate::topics::ServerNumber;
use coreline_io::Monotonic;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

const CORES_CATCH_UP: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Excuses {
    /// By server: the number of faults that hold its cores up, and when the last one has ended.
    lags: BTreeMap<ServerNumber, (u32, Monotonic)>,
    /// Where I/O errors were injected, and whether they still are. The name of the partition is empty for all.
    failed_io: BTreeMap<(ServerNumber, String), bool>,
    /// The servers of which one of several disks was sick, and whether it still is.
    sick_disks: BTreeMap<ServerNumber, bool>,
    /// The directories that earlier processes had a reason to set aside.
    set_aside: BTreeSet<(ServerNumber, String)>,
    /// Where an old directory may return. The name of the partition is empty for all.
    outdated: BTreeSet<(ServerNumber, String)>,
}

/// Returns the beginning of a path up to a directory that was set aside as corrupt.
pub(crate) fn damaged_directory(path: &str) -> Option<&str> {
    path.split_once("-damaged/").map(|(directory, _)| directory)
}

impl Excuses {
    pub(crate) fn lag_begins(&mut self, server: ServerNumber) {
        self.lags.entry(server).or_default().0 += 1;
    }

    pub(crate) fn lag_ends(&mut self, server: ServerNumber, now: Monotonic) {
        self.lags.entry(server).and_modify(|lag| *lag = (lag.0 - 1, now));
    }

    /// Returns the servers whose cores have had the time to catch up, once each.
    pub(crate) fn take_caught_up(&mut self, now: Monotonic) -> Vec<ServerNumber> {
        let is_over = |_: &ServerNumber, lag: &mut (u32, Monotonic)| lag.0 == 0 && now.since(lag.1) >= CORES_CATCH_UP;
        self.lags.extract_if(.., is_over).map(|(server, _)| server).collect()
    }

    /// An empty name stands for all partitions.
    pub(crate) fn io_fails(&mut self, server: ServerNumber, partition: &str) {
        self.failed_io.insert((server, partition.to_owned()), true);
    }

    /// An empty name stands for all partitions.
    pub(crate) fn directory_may_return(&mut self, server: ServerNumber, partition: &str) {
        self.outdated.insert((server, partition.to_owned()));
    }

    pub(crate) fn may_be_outdated(&self, server: ServerNumber, directory: &str) -> bool {
        let is_named = |partition: &str| partition.is_empty() || directory.contains(&format!("/{partition}."));
        self.outdated.iter().any(|(at, partition)| *at == server && is_named(partition))
    }

    pub(crate) fn disk_is_sick(&mut self, server: ServerNumber) {
        self.sick_disks.insert(server, true);
    }

    pub(crate) fn disks_work(&mut self) {
        self.failed_io.values_mut().chain(self.sick_disks.values_mut()).for_each(|lasts| *lasts = false);
    }

    /// Ends the excuses of a server's last process, unless their faults last. `files` lists those of its machine.
    pub(crate) fn process_starts(&mut self, server: ServerNumber, files: impl FnOnce() -> Vec<(PathBuf, u64)>) {
        if self.failed_io.keys().any(|(at, _)| *at == server) {
            for (path, _) in files() {
                let path = path.to_string_lossy();
                let excused = damaged_directory(&path).filter(|directory| self.has_failed_io(server, directory));
                self.set_aside.extend(excused.map(|directory| (server, directory.to_owned())));
            }
        }
        self.failed_io.retain(|(at, _), lasts| *at != server || *lasts);
        self.sick_disks.retain(|at, lasts| *at != server || *lasts);
    }

    /// `text` is a path or a message that names the partition.
    fn has_failed_io(&self, server: ServerNumber, text: &str) -> bool {
        self.failed_io.keys().any(|(at, partition)| *at == server && text.contains(partition))
    }

    pub(crate) fn may_give_up_compaction(&self, server: ServerNumber, message: &str) -> bool {
        self.has_failed_io(server, message) || self.sick_disks.contains_key(&server)
    }

    pub(crate) fn may_have_set_aside(&self, server: ServerNumber, directory: &str) -> bool {
        self.has_failed_io(server, directory) || self.set_aside.contains(&(server, directory.to_owned()))
    }
}

#[test]
fn an_excuse_ends_with_the_last_process_that_has_met_its_fault() {
    let (mut excuses, old, new) = (Excuses::default(), "/d/t-0.1", "/d/t-0.2");
    let files = || vec![(PathBuf::from("/d/t-0.1-damaged/0.log"), 1)];
    excuses.io_fails(1, "t-0");
    excuses.process_starts(1, Vec::new);
    excuses.disks_work();
    let excused = |excuses: &Excuses| {
        [(1, old), (1, new), (2, old), (1, "/d/u-0.1")].map(|(at, directory)| excuses.may_have_set_aside(at, directory))
    };
    assert_eq!(excused(&excuses), [true, true, false, false]);
    excuses.process_starts(1, files);
    assert_eq!(excused(&excuses), [true, false, false, false]);
    assert!(!excuses.may_give_up_compaction(1, "t-0 is stuck"));
}
