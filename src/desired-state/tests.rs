//! Files, plans and rights, from text to text.

use crate::lockout_and_exposure_checks::{Rights, User};
use crate::plan::{Plan, plan};
use crate::read::{Units, read};
use crate::state::{File, Prefixes, State, Topic, is_secret};
use crate::summary::changes;
use crate::write::{to_json, to_yaml};
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::{Acl, Principal};
use proptest::prelude::*;
use std::collections::BTreeSet;

const SHOP: &str = include_str!("testdata/shop.yaml");
const UNITS: Units =
    Units { setting: |_, value| Ok(value.to_owned()), quota: |_, value| value.parse().map_err(|_| "no number".into()) };

fn file(text: &str) -> File {
    read(text, UNITS).unwrap_or_else(|problems| panic!("{problems:?}\n{text}"))
}

fn planned(wanted: &str, cluster: &str, prunes: bool) -> Plan {
    plan(&file(wanted), &file(cluster).state, &BTreeSet::from(["a.mirrored".to_owned()]), prunes)
}

fn lines(plan: &Plan) -> Vec<String> {
    changes(plan).iter().map(ToString::to_string).collect()
}

#[test]
fn an_empty_cluster_gets_all_of_a_file() {
    let expected = [
        "+ setting log.retention.ms: (not set) -> 604800000",
        "+ topic shop.customers: partitions 6, replication-factor 1, cleanup.policy compact,delete",
        "+ topic shop.orders: partitions 6, replication-factor 1, coreline.deletion.protection true, retention.ms 2592000000",
        "+ role shop.billing: member CN=Zoë,O=shop",
        "+ role shop.billing: member alice",
        "+ acl deny User:mallory All on topic shop.customers from 10.0.0.0/8",
        "+ acl allow Group:shop.billing Read on topic-prefix shop.",
        "+ acl allow Group:shop.billing Describe on topic-prefix shop.",
        "+ quota user alice, client-id (default): producer_byte_rate (not set) -> 1048576",
    ];
    assert_eq!(lines(&planned(SHOP, "{settings: {}, topics: {}, roles: {}, acls: [], quotas: []}", true)), expected);
    assert_eq!(planned(SHOP, SHOP, true), Plan::default());
    crate::fuzz(SHOP, UNITS);
}

