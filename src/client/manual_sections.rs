//! Names the sections of the manual that explain the problems of a cluster.

use crate::differing_defaults::DIFFERS;
use crate::status::{NO_RACK, Status};

/// Returns each section once, as `PAGE.md#ANCHOR`; none for a healthy cluster.
pub fn for_status(status: &Status) -> Vec<&'static str> {
    let mut sections = Vec::new();
    let mut add = |applies: bool, section| {
        if applies && !sections.contains(&section) {
            sections.push(section);
        }
    };
    add(!status.has_all_controllers(), "troubleshooting.md#a-node-is-down");
    for broker in &status.brokers {
        let section = if !broker.responds {
            "troubleshooting.md#a-node-is-down"
        } else if broker.directories.iter().any(|directory| directory.is_offline) {
            "troubleshooting.md#the-disk-is-failing"
        } else if broker.problem.as_deref() == Some(NO_RACK) {
            "racks.md#add-racks-to-a-running-cluster"
        } else if broker.problem.as_deref().is_some_and(|problem| problem.starts_with(DIFFERS)) {
            "configuration.md#settings-of-the-node-and-of-the-cluster"
        } else {
            "stalls.md#troubleshooting"
        };
        add(broker.problem.is_some(), section);
        add(!broker.stuck.is_empty(), "troubleshooting.md#background-work-is-stuck");
    }
    let lacks_replicas = !status.unavailable.is_empty() || !status.missing.is_empty();
    add(lacks_replicas, "troubleshooting.md#partitions-are-offline-or-under-replicated");
    sections
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::samples::{healthy, unavailable};
    use crate::status::{Broker, StuckJob};

    #[test]
    fn a_missing_rack_does_not_hide_another_problem() {
        for (problem, page) in [(NO_RACK, "racks.md"), ("its disk hangs", "stalls.md")] {
            let mut status = healthy();
            status.brokers[0].rack = Some("a".into());
            status.brokers.push(Broker { problem: Some(problem.into()), responds: true, ..Broker::default() });
            assert!(matches!(for_status(&status)[..], [section] if section.starts_with(page)), "{problem}");
        }
    }

    #[test]
    fn each_kind_of_problem_names_its_section_once() {
        let mut status = healthy();
        assert!(for_status(&status).is_empty());
        status.controllers = Some(Err("no response".into()));
        status.brokers[0].stuck.push(StuckJob { kind: "backup".into(), message: "WHY".into() });
        status.brokers.push(Broker { problem: Some("fenced".into()), ..Broker::default() });
        status.unavailable.push(unavailable("t", 0));
        let anchors = ["a-node-is-down", "background-work-is-stuck", "partitions-are-offline-or-under-replicated"];
        assert_eq!(for_status(&status), anchors.map(|anchor| format!("troubleshooting.md#{anchor}")));
    }
}
