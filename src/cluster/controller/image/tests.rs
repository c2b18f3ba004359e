//! How records change an image, and that its snapshot restores it.

use super::*;
use crate::controller::records::{encode_image, encode_records};
use crate::controller::trash::Naming;
use crate::controller::voters::Voter;
use uuid::Uuid;

/// This one uses its secure listener already, and others still the plain one.
#[test]
fn brokers_use_the_listener_that_both_have() {
    let listener = |name: &str, port| NamedAddress { name: name.to_owned(), host: "h".to_owned(), port };
    let member = Some(Member { listeners: vec![listener("PLAINTEXT", 1), listener("SSL", 2)], ..Member::default() });
    let broker = Registration { host: "h".to_owned(), port: 2, rack: None, epoch: 1, member, fenced: false };
    let port = |own: &str| broker.address_for_broker(own).1;
    assert_eq!([port("PLAINTEXT"), port("SSL"), port("OTHER")], [1, 2, 2]);
}

fn sample() -> Vec<MetadataRecord> {
    let id = TopicId(Uuid::from_u128(7));
    let partition = |shard| PartitionImage {
        replicas: [BrokerId(1)].into(),
        isr: [BrokerId(1)].into(),
        shard,
        ..PartitionImage::default()
    };
    vec![
        MetadataRecord::ClusterFormatted { cluster_id: "abc".into() },
        MetadataRecord::ShardsChanged { broker: None, shards: 2 },
        MetadataRecord::BrokerRegistered {
            id: BrokerId(1),
            host: "h".into(),
            port: 1,
            rack: None,
            epoch: 3,
            member: None,
        },
        MetadataRecord::TopicCreated { id, name: "t".into() },
        MetadataRecord::PartitionsCreated {
            topic: id,
            first: PartitionIndex(0),
            partitions: vec![partition(0), partition(1)],
        },
        MetadataRecord::ConfigChanged {
            resource: ConfigResource::Topic(id),
            name: "k".into(),
            value: Some("v".into()),
        },
        MetadataRecord::ConfigChanged {
            resource: ConfigResource::Broker(None),
            name: "a".into(),
            value: Some("b".into()),
        },
        MetadataRecord::ConfigChanged {
            resource: ConfigResource::Group("g".into()),
            name: "a".into(),
            value: Some("b".into()),
        },
        MetadataRecord::ConfigChanged {
            resource: ConfigResource::ClientMetrics("s".into()),
            name: "metrics".into(),
            value: Some("*".into()),
        },
        MetadataRecord::ProducerIdsAllocated { next: 1000 },
        MetadataRecord::PartitionPlaced { topic: id, index: PartitionIndex(1), shard: 0 },
        MetadataRecord::FeatureLevelChanged { name: "group.version".into(), level: 0 },
    ]
}

#[test]
fn records_build_the_image_and_its_snapshot_restores_it() {
    let image = ClusterImage::from_records(9, &sample());
    let topic = image.topic("t").expect("there");
    assert_eq!(topic.partitions.iter().map(|p| p.shard).collect::<Vec<_>>(), [0, 0]);
    assert_eq!(topic.partitions[1].partition_epoch, 1);
    assert_eq!(image.topic_by_id(topic.id).map(|t| &*t.name), Some("t"));
    // The record of a topic has another version while a replica is added to it.
    let adding = PartitionImage { adding: [BrokerId(2)].into(), ..topic.partitions[0].clone() };
    let mut moving = image.clone();
    let partitions = vec![(PartitionIndex(0), adding)];
    moving.apply(&MetadataRecord::PartitionsChanged { topic: topic.id, partitions });
    for image in [image, moving] {
        assert_eq!(ClusterImage::from_records(9, &image.to_records()), image);
        assert_eq!(ClusterImage::from_snapshot(9, image.to_records()), image);
        assert_eq!(encode_image(&image), encode_records(&image.to_records()));
    }
}

