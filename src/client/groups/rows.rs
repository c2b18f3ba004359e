//! The partitions of a group, each with its committed offset and the member that reads it.

use super::{Committed, Description, Member, TopicPartition};
use std::collections::BTreeMap;

/// A partition with its committed offset and the member that it is assigned to. Members without partitions have a row,
/// too.
pub struct Row<'a> {
    pub partition: Option<TopicPartition>,
    pub committed: Option<&'a Committed>,
    pub member: Option<&'a Member>,
}

/// Returns a row for each partition that the group has an offset of or reads, then those of members without partitions.
pub fn rows<'a>(group: &'a Description, committed: &'a BTreeMap<TopicPartition, Committed>) -> Vec<Row<'a>> {
    let mut owners: BTreeMap<TopicPartition, Option<&Member>> = committed.keys().map(|p| (p.clone(), None)).collect();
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
