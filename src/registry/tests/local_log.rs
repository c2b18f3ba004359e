//! Two registries change at the same time: the source's, which writes `_schemas`, and that of a cluster which mirrors it.

use super::replay::{answers, change, compacted};
use super::{A, B, B_WITH_DEFAULT, C_WITH_DEFAULT, NOTHING, TestBed, avro_record, request, schema};
use crate::{Decision, Log, Registry, SchemaId, TopicRecord};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const RANGE: i32 = 101;
const FIRST_ID: i32 = 101_000_001;
const FIRST_NUMBER: i32 = 101_001;

fn apply(registry: &mut Registry, log: Log, records: &[TopicRecord]) {
    for TopicRecord { key, value } in records {
        let offset = registry.local.as_ref().map_or(0, |local| local.source_next);
        // A record whose id is in use is refused.
        let _ = registry.apply_from((log, offset), Some(key), value.as_deref(), None);
    }
}

/// Returns the registry of a node that has just started.
fn read(main: &[TopicRecord], local: &[TopicRecord]) -> Registry {
    let mut registry = Registry::default().with_local_log(RANGE);
    apply(&mut registry, Log::Local, local);
    apply(&mut registry, Log::Main, main);
    assert!(!registry.needs_replay());
    registry
}

/// Returns what compaction leaves of the local log: the last record of each key.
fn compacted_with_tombstones(log: &[TopicRecord]) -> Vec<TopicRecord> {
    let is_last = |at: usize| log[at + 1..].iter().all(|later| later.key != log[at].key);
    (0..log.len()).filter(|at| is_last(*at)).map(|at| log[at].clone()).collect()
}

fn text_of(registry: &Registry, within: &str, id: i32) -> Option<String> {
    registry.schemas.get(within, SchemaId(id)).map(|schema| schema.definition.text.to_string())
}

struct Sides {
    source: TestBed,
    /// Its topic is the local log.
    here: TestBed,
    /// The number of the source's records that were mirrored.
    mirrored: usize,
}

impl Sides {
    /// Returns clusters that share all records of `_schemas`.
    fn new() -> Self {
        let mut sides = Self::unshared();
        let Decision::Write { records, .. } = sides.here.registry.keep_subjects(&[]) else {
            panic!("nothing is written")
        };
        sides.here.apply(records);
        sides
    }

    fn unshared() -> Self {
        let here = TestBed { registry: read(&[], &[]), ..TestBed::default() };
        Self { source: TestBed::default(), here, mirrored: 0 }
    }

    fn mirror(&mut self) {
        apply(&mut self.here.registry, Log::Main, &self.source.topic[self.mirrored..]);
        self.mirrored = self.source.topic.len();
    }

    /// Changes the source, and mirrors that.
    fn there(&mut self, steps: &[(&str, Value, Value)]) {
        self.source.expect(steps);
        self.mirror();
    }

    /// Checks the answers of the running node, and of one that starts after compaction, which spares mirrored logs.
    fn expect_everywhere(&mut self, steps: &[(&str, Value, Value)]) {
        self.here.expect(steps);
        let registry = read(&self.source.topic, &compacted_with_tombstones(&self.here.topic));
        TestBed { registry, ..TestBed::default() }.expect(steps);
    }
}

fn registered(id: i32, version: i32) -> Value {
    json!({ "id": id, "version": version })
}

#[test]
fn both_sides_add_versions_to_one_subject() {
    let mut sides = Sides::new();
    let [first, there, here] =
        [&[A][..], &[A, B_WITH_DEFAULT], &[A, C_WITH_DEFAULT]].map(|fields| schema(&avro_record(fields)));
    sides.there(&[("POST /subjects/a/versions", first.clone(), registered(1, 1))]);
    sides.here.expect(&[
        ("POST /subjects/a/versions", first.clone(), registered(1, 1)),
        ("POST /subjects/b/versions", first, registered(1, FIRST_NUMBER)),
        ("POST /subjects/a/versions", schema(&avro_record(&[A, B])), json!(40901)),
        ("POST /subjects/a/versions", here.clone(), registered(FIRST_ID, FIRST_NUMBER)),
    ]);
    sides.there(&[
        ("POST /subjects/a/versions", there.clone(), registered(2, 2)),
        ("POST /subjects/a/versions", here.clone(), registered(3, 3)),
    ]);
    sides.expect_everywhere(&[
        ("GET /subjects/a/versions", NOTHING, json!([1, 2, 3, FIRST_NUMBER])),
        ("POST /subjects/a/versions", there, registered(2, 2)),
        ("POST /subjects/a/versions", here, registered(FIRST_ID, FIRST_NUMBER)),
        ("GET /schemas/ids/3/subjects", NOTHING, json!(["a"])),
    ]);
}