#[test]
fn a_topic_in_the_trash_is_not_mirrored_before_or_after_a_snapshot() {
    let mut image = ClusterImage::from_records(0, &sample());
    let id = image.topic("t").expect("the topic exists").id;
    let mirror = MetadataRecord::Mirror(MirrorChange::Topic(id, Box::default()));
    image.apply(&mirror);
    assert!(image.mirrors.topic(id).is_some());
    let trashed = Trashed { name: "t".into(), at_ms: 1, until_ms: 2, has_lost_records: false, was_mirrored: true };
    let naming =
        Naming { id, name: "hidden".into(), directory: "t".into(), trashed: Some(trashed), former_names: Vec::new() };
    image.apply(&MetadataRecord::TopicRenamed(Box::new(naming)));
    image.apply(&mirror);
    assert_eq!(image.mirrors.topic(id), None);
    assert_eq!(ClusterImage::from_snapshot(0, image.to_records()).to_records(), image.to_records());
}

#[test]
fn a_registration_begins_a_new_leader_epoch() {
    let register = |id, epoch| MetadataRecord::BrokerRegistered {
        id: BrokerId(id),
        host: "h".into(),
        port: 1,
        rack: None,
        epoch,
        member: None,
    };
    let topic = TopicId(Uuid::from_u128(7));
    let led_by = |leader, epoch| PartitionImage {
        leader: BrokerId(leader),
        leader_epoch: LeaderEpoch(epoch),
        ..PartitionImage::default()
    };
    let mut image = ClusterImage::from_records(
        1,
        &[
            register(1, 6),
            MetadataRecord::TopicCreated { id: topic, name: "t".into() },
            MetadataRecord::PartitionsCreated {
                topic,
                first: PartitionIndex(0),
                partitions: vec![led_by(1, 6), led_by(1, 0), led_by(1, 9), led_by(2, 3)],
            },
        ],
    );
    let before = image.clone();
    let epochs = |image: &ClusterImage| {
        let topic = image.topic("t").expect("there");
        topic.partitions.iter().map(|p| (p.leader_epoch.0, p.partition_epoch)).collect::<Vec<_>>()
    };
    image.apply(&register(1, 7));
    assert_eq!(epochs(&image), [(7, 1), (7, 1), (10, 1), (3, 0)]);
    assert_eq!(epochs(&before), [(6, 0), (0, 0), (9, 0), (3, 0)]);
    assert_eq!(ClusterImage::from_records(1, &image.to_records()), image, "a snapshot has the same epochs");
    image.apply(&register(1, i64::MAX));
    image.apply(&register(1, i64::MAX));
    assert_eq!(epochs(&image)[0].0, i32::MAX, "the last epoch stays");
}

/// A log may hold hundreds of registrations, and the image 100,000 partitions.
#[test]
fn a_registration_copies_only_topics_that_another_image_shares() {
    let (topic, leader) = (TopicId(Uuid::from_u128(7)), BrokerId(1));
    let partitions = vec![PartitionImage { leader, ..PartitionImage::default() }];
    let created = [
        MetadataRecord::TopicCreated { id: topic, name: "t".into() },
        MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions },
    ];
    let mut image = ClusterImage::from_records(1, &created);
    let registered =
        MetadataRecord::BrokerRegistered { id: leader, host: "h".into(), port: 1, rack: None, epoch: 1, member: None };
    let place = |image: &ClusterImage| Arc::as_ptr(image.topic("t").expect("there"));
    let before = place(&image);
    image.apply(&registered);
    assert_eq!(place(&image), before, "it is changed in place");
    let shared = image.clone();
    image.apply(&registered);
    assert_ne!(place(&image), place(&shared));
}

