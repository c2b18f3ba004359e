//! Says what ties a node to a drained directory, and how to remove the directory.

use crate::table::joined;
use coreline_client::broker_disks::Disks;
use coreline_config::CORDONED_KEY;

/// Returns what the node still has in a directory without replicas: each with its name in JSON, and in words.
pub(super) fn ties(disks: &Disks, drained: usize) -> Vec<(&'static str, &'static str)> {
    let journals =
        ("journals", "The node keeps its journals there open until it restarts, so do not unmount the disk before.");
    let metadata = (
        "metadata_log",
        "The metadata log is there, and cannot be moved: the node needs this disk even after the directory has left log.dirs. \
         To get rid of the disk, see disks.md#replace-the-disk-with-the-metadata in the manual.",
    );
    std::iter::once(journals).chain(disks.dirs[drained].has_metadata.then_some(metadata)).collect()
}

/// Returns the steps that remove a drained directory, in their order.
pub(super) fn steps(disks: &Disks, drained: usize) -> Vec<String> {
    let (broker, dir) = (disks.broker, &disks.dirs[drained]);
    let others = disks.dirs.iter().enumerate().filter(|(at, _)| *at != drained);
    let mut lines = format!("log.dirs={}", joined(others.map(|(_, other)| &other.configured), ","));
    if dir.has_metadata {
        lines += &format!(" and metadata.log.dir={}", dir.configured);
    }
    let lift = match disks.cordons(drained, false) {
        rest if rest.is_empty() => format!("reset {CORDONED_KEY}"),
        rest => format!("set {CORDONED_KEY}={rest}"),
    };
    let mut steps = vec![
        format!(
            "In the configuration of broker {broker}, set {lines}, and remove the directory from {CORDONED_KEY} if it is there."
        ),
        format!(
            "Check that `coreline disk list` still shows it as drained, shut broker {broker} down gracefully, and start it again."
        ),
        format!("Run: coreline setting {lift} --broker {broker}"),
    ];
    if !dir.has_metadata {
        steps.insert(
            1,
            format!("On its machine, check for directories that were not moved: coreline log stray list {}", dir.path),
        );
        steps.push("Unmount the disk.".to_owned());
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::super::samples::disks;
    use super::*;

    #[test]
    fn the_disk_with_the_metadata_stays_and_other_cordons_are_kept() {
        let mut all = disks(&[0; 3], &[]);
        let said = steps(&all, 0).join("\n");
        assert!(said.contains("set log.dirs=/1,/2, and") && said.ends_with("Unmount the disk."), "{said}");
        assert!(said.contains("setting reset cordoned.log.dirs --broker 1") && ties(&all, 0).len() == 1, "{said}");
        (all.dirs[0].has_metadata, all.dirs[0].is_cordoned, all.dirs[2].is_cordoned) = (true, true, true);
        let said = steps(&all, 0).join("\n");
        assert!(said.contains("log.dirs=/1,/2 and metadata.log.dir=/0,") && !said.contains("Unmount"), "{said}");
        assert!(said.contains("setting set cordoned.log.dirs=/2 --broker 1") && ties(&all, 0).len() == 2, "{said}");
    }
}
