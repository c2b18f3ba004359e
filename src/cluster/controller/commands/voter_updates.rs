//! Stores a voter's address and the feature levels that it supports.

use super::{Evaluated, Outcome};
use crate::controller::feature_updates::levels_of_new_cluster;
use crate::controller::features::SupportedLevels;
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;
use crate::controller::voters::Voter;

/// Stores the address of a voter, and the levels that it supports. The caller makes sure that it still is one, which
/// only Raft knows.
pub(super) fn update_voter(image: &ClusterImage, voter: &Voter, levels: &SupportedLevels) -> Evaluated {
    let mut records = Vec::new();
    if image.voters.get(&voter.id) != Some(voter) {
        let mut voters = image.voters.clone();
        voters.insert(voter.id, voter.clone());
        records.push(MetadataRecord::VotersChanged { voters: voters.into_values().collect() });
    }
    if image.controllers.get(&voter.id) != Some(levels) {
        records.push(MetadataRecord::ControllerRegistered { id: voter.id, levels: levels.clone() });
    }
    if !image.controllers.contains_key(&voter.id) {
        let mut after = image.clone();
        records.iter().for_each(|record| after.apply(record));
        records.extend(levels_of_new_cluster(&after));
    }
    (records, Outcome::Done)
}
