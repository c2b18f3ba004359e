//! The states of the items of a source, and what follows from them.

use super::applications::{acl, acls};
use super::metadata::{Bed, link};
use crate::acl_lockout::{closing_acl, open_without_acl};
use crate::source_response_parsing::{Cluster, Topic};
use crate::states::{Finding, Inventory, Item, State, States};
use crate::topic_selection::set_local_retention;
use coreline_cluster::controller::commands::{MirrorCommand, SourceSecurity, SourceTopic};
use coreline_cluster::controller::mirrors::{Copied, Extras, Filters, Link};
use coreline_cluster::controller::{Command, Outcome};
use coreline_formats::ids::LeaderEpoch;
use coreline_security::Acl;
use std::collections::{BTreeMap, BTreeSet};

fn second() -> Link {
    let filters =
        Filters { exclude_groups: "tmp".to_owned(), exclude_acls: "User:tmp".to_owned(), ..Filters::default() };
    let extras = Extras { groups: true, acls: true, ..Extras::default() };
    Link { topics: "ab|new|own".to_owned(), extras, filters, ..link() }
}

fn right(text: &str) -> Item {
    Item::Right(Copied::Acl(acl(text)))
}

impl Bed {
    fn on_second(&mut self, command: MirrorCommand) {
        let outcome = self.run(&Command::Mirror("n".to_owned(), command));
        assert!(matches!(outcome, Outcome::Decisions(Ok(_))), "{outcome:?}");
    }

    /// Adds the link `n`, with its topic `ab`.
    fn add_second(&mut self) {
        self.on_second(MirrorCommand::Create(second().into()));
        let topics = vec![SourceTopic { name: "ab".to_owned(), partitions: 1, replicas: 1, ..SourceTopic::default() }];
        self.on_second(MirrorCommand::FollowTopics { topics, now_ms: 0 });
    }

    /// Lets `n` follow a source that has these topics and ACLs, and returns the ACLs here.
    fn second_follows(&mut self, topics: &str, texts: &str) -> BTreeSet<Acl> {
        let topics = topics.split(' ').map(|name| (name.to_owned(), Topic::default())).collect();
        let seen: Inventory =
            acls(texts).into_iter().map(|acl| (Item::Right(Copied::Acl(acl)), Finding::Nothing)).collect();
        let (link, listing) = (second(), Cluster { topics, ..Cluster::default() });
        let wanted = States::new(&self.image, &link).expect("valid").with_listing(&listing).wanted_acls(&seen);
        self.on_second(MirrorCommand::FollowSecurity(SourceSecurity { acls: Some(wanted), ..Default::default() }));
        self.image.security.acls.iter().cloned().collect()
    }
}

#[test]
fn an_item_has_the_same_state_whichever_mirror_asks() {
    use Finding::{Forbidden, Nothing, Ours};
    use State::{Excluded, Following, Local, Moved, Shared, Undecided};
    let mut bed = Bed::with_acls("+u write topic a, +x read topic ab, +x read topic a, -y read topic a~");
    bed.add_second();
    bed.move_a();
    bed.create_local("own");
    bed.set_acl(acl("+x read topic own"), true);
    let (topic, group) = (|name: &str| Item::Topic(name.to_owned()), |id: &str| Item::Group(id.to_owned()));
    let table = [
        (topic("a"), Nothing, Moved),
        (topic("ab"), Nothing, Following),
        (topic("new"), Nothing, Following),
        (topic("logs"), Nothing, Excluded),
        (topic("own"), Nothing, Undecided),
        (topic("own"), Ours, Local),
        (group("g"), Forbidden, Moved),
        (group("h"), Nothing, Following),
        (group("h"), Ours, Local),
        (group("h"), Forbidden, Undecided),
        (group("tmp"), Forbidden, Excluded),
        (right("+u write topic a"), Nothing, Moved),
        (right("+x read topic ab"), Nothing, Following),
        (right("+x read topic a"), Nothing, Shared),
        (right("-y read topic a~"), Nothing, Shared),
        (right("+tmp read topic ab"), Nothing, Excluded),
        (right("-tmp read topic ab"), Nothing, Following),
        (right("+x read topic own"), Nothing, Local),
        (right("+z read topic own"), Ours, Local),
        (right("-u write topic a"), Nothing, Undecided),
    ];
    for asker in [link(), second()] {
        let states = States::new(&bed.image, &asker).expect("valid");
        for (item, finding, expected) in &table {
            assert_eq!(states.of(item, *finding), *expected, "{item:?} {finding:?}");
        }
        let seen = [(topic("own"), Nothing), (group("h"), Forbidden), (right("-u write topic a"), Nothing)].into();
        assert_eq!(
            states.undecided(&seen).len(),
            if asker == second() { 3 } else { 0 },
            "only a link that selects them fails"
        );
    }
}

#[test]
fn a_copy_that_has_lost_its_source_can_only_be_closed_further() {
    // At the source before the deletion of `ab`, there afterwards, and here afterwards.
    let table = [
        ("-x read topic ab, +y read topic ab", "", "-x read topic ab"),
        ("-x read topic ab~", "", "-x read topic ab"),
        (
            "",
            "+x read topic ab, +y read topic *, -z read topic ab, +x read topic a",
            "-z read topic ab, +x read topic a",
        ),
        ("+x read topic ab, -x read topic a", "+x read topic ab", "+x read topic ab"),
    ];
    for (before, after, expected) in table {
        let mut bed = Bed::with_acls("");
        bed.add_second();
        bed.second_follows("a ab", before);
        assert_eq!(bed.second_follows("a", after), acls(expected), "{before}; then {after}");
        bed.on_second(MirrorCommand::Stop(bed.image.topic("ab").expect("it exists").id, "it is gone".to_owned()));
        assert_eq!(bed.second_follows("a ab", after), acls(expected), "also beside a new topic of that name");
    }
}

