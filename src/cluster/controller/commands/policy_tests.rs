//! Tests that each command about topics meets the policies. The rules themselves are tested in `coreline_config::topic_policies`.

use super::*;
use crate::controller::features::{METADATA_VERSION, RELEASE_4_4};
use crate::controller::mirrors::Link;

const REFUSED: Result<(), ErrorCode> = Err(ErrorCode::PolicyViolation);
const CLUSTER: ResourceRef = ResourceRef::Broker(None);

/// Returns the result of a command about one thing.
fn result(image: &mut ClusterImage, command: &Command) -> Result<(), ErrorCode> {
    match run(image, command) {
        Outcome::Topics(mut all) => all.remove(0).result.map(drop),
        Outcome::Configs(mut all) | Outcome::Partitions(mut all) => all.remove(0),
        Outcome::Decisions(decided) => decided.map(drop),
        other => panic!("expected a result, got {other:?}"),
    }
    .map_err(|error| error.code)
}

fn set(
    image: &mut ClusterImage,
    resource: ResourceRef,
    settings: &[(&str, &str)],
    replace: bool,
) -> Result<(), ErrorCode> {
    let operations = settings.iter().map(|(key, value)| ((*key).into(), AlterOperation::Set, Some((*value).into())));
    let changes = vec![ConfigChange { resource, operations: operations.collect(), replace }];
    result(image, &Command::AlterConfigs { changes, validate_only: false })
}

fn topic(name: &str) -> ResourceRef {
    ResourceRef::Topic(name.into())
}

fn add(image: &mut ClusterImage, name: &str, partitions: i32, retention_ms: &str) -> Result<(), ErrorCode> {
    let configs = [("retention.ms".to_owned(), retention_ms.to_owned())].into();
    let topics = vec![NewTopic { partitions, configs, ..new(name) }];
    result(image, &Command::CreateTopics { topics, validate_only: false })
}

fn grow(image: &mut ClusterImage, name: &str, count: i32) -> Result<(), ErrorCode> {
    let topics = vec![MorePartitions { name: name.into(), count, assignments: None }];
    result(image, &Command::CreatePartitions { topics, validate_only: false })
}

/// Returns a cluster with a policy for all topics but `free…`, and with the topic `old` from before that.
fn governed() -> ClusterImage {
    let mut image = image();
    image.features.set(METADATA_VERSION, RELEASE_4_4);
    assert_eq!(add(&mut image, "old", 5, "-1"), Ok(()));
    let rules = [
        ("coreline.policy.p.prefixes", "*"),
        ("coreline.policy.p.excluded.prefixes", "free"),
        ("coreline.policy.p.name.pattern", "[a-z]+"),
        ("coreline.policy.p.partitions", "..2"),
        ("coreline.policy.p.replication.factor", "..1"),
        ("coreline.policy.p.retention.ms", "..1000"),
    ];
    assert_eq!(set(&mut image, CLUSTER, &rules, false), Ok(()));
    image
}

#[test]
fn new_topics_meet_the_rules_unless_they_are_internal() {
    let image = &mut governed();
    assert_eq!([add(image, "a", 3, "1"), add(image, "a", 1, "1001"), add(image, "A", 1, "1")], [REFUSED; 3]);
    for (name, partitions, retention_ms) in [("a", 2, "1000"), ("__consumer_offsets", 50, "-1"), ("_schemas", 1, "-1")]
    {
        assert_eq!(add(image, name, partitions, retention_ms), Ok(()), "{name}");
    }
    assert_eq!(grow(image, "a", 3), REFUSED);
    assert_eq!(set(image, topic("a"), &[("retention.ms", "-1")], false), REFUSED);
    assert_eq!(set(image, topic("a"), &[], true), REFUSED, "the default of 7 days would apply");
    assert_eq!(set(image, CLUSTER, &[("coreline.policy.p.mode", "warn")], false), Ok(()));
    assert_eq!(grow(image, "a", 3), Ok(()));
}

