//! Tests of deletion protection and of the trash.

use super::*;
use crate::controller::features::{METADATA_VERSION, RELEASE_4_4};
use crate::controller::records::{decode_records, encode_image};
use coreline_config::topic_protection_and_trash::{MIN_FREE_PERCENT, PROTECTION, TRASH_MS};
use coreline_formats::ids::PartitionIndex;

const TIERED: (&str, &str) = ("remote.storage.enable", "true");

fn with(name: &str, settings: &[(&str, &str)]) -> Vec<NewTopic> {
    let configs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    vec![NewTopic { configs, ..new(name) }]
}

/// Returns a cluster that can have a trash, with topic `t`.
fn with_topic(settings: &[(&str, &str)]) -> (ClusterImage, TopicId) {
    let mut image = image();
    image.features.set(METADATA_VERSION, RELEASE_4_4);
    assert_eq!(create(&mut image, with("t", settings)), [Ok((1, 1))]);
    let id = image.topic("t").expect("created").id;
    (image, id)
}

fn delete(image: &mut ClusterImage, name: &str, now_ms: i64) -> Result<(), ErrorCode> {
    let (topics, rule) = (vec![TopicRef::Name(name.into())], TrashRule { now_ms, default_ms: 100 });
    codes(run(image, &Command::TrashTopics { topics, rule })).remove(0).map(drop)
}

fn decided(image: &mut ClusterImage, command: &Command) -> Result<(), ErrorCode> {
    let Outcome::Decisions(decided) = run(image, command) else { panic!("expected decisions") };
    assert_eq!(ClusterImage::from_snapshot(0, decode_records(encode_image(image)).expect("ours")), *image);
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), *image);
    decided.map(drop).map_err(|error| error.code)
}

fn undelete(image: &mut ClusterImage, id: TopicId, name: &str, accept_loss: bool) -> Result<(), ErrorCode> {
    let entry = image.trash().map(TrashEntry::of).find(|entry| entry.id == id).expect("it is in the trash");
    decided(
        image,
        &Command::UndeleteTopics {
            topics: vec![(entry, name.into())],
            changes: UndeleteChanges::default(),
            accept_loss,
            validate_only: false,
        },
    )
}

fn purge(image: &mut ClusterImage, id: TopicId, at_ms: i64) -> Result<(), ErrorCode> {
    decided(image, &Command::PurgeTopics { topics: vec![TrashEntry { id, at_ms }], reason: PurgeReason::Expired })
}

#[test]
fn two_topics_never_share_a_directory_and_each_keeps_its_own() {
    let (mut image, old) = with_topic(&[]);
    let first = image.clone();
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    create(&mut image, with("t", &[]));
    let new = image.topic("t").expect("the name is free").clone();
    assert_eq!(*new.directory, format!("t.{}", new.id.0.simple()));
    for (name, expected) in [
        ("t", Err(ErrorCode::TopicAlreadyExists)),
        ("a b", Err(ErrorCode::InvalidTopicException)),
        ("__consumer_offsets", Err(ErrorCode::InvalidTopicException)),
        ("back", Ok(())),
    ] {
        assert_eq!(undelete(&mut image, old, name, false), expected, "{name}");
    }
    let holder = |directory: &str| image.topic_in_directory(directory).map(|topic| topic.id);
    assert_eq!([holder("t"), holder(&new.directory), holder("back")], [Some(old), Some(new.id), None]);
    // A broker that has missed all of it must not take the old topic for deleted.
    let id = |topic: Option<&TopicImage>| topic.map(|topic| topic.id);
    let changes: Vec<_> = image.changed_topics(&first).into_iter().map(|(a, b)| (id(a), id(b))).collect();
    assert_eq!(changes, [(Some(old), Some(old)), (None, Some(new.id))]);
}

#[test]
fn no_object_is_discarded_before_the_purge() {
    let (mut image, id) = with_topic(&[TIERED, (TRASH_MS, "30")]);
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    assert_eq!(image.trash().next().map(|(_, trashed)| trashed.until_ms), Some(35));
    assert_eq!(undelete(&mut image, id, "t", false), Ok(()));
    assert_eq!(purge(&mut image, id, 5), Err(ErrorCode::UnknownTopicId));
    assert_eq!(delete(&mut image, "t", 6), Ok(()));
    assert_eq!(purge(&mut image, id, 5), Err(ErrorCode::UnknownTopicId), "it was meant for the earlier stay");
    assert!(!image.object_store.is_discarded(id));
    assert_eq!(purge(&mut image, id, 6), Ok(()));
    assert!(image.object_store.is_discarded(id) && image.topic_count() == 0 && !image.has_former_names());
}

