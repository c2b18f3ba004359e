//! `--describe`: prints offsets and lag, members, or states of groups, in the columns of Kafka's tool. `coreline group`
//! prints the same, and JSON.

use super::super::{ToolResult, print};
use super::{Args, NAME};
use crate::terminal::note;
use coreline_client::groups::{Description, Groups, Member, Row, TopicPartition, rows};
use coreline_connection::OffsetSpec;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The part of a group's description to print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Offsets,
    Members,
    State,
}

pub(super) fn run(groups: &mut Groups, args: &Args, names: &[String]) -> ToolResult {
    let what = match (args.members, &args.state) {
        (true, _) => Section::Members,
        (false, Some(_)) => Section::State,
        (false, None) => Section::Offsets,
    };
    for name in names {
        let (notice, table) = text(groups, name, what, args.verbose)?;
        // Not to standard output, where scripts skip the two lines before the first row.
        if let Some(notice) = notice {
            note(notice);
        }
        print(&table);
    }
    Ok(())
}

/// Returns what to know of a group's members if they do not read now, and the description of the group as a table.
pub(crate) fn text(
    groups: &mut Groups,
    name: &str,
    what: Section,
    verbose: bool,
) -> Result<(Option<String>, String), String> {
    let group = groups.describe(name)?;
    let notice = match group.state.as_str() {
        "Empty" => Some(format!("\nConsumer group '{name}' has no active members.")),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            Some(format!("\nWarning: Consumer group '{name}' is rebalancing."))
        }
        _ => None,
    };
    let mut out = String::new();
    if group.state == "Dead" {
        let _ = writeln!(out, "\nConsumer group '{name}' does not exist.");
    }
    match what {
        Section::Members => members(&mut out, &group, verbose),
        Section::State => state(&mut out, &group, verbose),
        Section::Offsets => {
            let committed = groups.offsets(name)?;
            let rows = rows(&group, &committed);
            let end_offsets = end_offsets(groups, &rows)?;
            offsets(&mut out, &group.group, &rows, &end_offsets, verbose);
        }
    }
    Ok((notice, out))
}

fn end_offsets(groups: &mut Groups, rows: &[Row<'_>]) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let partitions: Vec<TopicPartition> = rows.iter().filter_map(|r| r.partition.clone()).collect();
    groups.log_offsets(&partitions, OffsetSpec::Latest)
}

/// Returns the description of a group as JSON.
pub(crate) fn json(groups: &mut Groups, name: &str, what: Section) -> Result<Vec<Value>, String> {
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
            let rows = rows(&group, &committed);
            let end_offsets = end_offsets(groups, &rows)?;
            let row = |r: &Row<'_>| {
                let (topic, partition) = r.partition.as_ref()?;
                let (end, offset) = (end_offsets.get(&(topic.clone(), *partition)), r.committed.map(|c| c.offset));
                Some(json!({ "group": name, "topic": topic, "partition": partition, "offset": offset,
                    "leaderEpoch": r.committed.and_then(|c| c.leader_epoch), "metadata": r.committed.map(|c| &c.metadata),
                    "end": end, "lag": end.zip(offset).map(|(end, offset)| (end - offset).max(0)),
                    "member": r.member.map(|m| &m.id), "host": r.member.map(|m| &m.host),
                    "client": r.member.map(|m| &m.client_id) }))
            };
            rows.iter().filter_map(row).collect()
        }
    })
}

fn widest<'a>(least: usize, values: impl Iterator<Item = &'a str>) -> usize {
    values.map(str::len).max().unwrap_or(0).max(least)
}

fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |v| v.to_string())
}

fn offsets(
    out: &mut String,
    group: &str,
    rows: &[Row<'_>],
    end_offsets: &BTreeMap<TopicPartition, i64>,
    verbose: bool,
) {
    let topics = rows.iter().filter_map(|r| r.partition.as_ref()).map(|(t, _)| t.as_str());
    let topic_width = widest(NAME, topics);
    let member_width = widest(NAME, rows.iter().filter_map(|r| r.member).map(|m| m.id.as_str()));
    let host_width = widest(NAME, rows.iter().filter_map(|r| r.member).map(|m| m.host.as_str()));
    let group_width = group.len().max(NAME);
    out.push('\n');
    let mut line = |cells: [&str; 10]| {
        let [group, topic, partition, epoch, current, end, lag, id, host, client] = cells;
        let epoch = if verbose { format!("{epoch:NAME$} ") } else { String::new() };
        let _ = writeln!(
            out,
            "{group:group_width$} {topic:topic_width$} {partition:10} {epoch}{current:15} {end:15} {lag:15} {id:member_width$} {host:host_width$} {client}"
        );
    };
    line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ]);
    for row in rows {
        let end = row.partition.as_ref().and_then(|p| end_offsets.get(p));
        let lag = end.and_then(|end| Some((end - row.committed?.offset).max(0)));
        line([
            group,
            row.partition.as_ref().map_or("-", |(t, _)| t),
            &or_dash(row.partition.as_ref().map(|(_, p)| *p)),
            &or_dash(row.committed.and_then(|c| c.leader_epoch)),
            &or_dash(row.committed.map(|c| c.offset)),
            &or_dash(end),
            &or_dash(lag),
            row.member.map_or("-", |m| &m.id),
            row.member.map_or("-", |m| &m.host),
            row.member.map_or("-", |m| &m.client_id),
        ]);
    }
}