#[test]
fn each_problem_names_its_line() {
    let bomb: String = (1..9).map(|n| format!("k{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(20))).collect();
    for (text, line, words) in [
        ("", 1, "empty"),
        ("topic:\n  a: {}", 1, "expected prefixes, settings"),
        ("topics:\n  a: {}\n  a: {}", 3, "twice"),
        ("topics:\n  a:\n    partitions: 1.5", 3, "whole number"),
        ("topics:\n  a:\n    replicas: 3", 3, "replication-factor"),
        ("topics:\n  a b: {}", 2, "invalid topic name"),
        ("topics:\n  __consumer_offsets: {}", 2, "internal"),
        ("topics:\n  a:\n    config:\n      retention.ms:\n      b: 1", 4, "expected a value"),
        ("topics: {}\n---\nacls: []", 3, "second"),
        ("topics: {}\n\0acls: []", 2, "NUL"),
        ("\nprefixes: [shop.*]", 2, "write \"shop.\""),
        ("settings:\n  listener.name.a.ssl.key.password: hunter2", 2, "secret"),
        ("acls:\n- allow: alice", 2, "User:alice"),
        ("acls:\n- allow: User:a\n  topic: *\n", 3, "in quotes"),
        ("acls:\n- allow: User:a\n  topic: t\n  group: g", 4, "one resource"),
        ("acls:\n- allow: User:a\n  topic: t", 2, "needs operations"),
        ("acls:\n- allow: User:a\n  operations: Reed", 3, "Read"),
        ("quotas:\n- user: a\n- user: a", 3, "line 2"),
        ("roles:\n  a: alice, bob", 2, "a list"),
        ("topics: !env X", 1, "tag"),
        (&"- ".repeat(100), 1, "nesting"),
        (&format!("k0: &a0 x\n{bomb}"), 6, "aliases"),
    ] {
        let problems = read(text, UNITS).expect_err(text);
        let [problem] = &problems[..] else { panic!("{text}: {problems:?}") };
        assert!(problem.line == line && problem.message.contains(words), "{text}: {problem}");
        assert!(!problem.message.contains("hunter2"));
    }
    let both = read("topics:\n  a: {partitions: 0}\n  b: {partitions: x}", UNITS).expect_err("2 problems");
    assert_eq!(both.iter().map(|problem| problem.line).collect::<Vec<_>>(), [2, 3]);
}

#[test]
fn urls_with_credentials_are_secrets() {
    assert!(is_secret("some.url", "https://user:word@host/path") && !is_secret("some.url", "abfs://data@host:1/a:b@c"));
}

#[test]
fn only_what_is_claimed_and_unguarded_is_pruned() {
    let cluster = "
settings: {log.retention.ms: 1}
topics:
  a.old: {}
  a.mirrored: {}
  a.protected: {config: {coreline.deletion.protection: true}}
  b.other: {}
roles: {a.staff: [x], b.staff: [x, y]}
acls:
- {allow: 'User:x', operations: Read, topic: a.old}
- {allow: 'User:x', operations: Read, topic-prefix: a}
- {allow: 'User:x', operations: Read, topic: '*'}
- {allow: 'User:x', operations: [ClusterAction, Create], cluster: true}
quotas: [{user: a.x, request_percentage: 1}, {default-user: true, request_percentage: 1}]";
    let wanted = |prefix: &str| {
        format!("{{prefixes: [{prefix}], settings: {{}}, topics: {{}}, roles: {{b.staff: [x]}}, acls: [], quotas: []}}")
    };
    let expected = [
        "- topic a.old",
        "- role a.staff: member x",
        "- acl allow User:x Read on topic a.old",
        "- quota user a.x: request_percentage 1 -> (not set)",
    ];
    assert_eq!(lines(&planned(&wanted("a., kafka"), cluster, true)), expected);
    assert_eq!(lines(&planned(&wanted("''"), cluster, true)).len(), 11);
    for (wanted, prunes) in [(wanted("''"), false), (wanted(""), true), ("prefixes: ['']\ntopics:".to_owned(), true)] {
        assert_eq!(lines(&planned(&wanted, cluster, prunes)), [""; 0], "{wanted}");
    }
}

#[test]
fn pruning_keeps_the_backups_and_the_replicas_of_a_cluster() {
    let cluster = "settings: {coreline.backup.interval.ms: 60000, min.insync.replicas: 2, log.segment.bytes: 2097152}";
    let plan = planned("{prefixes: [''], settings: {}}", cluster, true);
    assert_eq!((Vec::from_iter(plan.settings.into_keys()), plan.kept.len()), (vec!["log.segment.bytes".to_owned()], 2));
}

#[test]
fn a_listed_topic_gets_exactly_its_settings_but_keeps_its_guards() {
    let cluster = "topics: {a: {partitions: 2, replication-factor: 1, config: {
        segment.ms: 1, coreline.deletion.protection: true, min.cleanable.dirty.ratio: 0.5, cleanup.policy: 'compact,delete'}}}";
    let wanted = "topics: {a: {partitions: 3, replication-factor: 2, config: {
        min.cleanable.dirty.ratio: 0.50, cleanup.policy: 'compact, delete'}}}";
    let expected = ["segment.ms 1 -> (not set)", "partitions 2 -> 3", "replication-factor 1 -> 2"];
    assert_eq!(lines(&planned(wanted, cluster, false)), expected.map(|details| format!("~ topic a: {details}")));
    assert_eq!(planned("topics:\n  a: {partitions: 1}", cluster, false).problems[0].line, 2);
}

#[test]
fn other_spellings_are_the_same_thing() {
    let quotas = |ip, yes| format!("quotas: [{{ip: '{ip}', connection_creation_rate: 5}}, {{default-ip: {yes}}}]");
    assert_eq!(planned(&quotas("0:0:0:0:0:0:0:1", "True"), &quotas("::1", "true"), true), Plan::default());
    assert_eq!(planned("topics:\n  a.b: {}\n  a_b: {}", "topics: {}", false).problems[0].line, 3);
}

