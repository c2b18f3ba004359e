//! What moves with an application, and what the source can change afterwards.

use super::metadata::{Bed, link};
use crate::acl_lockout::Guard;
use crate::copied_acls_and_quotas::{Copies, withheld};
use crate::group_offset_ownership::Handover;
use crate::topic_selection::Selection;
use crate::what_moves_together::{GroupFacts, Move, Surroundings};
use coreline_cluster::controller::Command;
use coreline_cluster::controller::commands::{MirrorCommand, ReversedTopic, SourceSecurity, TopicRef, ended_moves};
use coreline_cluster::controller::mirrors::applications::{Application, Moved};
use coreline_cluster::controller::mirrors::{Copied, Extras, Link, LinkChange};
use coreline_formats::ids::LeaderEpoch;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::acl_matching::{Acls, Verdict};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::{Acl, Principal};
use proptest::prelude::*;
use std::collections::BTreeSet;
use uuid::Uuid;

fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

/// Reads `+user write topic name`, where `-` denies, and a name that ends with `~` is a prefix.
pub(super) fn acl(text: &str) -> Acl {
    let [user, operation, resource, name] = Vec::from_iter(text[1..].split(' '))[..] else { panic!("{text}") };
    Acl {
        resource: match resource {
            "topic" => ResourceKind::Topic,
            "group" => ResourceKind::Group,
            _ => ResourceKind::TransactionalId,
        },
        pattern: if name.ends_with('~') { PatternKind::Prefixed } else { PatternKind::Literal },
        name: name.trim_end_matches('~').to_owned(),
        principal: Principal::user(user),
        host: "*".to_owned(),
        operation: match operation {
            "read" => Operation::Read,
            "write" => Operation::Write,
            _ => Operation::All,
        },
        permission: if text.starts_with('-') { Permission::Deny } else { Permission::Allow },
    }
}

pub(super) fn acls(texts: &str) -> BTreeSet<Acl> {
    texts.split(", ").filter(|text| !text.is_empty()).map(acl).collect()
}

fn source(texts: &str) -> SourceSecurity {
    SourceSecurity { acls: Some(acls(texts)), ..SourceSecurity::default() }
}

/// Each group with the topics that it reads. One whose id ends with `!` has members.
fn around(topics: &str, groups: &[(&str, &str)]) -> Surroundings {
    let group = |(id, reads): &(&str, &str)| {
        let offsets = set(reads).into_iter().map(|topic| (topic, [(0, 1)].into())).collect();
        (id.trim_end_matches('!').to_owned(), GroupFacts { offsets, has_members: id.ends_with('!'), failure: None })
    };
    Surroundings {
        topics: set(topics),
        groups: groups.iter().map(group).collect(),
        ends: [("a".to_owned(), vec![1, 0])].into(),
    }
}

fn with_groups() -> Link {
    Link { extras: Extras { groups: true, ..link().extras }, ..link() }
}

impl Bed {
    pub(super) fn with_acls(texts: &str) -> Self {
        let mut bed = Self::new();
        bed.follow_acls(texts);
        bed
    }

    fn follow_acls(&mut self, texts: &str) -> BTreeSet<Acl> {
        self.mirror(MirrorCommand::FollowSecurity(source(texts))).expect("followed");
        self.image.security.acls.iter().cloned().collect()
    }

    fn decide(&self, topics: &str, groups: &str) -> Application {
        let named = Application { topics: set(topics), groups: set(groups), ..Application::default() };
        let all = around("a ab in other", &[("g", "in"), ("idle", "a"), ("busy!", "a"), ("both", "a other")]);
        Move { waiting: named.groups.clone(), named, ..Move::default() }
            .decide(&self.image, ("m", &with_groups()), &all)
            .0
    }

    /// Moves the topic `a`, and the group `g`, which reads `in`.
    pub(super) fn move_a(&mut self) {
        let application = Box::new(self.decide("a", "g"));
        self.mirror(MirrorCommand::BeginMove(vec![(self.id(), vec![0, 0])], application)).expect("begun");
        let topics = vec![(self.id(), LeaderEpoch(0))];
        self.mirror(MirrorCommand::EndPromotion { topics, ends_link: false, now_ms: 7 }).expect("promoted");
    }

