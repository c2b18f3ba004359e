//! Applies the brokers' [`InSyncRule`] to described partitions, for the filters of `kafka-topics`.

use crate::terminal::note;
use coreline_client::reassignments::Reassignment;
use coreline_client::{Admin, check_code};
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{BrokerList, InSyncRule, PartitionImage, RackSettings};
use coreline_config::keys;
use coreline_config::racks::MIN_RACKS;
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use kafka_protocol::messages;
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as Partition;
use std::collections::BTreeMap;

/// How the in-sync replicas of a partition compare with its minimums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Under,
    At,
    Above,
}

/// What the rule needs besides a topic's settings. The default knows no racks.
#[derive(Default)]
pub(super) struct Minimums {
    racks: BTreeMap<BrokerId, String>,
    /// `coreline.min.insync.racks.cap`.
    cap: Option<usize>,
}

/// Returns a minimum among the settings of a topic.
fn minimum(settings: &[(String, String)], key: &str) -> usize {
    settings.iter().find(|(name, _)| name == key).and_then(|(_, value)| value.trim().parse().ok()).unwrap_or(1)
}

impl Minimums {
    /// Asks for the racks if one of the topics with these settings counts them, which none of Kafka does.
    pub(super) fn ask<'a>(
        client: &mut Client,
        mut settings: impl Iterator<Item = &'a Vec<(String, String)>>,
    ) -> Result<Self, Error> {
        if settings.all(|of_topic| minimum(of_topic, MIN_RACKS) <= 1) {
            return Ok(Self::default());
        }
        let brokers = Admin::new(client).list_brokers()?.into_iter();
        let racks = brokers.filter_map(|broker| Some((BrokerId(broker.node_id.0), broker.rack?.to_string())));
        let racks = racks.filter(|(_, rack)| !rack.is_empty()).gather();
        let survey = Admin::new(client).describe_racks(0)?;
        // This needs a permission on the cluster, which Kafka's tool does not.
        if let Err(why) = check_code(survey.error_code, None) {
            note(format_args!("WARNING: assuming that {MIN_RACKS} is not lowered: {why}"));
        }
        Ok(Self { racks, cap: usize::try_from(survey.lowered_to).ok().filter(|cap| *cap > 0) })
    }

    /// Returns the minimums of a topic with these settings.
    pub(super) fn of_topic(&self, own: &[(String, String)]) -> ElectionSettings {
        let racks = RackSettings { min: minimum(own, MIN_RACKS), cap: self.cap, keeps: false };
        ElectionSettings {
            min_in_sync: minimum(own, keys::topic::MIN_INSYNC_REPLICAS.name),
            racks,
            ..ElectionSettings::default()
        }
    }

    pub(super) fn standing(
        &self,
        settings: ElectionSettings,
        p: &Partition,
        moving: Option<&Reassignment>,
    ) -> Standing {
        let list = |ids: &[messages::BrokerId]| ids.iter().map(|id| BrokerId(id.0)).collect::<BrokerList>();
        let partition = PartitionImage {
            replicas: list(&p.replica_nodes),
            isr: list(&p.isr_nodes),
            adding: moving.iter().flat_map(|moving| &moving.adding).copied().map(BrokerId).collect(),
            ..PartitionImage::default()
        };
        let rule = InSyncRule::new(settings, &partition, |id| self.racks.get(&id).map(String::as_str));
        match (rule.is_enough(&partition.isr), rule.is_at_minimum(&partition.isr)) {
            (false, _) => Standing::Under,
            (true, true) => Standing::At,
            (true, false) => Standing::Above,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn racks_count_as_they_do_for_writes() {
        let ids = |ids: &[i32]| ids.iter().copied().map(messages::BrokerId).collect();
        let racks: BTreeMap<_, _> = (1..).map(BrokerId).zip(["a", "a", "b", "b"].map(str::to_owned)).collect();
        let table: [(&[i32], _, _); 4] = [
            (&[1, 2, 3, 4], None, Standing::Above),
            (&[1, 2, 3], None, Standing::At),
            (&[1, 2], None, Standing::Under),
            (&[1, 2], Some(1), Standing::Above),
        ];
        for (isr, cap, expected) in table {
            let minimums = Minimums { racks: racks.clone(), cap };
            let settings = minimums.of_topic(&[(MIN_RACKS.to_owned(), "2".to_owned())]);
            let partition = Partition::default().with_replica_nodes(ids(&[1, 2, 3, 4])).with_isr_nodes(ids(isr));
            assert_eq!(minimums.standing(settings, &partition, None), expected, "{isr:?} with the cap {cap:?}");
        }
    }
}