#[test]
fn a_deletion_affects_only_what_its_side_knew() {
    let mut sides = Sides::new();
    let register = |subject: &str| format!("POST /subjects/{subject}/versions");
    for subject in ["a", "b"] {
        sides.there(&[(&register(subject), schema("\"int\""), registered(1, 1))]);
        sides.here.expect(&[(&register(subject), schema("\"long\""), registered(FIRST_ID, FIRST_NUMBER))]);
    }
    sides.there(&[("DELETE /subjects/a", NOTHING, json!([1]))]);
    sides.here.expect(&[
        ("DELETE /subjects/b", NOTHING, json!([1, FIRST_NUMBER])),
        ("DELETE /subjects/b?permanent=true", NOTHING, json!([1, FIRST_NUMBER])),
    ]);
    sides.there(&[(&register("b"), schema("\"double\""), registered(2, 2))]);
    sides.expect_everywhere(&[
        ("GET /subjects/a/versions", NOTHING, json!([FIRST_NUMBER])),
        ("GET /subjects/b/versions?deleted=true", NOTHING, json!([2])),
        ("GET /subjects/b/versions", NOTHING, json!([2])),
    ]);
}

#[test]
fn a_setting_follows_the_source_until_it_is_changed_here() {
    let mut sides = Sides::new();
    let set = |line, level| (line, json!({ "compatibility": level }), json!({ "compatibility": level }));
    let level = |level| json!({ "compatibilityLevel": level });
    sides.there(&[set("PUT /config/a", "FULL"), set("PUT /config/b", "FULL"), set("PUT /config/c", "FULL")]);
    sides.here.expect(&[set("PUT /config/a", "NONE"), ("DELETE /config/b", NOTHING, level("FULL"))]);
    sides.there(&[set("PUT /config/a", "FORWARD"), set("PUT /config/b", "FORWARD"), set("PUT /config/c", "FORWARD")]);
    sides.expect_everywhere(&[
        ("GET /config/a", NOTHING, level("NONE")),
        ("GET /config/b", NOTHING, json!(40408)),
        ("GET /config/c", NOTHING, level("FORWARD")),
    ]);
}

#[test]
fn a_local_schema_keeps_its_references_when_the_source_replaces_them() {
    let mut sides = Sides::new();
    let holder = |name: &str, of: &str, subject: &str| {
        let text = json!({ "type": "record", "name": name, "fields": [{ "name": "f", "type": of }] }).to_string();
        json!({ "schema": text, "references": [{ "name": of, "subject": subject, "version": 1 }] })
    };
    sides.there(&[
        ("POST /subjects/r/versions", schema(&avro_record(&[A])), registered(1, 1)),
        ("POST /subjects/m/versions", holder("M", "R", "r"), registered(2, 1)),
    ]);
    sides.here.expect(&[("POST /subjects/t/versions", holder("T", "M", "m"), registered(FIRST_ID, FIRST_NUMBER))]);
    sides.there(&[
        ("DELETE /subjects/m", NOTHING, json!([1])),
        ("DELETE /subjects/m?permanent=true", NOTHING, json!([1])),
        ("DELETE /subjects/r", NOTHING, json!([1])),
        ("DELETE /subjects/r?permanent=true", NOTHING, json!([1])),
        ("POST /subjects/r/versions", schema("\"string\""), registered(3, 1)),
    ]);
    sides.expect_everywhere(&[("GET /subjects/m/versions", NOTHING, json!([1]))]);
    for registry in [&sides.here.registry, &read(&compacted(&sides.source.topic), &sides.here.topic)] {
        let decode = |id, bytes: &[u8]| registry.parsed(SchemaId(id)).expect("it resolves").decode(bytes);
        assert_eq!(decode(FIRST_ID, &[14]), Ok(json!({ "f": { "f": { "a": 7 } } })));
        assert_eq!(decode(3, b"\x04hi"), Ok(json!("hi")));
    }
    assert_eq!(sides.here.registry.conflict(), None);
    // The source means another version 1 of that subject.
    sides.there(&[("POST /subjects/m/versions", schema(&avro_record(&[B])), registered(4, 1))]);
    assert_eq!(sides.here.registry.conflict(), None);
    sides.there(&[("POST /subjects/u/versions", holder("U", "R", "m"), registered(5, 1))]);
    for registry in [&sides.here.registry, &read(&sides.source.topic, &sides.here.topic)] {
        let cause = registry.conflict().expect("the reference is wrong here").cause;
        assert!(
            cause.starts_with("version 1 of subject u of another cluster refers to version 1 of subject m"),
            "{cause}"
        );
    }
    sides.there(&[("DELETE /subjects/u", NOTHING, json!([1]))]);
    assert_eq!(sides.here.registry.conflict(), None);
}