#[test]
fn a_controller_that_votes_no_more_is_forgotten() {
    let voter = |id: u64| Voter { id, node: BrokerId(1), directory: Uuid::nil(), host: "h".into(), port: 1 };
    let registered = |id| MetadataRecord::ControllerRegistered { id, levels: SupportedLevels::default() };
    let mut image = ClusterImage::default();
    image.apply(&MetadataRecord::VotersChanged { voters: vec![voter(1), voter(2)] });
    (1..=3).for_each(|id| image.apply(&registered(id)));
    assert_eq!(image.controllers.keys().copied().collect::<Vec<_>>(), [1, 2], "3 has no vote");
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
    image.apply(&MetadataRecord::VotersChanged { voters: vec![voter(2)] });
    assert_eq!(image.controllers.keys().copied().collect::<Vec<_>>(), [2]);
}

/// A broker has one journal for each core, whatever it is a part of.
#[test]
fn the_number_of_cores_stays_when_a_node_joins_others_or_leaves_them() {
    let register = |id, member| MetadataRecord::BrokerRegistered {
        id: BrokerId(id),
        host: "h".into(),
        port: 1,
        rack: None,
        epoch: 0,
        member,
    };
    let mut image = ClusterImage::default();
    image.apply(&register(1, None));
    image.apply(&MetadataRecord::ShardsChanged { broker: None, shards: 4 });
    for id in 1..=2 {
        image.apply(&register(id, Some(Member::default())));
    }
    assert_eq!([1, 2].map(|id| image.shards_of(BrokerId(id))), [4, 0], "broker 2 has not told its number");
    image.apply(&MetadataRecord::ShardsChanged { broker: Some(BrokerId(1)), shards: 8 });
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
    image.apply(&register(1, None));
    assert_eq!((image.shards_of(BrokerId(1)), image.shards), (8, 8));
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
    image.apply(&MetadataRecord::ShardsChanged { broker: Some(BrokerId(1)), shards: 2 });
    assert_eq!((image.shards_of(BrokerId(1)), image.shards), (2, 2));
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
}

#[test]
fn names_that_differ_only_in_dots_collide() {
    let mut image = ClusterImage::default();
    let create = |image: &mut ClusterImage, n: u128, name: &str| {
        image.apply(&MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(n)), name: name.into() });
    };
    create(&mut image, 1, "a.b_c");
    create(&mut image, 2, "plain");
    let collides = |image: &ClusterImage, name: &str| image.colliding_topic(name).map(|n| n.to_string());
    assert_eq!(collides(&image, "a_b.c").as_deref(), Some("a.b_c"));
    assert_eq!((collides(&image, "a.b_c"), collides(&image, "plain"), collides(&image, "a.b")), (None, None, None));
    image.apply(&MetadataRecord::TopicDeleted { id: TopicId(Uuid::from_u128(1)) });
    assert_eq!(collides(&image, "a_b.c"), None);
}

#[test]
fn a_deleted_topic_leaves_nothing() {
    let mut image = ClusterImage::from_records(9, &sample());
    let id = image.topic("t").expect("there").id;
    image.apply(&MetadataRecord::TopicDeleted { id });
    assert!(image.topic("t").is_none() && image.topic_by_id(id).is_none() && image.topic_count() == 0);
    image.apply(&MetadataRecord::ConfigChanged {
        resource: ConfigResource::Broker(None),
        name: "a".into(),
        value: None,
    });
    assert!(image.broker_configs.is_empty());
    let resource = ConfigResource::Group("g".into());
    assert_eq!(image.group_configs["g"]["a"], "b");
    image.apply(&MetadataRecord::ConfigChanged { resource, name: "a".into(), value: None });
    assert!(image.group_configs.is_empty());
}

#[test]
fn changes_do_not_affect_older_images() {
    let older = ClusterImage::from_records(9, &sample());
    let mut newer = older.clone();
    let id = older.topic("t").expect("there").id;
    newer.apply(&MetadataRecord::ConfigChanged { resource: ConfigResource::Topic(id), name: "k".into(), value: None });
    assert_eq!(older.topic("t").expect("there").configs.len(), 1);
    assert!(newer.topic("t").expect("there").configs.is_empty());
}