#[test]
fn internal_topics_and_those_without_a_trash_are_deleted_at_once() {
    let (mut image, _) = with_topic(&[(TRASH_MS, "0")]);
    create(&mut image, with("__consumer_offsets", &[]));
    assert_eq!(["t", "__consumer_offsets"].map(|name| delete(&mut image, name, 5)), [Ok(()), Ok(())]);
    assert_eq!(image.topic_count(), 0);
}

#[test]
fn a_loss_in_the_trash_must_be_accepted() {
    let (mut image, id) = with_topic(&[]);
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    let (leader, only) = (BrokerId(2), BrokerList::from([BrokerId(2)]));
    let elected = PartitionImage { leader, replicas: only.clone(), isr: only, ..PartitionImage::default() };
    image.apply(&MetadataRecord::PartitionsChanged { topic: id, partitions: vec![(PartitionIndex(0), elected)] });
    assert_eq!(undelete(&mut image, id, "t", false), Err(ErrorCode::PolicyViolation));
    assert_eq!(undelete(&mut image, id, "t", true), Ok(()));
}

#[test]
fn a_node_with_stale_metadata_does_not_bypass_the_trash() {
    for (own, of_cluster, of_node, expected) in [
        (Some("7"), None, None, Some(7)),
        (None, Some("8"), None, Some(8)),
        (None, Some("8"), Some(0), Some(8)),
        (None, Some("8"), Some(9), Some(9)),
        (Some("0"), Some("8"), Some(9), None),
        (None, None, None, None),
    ] {
        let (mut image, id) = with_topic(own.map(|ms| (TRASH_MS, ms)).as_slice());
        image.broker_configs.insert(None, of_cluster.iter().map(|ms| (TRASH_MS.into(), (*ms).into())).collect());
        let topics = vec![TopicRef::Id(id)];
        let command = match of_node {
            Some(default_ms) => Command::TrashTopics { topics, rule: TrashRule { now_ms: 0, default_ms } },
            None => Command::DeleteTopics { topics },
        };
        assert!(codes(run(&mut image, &command))[0].is_ok());
        let kept_ms = image.trash().next().map(|(_, kept)| kept.until_ms - kept.at_ms);
        assert_eq!(kept_ms, expected, "{own:?}, {of_cluster:?}, {of_node:?}");
    }
}

#[test]
fn a_node_with_stale_metadata_does_not_purge_for_space() {
    let (mut image, id) = with_topic(&[]);
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    let topics = vec![TrashEntry { id, at_ms: 5 }];
    let purge = Command::PurgeTopics { topics, reason: PurgeReason::DiskSpace("a disk".into()) };
    for (percent, expected) in [("0", Err(ErrorCode::PolicyViolation)), ("1", Ok(()))] {
        image.broker_configs.insert(None, [(MIN_FREE_PERCENT.into(), percent.into())].into());
        assert_eq!(decided(&mut image, &purge), expected);
    }
}

#[test]
fn a_protected_topic_stays_tiered_and_is_not_deleted() {
    let (mut image, id) = with_topic(&[TIERED, (PROTECTION, "true"), ("remote.log.delete.on.disable", "true")]);
    let mut set = |key: &str, value: &str, replace| {
        let operations = vec![(key.to_owned(), AlterOperation::Set, Some(value.to_owned()))];
        let changes = vec![ConfigChange { resource: ResourceRef::Topic("t".into()), operations, replace }];
        let Outcome::Configs(mut done) = run(&mut image, &Command::AlterConfigs { changes, validate_only: false })
        else {
            panic!("expected results of changes")
        };
        let deletion = Command::DeleteTopics { topics: vec![TopicRef::Id(id)] };
        (done.remove(0).map_err(|error| error.code), codes(run(&mut image, &deletion)).remove(0).map(drop))
    };
    let refused = Err(ErrorCode::PolicyViolation);
    assert_eq!(set(TIERED.0, "false", false), (refused, refused));
    assert_eq!(set("remote.log.delete.on.disable", "true", true), (refused, refused));
    assert_eq!(set(TIERED.0, "true", true), (Ok(()), refused));
    assert_eq!(set(PROTECTION, "false", false), (Ok(()), Ok(())));
}