#[test]
fn local_numbers_keep_away_from_the_source_and_win_if_it_reaches_them() {
    let mut sides = Sides::new();
    let import = |text: &str, id: i32, version: i32| json!({ "schema": text, "id": id, "version": version });
    let mode = json!({ "mode": "IMPORT" });
    sides.here.expect(&[("POST /subjects/a/versions", schema("\"int\""), registered(FIRST_ID, FIRST_NUMBER))]);
    // A rollback imports it there, after which the source continues with the next numbers.
    sides.there(&[
        ("PUT /mode/a", mode.clone(), mode.clone()),
        ("POST /subjects/a/versions", import("\"int\"", FIRST_ID, FIRST_NUMBER), registered(FIRST_ID, FIRST_NUMBER)),
        ("DELETE /mode/a", NOTHING, mode.clone()),
    ]);
    sides.here.expect(&[("POST /subjects/a/versions", schema("\"long\""), registered(101_100_001, 2_101_001))]);

    sides.source.expect(&[
        ("PUT /mode/b", mode.clone(), mode),
        ("POST /subjects/b/versions", import("\"string\"", 101_100_001, 1), registered(101_100_001, 1)),
    ]);
    let mut late = read(&sides.source.topic, &sides.here.topic[..1]);
    apply(&mut late, Log::Local, &sides.here.topic[1..]);
    assert!(late.needs_replay(), "this node has seen the source's schema first");
    sides.mirror();
    sides.expect_everywhere(&[("GET /schemas/ids/101100001/subjects", NOTHING, json!(["a"]))]);
    let clash = sides.here.registry.conflict().expect("the id has two schemas").cause;
    assert!(clash.starts_with("version 1 of subject b is skipped, because the id 101100001 belongs to"), "{clash}");
    sides.there(&[
        ("DELETE /subjects/b", NOTHING, json!([1])),
        ("DELETE /subjects/b?permanent=true", NOTHING, json!([1])),
    ]);
    assert_eq!(sides.here.registry.conflict(), None);
}

