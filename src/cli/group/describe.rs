//! Formats offsets and lag, members, or states of groups: in the columns of `kafka-consumer-groups`, or as JSON.

use crate::table::{Column, Layout, fit, fixed, joined};
use coreline_client::group_lag::{Lag, known_age, seconds};
use coreline_client::groups::{Description, Groups, Line, Member, lines, rows};
use coreline_client::in_words::printable;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// The minimum width of a column with names.
pub(crate) const NAME: usize = 15;
pub(crate) const GROUP: Column<'static> = fit("GROUP", 15);

/// The part of a group's description to print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Offsets,
    Members,
    State,
}

/// Returns what to know of a group's members if they do not read now, and the description of the group as a table. With `lags`, the
/// table has those that the coordinator has measured, in records and in time.
pub(crate) fn text(
    groups: &mut Groups,
    name: &str,
    what: Section,
    verbose: bool,
    lags: &[Lag],
) -> Result<(Option<String>, String), Error> {
    let group = groups.describe(name)?;
    let notice = match group.state.as_str() {
        "Empty" => Some(format!("\nConsumer group '{}' has no active members.", printable(name))),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            Some(format!("\nWarning: Consumer group '{}' is rebalancing.", printable(name)))
        }
        _ => None,
    };
    let mut out = String::new();
    if group.state == "Dead" {
        let _ = writeln!(out, "\nConsumer group '{}' does not exist.", printable(name));
    }
    match what {
        Section::Members => members(&mut out, &group, verbose),
        Section::State => state(&mut out, &group, verbose),
        Section::Offsets => {
            let committed = groups.offsets(name)?;
            offsets(&mut out, &group.group, &lines(groups, rows(&group, &committed), lags)?, verbose);
        }
    }
    Ok((notice, out))
}

/// Returns the description of a group as JSON.
pub(crate) fn json(groups: &mut Groups, name: &str, what: Section, lags: &[Lag]) -> Result<Vec<Value>, Error> {
    let group = groups.describe(name)?;
    let assignment = |assignment: &BTreeMap<String, Vec<i32>>| {
        let each =
            assignment.iter().flat_map(|(t, list)| list.iter().map(move |p| json!({ "topic": t, "partition": p })));
        each.collect::<Vec<_>>()
    };
    Ok(match what {
        Section::State => {
            let (address, id) = &group.coordinator;
            vec![json!({ "group": name, "type": group.kind, "state": group.state, "assignor": group.assignor,
                "coordinator": { "id": id, "address": address }, "epoch": group.epochs.map(|e| e.0),
                "assignmentEpoch": group.epochs.map(|e| e.1), "members": group.members.len() })]
        }
        Section::Members => {
            let member = |m: &Member| {
                json!({ "group": name, "member": m.id, "instance": m.instance, "host": m.host, "client": m.client_id,
                    "epoch": m.epoch, "partitions": assignment(&m.assignment), "target": m.target.as_ref().map(assignment) })
            };
            group.members.iter().map(member).collect()
        }
        Section::Offsets => {
            let committed = groups.offsets(name)?;
            let row = |Line { row: r, end, lag, age_ms }: &Line<'_>| {
                let (topic, partition) = r.partition.as_ref()?;
                let offset = r.committed.map(|c| c.offset);
                Some(json!({ "group": name, "topic": topic, "partition": partition, "offset": offset,
                    "leaderEpoch": r.committed.and_then(|c| c.leader_epoch), "metadata": r.committed.map(|c| &c.metadata),
                    "end": end, "lag": lag, "lagSeconds": age_ms.and_then(seconds),
                    "member": r.member.map(|m| &m.id), "host": r.member.map(|m| &m.host),
                    "client": r.member.map(|m| &m.client_id) }))
            };
            lines(groups, rows(&group, &committed), lags)?.iter().filter_map(row).collect()
        }
    })
}

fn offsets(out: &mut String, group: &str, lines: &[Line<'_>], verbose: bool) {
    let has_times = lines.iter().any(|line| line.age_ms.is_some());
    let columns = [
        GROUP,
        fit("TOPIC", NAME),
        fixed("PARTITION", 10),
        fixed("LEADER-EPOCH", NAME).shown_if(verbose),
        fixed("CURRENT-OFFSET", 15),
        fixed("LOG-END-OFFSET", 15),
        fixed("LAG", 15),
        fit("CONSUMER-ID", NAME),
        fit("HOST", NAME),
        if has_times { fit("CLIENT-ID", NAME) } else { fixed("CLIENT-ID", 0) },
        fixed("LAG-TIME", 0).shown_if(has_times),
    ];
    let cells = |Line { row, end, lag, age_ms }: &Line<'_>| {
        [
            group.to_owned(),
            or_dash(row.partition.as_ref().map(|(topic, _)| topic)),
            or_dash(row.partition.as_ref().map(|(_, index)| index)),
            or_dash(row.committed.and_then(|c| c.leader_epoch)),
            or_dash(row.committed.map(|c| c.offset)),
            or_dash(*end),
            or_dash(*lag),
            or_dash(row.member.map(|m| &m.id)),
            or_dash(row.member.map(|m| &m.host)),
            or_dash(row.member.map(|m| &m.client_id)),
            or_dash(age_ms.and_then(known_age)),
        ]
    };
    let _ = write!(out, "\n{}", Layout::Padded.table(&columns, lines.iter().map(cells)));
}

pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats an assignment in Kafka's notation: `a:0,1;b:2`.
pub(crate) fn assigned<'a>(topics: impl IntoIterator<Item = (&'a String, &'a Vec<i32>)>) -> String {
    let indexes = |all: &[i32]| joined(all.iter().copied().gather::<BTreeSet<i32>>(), ",");
    joined(topics.into_iter().map(|(topic, all)| format!("{topic}:{}", indexes(all))), ";")
}

/// Formats an assignment without its empty topics.
fn assigned_or_dash(assignment: &BTreeMap<String, Vec<i32>>) -> String {
    let text = assigned(assignment.iter().filter(|(_, partitions)| !partitions.is_empty()));
    or_dash(Some(text).filter(|text| !text.is_empty()))
}

fn members(out: &mut String, group: &Description, verbose: bool) {
    let columns = [
        GROUP,
        fit("CONSUMER-ID", NAME),
        fit("GROUP-INSTANCE-ID", 17).shown_if(group.members.iter().any(|m| m.instance.is_some())),
        fit("HOST", NAME),
        fit("CLIENT-ID", NAME),
        // In Kafka's tool, a blank follows even if this is the last column.
        fixed("#PARTITIONS", NAME + usize::from(!verbose)),
        fixed("CURRENT-EPOCH", NAME).shown_if(verbose),
        fixed("CURRENT-ASSIGNMENT", 20).shown_if(verbose),
        fixed("TARGET-EPOCH", NAME).shown_if(verbose),
        fixed("TARGET-ASSIGNMENT", 20).shown_if(verbose),
    ];
    let cells = |m: &Member| {
        [
            group.group.clone(),
            m.id.clone(),
            m.instance.clone().unwrap_or_default(),
            m.host.clone(),
            m.client_id.clone(),
            m.assignment.values().map(Vec::len).sum::<usize>().to_string(),
            or_dash(m.epoch),
            assigned_or_dash(&m.assignment),
            or_dash(m.epoch.and(group.epochs).map(|(_, assignment)| assignment)),
            or_dash(m.target.as_ref().map(assigned_or_dash)),
        ]
    };
    let _ = write!(out, "\n{}", Layout::Padded.table(&columns, group.members.iter().map(cells)));
}

fn state(out: &mut String, group: &Description, verbose: bool) {
    let columns = [
        GROUP,
        fit("COORDINATOR (ID)", 25),
        fixed("ASSIGNMENT-STRATEGY", 20),
        fixed("STATE", 20),
        fixed("GROUP-EPOCH", NAME).shown_if(verbose),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).shown_if(verbose),
        fixed("#MEMBERS", 0),
    ];
    let (address, id) = &group.coordinator;
    let row = [
        group.group.clone(),
        format!("{address}  ({id})"),
        or_dash(Some(&group.assignor).filter(|assignor| !assignor.is_empty())),
        group.state.clone(),
        or_dash(group.epochs.map(|(epoch, _)| epoch)),
        or_dash(group.epochs.map(|(_, epoch)| epoch)),
        group.members.len().to_string(),
    ];
    let _ = write!(out, "\n{}", Layout::Padded.table(&columns, [row]));
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::groups::Committed;

    fn group() -> Description {
        let member = Member {
            id: "cc-1".to_owned(),
            host: "/127.0.0.1".to_owned(),
            client_id: "cc".to_owned(),
            assignment: BTreeMap::from([("a".to_owned(), vec![1, 0])]),
            ..Member::default()
        };
        Description {
            group: "g1".to_owned(),
            kind: "Classic".to_owned(),
            state: "Stable".to_owned(),
            assignor: "range".to_owned(),
            members: vec![member],
            coordinator: ("127.0.0.1:9092".to_owned(), 1),
            ..Description::default()
        }
    }

    #[test]
    fn columns_are_like_kafkas() {
        let group = group();
        let committed = BTreeMap::from([(
            ("a".to_owned(), 0),
            Committed { offset: 18, leader_epoch: Some(0), metadata: String::new() },
        )]);
        let line = |(row, (end, lag))| Line { row, end: Some(end), lag, age_ms: None };
        let lines: Vec<_> = rows(&group, &committed).into_iter().zip([(20, Some(2)), (0, None)]).map(line).collect();
        let mut out = String::new();
        offsets(&mut out, "g1", &lines, false);
        let expected = "\nGROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID     HOST            CLIENT-ID\n\
            g1              a               0          18              20              2               cc-1            /127.0.0.1      cc\n\
            g1              a               1          -               0               -               cc-1            /127.0.0.1      cc\n";
        assert_eq!(out, expected);
        let mut out = String::new();
        members(&mut out, &group, true);
        let expected = "\nGROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS     CURRENT-EPOCH   CURRENT-ASSIGNMENT   TARGET-EPOCH    TARGET-ASSIGNMENT   \n\
            g1              cc-1            /127.0.0.1      cc              2               -               a:0,1                -               -                   \n";
        assert_eq!(out, expected);
        let mut out = String::new();
        state(&mut out, &group, false);
        let expected = "\nGROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                #MEMBERS\n\
            g1              127.0.0.1:9092  (1)       range                Stable               1\n";
        assert_eq!(out, expected);
    }
}