/// Sends one command with a change for each resource: `key=value`, or a key to reset. Returns which are allowed.
fn allowed(image: &mut ClusterImage, changes: &[(&ResourceRef, &str)]) -> Vec<bool> {
    let change = |(resource, text): &(&ResourceRef, &str)| {
        let operation = match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), AlterOperation::Set, Some(value.to_owned())),
            None => ((*text).to_owned(), AlterOperation::Delete, None),
        };
        ConfigChange { resource: (*resource).clone(), operations: vec![operation], replace: false }
    };
    let command = Command::AlterConfigs { changes: changes.iter().map(change).collect(), validate_only: false };
    let Outcome::Configs(done) = run(image, &command) else { panic!("expected results of changes") };
    assert!(done.iter().filter_map(|one| one.as_ref().err()).all(|error| error.code == ErrorCode::PolicyViolation));
    done.iter().map(Result::is_ok).collect()
}

#[test]
fn nothing_shortens_the_life_of_protected_records() {
    let (mut image, _) = with_topic(&[(PROTECTION, "true")]);
    let (topic, all, one) =
        (ResourceRef::Topic("t".into()), ResourceRef::Broker(None), ResourceRef::Broker(Some(BrokerId(1))));
    for (resource, change, expected) in [
        (&topic, "retention.ms=30", false),
        (&topic, "retention.bytes=30", false),
        (&topic, "cleanup.policy=compact", false),
        (&all, "log.retention.ms=30", false),
        (&one, "log.retention.ms=30", false),
        (&all, "log.cleanup.policy=compact,delete", false),
        (&all, "retention.ms=-1", true),
        (&all, "log.retention.ms=-1", true),
        (&all, "log.retention.ms", false),
        (&topic, "retention.ms=-1", true),
        (&one, "log.retention.ms=30", true),
        (&topic, "retention.ms", false),
        (&one, "log.retention.ms", true),
    ] {
        assert_eq!(allowed(&mut image, &[(resource, change)]), [expected], "{resource:?} {change}");
    }
    assert_eq!(allowed(&mut image, &[(&topic, "retention.ms"), (&all, "log.retention.ms=30")]), [true, false]);
    assert_eq!(allowed(&mut image, &[(&topic, PROTECTION)]), [true]);
    assert_eq!(allowed(&mut image, &[(&topic, "retention.ms=30"), (&all, "log.retention.ms=30")]), [true, true]);
}

fn replace(image: &mut ClusterImage, id: TopicId, validate_only: bool) -> Result<(), ErrorCode> {
    let entry = image.trash().map(TrashEntry::of).find(|entry| entry.id == id).expect("it is in the trash");
    let topics = vec![(entry, "t".into())];
    let changes = UndeleteChanges { settings: Vec::new(), replaces: true };
    decided(image, &Command::UndeleteTopics { topics, changes, accept_loss: false, validate_only })
}

#[test]
fn a_topic_that_is_replaced_goes_into_the_trash_whatever_its_settings_are() {
    let (mut image, old) = with_topic(&[]);
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    create(&mut image, with("t", &[(TRASH_MS, "0")]));
    let holder = |image: &ClusterImage| image.topic("t").map(|topic| (topic.id, topic.partitions[0].leader_epoch));
    let (new, _) = holder(&image).expect("created");
    image.apply(&mirrored_topics::new_leader_epochs(image.topic("t").expect("created"), LeaderEpoch(8)));
    assert_eq!((replace(&mut image, old, true), holder(&image)), (Ok(()), Some((new, LeaderEpoch(9)))));
    assert_eq!((replace(&mut image, old, false), holder(&image)), (Ok(()), Some((old, LeaderEpoch(10)))));
    let kept = image.trash().map(|(topic, trashed)| (topic.id, &*trashed.name, trashed.until_ms - trashed.at_ms));
    assert_eq!(Vec::from_iter(kept), [(new, "t", 100)]);
    assert_eq!(replace(&mut image, new, false), Ok(()), "the replacement can be undone");
    assert_eq!(Vec::from_iter(image.trash().map(|(topic, _)| topic.id)), [old]);
}

#[test]
fn a_protected_topic_is_not_replaced() {
    let (mut image, old) = with_topic(&[]);
    assert_eq!(delete(&mut image, "t", 5), Ok(()));
    create(&mut image, with("t", &[(PROTECTION, "true")]));
    assert_eq!(replace(&mut image, old, false), Err(ErrorCode::PolicyViolation));
    assert_eq!(Vec::from_iter(image.trash().map(|(topic, _)| topic.id)), [old]);
}
