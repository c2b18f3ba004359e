//! Commands about mirrors, and what brokers derive from a source's metadata.

use crate::copied_topic_settings::Settings;
use crate::source_response_parsing::{Cluster, Leader, Topic};
use crate::topic_selection::{CREATED_AGAIN, Selection, Surveyor, is_purged_by_streams};
use coreline_cluster::controller::commands::{
    MirrorCommand, MorePartitions, ReversedTopic, RewindStep, SourceTopic, TopicRef,
};
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::features::{METADATA_VERSION, RELEASE_4_4};
use coreline_cluster::controller::mirrors::{Extras, Link, LinkState, SourceAccess, TopicState};
use coreline_cluster::controller::records::{ConfigResource, decode_records, encode_image, encode_records};
use coreline_cluster::controller::{ClusterImage, Command, Context, MetadataRecord, NewTopic, Outcome, evaluate};
use coreline_formats::ids::{BrokerId, LeaderEpoch, TopicId};
use coreline_formats::protocol::mirror::{PartitionRow, PartitionStatus, TopicRow, TopicStatus};
use coreline_security::Secret;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use uuid::Uuid;

/// A single node.
pub(super) struct Bed {
    pub(super) image: ClusterImage,
    random: u64,
}

pub(super) fn link() -> Link {
    let security = [("sasl.jaas.config".to_owned(), Secret::new("hunter2"))].into();
    let access = SourceAccess { bootstrap: "old:9092".to_owned(), security };
    Link {
        access,
        topics: "a|b|_.*".to_owned(),
        extras: Extras { schemas: true, ..Extras::default() },
        ..Link::default()
    }
}

impl Bed {
    fn without_level() -> Self {
        let mut image = ClusterImage::default();
        (image.shards, image.next_producer_id) = (1, 3000);
        image.apply(&MetadataRecord::BrokerRegistered {
            id: BrokerId(1),
            host: "h".into(),
            port: 1,
            rack: None,
            epoch: 0,
            member: None,
        });
        Self { image, random: 0 }
    }

    /// With the link `m`, and its topic `a`.
    pub(super) fn new() -> Self {
        let mut bed = Self::without_level();
        bed.image.features.set(METADATA_VERSION, RELEASE_4_4);
        bed.mirror(MirrorCommand::Create(Box::new(link()))).expect("created");
        bed.follow("a", 2, Some("1000")).expect("created");
        bed
    }

    /// Also checks that the records and the snapshot survive their encoding, and show no secret.
    pub(super) fn run(&mut self, command: &Command) -> Outcome {
        let mut context = Context {
            num_partitions: 1,
            replication_factor: 1,
            delete_topics: true,
            now_ms: 0,
            policies: &Default::default(),
            elections: ElectionSettings::default(),
            random: &mut || {
                self.random += 1;
                self.random
            },
            is_alive: &|_| true,
            is_running: &|_| true,
            may_have_ended: &|_| false,
            may_serve_soon: &|_, _| false,
            salvaged_end: &|_, _| None,
            disk_of: &|_| Default::default(),
            standing_of: &|_| Default::default(),
            comparison: None,
        };
        let (records, outcome) = evaluate(&self.image, command, &mut context);
        decode_records(encode_records(&records)).expect("ours").iter().for_each(|record| self.image.apply(record));
        let snapshot = decode_records(encode_image(&self.image)).expect("ours");
        assert_eq!(ClusterImage::from_records(0, &snapshot).mirrors, self.image.mirrors);
        let shown = format!("{command:?} {records:?} {outcome:?}");
        assert!(!shown.contains("hunter2") && !shown.contains("104, 117"), "{shown}");
        outcome
    }