#[test]
fn wider_access_is_found() {
    let (allow, deny) =
        ("{allow: 'User:a', operations: Read, topic: t}", "{deny: 'Group:r', operations: Read, topic: t}");
    let cluster = format!("{{settings: {{}}, roles: {{r: [a]}}, acls: [{allow}, {deny}]}}");
    for (wanted, expected) in [
        (format!("acls: [{deny}]"), &[][..]),
        (format!("acls: [{allow}]"), &["deletes 'deny Group:r"][..]),
        ("acls: []".to_owned(), &["deletes 'deny", "deletes the last ACL of topic t"][..]),
        ("roles: {}".to_owned(), &["frees a"][..]),
        ("settings: {coreline.acl.groups.enable: false}".to_owned(), &["switches off"][..]),
    ] {
        let plan = planned(&format!("prefixes: ['']\n{wanted}"), &cluster, true);
        let found = Rights::of(&file(&cluster).state, true).exposures(&plan);
        assert_eq!(found.len(), expected.len(), "{wanted}: {found:?}");
        assert!(found.iter().zip(expected).all(|(found, start)| found.starts_with(start)), "{found:?}");
    }
}

#[test]
fn the_user_is_never_locked_out() {
    let acl = |rule: &str| format!("{{{rule}, operations: Alter, cluster: true}}");
    let [me, other, role, denied] =
        ["allow: 'User:me'", "allow: 'User:b'", "allow: 'Group:r'", "deny: 'User:*'"].map(acl);
    let known = User {
        principal: Some(Principal::user("me")),
        super_users: Some(Vec::new()),
        is_open: Some(false),
        address: None,
    };
    let is_super = User { super_users: Some(vec![Principal::user("me")]), ..known.clone() };
    let (open, unknown) =
        (User { is_open: Some(true), ..known.clone() }, User { is_open: Some(false), ..User::default() });
    let (none, both) = (String::new(), format!("{me}, {other}"));
    for (user, before, after, members, expected) in [
        (&known, &both, &me, "me", None),
        (&known, &both, &other, "me", Some("User:me")),
        (&known, &me, &none, "me", Some("User:me")),
        (&known, &me, &format!("{me}, {denied}"), "me", Some("User:me")),
        (&known, &me, &role, "me", None),
        (&known, &role, &role, "b", Some("User:me")),
        (&is_super, &both, &other, "me", None),
        (&open, &none, &other, "me", Some("User:me")),
        (&open, &none, &both, "me", None),
        (&unknown, &both, &me, "me", Some("User:b")),
        (&unknown, &none, &other, "me", None),
    ] {
        let cluster = format!("{{roles: {{r: [me]}}, acls: [{before}]}}");
        let plan = planned(&format!("{{prefixes: [''], roles: {{r: [{members}]}}, acls: [{after}]}}"), &cluster, true);
        let found = Rights::of(&file(&cluster).state, true).locked_out(&plan, user).map(|who| who.to_string());
        assert_eq!(found.as_deref(), expected, "{user:?}: {before} -> {after}");
    }
}

proptest! {
    #[test]
    fn any_name_survives_yaml_and_json(
        topic in "[a-z0-9_-][a-z0-9._-]{0,5}|null|true|1e3",
        text in "(?s).{1,6}|[-:#*&!~ a1.,\"'\\\\]{1,4}|null|1e3|0.50|\\+1|<<",
    ) {
        let acl = Acl {
            resource: ResourceKind::Group,
            pattern: PatternKind::Prefixed,
            name: text.clone(),
            principal: Principal::user(&text),
            host: "::1".to_owned(),
            operation: Operation::DescribeConfigs,
            permission: Permission::Deny,
        };
        let config = [("a.key".to_owned(), text)].into();
        let topics = Some([(topic.clone(), Topic { config, ..Topic::default() })].into());
        let (state, prefixes) = (State { topics, acls: Some([acl].into()), ..State::default() }, Prefixes([topic].into()));
        for written in [to_yaml(&state, &prefixes), to_json(&state, &prefixes).expect("small").to_string()] {
            let again = file(&written);
            prop_assert_eq!((&again.state, &again.prefixes), (&state, &prefixes), "{}", written);
        }
    }

    #[test]
    fn a_damaged_file_is_refused_or_keeps_its_meaning(at in 0..SHOP.len(), cut in 0..9_usize, new in "[-:\\[\\]{}&*!|>'\"#? \n\ta1]{0,4}") {
        let (from, to) = (SHOP.floor_char_boundary(at), SHOP.floor_char_boundary(at + cut));
        crate::fuzz(&format!("{}{new}{}", &SHOP[..from], &SHOP[to..]), UNITS);
    }
}