/// Formats an assignment in Kafka's notation: `a:0,1;b:2`.
fn assigned(assignment: &BTreeMap<String, Vec<i32>>) -> String {
    let topic = |(topic, partitions): (&String, &Vec<i32>)| {
        let mut partitions = partitions.clone();
        partitions.sort_unstable();
        let list: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        format!("{topic}:{}", list.join(","))
    };
    let topics: Vec<String> = assignment.iter().filter(|(_, p)| !p.is_empty()).map(topic).collect();
    if topics.is_empty() { "-".to_owned() } else { topics.join(";") }
}

fn members(out: &mut String, group: &Description, verbose: bool) {
    let all = &group.members;
    let group_width = group.group.len().max(NAME);
    let id_width = widest(NAME, all.iter().map(|m| m.id.as_str()));
    let instance_width = widest(17, all.iter().filter_map(|m| m.instance.as_deref()));
    let host_width = widest(NAME, all.iter().map(|m| m.host.as_str()));
    let client_width = widest(NAME, all.iter().map(|m| m.client_id.as_str()));
    let is_static = all.iter().any(|m| m.instance.is_some());
    out.push('\n');
    let mut line = |cells: [&str; 10]| {
        let [group, id, instance, host, client, count, epoch, current, target_epoch, target] = cells;
        let instance = if is_static { format!("{instance:instance_width$} ") } else { String::new() };
        let _ = write!(
            out,
            "{group:group_width$} {id:id_width$} {instance}{host:host_width$} {client:client_width$} {count:NAME$} "
        );
        let _ = if verbose {
            writeln!(out, "{epoch:NAME$} {current:20} {target_epoch:NAME$} {target:20}")
        } else {
            writeln!(out)
        };
    };
    line([
        "GROUP",
        "CONSUMER-ID",
        "GROUP-INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
    ]);
    for m in all {
        let count: usize = m.assignment.values().map(Vec::len).sum();
        let target_epoch = m.epoch.and(group.epochs).map(|(_, assignment)| assignment);
        line([
            &group.group,
            &m.id,
            m.instance.as_deref().unwrap_or_default(),
            &m.host,
            &m.client_id,
            &count.to_string(),
            &or_dash(m.epoch),
            &assigned(&m.assignment),
            &or_dash(target_epoch),
            &m.target.as_ref().map_or_else(|| "-".to_owned(), assigned),
        ]);
    }
}

fn state(out: &mut String, group: &Description, verbose: bool) {
    let (address, id) = &group.coordinator;
    let coordinator = format!("{address}  ({id})");
    let group_width = group.group.len().max(NAME);
    let width = coordinator.len().max(25);
    out.push('\n');
    let mut line = |cells: [&str; 7]| {
        let [group, coordinator, assignor, state, epoch, target_epoch, count] = cells;
        let epochs = if verbose { format!("{epoch:NAME$} {target_epoch:25} ") } else { String::new() };
        let _ = writeln!(out, "{group:group_width$} {coordinator:width$} {assignor:20} {state:20} {epochs}{count}");
    };
    line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNMENT-STRATEGY",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    line([
        &group.group,
        &coordinator,
        if group.assignor.is_empty() { "-" } else { &group.assignor },
        &group.state,
        &or_dash(group.epochs.map(|(epoch, _)| epoch)),
        &or_dash(group.epochs.map(|(_, epoch)| epoch)),
        &group.members.len().to_string(),
    ]);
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
        let end_offsets = BTreeMap::from([(("a".to_owned(), 0), 20), (("a".to_owned(), 1), 0)]);
        let mut out = String::new();
        offsets(&mut out, "g1", &rows(&group, &committed), &end_offsets, false);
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