#[test]
fn the_source_ends_no_id_and_deletes_no_subject_that_has_moved() {
    let mut sides = Sides::new();
    sides.there(&[
        ("POST /subjects/moves-value/versions", schema("\"int\""), registered(1, 1)),
        ("POST /subjects/other/versions", schema("\"long\""), registered(2, 1)),
    ]);
    let keep = |sides: &Sides| sides.here.registry.keep_subjects(&["moves".to_owned()]);
    let Decision::Write { records, .. } = keep(&sides) else { panic!("nothing is kept") };
    sides.here.apply(records);
    for subject in ["moves-value", "other"] {
        let (soft, permanent) =
            (format!("DELETE /subjects/{subject}"), format!("DELETE /subjects/{subject}?permanent=true"));
        sides.there(&[(&soft, NOTHING, json!([1])), (&permanent, NOTHING, json!([1]))]);
    }
    let mode = |mode: &str| json!({ "mode": mode });
    sides.there(&[("PUT /mode/moves-value", mode("READONLY"), mode("READONLY"))]);
    sides.expect_everywhere(&[
        ("GET /subjects", NOTHING, json!(["moves-value"])),
        ("GET /mode/moves-value?defaultToGlobal=true", NOTHING, mode("READWRITE")),
    ]);
    sides.there(&[("POST /subjects/other/versions", schema("\"string\""), registered(3, 1))]);
    sides.expect_everywhere(&[("GET /schemas/ids/2", NOTHING, schema("\"long\""))]);
    // Records here may have a deleted id that the source assigns again.
    sides.there(&[
        ("PUT /mode/new", mode("IMPORT"), mode("IMPORT")),
        ("POST /subjects/new/versions", json!({ "schema": "\"float\"", "id": 2, "version": 1 }), registered(2, 1)),
    ]);
    sides.expect_everywhere(&[("GET /schemas/ids/2", NOTHING, schema("\"long\""))]);
    assert!(
        sides.here.registry.conflict().is_some_and(|found| found.cause.contains("a former version of subject other"))
    );
}

fn write(bed: &mut TestBed, decide: fn(&Registry, &[String]) -> Decision) {
    let Decision::Write { records, .. } = decide(&bed.registry, &["t".to_owned()]) else {
        panic!("nothing is written")
    };
    bed.apply(records);
}

fn set_level(line: &'static str, level: &str) -> [(&'static str, Value, Value); 1] {
    [(line, json!({ "compatibility": level }), json!({ "compatibility": level }))]
}

fn has_level(line: &'static str, level: &str) -> [(&'static str, Value, Value); 1] {
    [(line, NOTHING, json!({ "compatibilityLevel": level }))]
}

