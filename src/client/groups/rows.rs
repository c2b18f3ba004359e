//! The partitions of a group, each with its committed offset and the member that reads it.

use super::{Committed, Description, Groups, Member, TopicPartition};
use crate::group_lag::Lag;
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use std::collections::BTreeMap;

/// A partition with its committed offset and the member that it is assigned to. Members without partitions have a row,
/// too.
#[derive(Debug)]
pub struct Row<'a> {
    pub partition: Option<TopicPartition>,
    pub committed: Option<&'a Committed>,
    pub member: Option<&'a Member>,
}

/// Returns a row for each partition that the group has an offset of or reads, then those of members without partitions.
pub fn rows<'a>(group: &'a Description, committed: &'a BTreeMap<TopicPartition, Committed>) -> Vec<Row<'a>> {
    let mut owners: BTreeMap<TopicPartition, Option<&Member>> = committed.keys().map(|p| (p.clone(), None)).gather();
    let mut idle = Vec::new();
    for member in &group.members {
        if member.assignment.values().all(Vec::is_empty) {
            idle.push(Row { partition: None, committed: None, member: Some(member) });
        }
        for (topic, partitions) in &member.assignment {
            owners.extend(partitions.iter().map(|p| ((topic.clone(), *p), Some(member))));
        }
    }
    let with_owner = owners.into_iter().map(|(partition, member)| {
        let committed = committed.get(&partition);
        Row { partition: Some(partition), committed, member }
    });
    with_owner.chain(idle).collect()
}

/// A row with its lag, as far as that is known.
#[derive(Debug)]
pub struct Line<'a> {
    pub row: Row<'a>,
    /// The high watermark.
    pub end: Option<i64>,
    pub lag: Option<i64>,
    /// The age of the oldest unread record: `None` if the coordinator has not measured the partition, and -1 if it is unknown.
    pub age_ms: Option<i64>,
}

/// Adds the lags to the rows of a group, and a row for each further partition that its coordinator has measured. The lag of the
/// others is the distance to the high watermark, as in Kafka.
pub fn lines<'a>(groups: &mut Groups, mut rows: Vec<Row<'a>>, lags: &[Lag]) -> Result<Vec<Line<'a>>, Error> {
    let partitions =
        lags.iter().flat_map(|lag| lag.partitions.iter().map(|each| ((lag.topic.clone(), each.partition), each)));
    let mut measured: BTreeMap<TopicPartition, _> = partitions.gather();
    let listed: Vec<TopicPartition> = rows.iter().filter_map(|row| row.partition.clone()).collect();
    let unlisted = measured.keys().filter(|at| listed.binary_search(at).is_err());
    rows.extend(unlisted.map(|at| Row { partition: Some(at.clone()), committed: None, member: None }));
    rows.order_by(|a, b| (a.partition.is_none(), &a.partition).cmp(&(b.partition.is_none(), &b.partition)));
    let ends = groups.log_offsets(&listed, OffsetSpec::Latest)?;
    let line = |row: Row<'a>| {
        let (measured, offset) =
            (row.partition.as_ref().and_then(|at| measured.remove(at)), row.committed.map(|c| c.offset));
        let end = row.partition.as_ref().and_then(|at| ends.get(at)).copied();
        // The group may have committed between the requests.
        let (end, lag) = match measured.filter(|measured| measured.offset == offset.unwrap_or(-1)) {
            Some(measured) => (Some(measured.end), Some(measured.records)),
            None => (end, end.zip(offset).map(|(end, offset)| end.saturating_sub(offset).max(0))),
        };
        Line { row, end, lag, age_ms: measured.map(|measured| measured.age_ms) }
    };
    Ok(rows.into_iter().map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_without_partitions_and_partitions_without_members_have_rows() {
        let group = Description { members: vec![Member::default()], ..Description::default() };
        let offset = Committed { offset: 1, leader_epoch: None, metadata: String::new() };
        let committed = BTreeMap::from([(("b".to_owned(), 3), offset)]);
        let found = rows(&group, &committed);
        assert_eq!(found.len(), 2);
        assert!(found[0].member.is_none() && found[0].partition == Some(("b".to_owned(), 3)));
        assert!(found[1].member.is_some() && found[1].partition.is_none());
    }
}
