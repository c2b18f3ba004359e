//! ACLs and quotas between two clusters, each of which has a link to the other.

use super::metadata::{Bed, link};
use crate::acl_lockout::{Guard, acls_after, spare_cluster};
use crate::copied_acls_and_quotas::{Copies, keep_for_topics_that_stayed};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::commands::{MirrorCommand, ReversedTopic, SourceSecurity, TopicRef};
use coreline_cluster::controller::mirrors::{Copied, Link};
use coreline_cluster::controller::security::SecurityChange;
use coreline_cluster::controller::{Command, MetadataRecord};
use coreline_formats::ids::LeaderEpoch;
use coreline_formats::protocol::mirror::{Appended, DescribeMirrorResponse};
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::{Acl, Principal};
use kafka_protocol::protocol::{Decodable, Encodable};
use proptest::prelude::*;
use uuid::Uuid;

fn acl(user: &str) -> Acl {
    Acl {
        resource: ResourceKind::Topic,
        pattern: PatternKind::Literal,
        name: "a".to_owned(),
        principal: Principal::user(user),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn on_cluster(user: &str, operation: Operation) -> Acl {
    Acl { resource: ResourceKind::Cluster, name: CLUSTER_NAME.to_owned(), operation, ..acl(user) }
}

impl Bed {
    pub(super) fn set_acl(&mut self, acl: Acl, exists: bool) {
        self.image.apply(&MetadataRecord::Security(SecurityChange::Acl { acl, exists }));
    }

    /// Gives users an ACL and a quota each, or takes both away.
    fn set(&mut self, users: &[&str], exists: bool) {
        for user in users {
            self.set_acl(acl(user), exists);
            let entity = QuotaEntity { user: Some(EntityPart::Named((*user).to_owned())), ..QuotaEntity::default() };
            let (key, limit) = (QuotaKey::parse("producer_byte_rate").expect("a key"), QuotaLimit::new(1000.0));
            let limit = limit.filter(|_| exists);
            self.image.apply(&MetadataRecord::Security(SecurityChange::Quota { entity, key, limit }));
        }
    }

    /// Returns the users with an ACL on the topic, who must be those with a quota.
    fn users(&self) -> Vec<String> {
        let security = &self.image.security;
        let on_topic = security.acls.iter().filter(|acl| acl.resource == ResourceKind::Topic);
        let users: Vec<String> = on_topic.map(|acl| acl.principal.name.clone()).collect();
        let limited = security.quotas.iter().map(|(entity, _)| entity.user.clone());
        assert!(limited.eq(users.iter().map(|user| Some(EntityPart::Named(user.clone())))), "{security:?}");
        users
    }

    /// Returns what a mirror reads from this cluster.
    fn as_source(&self) -> SourceSecurity {
        let all = self.image.security.quotas.iter();
        let quotas = all.flat_map(|(entity, all)| all.iter().map(|(key, limit)| (entity.clone(), *key, *limit)));
        let acls = Some(self.image.security.acls.iter().cloned().collect());
        let mut security = SourceSecurity { acls, quotas: Some(quotas.collect()), ..SourceSecurity::default() };
        Copies::decode(&Copies::of(&self.image, "").encode()).expect("ours").add_to(&mut security);
        security
    }

    fn follow_rights(&mut self, source: &Self) {
        self.mirror(MirrorCommand::FollowSecurity(source.as_source())).expect("followed");
    }

    fn promote(&mut self) {
        self.mirror(MirrorCommand::BeginPromotion(vec![(self.id(), vec![0, 0])])).expect("begun");
        let topics = vec![(self.id(), LeaderEpoch(0))];
        self.mirror(MirrorCommand::EndPromotion { topics, ends_link: true, now_ms: 7 }).expect("promoted");
    }
}

#[test]
fn a_link_removes_only_what_it_has_copied_and_only_if_it_has_read_the_source() {
    let (mut source, mut bed) = (Bed::new(), Bed::new());
    source.set(&["both", "copied"], true);
    bed.set(&["both"], true);
    bed.follow_rights(&source);
    bed.mirror(MirrorCommand::FollowSecurity(SourceSecurity::default())).expect("followed");
    assert_eq!(bed.users(), ["both", "copied"]);
    source.set(&["both", "copied"], false);
    bed.follow_rights(&source);
    assert_eq!(bed.users(), ["both"]);
}

#[test]
fn a_second_attempt_removes_what_was_revoked_since_the_first() {
    let (mut source, mut bed) = (Bed::new(), Bed::new());
    source.set(&["early", "kept", "late"], true);
    bed.follow_rights(&source);
    bed.run(&Command::DeleteTopics { topics: vec![TopicRef::Id(bed.id())] });
    bed.mirror(MirrorCommand::Delete).expect("deleted");
    source.set(&["early"], false);

    let other = Link { source_cluster_id: "other".to_owned(), ..link() };
    bed.mirror(MirrorCommand::Create(Box::new(other))).expect("created");
    bed.follow_rights(&Bed::new());
    assert_eq!(bed.users(), ["early", "kept", "late"], "another source does not decide about them");
    bed.mirror(MirrorCommand::Delete).expect("deleted");

    bed.mirror(MirrorCommand::Create(Box::new(link()))).expect("created");
    bed.follow_rights(&source);
    assert_eq!(bed.users(), ["kept", "late"]);
    source.set(&["late"], false);
    bed.follow_rights(&source);
    assert_eq!((bed.users(), bed.image.mirrors.all_copies().count()), (vec!["kept".to_owned()], 2));
}

#[test]
fn a_reversal_removes_what_the_promoted_cluster_has_revoked() {
    let (mut old, mut new) = (Bed::new(), Bed::new());
    old.promote();
    old.mirror(MirrorCommand::Delete).expect("deleted");
    old.set(&["both", "early", "kept", "late"], true);
    new.set(&["both"], true);
    let of_broker = on_cluster("broker", Operation::ClusterAction);
    old.set_acl(of_broker.clone(), true);
    new.follow_rights(&old);
    new.promote();
    old.set(&["own"], true);
    new.set(&["early"], false);
    new.set_acl(of_broker.clone(), false);

    let topic = ReversedTopic { id: old.id(), source_id: Uuid::from_u128(2), promoted_ms: 7, ends: vec![0, 0] };
    old.mirror(MirrorCommand::Reverse(Box::new(link()), vec![topic])).expect("begun");
    old.follow_rights(&new);
    assert_eq!(old.users(), ["both", "kept", "late", "own"]);
    new.set(&["both", "late"], false);
    old.follow_rights(&new);
    assert_eq!(old.users(), ["kept", "own"]);
    assert!(old.image.security.acls.contains(&of_broker));
}

#[test]
fn what_a_deleted_link_had_promoted_is_copied_in_the_other_direction() {
    let (mut old, mut new) = (Bed::new(), Bed::new());
    old.set(&["moved"], true);
    new.follow_rights(&old);
    new.promote();
    new.mirror(MirrorCommand::Delete).expect("deleted");
    old.set(&["moved"], false);
    old.follow_rights(&new);
    assert_eq!(old.users(), ["moved"]);
}

#[test]
fn a_second_link_does_not_remove_what_has_moved_with_the_first() {
    let (mut source, mut bed) = (Bed::new(), Bed::new());
    let second = |bed: &mut Bed, source: &Bed| {
        let records =
            coreline_cluster::controller::commands::security_records(&bed.image, "second", &source.as_source());
        records.iter().for_each(|record| bed.image.apply(record));
    };
    let created = coreline_cluster::controller::mirrors::MirrorChange::Link("second".to_owned(), Some(link().into()));
    bed.image.apply(&MetadataRecord::Mirror(created));
    source.set(&["moved"], true);
    bed.follow_rights(&source);
    second(&mut bed, &source);
    bed.promote();
    source.set(&["moved"], false);
    second(&mut bed, &source);
    assert_eq!(bed.users(), ["moved"]);
}

#[test]
fn acls_of_topics_that_never_moved_stay_with_this_cluster() {
    use PatternKind::{Literal, Prefixed};
    let on = |(pattern, name): (PatternKind, &str)| Copied::Acl(Acl { pattern, name: name.to_owned(), ..acl("u") });
    let stayed = [(Literal, "bills"), (Prefixed, "bi")];
    let others = [(Literal, "orders"), (Prefixed, "o"), (Literal, "*"), (Literal, "bi"), (Literal, "unknown")];
    let handed_over = stayed.into_iter().chain(others).map(on).collect();
    let mut security = SourceSecurity { handed_over, ..SourceSecurity::default() };
    keep_for_topics_that_stayed(&mut security, &["bills", "orders"].into(), &["orders"].into());
    assert_eq!(security.echoes, stayed.map(on).into());
}

#[test]
fn clusters_that_mirror_each_other_do_not_return_what_one_has_revoked() {
    let (mut east, mut west) = (Bed::new(), Bed::new());
    east.set(&["east", "revoked"], true);
    west.set(&["west"], true);
    for expected in [&["east", "revoked", "west"][..], &["east", "west"]] {
        east.follow_rights(&west);
        west.follow_rights(&east);
        assert_eq!([east.users(), west.users()], [expected; 2]);
        east.set(&["revoked"], false);
    }
}

#[test]
fn acls_that_would_lock_this_cluster_out_are_found_and_held_back() {
    let guard = |super_user: Option<&str>, node: Option<&str>| Guard {
        rules: AuthorizerRules {
            super_users: Vec::from_iter(super_user.map(Principal::user)),
            allows_without_acl: true,
        },
        nodes: vec![node.map(Principal::user)],
    };
    let describe = on_cluster("mirror", Operation::Describe);
    let denial = Acl { permission: Permission::Deny, ..on_cluster("*", Operation::Alter) };
    let (of_node, of_admin) = (on_cluster("node", Operation::ClusterAction), on_cluster("admin", Operation::All));
    // The authorizer, an ACL here, one at the source, and who is locked out.
    let table = [
        (guard(Some("admin"), Some("node")), None, describe.clone(), Some("User:node")),
        (guard(Some("admin"), None), None, describe.clone(), Some("the nodes")),
        (guard(None, Some("node")), None, of_node, Some("the operators")),
        (guard(Some("node"), Some("node")), Some(of_admin.clone()), denial, Some("User:admin")),
        (guard(Some("node"), Some("node")), None, describe.clone(), None),
        (guard(None, Some("admin")), Some(of_admin), describe, None),
    ];
    for (guard, here, there, expected) in table {
        let (mut source, mut bed) = (Bed::new(), Bed::new());
        here.into_iter().for_each(|acl| bed.set_acl(acl, true));
        source.set_acl(there, true);
        source.set(&["reader"], true);
        let mut security = source.as_source();
        let why = guard.locked_out(&bed.image, &acls_after(&bed.image, "m", &security));
        assert_eq!(
            why.as_ref().map(|why| expected.is_some_and(|who| why.contains(who))),
            expected.map(|_| true),
            "{why:?}"
        );
        spare_cluster(&bed.image, &mut security);
        let after = acls_after(&bed.image, "m", &security);
        assert!(guard.locked_out(&bed.image, &after).is_none() && after.contains(&acl("reader")));
    }

    let (mut source, mut bed) = (Bed::new(), Bed::new());
    bed.create_local("mine");
    source.set_acl(Acl { name: "*".to_owned(), ..acl("mirror") }, true);
    let closed = guard(None, None).closed_topics(&bed.image, &acls_after(&bed.image, "m", &source.as_source()));
    assert!(closed.is_some_and(|why| why.contains("found: mine.")));
}

proptest! {
    #[test]
    fn copies_survive_a_response_whose_beginning_is_that_of_older_versions(users in prop::collection::vec(".{1,9}", 0..4)) {
        let echoes = users.iter().map(|user| coreline_cluster::controller::mirrors::Copied::Acl(acl(user))).collect();
        let copies = Copies { echoes, ..Copies::default() };
        let released = Bytes::from([&[0, 0, 0xff, 0xff][..], &[0; 20]].concat());
        let read = |mut bytes: Bytes| Copies::decode(&DescribeMirrorResponse::decode(&mut bytes, 0).expect("valid").details_json.0);
        prop_assert_eq!(read(released.clone()), Ok(Copies::default()));
        let mut bytes = BytesMut::new();
        DescribeMirrorResponse { details_json: Appended(copies.encode()), ..Default::default() }.encode(&mut bytes, 0).expect("valid");
        prop_assert!(bytes.starts_with(&released));
        prop_assert_eq!(read(bytes.freeze()), Ok(copies));
    }
}
