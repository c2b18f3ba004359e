//! `--describe`: prints the lag, the members or the state of a Streams group, in the columns of Kafka's tool.

use super::super::{ToolResult, print};
use super::Args;
use crate::group::describe::{GROUP, or_dash};
use crate::table::{Layout, fit, joined};
use coreline_client::groups::{Description, Groups, TopicPartition, rows};
use coreline_client::in_words::printable;
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use kafka_protocol::messages::streams_group_describe_response::{Assignment, DescribedGroup, Member, TaskIds};

pub(super) fn run(groups: &mut Groups, args: &Args, name: &str) -> ToolResult {
    let out = if args.members {
        members(&groups.describe_tasks(name)?, args.verbose)
    } else if args.state.is_some() {
        state(&groups.describe_as("Streams", name)?, args.verbose)
    } else {
        lag(groups, name, args.verbose)?
    };
    print(&out);
    Ok(())
}

/// Kafka's tool lists only the partitions of running tasks. This one also lists the others with committed offsets.
fn lag(groups: &mut Groups, name: &str, verbose: bool) -> Result<String, Error> {
    let (group, committed) = (groups.describe_as("Streams", name)?, groups.offsets(name)?);
    let partitions: Vec<TopicPartition> =
        rows(&group, &committed).into_iter().filter_map(|row| row.partition).collect();
    let starts = groups.log_offsets(&partitions, OffsetSpec::Earliest)?;
    let ends = groups.log_offsets(&partitions, OffsetSpec::Latest)?;
    let row = |partition: &TopicPartition| {
        let (committed, end) = (committed.get(partition), ends.get(partition));
        let offset = committed.map(|committed| committed.offset);
        let lag = end.zip(offset.or(starts.get(partition).copied())).map(|(end, next)| (end - next).max(0));
        let epoch = or_dash(committed.and_then(|committed| committed.leader_epoch));
        [
            name.to_owned(),
            partition.0.clone(),
            partition.1.to_string(),
            or_dash(offset),
            epoch,
            or_dash(end),
            or_dash(lag),
        ]
    };
    let columns = [
        GROUP,
        fit("TOPIC", 15),
        fit("PARTITION", 10),
        fit("CURRENT-OFFSET", 15).shown_if(verbose),
        fit("LEADER-EPOCH", 15).shown_if(verbose),
        fit("LOG-END-OFFSET", 15).shown_if(verbose),
        fit("OFFSET-LAG", 0),
    ];
    Ok(Layout::Trimmed.table(&columns, partitions.iter().map(row)))
}

/// Formats tasks as `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `, with a prefix before each role.
fn tasks(prefix: &str, assignment: &Assignment) -> String {
    let of = |ids: &TaskIds| format!("{}:[{}]; ", ids.subtopology_id, joined(&ids.partitions, ","));
    let Assignment { active_tasks, standby_tasks, warmup_tasks, .. } = assignment;
    let roles = [("ACTIVE", active_tasks), ("STANDBY", standby_tasks), ("WARMUP", warmup_tasks)].into_iter();
    let used = roles.filter(|(_, tasks)| !tasks.is_empty());
    used.map(|(role, tasks)| format!("{prefix}{role}: {}", tasks.iter().map(of).collect::<String>())).collect()
}

fn members(group: &DescribedGroup, verbose: bool) -> String {
    let row = |member: &Member| {
        let target = if verbose { tasks("TARGET-", &member.target_assignment) } else { String::new() };
        [
            group.group_id.to_string(),
            group.assignment_epoch.to_string(),
            member.topology_epoch.to_string(),
            member.member_id.to_string(),
            (if member.is_classic { "classic" } else { "streams" }).to_owned(),
            member.member_epoch.to_string(),
            member.process_id.to_string(),
            member.client_id.to_string(),
            tasks("", &member.assignment) + &target,
        ]
    };
    let columns = [
        GROUP,
        fit("TARGET-ASSIGNMENT-EPOCH", 25).shown_if(verbose),
        fit("TOPOLOGY-EPOCH", 15).shown_if(verbose),
        fit("MEMBER", 15),
        fit("MEMBER-PROTOCOL", 15).shown_if(verbose),
        fit("MEMBER-EPOCH", 15).shown_if(verbose),
        fit("PROCESS", 15),
        fit("CLIENT-ID", 15),
        fit("ASSIGNMENTS", 0),
    ];
    Layout::Trimmed.table(&columns, group.members.iter().map(row))
}

fn state(group: &Description, verbose: bool) -> String {
    let Description { group: name, state, assignor, epochs, members, coordinator: (address, id), .. } = group;
    let columns = [
        GROUP,
        fit("COORDINATOR (ID)", 25),
        fit("ASSIGNOR", 15),
        fit("STATE", 25),
        fit("GROUP-EPOCH", 15).shown_if(verbose),
        fit("TARGET-ASSIGNMENT-EPOCH", 25).shown_if(verbose),
        fit("#MEMBERS", 0),
    ];
    let (epoch, assignment_epoch) = (or_dash(epochs.map(|both| both.0)), or_dash(epochs.map(|both| both.1)));
    let (coordinator, count) = (format!("{address} ({id})"), members.len().to_string());
    let row = [name.clone(), coordinator, assignor.clone(), state.clone(), epoch, assignment_epoch, count];
    let notice = if members.is_empty() {
        format!("\nError: Streams group '{}' has no active members.\n", printable(name))
    } else {
        String::new()
    };
    notice + &Layout::Trimmed.table(&columns, [row])
}