#[test]
fn a_later_mirror_takes_over_only_the_acls_on_its_topics() {
    let mut bed = Bed::with_acls("+u write topic a, +u read group g, +x read topic ab, +y read topic a~");
    bed.mirror(MirrorCommand::BeginPromotion(vec![(bed.id(), vec![0, 0])])).expect("begun");
    let topics = vec![(bed.id(), LeaderEpoch(0))];
    bed.mirror(MirrorCommand::EndPromotion { topics, ends_link: true, now_ms: 7 }).expect("promoted");
    bed.add_second();
    for _ in 0..2 {
        assert_eq!(bed.second_follows("a ab", ""), acls("+u write topic a, +u read group g, +y read topic a"));
    }
}

#[test]
fn a_group_whose_acls_are_all_left_out_gets_a_placeholder() {
    let after = Bed::with_acls("+x read group closed").image.security.acls;
    let table = [
        ("group g", true),
        ("group g~", true),
        ("id tx", true),
        ("group closed", false),
        ("group *", false),
        ("topic t", false),
    ];
    for (resource, is_due) in table {
        let expected = is_due.then(|| acl(&format!("-coreline-mirror-placeholder all {resource}")));
        assert_eq!(closing_acl(&acl(&format!("+tmp read {resource}")), &after), expected);
    }
}

#[test]
fn a_tiered_copy_gets_a_local_retention_unless_it_has_one() {
    let map = |text: &str| -> BTreeMap<String, String> {
        text.split_whitespace()
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    };
    // The settings at the source, those of the copy, and its local retention afterwards.
    let table = [
        ("local.retention.ms=5 retention.ms=-1", None, "local.retention.ms=5"),
        ("local.retention.ms=-2 local.retention.bytes=9", None, "local.retention.bytes=9"),
        ("local.retention.ms=-2", None, "local.retention.ms=3600000"),
        ("retention.ms=60000", None, ""),
        ("cleanup.policy=compact", None, ""),
        ("local.retention.ms=5", Some(""), ""),
        ("local.retention.ms=5", Some("remote.storage.enable=true"), "local.retention.ms=5"),
        ("local.retention.ms=5", Some("remote.storage.enable=true local.retention.ms=7"), "local.retention.ms=7"),
        ("local.retention.ms=5", Some("remote.storage.enable=true local.retention.ms=-2"), "local.retention.ms=-2"),
        ("retention.ms=6", Some("remote.storage.enable=true local.retention.ms=7"), ""),
    ];
    for (source, here, expected) in table {
        let here = here.map(map);
        let after = |frees_disks| {
            let mut followed = map(source).into_iter().map(|(key, value)| (key, Some(value))).collect();
            set_local_retention(&mut followed, here.as_ref(), frees_disks);
            followed.retain(|key, _| key.starts_with("local."));
            followed
        };
        assert_eq!(after(false), BTreeMap::new());
        let own = here.iter().flatten().filter(|(key, _)| key.starts_with("local."));
        let all: BTreeMap<_, _> =
            own.map(|(key, value)| (key.clone(), Some(value.clone()))).chain(after(true)).collect();
        let all: BTreeMap<_, _> = all.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        assert_eq!(all, map(expected), "{source}; {here:?}");
    }
}

#[test]
fn a_topic_without_acls_is_open_at_the_source_only_with_a_proof() {
    const ALL: i32 = i32::MAX;
    const READ: i32 = 1 << coreline_security::acl_binding::Operation::Read as i32;
    const UNTOLD: i32 = i32::MIN;
    // What the mirror may do with the cluster and with the topics `a` and `b`, whether the source says that it is open, and the result.
    let table: [(_, _, _, &[&str]); 5] = [
        (ALL, [ALL, ALL], false, &[]),
        (UNTOLD, [UNTOLD, UNTOLD], false, &[]),
        (UNTOLD, [ALL, READ], false, &["a"]),
        (READ, [ALL, ALL], false, &["a", "b"]),
        (UNTOLD, [UNTOLD, UNTOLD], true, &["a", "b"]),
    ];
    for (operations, of_topics, is_declared_open, expected) in table {
        let topics = ["a", "b"].into_iter().zip(of_topics);
        let topics = topics.map(|(name, operations)| (name.to_owned(), Topic { operations, ..Topic::default() }));
        let listing = Cluster { topics: topics.collect(), operations, ..Cluster::default() };
        assert_eq!(
            Vec::from_iter(open_without_acl(&listing, is_declared_open)),
            expected,
            "{operations} {of_topics:?}"
        );
    }
}

#[test]
fn a_later_mirror_revokes_before_it_creates_a_topic() {
    let mut bed = Bed::with_acls("+u write topic a, +y read topic n~");
    bed.mirror(MirrorCommand::BeginPromotion(vec![(bed.id(), vec![0, 0])])).expect("begun");
    let topics = vec![(bed.id(), LeaderEpoch(0))];
    bed.mirror(MirrorCommand::EndPromotion { topics, ends_link: true, now_ms: 7 }).expect("promoted");
    bed.add_second();
    assert_eq!(bed.second_follows("a ab", ""), acls("+u write topic a, +y read topic n~"));
    let new_topics = ["new".to_owned()].into();
    bed.on_second(MirrorCommand::FollowSecurity(SourceSecurity {
        acls: Some(acls("")),
        new_topics,
        ..Default::default()
    }));
    assert_eq!(BTreeSet::from_iter(bed.image.security.acls.iter().cloned()), acls("+u write topic a"));
}
