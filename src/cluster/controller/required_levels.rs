//! The levels of Coreline's own features that this version needs: those of the previous release. It has no code for the
//! behaviour below them.
//!
//! Data from below these levels still opens. A node that finds lower ones registers, asks the active controller for exactly
//! these as soon as all nodes support them, and opens no partition before it has them. That request is an ordinary
//! [`Command::UpdateFeatures`], so the active controller may run the previous release. Higher levels stay the operator's
//! decision, because they rule out a downgrade.
//!
//! The [supported levels](super::features::FEATURES) still begin at 0: a node with a higher minimum could not register, and so
//! could not tell that it was upgraded.

use super::commands::{Command, CommandError};
use super::feature_updates::{FeatureUpdate, UpgradeType};
use super::features::{FORMAT_VERSION, REPLICATION_VERSION, SupportedLevels};
use super::image::ClusterImage;
use super::voters::Voter;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata::encode_id;
use std::fmt;

/// The release whose levels these are.
pub const RELEASE: &str = "0.5.0";
/// The lowest level of each feature with which this version serves clients.
pub const REQUIRED: [(&str, i16); 2] = [(FORMAT_VERSION, 2), (REPLICATION_VERSION, 3)];

/// Returns the required levels that are above those of a cluster. A node that `is_alone` replicates nothing.
pub fn above(is_alone: bool, level_of: impl Fn(&str) -> i16) -> impl Iterator<Item = (&'static str, i16)> {
    let applies = move |name: &str| name != REPLICATION_VERSION || !is_alone;
    REQUIRED.into_iter().filter(move |(name, level)| applies(name) && level_of(name) < *level)
}

fn missing(image: &ClusterImage) -> impl Iterator<Item = (&'static str, i16)> {
    above(image.voters.is_empty(), move |name| image.features.level(name))
}

/// Returns true if the cluster has the levels.
pub fn are_reached(image: &ClusterImage) -> bool {
    missing(image).next().is_none()
}

/// Returns the updates that give the cluster the levels, and lower none.
pub fn updates(image: &ClusterImage) -> Vec<FeatureUpdate> {
    let update = |(name, level): (&str, i16)| FeatureUpdate { name: name.into(), level, upgrade: UpgradeType::Upgrade };
    missing(image).map(update).collect()
}

/// A node that keeps the cluster below the levels. Its text says what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// A broker whose last registration was that of a release without them.
    OldBroker(BrokerId),
    /// The same for a voter.
    OldVoter(Voter),
    /// A voter that has never told its levels, as in the first moments of a cluster.
    SilentVoter(Voter),
}

/// Returns the nodes that the cluster waits for, whether they run or not. A stopped one could not come back afterwards.
pub fn blockers(image: &ClusterImage) -> Vec<Blocker> {
    if are_reached(image) {
        return Vec::new();
    }
    let is_old = |levels: &SupportedLevels| missing(image).any(|(name, level)| levels.check(name, level).is_err());
    let brokers =
        image.brokers.iter().filter(|(_, broker)| broker.member.as_ref().is_some_and(|it| is_old(&it.levels)));
    let voters = image.voters.iter().filter_map(|(id, voter)| match image.controllers.get(id) {
        Some(levels) => is_old(levels).then(|| Blocker::OldVoter(voter.clone())),
        None => Some(Blocker::SilentVoter(voter.clone())),
    });
    brokers.map(|(id, _)| Blocker::OldBroker(*id)).chain(voters).collect()
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (voter, state) = match self {
            Self::OldBroker(id) => {
                return write!(
                    f,
                    "Broker {id} last ran a release before {RELEASE}: start it with {RELEASE} or later or, if it is gone for \
                     good, run `kafka-cluster unregister --bootstrap-controller HOST:PORT --id {id}`."
                );
            }
            Self::OldVoter(voter) => (voter, format!("last ran a release before {RELEASE}")),
            Self::SilentVoter(voter) => (voter, "has not registered yet".to_owned()),
        };
        let (id, directory) = (voter.node, encode_id(TopicId(voter.directory)));
        write!(
            f,
            "Controller {id} {state}: start it with {RELEASE} or later or, if it is gone for good, run `kafka-metadata-quorum \
             --bootstrap-controller HOST:PORT remove-controller --controller-id {id} --controller-directory-id={directory}`."
        )
    }
}

/// Returns the error for commands that do not [keep a cluster running](keeps_cluster_running), if a node of an older release
/// is registered. It could not read their records, or would ignore what they promise.
pub fn refusal(image: &ClusterImage) -> Option<CommandError> {
    let old = blockers(image).into_iter().find(|blocker| !matches!(blocker, Blocker::SilentVoter(_)))?;
    let message = format!("The active controller makes no changes until all nodes run {RELEASE} or later. {old}");
    Some(CommandError::new(ErrorCode::UnsupportedVersion, message))
}

