//! Decides when a node becomes a voter of the metadata quorum without being told to: the nodes that
//! `controller.quorum.voters` names, and those with `controller.quorum.auto.join.enable`.

use super::node_messages::Observer;
use super::voters::Voter;
use coreline_formats::ids::BrokerId;

pub use coreline_config::VOTERS_MAX;

/// A voter, as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownVoter {
    /// The voter.
    pub voter: Voter,
    /// True if it has answered the leader lately.
    pub is_active: bool,
}

/// A node without a vote that has caught up with the metadata.
pub type Candidate = Observer;

/// A change of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedChange {
    /// New voters.
    pub add: Vec<Voter>,
    /// Numbers in Raft of the voters that they replace.
    pub remove: Vec<u64>,
}

/// Returns the next change, if one is due. `named` are the node ids in `controller.quorum.voters` of the leader;
/// `candidates` have caught up and ask to join.
///
/// - Where the leader's file names the voters, nobody else joins: the file of another machine may be a careless copy.
/// - A node that comes back with an empty disk replaces its old directory, unless that still answers: then two machines
///   have the same node id.
/// - A single voter waits until all others that are named have caught up, or any two if none are named, and takes
///   them in one step. With two voters, the loss of the new one would stop everything.
pub fn plan(voters: &[KnownVoter], named: &[BrokerId], candidates: &[Candidate]) -> Option<PlannedChange> {
    let of_node = |node: BrokerId| voters.iter().find(|known| known.voter.node == node);
    let mut change = PlannedChange::default();
    for candidate in candidates {
        let Some(address) = &candidate.controller else { continue };
        if !named.is_empty() && !named.contains(&candidate.node) {
            continue;
        }
        let replaced = of_node(candidate.node);
        let is_known = voters.iter().any(|known| known.voter.id == candidate.id);
        let is_planned = change.add.iter().any(|voter| voter.node == candidate.node);
        if is_known || is_planned || replaced.is_some_and(|known| known.is_active) {
            continue;
        }
        if replaced.is_none() && voters.len() + change.add.len() - change.remove.len() >= VOTERS_MAX {
            continue;
        }
        change.remove.extend(replaced.map(|known| known.voter.id));
        change.add.push(candidate.as_voter(address));
    }
    let joins = |node: &BrokerId| change.add.iter().any(|voter| voter.node == *node);
    let lacks_named = named.iter().any(|node| of_node(*node).is_none() && !joins(node));
    let waits = voters.len() == 1 && (lacks_named || named.is_empty() && change.add.len() == 1);
    (!change.add.is_empty() && !waits).then_some(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::NamedAddress;
    use crate::controller::features::SupportedLevels;
    use uuid::Uuid;

    fn voter(node: i32, id: u64) -> Voter {
        Voter { id, node: BrokerId(node), directory: Uuid::from_u128(id.into()), host: "h".into(), port: 1 }
    }

    fn known(node: i32, id: u64, is_active: bool) -> KnownVoter {
        KnownVoter { voter: voter(node, id), is_active }
    }

    fn candidate(node: i32, id: u64) -> Candidate {
        let controller = Some(NamedAddress { name: "C".into(), host: "h".into(), port: 1 });
        let directory = Uuid::from_u128(id.into());
        Observer { id, node: BrokerId(node), directory, controller, joins: true, levels: SupportedLevels::default() }
    }

    #[test]
    fn voters_are_added_and_replaced() {
        let nodes = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
        let change = |add: Vec<Voter>, remove: &[u64]| Some(PlannedChange { add, remove: remove.to_vec() });
        let first = [known(1, 2, true)];
        let three = [known(1, 2, true), known(2, 20, false), known(3, 30, true)];
        let all = nodes(&[1, 2, 3]);
        assert_eq!(plan(&first, &all, &[]), None);
        assert_eq!(plan(&first, &all, &[candidate(2, 20)]), None, "node 3 has not caught up");
        let both = [candidate(2, 20), candidate(3, 30)];
        assert_eq!(plan(&first, &all, &both), change(vec![voter(2, 20), voter(3, 30)], &[]));
        assert_eq!(plan(&first, &[], &both[..1]), None, "2 voters tolerate no failure");
        assert_eq!(plan(&first, &[], &both), change(vec![voter(2, 20), voter(3, 30)], &[]));
        assert_eq!(plan(&three[..2], &[], &both[1..]), change(vec![voter(3, 30)], &[]), "the third one joins alone");
        assert_eq!(plan(&first, &all[..2], &both[..1]), change(vec![voter(2, 20)], &[]), "the file names only 2");
        assert_eq!(plan(&three, &all, &[candidate(2, 21)]), change(vec![voter(2, 21)], &[20]), "its disk was empty");
        assert_eq!(plan(&three, &all, &[candidate(3, 31)]), None, "the old directory of node 3 answers");
        assert_eq!(plan(&three, &all, &[candidate(3, 30)]), None, "it is a voter");
        assert_eq!(plan(&three, &all, &[candidate(4, 40)]), None, "the leader's file does not name it");
        let twins = [candidate(2, 21), candidate(2, 22)];
        assert_eq!(plan(&three, &all, &twins), change(vec![voter(2, 21)], &[20]), "one directory a node");
    }

    #[test]
    fn there_are_at_most_five_voters() {
        let five: Vec<KnownVoter> = (1..=5).map(|node| known(node, node as u64, node > 1)).collect();
        assert_eq!(plan(&five, &[], &[candidate(6, 60)]), None);
        let replaced = plan(&five, &[], &[candidate(1, 10), candidate(6, 60)]).expect("1 comes back");
        assert_eq!((replaced.add.len(), replaced.remove), (1, vec![1]));
    }
}