#[test]
fn what_the_source_deleted_before_the_first_change_here_stays_deleted() {
    let clear = TopicRecord { key: br#"{"keytype":"CLEAR_SUBJECT","magic":0}"#.to_vec(), value: Some(b"{}".to_vec()) };
    for (subject, clears) in [("trial", false), ("trial", true), ("t-value", false), ("t-value", true)] {
        let (mut sides, mode) = (Sides::unshared(), json!({ "mode": "IMPORT" }));
        sides.there(&[
            (&format!("POST /subjects/{subject}/versions"), schema("\"int\""), registered(1, 1)),
            (&format!("DELETE /subjects/{subject}"), NOTHING, json!([1])),
        ]);
        if clears {
            sides.source.apply(vec![clear.clone()]);
        } else {
            sides.there(&[(&format!("DELETE /subjects/{subject}?permanent=true"), NOTHING, json!([1]))]);
        }
        sides.there(&[
            ("PUT /mode", mode.clone(), mode),
            (
                "POST /subjects/t-value/versions",
                json!({ "schema": "\"long\"", "id": 1, "version": 1 }),
                registered(1, 1),
            ),
        ]);
        write(&mut sides.here, Registry::keep_subjects);
        sides.expect_everywhere(&[
            ("GET /schemas/ids/1", NOTHING, schema("\"long\"")),
            ("GET /subjects?deleted=true", NOTHING, json!(["t-value"])),
        ]);
        assert_eq!(read(&sides.source.topic, &sides.here.topic).conflict(), None, "{subject} {clears}");
    }
}

#[test]
fn a_node_that_has_passed_the_end_of_the_history_reads_again() {
    let mut sides = Sides::unshared();
    sides.there(&[("POST /subjects/a/versions", schema("\"int\""), registered(1, 1))]);
    write(&mut sides.here, Registry::keep_subjects);
    assert!(!sides.here.registry.needs_replay());
    sides.there(&[
        ("DELETE /subjects/a", NOTHING, json!([1])),
        ("DELETE /subjects/a?permanent=true", NOTHING, json!([1])),
    ]);
    sides.expect_everywhere(&[("GET /schemas/ids/1", NOTHING, schema("\"int\""))]);
    let mut late = read(&sides.source.topic, &[]);
    apply(&mut late, Log::Local, &sides.here.topic);
    assert!(late.needs_replay());
}

#[test]
fn a_release_spares_what_another_moved_subject_refers_to() {
    let mut sides = Sides::new();
    let text = json!({ "type": "record", "name": "U", "fields": [{ "name": "f", "type": "R" }] }).to_string();
    let user = json!({ "schema": text, "references": [{ "name": "R", "subject": "t-value", "version": 1 }] });
    sides.there(&[
        ("POST /subjects/t-value/versions", schema(&avro_record(&[A])), registered(1, 1)),
        ("POST /subjects/u-value/versions", user, registered(2, 1)),
    ]);
    write(&mut sides.here, |registry, _| registry.keep_subjects(&["t".to_owned(), "u".to_owned()]));
    write(&mut sides.here, Registry::release_subjects);
    sides.here.registry = read(&sides.source.topic, &sides.here.topic);
    sides
        .there(&[("DELETE /subjects/u-value", NOTHING, json!([1])), ("DELETE /subjects/t-value", NOTHING, json!([1]))]);
    sides.expect_everywhere(&[("GET /subjects", NOTHING, json!(["t-value", "u-value"]))]);
}

#[test]
fn a_released_subject_follows_the_source_until_it_moves_again() {
    let mut sides = Sides::new();
    sides.there(&[("POST /subjects/t-value/versions", schema("\"int\""), registered(1, 1))]);
    write(&mut sides.here, Registry::keep_subjects);
    sides.here.expect(&[("POST /subjects/t-value/versions", schema("\"long\""), registered(FIRST_ID, FIRST_NUMBER))]);
    sides.there(&set_level("PUT /config/t-value", "FULL"));
    write(&mut sides.here, Registry::release_subjects);
    assert!(sides.here.registry.needs_replay());
    sides.here.registry = read(&sides.source.topic, &sides.here.topic);
    sides.there(&[("DELETE /subjects/t-value/versions/1", NOTHING, json!(1))]);
    sides.expect_everywhere(&has_level("GET /config/t-value", "FULL"));
    write(&mut sides.here, Registry::keep_subjects);
    sides.there(&set_level("PUT /config/t-value", "NONE"));
    sides.expect_everywhere(&has_level("GET /config/t-value", "FULL"));
    sides.expect_everywhere(&[("GET /subjects/t-value/versions", NOTHING, json!([FIRST_NUMBER]))]);
}

#[test]
fn the_last_promotion_decides_about_its_subjects_and_the_last_change_about_others() {
    let mut beds =
        [417, 230].map(|range| TestBed { registry: Registry::default().with_local_log(range), ..TestBed::default() });
    for (active, level) in [(0, "FULL"), (1, "NONE"), (0, "FORWARD"), (1, "FULL")] {
        let before = beds[active].topic.len();
        if !beds[0].topic.is_empty() {
            write(&mut beds[active], Registry::keep_subjects);
        }
        beds[active].expect(&set_level("PUT /config/t-value", level));
        beds[active].expect(&set_level("PUT /config/other", level));
        let records = beds[active].topic[before..].to_vec();
        apply(&mut beds[1 - active].registry, Log::Foreign(0), &records);
        for bed in &mut beds {
            bed.expect(&has_level("GET /config/t-value", level));
            bed.expect(&has_level("GET /config/other", level));
        }
    }
    let before = beds[0].topic.len();
    beds[0].expect(&set_level("PUT /config/t-value", "NONE"));
    beds[0].expect(&has_level("GET /config/t-value", "NONE"));
    let records = beds[0].topic[before..].to_vec();
    apply(&mut beds[1].registry, Log::Foreign(0), &records);
    beds[1].expect(&has_level("GET /config/t-value", "FULL"));
}

#[test]
fn clusters_that_copy_each_others_logs_agree_on_ids_and_on_the_latest_version() {
    let mut beds =
        [417, 230].map(|range| TestBed { registry: Registry::default().with_local_log(range), ..TestBed::default() });
    let steps =
        [(0, "int", 417_000_001, 417_001), (1, "long", 230_000_001, 2_230_001), (0, "double", 417_000_002, 2_417_001)];
    for (writer, name, id, version) in steps {
        let (text, before) = (format!("\"{name}\""), beds[writer].topic.len());
        beds[writer].expect(&[("POST /subjects/a/versions", schema(&text), registered(id, version))]);
        let records = beds[writer].topic[before..].to_vec();
        apply(&mut beds[1 - writer].registry, Log::Foreign(0), &records);
        for bed in &beds {
            assert_eq!(text_of(&bed.registry, "", id), Some(text.clone()));
            assert_eq!(bed.registry.latest("a").map(|(number, _)| number), Some(version));
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    There(String, Value),
    Here(String, Value),
    Mirror,
}

fn step() -> impl Strategy<Value = Step> {
    let here = (change(), any::<bool>()).prop_map(|((line, body), is_local)| {
        // The numbers in paths are below 10.
        let line = if is_local && body.is_null() { line.replace("/versions/", "/versions/10100") } else { line };
        Step::Here(line, body)
    });
    prop_oneof![change().prop_map(|(line, body)| Step::There(line, body)), here, Just(Step::Mirror)]
}

fn all_answers(registry: &Registry) -> Vec<Decision> {
    let of_id = |id| registry.decide(&request(&format!("GET /schemas/ids/{id}"), &NOTHING));
    answers(registry).into_iter().chain((FIRST_ID..FIRST_ID + 8).map(of_id)).collect()
}

fn run(steps: &[Step], mut after_each: impl FnMut(&Sides)) -> Sides {
    let mut sides = Sides::new();
    for step in steps.iter().chain([&Step::Mirror]) {
        match step {
            Step::There(line, body) => drop(sides.source.send(line, body)),
            Step::Here(line, body) => drop(sides.here.send(line, body)),
            Step::Mirror => sides.mirror(),
        }
        if sides.here.registry.needs_replay() {
            sides.here.registry = read(&sides.source.topic[..sides.mirrored], &sides.here.topic);
        }
        after_each(&sides);
    }
    sides
}

fn without_imports(steps: Vec<Step>) -> Vec<Step> {
    let imports = |step: &Step| matches!(step, Step::There(_, body) | Step::Here(_, body) if body["mode"] == "IMPORT");
    steps.into_iter().filter(|step| !imports(step)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn every_node_knows_the_same(
        steps in prop::collection::vec(step(), 1..60).prop_map(without_imports),
        order in prop::collection::vec(any::<bool>(), 0..80),
    ) {
        let sides = run(&steps, |_| {});
        let (main, local) = (&sides.source.topic, &sides.here.topic);
        let (mut other, mut at) = (read(&[], &[]), [0, 0]);
        for is_local in order.into_iter().chain(main.iter().map(|_| false)).chain(local.iter().map(|_| true)) {
            let (log, records) = if is_local { (Log::Local, local) } else { (Log::Main, main) };
            let Some(next) = records.get(at[usize::from(is_local)]) else { continue };
            at[usize::from(is_local)] += 1;
            apply(&mut other, log, std::slice::from_ref(next));
            if other.needs_replay() {
                other = read(&main[..at[0]], &local[..at[1]]);
            }
        }
        let expected = all_answers(&sides.here.registry);
        for node in [&other, &read(main, local), &read(main, &compacted_with_tombstones(local))] {
            prop_assert_eq!(&all_answers(node), &expected);
            prop_assert_eq!(node.ids(), sides.here.registry.ids());
            prop_assert_eq!(node.bytes(), sides.here.registry.bytes());
        }
    }

    #[test]
    fn an_id_never_changes_its_schema(steps in prop::collection::vec(step(), 1..60).prop_map(without_imports)) {
        let mut seen = BTreeMap::new();
        let ids = || ["", ":.x:"].into_iter().flat_map(|within| (1..30).chain(FIRST_ID..FIRST_ID + 30).map(move |id| (within, id)));
        let sides = run(&steps, |sides| {
            for (within, id) in ids() {
                for text in [&sides.source, &sides.here].iter().filter_map(|side| text_of(&side.registry, within, id)) {
                    assert_eq!(*seen.entry((within, id)).or_insert_with(|| text.clone()), text, "{within}{id}");
                }
            }
        });
        for (within, id) in seen.into_keys().filter(|(_, id)| *id < FIRST_ID) {
            prop_assert!(text_of(&sides.here.registry, within, id).is_some(), "the source's {}{} resolves here", within, id);
        }
    }
}
