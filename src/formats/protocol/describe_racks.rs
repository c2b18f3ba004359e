//! DescribeRacks, an API of Coreline's own: `coreline status` and `coreline rack` ask what the loss of each rack would mean,
//! and where the cluster does not meet its settings about racks. Any broker answers from its metadata.
//!
//! ```text
//! request  v0:  named max int32
//! response v0:  the fields of DescribeRacksResponse, in their order
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// The most partitions that one [`PartitionSet`] names.
pub const NAMED_MAX: i32 = 10_000;

/// Asks a broker about the racks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeRacksRequest {
    /// How many partitions each set names, up to [`NAMED_MAX`].
    pub named_max: i32,
}

/// Some partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionSet {
    /// The number of all.
    pub count: i64,
    /// The first ones that the client may describe: topics, each with indexes.
    pub named: Vec<(String, Vec<i32>)>,
}

/// One rack, and what happens if all its nodes are lost now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RackRow {
    /// The value of `broker.rack`.
    pub name: String,
    /// Its registered brokers.
    pub brokers: Vec<i32>,
    /// Those of them that are voters of the controller quorum.
    pub voters: Vec<i32>,
    /// The number of partitions that it leads.
    pub leaders: i64,
    /// The partitions whose in-sync and eligible replicas are all in this rack.
    pub lose_records: PartitionSet,
    /// The other partitions with a replica in this rack that would refuse writes with `acks=all`.
    pub lose_writes: PartitionSet,
}

/// The racks of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeRacksResponse {
    /// `CLUSTER_AUTHORIZATION_FAILED`, or 0.
    pub error_code: i16,
    /// Ordered by name.
    pub racks: Vec<RackRow>,
    /// The voters that are not brokers with a rack.
    pub voters_in_unknown_racks: Vec<i32>,
    /// The value to which `min.insync.racks` is lowered; 0 if it is not.
    pub lowered_to: i32,
    /// The partitions whose replicas are in fewer racks than their `min.insync.racks`, as configured.
    pub in_too_few_racks: PartitionSet,
    /// The partitions that have a leader, and fewer in-sync replicas than `min.insync.replicas`.
    pub short_of_replicas: PartitionSet,
    /// The other partitions with a leader whose in-sync replicas are in fewer racks than configured.
    pub short_of_racks: PartitionSet,
    /// The partitions with a leader and enough in-sync replicas that refuse writes with `acks=all`, also after a lowering.
    pub refusing: PartitionSet,
    /// The partitions without a leader.
    pub offline: PartitionSet,
    /// The racks of `coreline.leader.racks` in which no broker is registered, each with the partitions that prefer it.
    pub unknown_leader_racks: Vec<(String, PartitionSet)>,
    /// The partitions that are led outside the best of their preferred racks that exists, although they have a replica there.
    pub led_elsewhere: PartitionSet,
    /// The partitions that have no replica there.
    pub placed_elsewhere: PartitionSet,
}

encoded_as_fields!(DescribeRacksRequest { named_max });
encoded_as_fields!(PartitionSet { count, named });
encoded_as_fields!(RackRow { name, brokers, voters, leaders, lose_records, lose_writes });
encoded_as_fields!(DescribeRacksResponse {
    error_code,
    racks,
    voters_in_unknown_racks,
    lowered_to,
    in_too_few_racks,
    short_of_replicas,
    short_of_racks,
    refusing,
    offline,
    unknown_leader_racks,
    led_elsewhere,
    placed_elsewhere
});
own_api!(DescribeRacks: DescribeRacksRequest => DescribeRacksResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        assert_eq!(encoded(&DescribeRacksRequest { named_max: 10 })[..], [0, 0, 0, 10]);
    }

    proptest! {
        #[test]
        fn responses_survive_the_wire(name: String, count: i64, ids: Vec<i32>) {
            let set = PartitionSet { count, named: vec![(name.clone(), ids.clone())] };
            let rack = RackRow { name: name.clone(), brokers: ids, lose_writes: set.clone(), ..RackRow::default() };
            let response =
                DescribeRacksResponse { racks: vec![rack], unknown_leader_racks: vec![(name, set)], ..Default::default() };
            prop_assert_eq!(round_trip(&response), response);
        }
    }
}
