//! What a fault of a disk or a stall excuses: on which server, for which partition, and until when.
//!
//! | excused | until |
//! | --- | --- |
//! | a core answers with older metadata than another one has told | [`CORES_CATCH_UP`] after the fault |
//! | compaction gives a partition up, as in Kafka | the process that has met the fault ends |
//! | a replica is set aside as corrupt | the same. Its directory stays |
//! | a compacted replica is set aside as outdated | it is in sync again after it was removed or replaced, its first copy was interrupted, or its server has lost files or got old ones back |
//! | a startup exits for lack of space, if it [needs some](may_lack_space) | another program no longer takes the space that the node frees |

use crate::topics::ServerNumber;
use coreline_io::Monotonic;
use coreline_node::exit_codes::ExitReason;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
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
    /// Whether a replica may have missed tombstones. An empty name stands for the partitions of a server that are not listed.
    outdated: BTreeMap<(ServerNumber, String), bool>,
    /// The outdated and the corrupt directories from before their replicas were last in sync, with an excuse for the former.
    settled: BTreeSet<(ServerNumber, String)>,
}

/// Returns the beginning of a path up to a directory that was set aside as outdated.
pub(crate) fn outdated_directory(path: &str) -> Option<&str> {
    path.split_once("-outdated/").map(|(directory, _)| directory)
}

/// Returns the name of the partition of a directory that was set aside.
fn partition_of(directory: &str) -> &str {
    Path::new(directory).file_stem().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Returns the directories of a partition that `find` recognises.
fn directories(files: &[(PathBuf, u64)], partition: &str, find: fn(&str) -> Option<&str>) -> BTreeSet<String> {
    let found = files.iter().filter_map(|(path, _)| find(path.to_str()?));
    found.filter(|directory| partition_of(directory) == partition).map(str::to_owned).collect()
}

/// Returns the beginning of a path up to a directory that was set aside as corrupt.
pub(crate) fn damaged_directory(path: &str) -> Option<&str> {
    path.split_once("-damaged/").map(|(directory, _)| directory)
}

/// Returns true if a startup may end with this exit while another program fills the disk. A plain restart needs space only in
/// the steps that count on a reserve: the metadata log, and the journal's note about partitions that other cores have got.
pub(crate) fn may_lack_space(code: i32, message: &str, is_plain_restart: bool) -> bool {
    let has_any = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
    code == i32::from(ExitReason::DataDirectory.code())
        && has_any(&["is full", "No space left on device", "no storage space"])
        && (!is_plain_restart
            || has_any(&["__cluster_metadata-0/log-", "the active controller", "other cores have now"]))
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
        if partition.is_empty() {
            self.outdated.retain(|(at, _), _| *at != server);
        }
        self.outdated.insert((server, partition.to_owned()), true);
    }

    /// Ends the excuse of a replica that has joined the ISR. `files` are those of its machine.
    pub(crate) fn is_in_sync(&mut self, server: ServerNumber, partition: &str, files: &[(PathBuf, u64)]) {
        let mut settled = directories(files, partition, outdated_directory);
        settled.retain(|directory| self.may_be_outdated(server, directory, files));
        settled.extend(directories(files, partition, damaged_directory));
        self.settled.extend(settled.into_iter().map(|directory| (server, directory)));
        self.outdated.insert((server, partition.to_owned()), false);
    }

    pub(crate) fn may_be_outdated(&self, server: ServerNumber, directory: &str, files: &[(PathBuf, u64)]) -> bool {
        let partition = partition_of(directory);
        let is_settled = |directory: &str| self.settled.contains(&(server, directory.to_owned()));
        let excuse_of = |name: &str| self.outdated.get(&(server, name.to_owned())).copied();
        // The replacement of a corrupt replica is a first copy, too.
        let is_replaced = directories(files, partition, damaged_directory).iter().any(|damaged| !is_settled(damaged));
        is_settled(directory) || is_replaced || excuse_of(partition).or_else(|| excuse_of("")) == Some(true)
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
fn a_full_disk_excuses_only_a_startup_that_needs_space_and_says_so() {
    let (drain, note) =
        ("the disk is full: change the number of cores", "is full: which partitions other cores have now");
    let exits =
        [(10, drain, false), (10, note, true), (10, drain, true), (14, drain, false), (10, "not writable", false)];
    let excused = exits.map(|(code, message, is_plain_restart)| may_lack_space(code, message, is_plain_restart));
    assert_eq!(excused, [true, true, false, false, false]);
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

#[test]
fn the_excuse_for_an_outdated_replica_ends_when_it_is_in_sync() {
    let (mut excuses, files) = (Excuses::default(), [(PathBuf::from("/d/t-0.1-outdated/0.log"), 1)]);
    excuses.directory_may_return(1, "");
    excuses.is_in_sync(1, "t-0", &files);
    let excused = ["/d/t-0.1", "/d/t-0.2", "/d/t-1.1"].map(|directory| excuses.may_be_outdated(1, directory, &files));
    assert_eq!(excused, [true, false, true]);
}