    fn has_moved(&self) -> bool {
        self.image.mirrors.moved("").has(ResourceKind::Group, "g")
    }

    fn delete_a(&mut self) {
        self.run(&Command::DeleteTopics { topics: vec![TopicRef::Id(self.id())] });
    }
}

#[test]
fn internal_topics_belong_to_the_group_with_the_longest_id() {
    let topics = "shop-counts-changelog shop-by-key-repartition shop-c-subscription-response-topic shop-eu-counts-changelog \
                  shop-db-changelog shop-output shopping-x-changelog shop-changelog";
    let all = around(topics, &[("shop", "shop-db-changelog shop-by-key-repartition"), ("shop-eu", "")]);
    let expected = "shop-counts-changelog shop-by-key-repartition shop-c-subscription-response-topic";
    assert_eq!(all.internal_topics(&set("shop")), set(expected));
    assert_eq!(all.internal_topics(&set("shop-eu")), set("shop-eu-counts-changelog"));
}

#[test]
fn a_topic_takes_only_idle_groups_along_and_a_group_takes_none_of_its_inputs() {
    let bed = Bed::with_acls("");
    assert_eq!(bed.decide("a", "").groups, set("idle"));
    let Application { topics, groups, reads, .. } = bed.decide("", "g");
    assert_eq!([topics, groups, reads], ["", "g", "in"].map(set));
}

#[test]
fn users_are_those_whose_acls_name_the_application_most_exactly() {
    // The ACLs, the users that move, and those that are shared.
    let table = [
        ("+u write topic a, +u read topic in, +u read group g, +admin all topic *", "User:u", ""),
        ("+u write topic a, +u write topic other", "", "User:u"),
        ("+u write topic a, +u read group busy", "", "User:u"),
        ("+u write topic a~", "", "User:u"),
        ("+u all topic *", "", "User:u"),
        ("+u read group *, +x read group *", "", ""),
        ("+u write topic a~, +x write topic a~", "", ""),
        ("+* write topic a", "", "User:*"),
        ("+r read topic a, +x read topic a, +x read group both, +y read topic a, +y read topic other", "User:r", ""),
        ("-u write topic a, +mirror read topic *", "", ""),
    ];
    for (texts, users, shared) in table {
        let found = Bed::with_acls(texts).decide("a", "g");
        assert_eq!([found.users, found.shared_users], [users, shared].map(set), "{texts}");
    }
}

#[test]
fn the_source_changes_only_the_acls_of_applications_that_stayed() {
    // At the source during the move, there afterwards, and here afterwards.
    let table = [
        ("+u write topic a, +u write id tx, +x write topic other", "", "+u write topic a, +u write id tx"),
        ("+u write topic a", "-u write topic *, +u read topic other, -* write topic a", "+u write topic a"),
        ("+u write topic a, +u write topic other", "", "+u write topic a"),
        ("+u all topic *, +u read group g~", "", "+u all topic a, +u read group g~"),
        ("+u read group g, +u read group busy, +u read topic in", "", "+u read group g"),
        (
            "+u write topic a",
            "-u read topic other, -u read topic in, -u write id tx",
            "+u write topic a, -u read topic other",
        ),
        (
            "+u read group g, +u read group busy, +u write id g-~, +u write id busy",
            "",
            "+u read group g, +u write id g-~",
        ),
        ("+u read group g, +* read topic in", "", "+u read group g, +u read topic in"),
        ("+x read topic a, +x read group both", "-x read topic a, +y read topic a", "-x read topic a"),
        ("-x read topic a~, -y read topic a, -z read topic in", "", "-x read topic a, -y read topic a"),
        ("+u write topic a", "-* write topic a~", "+u write topic a, -* write topic a~"),
    ];
    for (before, after, expected) in table {
        let mut bed = Bed::with_acls(before);
        bed.move_a();
        for _ in 0..2 {
            assert_eq!(bed.follow_acls(after), acls(expected), "{before}; then {after}");
        }
    }
}

