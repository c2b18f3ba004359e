//! The topics of the registry, when several clusters and mirrors share them.

use super::metadata::{Bed, link};
use crate::reversal::origins;
use crate::shared_schemas::{stay_shared, unusable_logs};
use crate::source_response_parsing::{Cluster, Leader, Topic};
use crate::topic_selection::{Selection, Surveyor};
use coreline_cluster::controller::commands::{MirrorCommand, SourceTopic};
use coreline_cluster::controller::mirrors::Link;
use coreline_cluster::controller::{Command, NewTopic};
use coreline_formats::ids::LeaderEpoch;
use coreline_formats::log::local_schema_logs::{LocalLog, SETTINGS};
use coreline_formats::log::schema_ids::TOPIC;
use uuid::Uuid;

/// Returns a cluster that mirrors `_schemas`, and the name of its local log, which does not exist yet.
fn mirroring() -> (Bed, String) {
    let mut bed = Bed::new();
    bed.follow(TOPIC, 1, None).expect("created");
    let own = LocalLog::new(&bed.image.cluster_id, &[]).to_string();
    (bed, own)
}

fn create_log(bed: &mut Bed, name: &str, partitions: i32) -> bool {
    let configs = SETTINGS.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let topic = NewTopic { name: name.to_owned(), partitions, replication_factor: 1, configs, ..NewTopic::default() };
    bed.run(&Command::CreateTopics { topics: vec![topic], validate_only: false });
    bed.image.topic(name).is_some()
}

fn promote_schemas(bed: &mut Bed) {
    let id = bed.image.topic(TOPIC).expect("it exists").id;
    bed.mirror(MirrorCommand::BeginPromotion(vec![(id, vec![0])])).expect("begun");
    bed.mirror(MirrorCommand::EndPromotion { topics: vec![(id, LeaderEpoch(0))], ends_link: false, now_ms: 1 })
        .expect("ended");
}

fn source(names: &[&str]) -> Cluster {
    let topic =
        Topic { id: Uuid::from_u128(1), leaders: vec![Leader::default()], is_internal: true, ..Topic::default() };
    Cluster { topics: names.iter().map(|name| ((*name).to_owned(), topic.clone())).collect(), ..Cluster::default() }
}

#[test]
fn only_the_own_log_can_be_created_and_only_for_a_mirror() {
    let (mut bed, own) = mirroring();
    bed.create_local(&own);
    assert!(bed.image.topic(&own).is_none(), "it lacks its settings");
    assert!(!create_log(&mut bed, &own, 3) && !create_log(&mut bed, "__schemas_local_1_101_other", 1));
    assert!(create_log(&mut bed, &own, 1));
    let (mut promoted, _) = mirroring();
    promote_schemas(&mut promoted);
    assert!(!create_log(&mut promoted, &own, 1));
}

#[test]
fn another_mirror_continues_schemas_only_if_they_were_promoted_beside_a_local_log() {
    for has_log in [false, true] {
        let (mut bed, own) = mirroring();
        let whole = Link { topics: ".*".to_owned(), ..link() };
        assert!(!stay_shared(&bed.image, ("m", &whole), false) && stay_shared(&bed.image, ("m", &whole), true));
        bed.run(&Command::Mirror("other".to_owned(), MirrorCommand::Create(Box::new(link()))));
        assert!(stay_shared(&bed.image, ("m", &whole), false));
        assert!(!has_log || create_log(&mut bed, &own, 1));
        promote_schemas(&mut bed);
        let selection = Selection::of(&link()).expect("valid");
        let there = if has_log { source(&[TOPIC, &own]) } else { source(&[TOPIC]) };
        let survey = Surveyor::default().survey(&bed.image, "other", &selection, &there);
        assert_eq!([survey.changed.len(), survey.conflicts.len()], if has_log { [1, 0] } else { [0, 1] });
        let topics =
            vec![SourceTopic { name: TOPIC.to_owned(), id: Uuid::from_u128(1), partitions: 1, ..Default::default() }];
        bed.run(&Command::Mirror("other".to_owned(), MirrorCommand::FollowTopics { topics, now_ms: 2 }));
        let mirrored = bed.image.mirrors.read_only(bed.image.topic(TOPIC).expect("it exists").id);
        assert_eq!(mirrored.map(|topic| topic.link.as_str()), has_log.then_some("other"));
    }
}

#[test]
fn a_later_mirror_continues_the_copy_that_a_deleted_one_has_left() {
    let (mut bed, own) = mirroring();
    assert!(create_log(&mut bed, &own, 1));
    promote_schemas(&mut bed);
    let id = bed.image.topic("a").expect("it exists").id;
    bed.mirror(MirrorCommand::BeginPromotion(vec![(id, vec![0, 0])])).expect("begun");
    bed.mirror(MirrorCommand::EndPromotion { topics: vec![(id, LeaderEpoch(0))], ends_link: true, now_ms: 1 })
        .expect("ended");
    bed.mirror(MirrorCommand::Delete).expect("deleted");
    assert_eq!(origins(&bed.image, &link().source_cluster_id).len(), 1);
    for (name, source_cluster_id) in [("same", link().source_cluster_id), ("other", "another".to_owned())] {
        let link = Link { source_cluster_id, ..link() };
        let selection = Selection::of(&link).expect("valid");
        bed.run(&Command::Mirror(name.to_owned(), MirrorCommand::Create(Box::new(link))));
        let survey = Surveyor::default().survey(&bed.image, name, &selection, &source(&[TOPIC]));
        assert_eq!([survey.changed.len(), survey.conflicts.len()], if name == "same" { [1, 0] } else { [0, 1] });
    }
}

#[test]
fn a_lost_log_of_this_cluster_is_copied_and_gets_a_successor() {
    let ((mut bed, lost), selection) = (mirroring(), Selection::of(&link()).expect("valid"));
    assert_eq!(Surveyor::default().survey(&bed.image, "m", &selection, &source(&[&lost])).changed.len(), 1);
    bed.follow(&lost, 1, None).expect("created");
    let successor = LocalLog::new(&bed.image.cluster_id, &[LocalLog::parse(&lost).expect("a log")]).to_string();
    assert!(create_log(&mut bed, &successor, 1));
    assert!(Surveyor::default().survey(&bed.image, "m", &selection, &source(&[&successor])).changed.is_empty());
}

#[test]
fn the_logs_of_a_source_need_ranges_of_their_own() {
    let ((mut bed, _), selection) = (mirroring(), Selection::of(&link()).expect("valid"));
    let why = |bed: &Bed, name| unusable_logs(&bed.image, &selection, &source(&[name])).unwrap_or_default();
    bed.follow("__schemas_local_1_500_a", 1, None).expect("created");
    assert_eq!([why(&bed, "__schemas_local_1_500_a"), why(&bed, "__schemas_local_1_501_b")], ["", ""]);
    assert!(why(&bed, "__schemas_local_1_500_b").contains("the same range"));
}