    pub(super) fn mirror(&mut self, command: MirrorCommand) -> Result<Vec<String>, String> {
        match self.run(&Command::Mirror("m".to_owned(), command)) {
            Outcome::Decisions(decided) => decided.map_err(|error| error.message),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn follow(
        &mut self,
        name: &str,
        partitions: i32,
        retention: Option<&str>,
    ) -> Result<Vec<String>, String> {
        let configs = [("retention.ms".to_owned(), retention.map(str::to_owned))].into();
        let topic = SourceTopic { name: name.to_owned(), id: Uuid::from_u128(1), partitions, replicas: 3, configs };
        self.mirror(MirrorCommand::FollowTopics { topics: vec![topic], now_ms: 0 })
    }

    pub(super) fn id(&self) -> TopicId {
        self.image.topic("a").expect("it exists").id
    }

    fn state(&self) -> TopicState {
        self.image.mirrors.topic(self.id()).expect("it is mirrored").state.clone()
    }

    fn shape(&self, name: &str) -> (usize, Option<&str>) {
        let topic = self.image.topic(name).expect("it exists");
        (topic.partitions.len(), topic.configs.get("retention.ms").map(String::as_str))
    }

    pub(super) fn create_local(&mut self, name: &str) {
        let topics =
            vec![NewTopic { name: name.to_owned(), partitions: 1, replication_factor: 1, ..NewTopic::default() }];
        self.run(&Command::CreateTopics { topics, validate_only: false });
    }
}

#[test]
fn a_link_needs_the_feature_level_and_moves_producer_ids_out_of_the_way() {
    let create = MirrorCommand::Create(Box::new(link()));
    assert!(Bed::without_level().mirror(create.clone()).is_err_and(|why| why.contains("kafka-features upgrade")));
    let mut bed = Bed::new();
    assert!(bed.mirror(create).is_err_and(|why| why.contains("already exists")));
    assert!(bed.image.mirrors.early_producer_ids == Some(3000) && bed.image.next_producer_id >= 1 << 41);
}

#[test]
fn only_the_link_changes_its_topics_and_it_changes_no_others() {
    let mut bed = Bed::new();
    let topics = vec![MorePartitions { name: "a".to_owned(), count: 5, assignments: None }];
    assert!(
        format!("{:?}", bed.run(&Command::CreatePartitions { topics, validate_only: false })).contains("read-only")
    );
    assert_eq!(bed.shape("a"), (2, Some("1000")));
    bed.follow("a", 3, None).expect("updated");
    assert_eq!(bed.shape("a"), (3, None));
    bed.create_local("b");
    bed.follow("b", 3, Some("1")).expect("ignored");
    assert_eq!(bed.shape("b"), (1, None));
    assert!(
        bed.follow("c", 10_001, None).is_err()
            && bed.follow("c", -1, None).is_err()
            && bed.follow("../c", 1, None).is_err()
    );
    assert!(bed.mirror(MirrorCommand::Delete).is_err_and(|why| why.contains("read-only topics, such as a")));
    bed.run(&Command::DeleteTopics { topics: vec![TopicRef::Id(bed.id())] });
    assert_eq!(bed.image.mirrors.topics_of("m").count(), 0);
    bed.mirror(MirrorCommand::Delete).expect("deleted");
}

#[test]
fn late_commands_do_not_undo_a_promotion() {
    let mut bed = Bed::new();
    let id = bed.id();
    let end = MirrorCommand::EndPromotion { topics: vec![(id, LeaderEpoch(40))], ends_link: true, now_ms: 7 };
    bed.mirror(end.clone()).expect("ignored");
    assert_eq!((bed.state(), bed.image.mirrors.links["m"].state), (TopicState::Mirroring, LinkState::Active));
    assert!(bed.mirror(MirrorCommand::BeginPromotion(vec![(id, vec![5])])).is_err(), "a partition is missing");
    let begin = MirrorCommand::BeginPromotion(vec![(id, vec![5, 6])]);
    for (command, expected) in [(begin.clone(), TopicState::Promoting), (end, TopicState::Promoted)] {
        bed.mirror(command).expect("carried out");
        for late in
            [begin.clone(), MirrorCommand::Stop(id, String::new()), MirrorCommand::Resume { accepts_gaps: true }]
        {
            let _ = bed.mirror(late);
        }
        bed.follow("a", 9, None).expect("ignored");
        assert_eq!((bed.state(), bed.shape("a")), (expected, (2, Some("1000"))));
    }
    assert!(bed.image.topic("a").expect("it exists").partitions.iter().all(|p| p.leader_epoch == LeaderEpoch(41)));
    bed.follow("b", 1, None).expect("ignored");
    assert!(bed.image.topic("b").is_none() && bed.image.mirrors.read_only(id).is_none());
}

#[test]
fn a_tiered_topic_stops_instead_of_becoming_compacted() {
    let mut bed = Bed::new();
    let (resource, value) = (ConfigResource::Topic(bed.id()), Some("true".to_owned()));
    bed.image.apply(&MetadataRecord::ConfigChanged { resource, name: "remote.storage.enable".to_owned(), value });
    let configs = [("cleanup.policy".to_owned(), Some("compact".to_owned()))].into();
    let topic = SourceTopic { name: "a".to_owned(), id: Uuid::from_u128(1), partitions: 2, replicas: 1, configs };
    bed.mirror(MirrorCommand::FollowTopics { topics: vec![topic], now_ms: 0 }).expect("carried out");
    assert!(matches!(bed.state(), TopicState::Stopped(why) if why.contains("tiered here")));
    assert!(!bed.image.topic("a").expect("it exists").configs.contains_key("cleanup.policy"));
}

#[test]
fn the_first_copy_ends_although_the_source_stays_ahead() {
    let (bed, mut surveyor) = (Bed::new(), Surveyor::default());
    let found = [(0, -1), (0, 100), (99, 150), (120, 200)].map(|(end, source_end)| {
        let partition =
            PartitionRow { state: PartitionStatus::Fetching, end, source_end, lag_ms: 9000, ..Default::default() };
        let (name, state) = ("a".to_owned(), TopicStatus::Copying);
        surveyor
            .caught_up(&bed.image, &[TopicRow { name, state, partitions: vec![partition], ..Default::default() }])
            .len()
    });
    assert_eq!(found, [0, 0, 0, 1]);
}

#[test]
fn only_the_topics_that_streams_purges_may_skip_records() {
    let table = [
        ("shop-counts-repartition", true),
        ("shop-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic", true),
        ("shop-customers-subscription-response-topic", true),
        ("shop-KTABLE-FK-JOIN-SUBSCRIPTION-STATE-STORE-0000000010-changelog", false),
        ("shop-subscription-response-events", false),
    ];
    assert_eq!(table.map(|(name, _)| (name, is_purged_by_streams(name))), table);
}

#[test]
fn a_survey_finds_new_conflicting_recreated_and_deleted_topics() {
    let mut bed = Bed::new();
    bed.create_local("b");
    let (selection, mut surveyor) = (Selection::of(&link()).expect("valid"), Surveyor::default());
    let mut survey = |names: &[&str], id| {
        let topic = Topic { id: Uuid::from_u128(id), leaders: vec![Leader::default(); 2], ..Topic::default() };
        let source = Cluster {
            topics: names.iter().map(|name| ((*name).to_owned(), topic.clone())).collect(),
            ..Cluster::default()
        };
        surveyor.survey(&bed.image, "m", &selection, &source)
    };
    let found = survey(&["a", "ab", "b", "_schemas", "__consumer_offsets"], 1);
    let names = |topics: &[SourceTopic]| topics.iter().map(|topic| topic.name.clone()).collect::<Vec<_>>();
    assert_eq!([names(&found.changed), names(&found.unchanged), found.conflicts], [["_schemas"], ["a"], ["b"]]);
    assert_eq!(survey(&["a"], 2).stopped, [(bed.id(), CREATED_AGAIN.to_owned())]);
    let listings: [&[&str]; 6] = [&[], &[], &["a"], &[], &[], &[]];
    assert_eq!(listings.map(|names| survey(names, 1).stopped.len()), [0, 0, 0, 0, 0, 1]);
    assert!(Selection::of(&Link { topics: "a)|(b".to_owned(), ..link() }).is_err());
}

#[test]
fn settings_follow_unless_they_are_local_or_unsupported() {
    let config = |(name, value, source): (&'static str, &'static str, i8)| {
        DescribeConfigsResourceResult::default()
            .with_name(name.into())
            .with_value(Some(value.into()))
            .with_config_source(source)
    };
    let configs = [
        ("retention.ms", "604800000", 5),
        ("segment.ms", "604800000", 5),
        ("max.message.bytes", "5000000", 4),
        ("min.insync.replicas", "3", 1),
        ("of.tomorrow", "1", 1),
    ];
    let Settings { followed, unsupported } = Settings::of(&configs.map(config));
    let followed: Vec<_> = followed.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
    assert_eq!(
        followed,
        [("max.message.bytes", Some("5000000")), ("retention.ms", Some("604800000")), ("segment.ms", None)]
    );
    assert_eq!(unsupported, ["of.tomorrow=1"]);
}

#[test]
fn only_the_current_leader_rewinds_and_a_topic_follows_only_after_all_its_partitions() {
    let mut bed = Bed::new();
    let id = bed.id();
    let reverse = |promoted_ms| {
        let topic = ReversedTopic { id, source_id: Uuid::from_u128(1), promoted_ms, ends: vec![5] };
        MirrorCommand::Reverse(Box::new(link()), vec![topic])
    };
    bed.mirror(reverse(9)).expect("ignored");
    assert_eq!(bed.state(), TopicState::Mirroring, "a read-only topic is not taken over");
    bed.mirror(MirrorCommand::BeginPromotion(vec![(id, vec![5, 6])])).expect("begun");
    let end = MirrorCommand::EndPromotion { topics: vec![(id, LeaderEpoch(0))], ends_link: true, now_ms: 7 };
    bed.mirror(end).expect("promoted");
    bed.mirror(reverse(9)).expect("begun");
    bed.mirror(MirrorCommand::BeginPromotion(vec![(id, vec![5, 6])])).expect("ignored");
    let common_ends = bed.image.mirrors.topic(id).expect("mirrored").rewinds.iter().map(|rewind| rewind.common_end);
    assert_eq!((bed.state(), common_ends.collect()), (TopicState::Rewinding, vec![5, 0]));

    let epoch = bed.image.topic("a").expect("it exists").partitions[0].leader_epoch.0;
    for (index, epoch, expected) in
        [(0, epoch, TopicState::Rewinding), (1, epoch - 1, TopicState::Rewinding), (1, epoch, TopicState::Mirroring)]
    {
        let partition = bed.image.topic("a").expect("it exists").partition_id(index);
        let step = RewindStep { partition, leader_epoch: LeaderEpoch(epoch), copy: None };
        bed.mirror(MirrorCommand::Rewind(vec![step])).expect("carried out or ignored");
        bed.mirror(MirrorCommand::EndRewind(vec![id])).expect("carried out or ignored");
        assert_eq!(bed.state(), expected, "partition {index} in epoch {epoch}");
    }
    assert!(bed.image.topic("a").expect("it exists").partitions.iter().all(|p| p.leader_epoch.0 == epoch + 1));
}