#[test]
fn what_is_deleted_here_does_not_return_and_a_later_denial_is_named() {
    let texts = "+u write topic a, +s read group g, +s all topic *, +x write topic other, -y read topic *";
    let mut bed = Bed::with_acls(texts);
    bed.move_a();
    acls(texts).into_iter().for_each(|acl| bed.set_acl(acl, false));
    assert_eq!(bed.follow_acls(texts), acls("+x write topic other, -y read topic *"));
    for permission in [Permission::Allow, Permission::Deny] {
        assert_eq!(withheld(&bed.image, "", &source(texts), permission), None);
    }
    let note = withheld(&bed.image, "", &source("-u write topic a"), Permission::Deny).expect("it is named");
    assert!(note.contains("denies") && note.ends_with("User:u WRITE on topic a"), "{note}");
    assert_eq!(bed.follow_acls(""), acls("-y read topic a"), "nothing remains of an ACL that was deleted here");
    bed.delete_a();
    bed.follow("a", 2, None).expect("ignored");
    assert!(bed.image.topic("a").is_none());
}

#[test]
fn quotas_move_with_their_user_or_client_id() {
    let named = |name: &str| Some(EntityPart::Named(name.to_owned()));
    let entities = [(named("u"), None), (None, named("c")), (named("x"), None), (Some(EntityPart::Default), None)];
    let entities = entities.map(|(user, client_id)| QuotaEntity { user, client_id, ip: None });
    let mut bed = Bed::with_acls("");
    let limits_after = |bed: &mut Bed, limit: Option<f64>| {
        let limit = limit.and_then(QuotaLimit::new);
        let quotas = entities.iter().filter_map(|entity| Some((entity.clone(), QuotaKey::ALL[0], limit?))).collect();
        bed.mirror(MirrorCommand::FollowSecurity(SourceSecurity { quotas: Some(quotas), ..Default::default() }))
            .expect("followed");
        entities
            .each_ref()
            .map(|entity| bed.image.security.quotas.of(entity).map_or(0.0, |all| all[&QuotaKey::ALL[0]].get()))
    };
    limits_after(&mut bed, Some(1.0));
    let application = Application { users: set("User:u"), client_ids: set("c"), ..Application::default() };
    bed.mirror(MirrorCommand::BeginMove(Vec::new(), application.into())).expect("moved");
    assert_eq!(limits_after(&mut bed, Some(2.0)), [1.0, 1.0, 2.0, 2.0]);
    assert_eq!(limits_after(&mut bed, None), [1.0, 1.0, 0.0, 0.0]);
}

#[test]
fn a_move_outlasts_its_link_and_its_topics_but_not_a_reversal() {
    let moved = || {
        let mut bed = Bed::with_acls("+u write topic a, +x write topic other");
        bed.move_a();
        bed
    };
    for is_deleted in [false, true] {
        let mut bed = moved();
        if is_deleted {
            bed.delete_a();
        }
        bed.mirror(MirrorCommand::Delete).expect("deleted");
        bed.mirror(MirrorCommand::Create(link().into())).expect("created");
        assert!(bed.has_moved());
        assert_eq!(bed.follow_acls(""), acls("+u write topic a"));
    }

    let mut bed = moved();
    let copies = Copies::of(&bed.image, "");
    let one = |text| BTreeSet::from([Copied::Acl(acl(text))]);
    assert_eq!([copies.handed_over, copies.echoes], ["+u write topic a", "+x write topic other"].map(one));
    let topic = ReversedTopic { id: bed.id(), source_id: Uuid::from_u128(1), promoted_ms: 9, ends: vec![0, 0] };
    bed.mirror(MirrorCommand::Reverse(link().into(), vec![topic])).expect("begun");
    assert_eq!(bed.image.mirrors.applications_from("").count(), 0);

    let mut bed = moved();
    let forget = |groups| MirrorCommand::Forget(Application { groups: set(groups), ..Application::default() }.into());
    assert!(bed.mirror(forget("g typo")).is_err_and(|why| why.contains("'typo'")) && bed.has_moved());
    assert!(bed.mirror(forget("g")).is_ok() && !bed.has_moved());
}

