//! The formats of release b1b18319, which has no appended fields. Its code has written the files in `testdata`.

use super::failures::simulate;
use super::model::id;
use crate::format::{HEAD, INDEX, seal, unseal};
use crate::{Backup, Chain, Details, Ends, Head, Quiet, Report, decode, encode, incarnation_index};
use coreline_cluster::controller::MetadataRecord;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use std::collections::BTreeMap;

#[test]
fn a_backup_of_the_first_format_opens_and_is_written_as_it_was() {
    let (head_bytes, index_bytes) =
        (include_bytes!("../testdata/first-head"), include_bytes!("../testdata/first-index"));
    let (head, backup): (Head, Backup) =
        (unseal(HEAD, head_bytes).expect("valid"), unseal(INDEX, index_bytes).expect("valid"));
    assert_eq!(head.latest.expect("a backup").index.to_string(), "0000000004-26803be7f552ce89");
    let image = backup.image().expect("valid");
    let chain = |topic| &backup.chains[&image.topic(topic).expect("a topic").partition_id(0)];
    assert_eq!((chain("orders").end, chain("orders").bytes(), chain("history").start), (3, 234, 3));
    assert!(!backup.is_partial() && backup.chains.values().all(Chain::is_valid));
    assert_eq!((&seal(HEAD, &head)[..], &seal(INDEX, &backup)[..]), (&head_bytes[..], &index_bytes[..]));
}

#[test]
fn both_releases_read_the_reports_of_the_other() {
    type First = (u64, Vec<Quiet>, Vec<(PartitionId, Ends)>, Vec<(PartitionId, Chain, bool)>, Option<String>);
    let mut report = Report::default();
    report.add_gap(id("plain", 0), "plain-0", "why".into());
    assert_eq!(decode(&encode(&report)).as_ref(), Ok(&report));
    let first: First = decode(&encode(&report)).expect("the appended field is ignored");
    assert_eq!(decode(&encode(&first)), Ok(Report::failed("plain-0: why".to_owned())));
}

#[test]
fn high_leader_epochs_do_not_pass_for_a_restore_and_release_0_5_reads_the_index() {
    type Earlier = (Vec<u8>, BTreeMap<PartitionId, Chain>, Option<Details>, BTreeMap<PartitionId, i64>);
    simulate(async |world| {
        let plain = id("plain", 0);
        let mut partition = world.partition(plain);
        // As after two recoveries of the quorum.
        partition.leader_epoch = LeaderEpoch(1 << 17);
        world.apply(&MetadataRecord::PartitionsChanged {
            topic: plain.topic,
            partitions: vec![(plain.index, partition)],
        });
        world.back_up_for(&world.driver(0), 1).await;
        let backup = world.last_backup().await;
        assert_eq!(incarnation_index(&backup.image().expect("valid")), 0);
        let earlier: Earlier = unseal(INDEX, &seal(INDEX, &backup)).expect("the appended field is ignored");
        let without: Backup = unseal(INDEX, &seal(INDEX, &earlier)).expect("valid");
        assert_eq!(without.chains, backup.chains);
        assert_eq!(incarnation_index(&without.image().expect("valid")), 1 << 32);
    });
}