#[test]
fn a_topic_from_before_the_policy_stays_manageable() {
    let image = &mut governed();
    assert_eq!(set(image, topic("old"), &[("segment.ms", "5000")], false), Ok(()));
    assert_eq!(set(image, topic("old"), &[("retention.ms", "9000")], true), Ok(()));
    assert_eq!([set(image, topic("old"), &[("retention.ms", "9001")], false), grow(image, "old", 6)], [REFUSED; 2]);
    assert_eq!(add(image, "free", 5, "-1"), Ok(()));
    let mut undelete = |from: &str, to: &str, settings: &[(&str, &str)]| {
        let topics = vec![TopicRef::Name(from.into())];
        run(image, &Command::TrashTopics { topics, rule: TrashRule { now_ms: 0, default_ms: 100 } });
        let entry =
            image.trash().find(|(_, trashed)| &*trashed.name == from).map(TrashEntry::of).expect("in the trash");
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let topics = vec![(entry, to.to_owned())];
        result(
            image,
            &Command::UndeleteTopics {
                topics,
                changes: UndeleteChanges { settings, replaces: false },
                accept_loss: false,
                validate_only: false,
            },
        )
    };
    assert_eq!(undelete("old", "Old", &[]), REFUSED);
    assert_eq!(undelete("old", "old", &[("retention.ms", "-1")]), REFUSED);
    assert_eq!(undelete("old", "old", &[]), Ok(()));
    assert_eq!(undelete("free", "smuggled", &[]), REFUSED);
}

#[test]
fn only_a_reassignment_that_changes_the_replication_factor_is_checked() {
    let image = &mut governed();
    let (id, host) = (BrokerId(2), "h".to_owned());
    image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 2, rack: None, epoch: 1, member: None });
    let mut reassign = |replicas: Option<Vec<i32>>| {
        let reassignments = vec![Reassignment { topic: "old".into(), partition: 0, replicas }];
        result(image, &Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false })
    };
    assert_eq!([reassign(Some(vec![1, 2])), reassign(Some(vec![2])), reassign(None)], [REFUSED, Ok(()), Ok(())]);
}

#[test]
fn a_refused_change_of_a_mirrored_topic_holds_up_no_other() {
    let image = &mut governed();
    let mirror = |command| Command::Mirror("m".into(), command);
    assert_eq!(result(image, &mirror(MirrorCommand::Create(Box::<Link>::default()))), Ok(()));
    assert_eq!(set(image, CLUSTER, &[("coreline.policy.p.segment.ms", "5000")], false), Ok(()));
    let mut follow = |partitions, segment_ms: &str, retention_ms: &str| {
        let configs = [("segment.ms", segment_ms), ("retention.ms", retention_ms)];
        let configs = configs.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into();
        let topics = vec![SourceTopic { name: "a".into(), partitions, replicas: 1, configs, ..SourceTopic::default() }];
        result(image, &mirror(MirrorCommand::FollowTopics { topics, now_ms: 0 }))
    };
    assert_eq!([follow(3, "5000", "1"), follow(1, "5000", "-1"), follow(1, "5000", "1")], [REFUSED, REFUSED, Ok(())]);
    assert_eq!([follow(2, "6000", "1"), follow(2, "6000", "1")], [Ok(()), REFUSED]);
    assert_eq!([follow(3, "6000", "-1"), follow(3, "5000", "-1")], [Ok(()), REFUSED], "expiry follows the source");
    let copy = image.topic("a").expect("created");
    let settings = ["segment.ms", "retention.ms"].map(|key| copy.configs[key].as_str());
    assert_eq!((copy.partitions.len(), settings), (2, ["5000", "-1"]));
}

#[test]
fn a_mirror_does_not_shorten_the_retention_of_a_protected_copy() {
    fn follow(image: &mut ClusterImage, retention_ms: &str) -> Result<(), ErrorCode> {
        let configs = [("retention.ms".to_owned(), Some(retention_ms.to_owned()))].into();
        let topic = SourceTopic { name: "a".into(), partitions: 1, replicas: 1, configs, ..SourceTopic::default() };
        result(image, &Command::Mirror("m".into(), MirrorCommand::FollowTopics { topics: vec![topic], now_ms: 0 }))
    }
    let image = &mut governed();
    assert_eq!(result(image, &Command::Mirror("m".into(), MirrorCommand::Create(Box::<Link>::default()))), Ok(()));
    assert_eq!(follow(image, "500"), Ok(()));
    assert_eq!(
        set(image, topic("a"), &[(coreline_config::topic_protection_and_trash::PROTECTION, "true")], false),
        Ok(())
    );
    assert_eq!([follow(image, "30"), follow(image, "900")], [REFUSED, Ok(())]);
}

#[test]
fn a_policy_belongs_to_the_whole_cluster_and_survives_alter_configs() {
    let (rule, image) = ([("coreline.policy.q.prefixes", "a")], &mut governed());
    assert_eq!(set(image, ResourceRef::Broker(Some(BrokerId(1))), &rule, false), Err(ErrorCode::InvalidRequest));
    assert_eq!(set(image, CLUSTER, &[("coreline.policy.q.partitions", "1")], false), Err(ErrorCode::InvalidConfig));
    assert_eq!(set(image, CLUSTER, &[], true), Ok(()));
    assert_eq!(add(image, "a", 3, "1"), REFUSED);
}