#[test]
fn filters_never_leave_out_a_denial() {
    let pattern = |text: &str| Some(text.to_owned());
    let change = LinkChange {
        exclude_topics: pattern("b"),
        groups: pattern("g.*"),
        exclude_groups: pattern("g2"),
        exclude_acls: pattern("User:x"),
        ..Default::default()
    };
    let filtered = change.applied_to(link());
    let released = serde_json::to_string(&link()).expect("encodes");
    assert!(!released.contains("filters") && !released.contains("tiers"));
    let selection = Selection::of(&filtered).expect("valid");
    assert_eq!(["a", "b", "c"].map(|name| selection.has_topic(name)), [true, false, false]);
    assert_eq!(["g1", "g2", "h"].map(|id| selection.has_group(id)), [true, false, false]);
    let some = ["+u read topic a", "+x read topic a", "-x read topic a"];
    assert_eq!(some.map(|text| selection.has_acl(&acl(text))), [true, false, true]);
}

#[test]
fn a_group_without_members_is_taken_along_only_if_it_has_read_every_partition() {
    let (bed, named) = (Bed::with_acls(""), Application { topics: set("a"), ..Application::default() });
    let moving = Move { named, ..Move::default() };
    for (ends, is_taken) in [(Some([1, 0]), true), (Some([2, 0]), false), (Some([1, 1]), false), (None, false)] {
        let ends = ends.into_iter().map(|ends| ("a".to_owned(), ends.to_vec())).collect();
        let all = Surroundings { ends, ..around("a", &[("job", "a")]) };
        let (along, left) = moving.other_readers(&bed.image, ("m", &with_groups()), &all);
        assert_eq!((along.len(), left.len()), if is_taken { (1, 0) } else { (0, 1) }, "{all:?}");
    }
}

#[test]
fn a_streams_group_is_not_taken_along_without_its_internal_topics() {
    let (bed, all) = (Bed::with_acls(""), around("a shop-n-changelog", &[("shop", "a")]));
    for (topics, count) in [("a", 0), ("a shop-n-changelog", 1)] {
        let moving = Move { named: Application { topics: set(topics), ..Application::default() }, ..Move::default() };
        assert_eq!(moving.other_readers(&bed.image, ("m", &with_groups()), &all).0.len(), count, "{topics}");
    }
}

#[test]
fn a_group_that_was_taken_along_is_forgotten_alone_and_leaves_when_it_is_named() {
    // Whether the group is named later, what is forgotten, and the applications that are left.
    let table = [
        (false, ("", "idle"), "topics a; users User:u"),
        (true, ("", "idle"), "topics a; users User:u"),
        (false, ("a", ""), ""),
        (true, ("a", ""), "groups idle; reading a; users User:r"),
    ];
    for (is_named, (topics, groups), expected) in table {
        let mut bed = Bed::with_acls("+u write topic a, +r read topic a, +r read group idle");
        bed.mirror(MirrorCommand::BeginMove(Vec::new(), bed.decide("a", "").into())).expect("moved");
        if is_named {
            bed.mirror(MirrorCommand::BeginMove(Vec::new(), bed.decide("", "idle").into())).expect("moved");
        }
        let names = Application { topics: set(topics), groups: set(groups), ..Application::default() };
        bed.mirror(MirrorCommand::Forget(names.into())).expect("forgotten");
        let left: String = bed.image.mirrors.applications_from("").map(|(_, left)| left.in_words()).collect();
        assert_eq!(left, expected, "{is_named} {topics} {groups}");
    }
}

#[test]
fn what_is_left_of_a_revoked_prefix_ends_with_the_move() {
    let mut bed = Bed::with_acls("+u all topic a~");
    bed.move_a();
    assert_eq!(bed.follow_acls(""), acls("+u all topic a"));
    let names = Application { topics: set("a"), ..Application::default() };
    bed.mirror(MirrorCommand::Forget(names.into())).expect("forgotten");
    assert_eq!(bed.follow_acls(""), acls(""));
}