/// Returns true for the commands without which brokers could not go on serving, or the upgrade could not end. Every release
/// that has clusters reads their records.
pub const fn keeps_cluster_running(command: &Command) -> bool {
    matches!(
        command,
        Command::AllocateProducerIds
            | Command::RegisterBroker { .. }
            | Command::UnregisterBroker { .. }
            | Command::Heartbeat { .. }
            | Command::FenceBrokers { .. }
            | Command::UpdateVoter { .. }
            | Command::UpdateFeatures { .. }
            | Command::ChangeShards { .. }
            | Command::AlterIsr { .. }
            | Command::LoseRecords { .. }
            | Command::LoseReplicas { .. }
            | Command::DemoteBrokers
            | Command::DemoteReplicas { .. }
            | Command::ElectLeaders { .. }
            | Command::ElectMissingLeaders
            | Command::ReportLogs { .. }
            | Command::ElectLongestLogs { .. }
            | Command::RefuseTruncations { .. }
            | Command::RenewLeaderEpochs { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::feature_updates::update_features;
    use crate::controller::features::{FEATURES, METADATA_VERSION};
    use crate::controller::{Member, MetadataRecord};
    use uuid::Uuid;

    fn voter(id: u64) -> Voter {
        Voter { id, node: BrokerId(id as i32), directory: Uuid::nil(), host: "h".into(), port: 1 }
    }

    fn levels_of_0_4() -> SupportedLevels {
        [(FORMAT_VERSION.to_owned(), (0, 1)), (REPLICATION_VERSION.to_owned(), (0, 3))].into_iter().collect()
    }

    fn broker(id: i32, levels: SupportedLevels) -> MetadataRecord {
        let member = Some(Member { levels, ..Member::default() });
        MetadataRecord::BrokerRegistered { id: BrokerId(id), host: "h".into(), port: 1, rack: None, epoch: 1, member }
    }

    /// Asks for the levels as node 1. Returns false if the controller refuses.
    fn raise(image: &mut ClusterImage) -> bool {
        let records = update_features(image, BrokerId(1), &updates(image));
        records.map(|records| records.iter().for_each(|record| image.apply(record))).is_ok()
    }

    #[test]
    fn the_levels_follow_once_no_node_is_named() {
        let records = [
            MetadataRecord::VotersChanged { voters: vec![voter(1), voter(2)] },
            MetadataRecord::ControllerRegistered { id: 1, levels: levels_of_0_4() },
            broker(3, levels_of_0_4()),
            broker(4, levels_of_0_4()),
        ];
        let mut image = ClusterImage::from_records(1, &records);
        let upgraded = |id| MetadataRecord::ControllerRegistered { id, levels: SupportedLevels::default() };
        for (named, is_refusing, step) in [
            ("Broker 3 last ran a release before 0.5.0", true, broker(3, SupportedLevels::default())),
            ("unregister --bootstrap-controller HOST:PORT --id 4`", true, {
                MetadataRecord::BrokerUnregistered { id: BrokerId(4), epoch: 1 }
            }),
            ("Controller 1 last ran a release before 0.5.0", true, upgraded(1)),
            ("Controller 2 has not registered yet", false, upgraded(2)),
        ] {
            let first = blockers(&image)[0].to_string();
            assert!(first.contains(named), "{first}");
            assert_eq!((refusal(&image).is_some(), raise(&mut image)), (is_refusing, false), "{named}");
            image.apply(&step);
        }
        assert!(blockers(&image).is_empty() && !are_reached(&image));
        assert!(raise(&mut image) && are_reached(&image));
        assert_eq!(Vec::from_iter(image.features.changed()), REQUIRED, "no other level changes");
        assert_eq!(image.features.level(METADATA_VERSION), 29);
    }

    #[test]
    fn a_single_node_needs_the_level_of_replication_once_others_can_join() {
        let mut image = ClusterImage::default();
        assert!(raise(&mut image) && are_reached(&image));
        assert_eq!(image.features.level(REPLICATION_VERSION), 0);
        // Without a controller listener, the only voter never tells its levels again.
        image.apply(&MetadataRecord::VotersChanged { voters: vec![voter(1)] });
        assert!(!are_reached(&image));
        assert!(raise(&mut image) && are_reached(&image));
    }

    #[test]
    fn this_version_supports_them() {
        assert!(REQUIRED.iter().all(|(name, level)| FEATURES.iter().any(|it| it.name == *name && it.supports(*level))));
    }
}