#[test]
fn a_user_moves_once_and_must_exist() {
    let mut bed = Bed::with_acls("+r read topic a, +r read group g");
    let begin = |application: Application| MirrorCommand::BeginMove(Vec::new(), application.into());
    bed.mirror(begin(bed.decide("", "g"))).expect("moved");
    assert_eq!(bed.decide("a", "").users, set(""));
    let with_user = |user| Application { users: set(user), ..Application::default() };
    let check = |user| Move { named: with_user(user), ..Move::default() }.check_names(&bed.image, &link());
    assert!(check("User:r").is_ok() && check("User:typo").is_err_and(|why| why.message().contains("--user")));

    bed.mirror(begin(with_user("User:r"))).expect("moved");
    let said = bed.mirror(MirrorCommand::Forget(Application { groups: set("g"), ..Application::default() }.into()));
    let expected =
        ["Follows the source again: groups g; reading in", "Stays here with another application: users User:r"];
    let said = said.expect("forgotten");
    assert_eq!(said, expected);
    assert_eq!(Vec::from_iter(ended_moves(said)), [expected[0]]);
}

#[test]
fn a_former_source_learns_which_groups_have_left_it() {
    let mut bed = Bed::with_acls("");
    assert_eq!(Handover::of(&bed.image, "").mirrored, [Uuid::from_u128(1)].into());
    bed.move_a();
    let stayed = |bed: &Bed| ["g", "busy"].map(|group| Handover::of(&bed.image, "").has_left_behind(group, "a"));
    assert_eq!(stayed(&bed), [false, true]);
    bed.mirror(MirrorCommand::EndPromotion { topics: Vec::new(), ends_link: true, now_ms: 8 }).expect("promoted");
    assert_eq!(stayed(&bed), [false, false]);
}

#[test]
fn only_a_topic_that_is_closed_at_the_source_and_open_here_gets_a_placeholder() {
    let guard =
        Guard { rules: AuthorizerRules { super_users: Vec::new(), allows_without_acl: true }, nodes: Vec::new() };
    let [there, here] = ["+u read topic a~", "+x read topic ab"].map(|texts| Bed::with_acls(texts).image.security.acls);
    assert_eq!(
        guard.closing_acls(&there, &here, &["a", "ab", "other"].into()),
        [acl("-coreline-mirror-placeholder all topic a")]
    );
}

fn any_acl() -> impl Strategy<Value = String> {
    "[+-](u|x|\\*) (read|write|all) (topic (a|ab|in|other|a~|\\*)|group (g|busy|g~|\\*))"
}

proptest! {
    /// The source revokes any of its ACLs after a move.
    #[test]
    fn no_user_gains_a_permission_on_what_has_moved_and_its_users_lose_none(
        all in prop::collection::vec((any_acl(), any::<bool>()), 0..8),
    ) {
        let texts = |keeps_all: bool| Vec::from_iter(all.iter().filter(|(_, stays)| keeps_all || *stays).map(|(text, _)| text.as_str())).join(", ");
        let mut bed = Bed::with_acls(&texts(true));
        bed.move_a();
        let before: Acls = (*bed.image.security.acls).clone();
        bed.follow_acls(&texts(false));
        let (_, application) = bed.image.mirrors.applications_from("").next().expect("it has moved");
        prop_assert!(Moved::of([application]).has(ResourceKind::Topic, "a"));
        for user in ["u", "x", "y"].map(Principal::user) {
            let is_its_user = application.users.union(&application.shared_users).any(|own| *own == user.to_string());
            for (operation, kind, name) in [
                (Operation::Write, ResourceKind::Topic, "a"),
                (Operation::Read, ResourceKind::Topic, "a"),
                (Operation::Read, ResourceKind::Group, "g"),
            ] {
                let may = |acls: &Acls| acls.decide((&user, None), operation, (kind, name)) == Verdict::Allowed;
                let (could, can) = (may(&before), may(&bed.image.security.acls));
                prop_assert!(if is_its_user { can == could } else { could || !can }, "{user} {operation:?} {name}");
            }
        }
    }
}
