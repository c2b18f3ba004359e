//! Tests of the whole command with partitions that Kafka 4.2 wrote. `src/testing/system/conformance/import.sh` takes a whole
//! directory.

use super::kafka_metadata::tests::{partition, setting, topic};
use super::kafka_metadata::{OF_BROKER, OF_TOPIC};
use super::{ImportArgs, run};
use crate::log::data_dir::{META_PROPERTIES, METADATA, names, properties, topics};
use clap::Parser;
use coreline_cluster::controller::meta_properties::unfinished_import;
use coreline_config::shared_defaults;
use coreline_formats::Error;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::index::TimeEntry;
use coreline_formats::log::txn_index::{self, AbortedTxn};
use coreline_formats::log::{log_start, partition_metadata};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use uuid::Uuid;

const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../formats/log/testdata/kafka-4.2");
const KAFKA_TXN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../formats/log/testdata/kafka-4.2-txn");
const LOG: &str = "00000000000000000000.log";
const PAYMENTS: TopicId = TopicId(Uuid::from_u128(5));

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: ImportArgs,
}

/// A data directory of Kafka, in a directory that has room for a new one.
struct Kafka(tempfile::TempDir);

impl Kafka {
    /// Makes a directory with the topics `orders`, whose records before offset 5 are deleted, and `payments`.
    fn new() -> Self {
        let kafka = Self(tempfile::tempdir().expect("a directory"));
        for (from, name) in [(KAFKA, "orders-0"), (KAFKA_TXN, "payments-0")] {
            fs::create_dir_all(kafka.path().join(name)).expect("a directory");
            for file in fs::read_dir(from).expect("the files").flatten().filter(|file| file.file_name() != "dump.txt") {
                fs::copy(file.path(), kafka.path().join(name).join(file.file_name())).expect("a copy");
            }
        }
        kafka.write(META_PROPERTIES, b"version=1\nnode.id=3\ncluster.id=some-cluster\ndirectory.id=some-directory\n");
        kafka.write("bootstrap.checkpoint", b"x");
        kafka.write("log-start-offset-checkpoint", b"0\n1\norders 0 5\n");
        kafka.write("cleaner-offset-checkpoint", b"0\n0\n");
        kafka.write(".kafka_cleanshutdown", b"");
        fs::create_dir(kafka.path().join(METADATA)).expect("a directory");
        let orders = fs::read_to_string(kafka.path().join("orders-0/partition.metadata")).expect("a file");
        let orders = partition_metadata::decode(&orders).expect("an id");
        kafka.write_metadata(&[
            topic(orders, "orders"),
            partition(orders, 0, &[3], &[3]),
            topic(PAYMENTS, "payments"),
            partition(PAYMENTS, 0, &[3], &[3]),
            setting(OF_TOPIC, "orders", "retention.ms", Some("-1")),
            setting(OF_TOPIC, "orders", "message.format.version", Some("3.0")),
            setting(OF_BROKER, "", "log.segment.bytes", Some("2097152")),
        ]);
        kafka
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("kafka")
    }

    fn new_path(&self) -> PathBuf {
        self.0.path().join("new")
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.path().join(name), bytes).expect("written");
    }

    fn write_metadata(&self, records: &[Vec<u8>]) {
        let mut batch = BatchBuilder::default();
        for record in records {
            batch.push(1, None, Some(record.as_slice()));
        }
        self.write(&format!("{METADATA}/{LOG}"), &batch.build(Offset(0), LeaderEpoch(1)));
    }

    /// Changes a byte in the fourth batch of `orders`, or changes it back.
    fn damage(&self) {
        let path = self.path().join("orders-0").join(LOG);
        let mut bytes = fs::read(&path).expect("the file");
        bytes[387 + 70] ^= 1;
        fs::write(&path, bytes).expect("written");
    }

    fn import(&self, more: &[&str]) -> Result<String, Error> {
        let words = ["import".into(), self.path().into_os_string(), "--to".into(), self.new_path().into_os_string()];
        let line = Line::try_parse_from(words.into_iter().chain(more.iter().map(Into::into))).expect("valid flags");
        run(&line.args)
    }

    /// Returns all files by name, with their contents.
    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut open = vec![self.path()];
        let mut found = BTreeMap::new();
        while let Some(path) = open.pop() {
            if path.is_dir() {
                open.extend(fs::read_dir(&path).expect("a directory").flatten().map(|entry| entry.path()));
            } else {
                let bytes = fs::read(&path).expect("a file");
                found.insert(path, bytes);
            }
        }
        found
    }
}

fn sorted(directory: &Path) -> Vec<String> {
    let mut names = names(directory).expect("a directory");
    names.sort();
    names
}

#[test]
fn the_settings_of_the_cluster_in_kafkas_file_are_taken_over() {
    let kafka = Kafka::new();
    let file = kafka.0.path().join("server.properties");
    let lines = "log.retention.hours=8760\nlog.segment.bytes=3145728\noffsets.retention.minutes=99999\n\
                 auto.create.topics.enable=false\nnum.partitions=6\nlog.dirs=/kafka\na.plugin=x\n";
    fs::write(&file, lines).expect("written");
    let said = kafka.import(&["--config", file.to_str().expect("UTF-8")]).expect("imports");
    assert!(said.contains("not imported: num.partitions=6: set it in the file"), "{said}");
    let image = topics(&kafka.new_path());
    let stored: Vec<String> = image.broker_configs[&None].iter().map(|(key, value)| format!("{key}={value}")).collect();
    // Kafka's dynamic default has overridden its file.
    assert_eq!(
        stored,
        ["auto.create.topics.enable=false", "log.retention.ms=31536000000", "log.segment.bytes=2097152"]
    );
    assert_eq!(inherited(&kafka), ["offsets.retention.minutes=99999"]);
}

#[test]
fn without_kafkas_file_no_segment_is_deleted_that_kafka_has_kept() {
    let day_ms = 86_400_000;
    for (age_ms, flags, expected) in [
        (day_ms, &[][..], &[][..]),
        (8 * day_ms, &[], &["log.retention.ms=-1"]),
        (8 * day_ms, &["--topic-config", "retention.ms=5"], &[]),
    ] {
        let kafka = Kafka::new();
        let newest = TimeEntry { timestamp: coreline_client::now_ms() - age_ms, offset: 1 };
        kafka.write("payments-0/00000000000000000000.timeindex", &newest.encode(0).expect("in range"));
        let said = kafka.import(flags).expect("imports");
        assert!(said.contains("add --config FILE"), "{said}");
        assert_eq!(inherited(&kafka), expected);
    }
}

fn inherited(kafka: &Kafka) -> Vec<String> {
    let file = fs::read(kafka.new_path().join(shared_defaults::FILE)).unwrap_or_default();
    shared_defaults::decode(&file).expect("valid").iter().map(|(key, value)| format!("{key}={value}")).collect()
}

#[test]
fn topics_are_taken_over_with_offsets_ids_and_settings() {
    let kafka = Kafka::new();
    let before = kafka.files();
    let said = kafka.import(&[]).expect("imports");
    assert!(kafka.files() == before, "Kafka's directory was changed");
    assert!(said.starts_with("imported 2 topics with 2 partitions and 0 MiB into "), "{said}");
    assert!(said.contains("not imported: message.format.version of topic orders: "), "{said}");
    assert!(said.contains("start node 3 ") && !said.contains("lost: "), "{said}");

    let new = kafka.new_path();
    let found = properties(&new).expect("whole").expect("there");
    assert_eq!((found.node_id, found.cluster_id.as_str(), found.voter_id), (3, "some-cluster", None));
    let image = topics(&new);
    assert_eq!(image.topics().map(|topic| &*topic.name).collect::<Vec<_>>(), ["orders", "payments"]);
    let orders = image.topic("orders").expect("there");
    assert_eq!(orders.configs.iter().collect::<Vec<_>>(), [(&"retention.ms".to_owned(), &"-1".to_owned())]);
    assert_eq!((orders.partitions[0].leader.0, orders.partitions[0].leader_epoch), (3, LeaderEpoch(4)));
    assert_eq!(image.broker_configs[&None]["log.segment.bytes"], "2097152");

    let files = [
        "00000000000000000000.index",
        LOG,
        "00000000000000000000.timeindex",
        "00000000000000000024.snapshot",
        "00000000000000000030.snapshot",
        "leader-epoch-checkpoint",
    ];
    for name in files {
        let [old, copy] = [&kafka.path(), &new].map(|path| fs::read(path.join("orders-0").join(name)).expect(name));
        assert!(old == copy, "{name}");
    }
    let start = fs::read_to_string(new.join("orders-0/log-start-offset-checkpoint")).expect("a file");
    assert_eq!(start, log_start::encode("orders", 0, 5));
    assert_eq!(sorted(&new.join("orders-0")).len(), files.len() + 2, "and the topic's id");
    let id = fs::read_to_string(new.join("payments-0/partition.metadata")).expect("a file");
    assert_eq!(partition_metadata::decode(&id), Some(PAYMENTS));
    assert!(new.join("payments-0/00000000000000000000.txnindex").exists());
    assert!(kafka.import(&[]).is_err_and(|e| e.message().contains("is already the data directory of a node")));
}

/// Kafka before 2.8 notes them, and a node would take the index for damaged: it would read all records of the partition
/// before it serves any.
#[test]
fn aborted_transactions_without_records_are_left_out_of_the_index() {
    const INDEX: &str = "payments-0/00000000000000000000.txnindex";
    let kafka = Kafka::new();
    let index = fs::read(kafka.path().join(INDEX)).expect("a file");
    let marker = Offset(1);
    let empty = AbortedTxn {
        producer_id: ProducerId(7),
        first_offset: marker,
        last_offset: marker,
        last_stable_offset: Offset(2),
    };
    kafka.write(INDEX, &[txn_index::encode(&[empty]), index.clone()].concat());
    kafka.import(&[]).expect("imports");
    assert!(fs::read(kafka.new_path().join(INDEX)).expect("a file") == index);
}

/// Kafka 2 and 3 write one index entry for batches that a follower appends together.
#[test]
fn the_last_index_entry_names_one_batch() {
    const INDEX: &str = "orders-0/00000000000000000000.index";
    let kafka = Kafka::new();
    let whole = fs::read(kafka.path().join(INDEX)).expect("a file");
    // The second entry has the last offset of the third one.
    kafka.write(INDEX, &[&whole[..8], &whole[16..20], &whole[12..16]].concat());
    kafka.import(&[]).expect("imports");
    assert_eq!(fs::read(kafka.new_path().join(INDEX)).expect("a file"), whole[..16]);
}

#[test]
fn damage_is_named_and_a_repeated_import_goes_on() {
    let kafka = Kafka::new();
    kafka.damage();
    let refused = kafka.import(&[]).expect_err("a batch is damaged");
    assert!(refused.message().contains("orders-0/00000000000000000000.log: corrupt at byte 387: "), "{refused}");
    assert!(
        refused.message().contains("--accept-loss") && !refused.message().contains("shut down cleanly"),
        "{refused}"
    );
    assert!(properties(&kafka.new_path()).is_err_and(|e| e.message().contains("has not finished")));
    // What is complete is not copied again.
    let copy = kafka.new_path().join("payments-0").join(LOG);
    let original = fs::metadata(kafka.path().join("payments-0").join(LOG)).expect("a file");
    fs::write(&copy, vec![0; original.len() as usize]).expect("written");
    let file = fs::File::options().write(true).open(&copy).expect("a file");
    file.set_modified(original.modified().expect("a time")).expect("set");
    // Kafka has deleted a topic since.
    fs::create_dir(kafka.new_path().join("deleted-0")).expect("a directory");
    kafka.damage();
    kafka.import(&[]).expect("nothing is damaged any more");
    assert!(fs::read(&copy).expect("a file").iter().all(|byte| *byte == 0));
    assert_eq!(sorted(&kafka.new_path()), [".lock", METADATA, META_PROPERTIES, "orders-0", "payments-0"]);
}

#[test]
fn records_that_are_deleted_between_two_imports_stay_deleted() {
    let kafka = Kafka::new();
    kafka.damage();
    assert!(kafka.import(&[]).is_err(), "orders is damaged");
    assert!(kafka.new_path().join("payments-0/partition.metadata").exists(), "payments is complete");
    kafka.damage();
    kafka.write("log-start-offset-checkpoint", b"0\n2\norders 0 5\npayments 0 4\n");
    kafka.import(&[]).expect("nothing is damaged any more");
    let start = fs::read_to_string(kafka.new_path().join("payments-0/log-start-offset-checkpoint")).expect("a file");
    assert_eq!(start, log_start::encode("payments", 0, 4));
}

#[test]
fn leader_epochs_begin_with_the_first_local_segment() {
    let kafka = Kafka::new();
    let mut batch = BatchBuilder::default();
    batch.push(1, None, Some(b"v"));
    let orders = kafka.path().join("orders-0");
    for name in names(&orders).expect("the files").iter().filter(|name| name.starts_with('0')) {
        fs::remove_file(orders.join(name)).expect("removed");
    }
    kafka.write("orders-0/00000000000000000030.log", &batch.build(Offset(30), LeaderEpoch(2)));
    kafka.import(&["--accept-loss"]).expect("imports");
    let epochs = fs::read_to_string(kafka.new_path().join("orders-0/leader-epoch-checkpoint")).expect("a file");
    assert_eq!(epochs, "0\n1\n2 30\n");
}

#[test]
fn records_that_are_missing_at_the_end_are_noticed() {
    let kafka = Kafka::new();
    kafka.write("recovery-point-offset-checkpoint", b"0\n2\norders 0 31\npayments 0 20\n");
    kafka.write("replication-offset-checkpoint", b"0\n2\norders 0 30\npayments 0 18\n");
    let refused = kafka.import(&[]).expect_err("orders ends at 30");
    assert!(refused.message().contains("orders-0: ends at offset 30, but Kafka's log end offset was 31"), "{refused}");
    assert!(!refused.message().contains("payments"), "{refused}");
    let said = kafka.import(&["--accept-loss"]).expect("imports");
    assert!(said.contains("lost: ") && said.contains("orders-0: ends at offset 30"), "{said}");
    assert_eq!(fs::metadata(kafka.new_path().join("orders-0").join(LOG)).expect("a file").len(), 3363);
}

#[test]
fn segments_that_are_missing_between_others_are_noticed() {
    const NEXT: &str = "00000000000000000040.log";
    let with_gap = || {
        let kafka = Kafka::new();
        let mut batch = BatchBuilder::default();
        batch.push(1, None, Some(b"v"));
        // The segment before ends at 30.
        kafka.write(&format!("orders-0/{NEXT}"), &batch.build(Offset(40), LeaderEpoch(4)));
        kafka
    };
    let kafka = with_gap();
    let missing = "orders-0: the files with offsets 30 to 39 are missing in ";
    let refused = kafka.import(&[]).expect_err("a segment is missing");
    assert!(refused.message().contains(missing) && refused.message().contains("--accept-loss"), "{refused}");
    assert!(!kafka.new_path().exists());
    let said = kafka.import(&["--accept-loss"]).expect("imports");
    assert!(said.contains(&format!("lost: {missing}")), "{said}");
    assert!(kafka.new_path().join("orders-0").join(NEXT).exists(), "what follows is not lost");

    let kafka = with_gap();
    kafka.write("cleaner-offset-checkpoint", b"0\n1\norders 0 40\n");
    kafka.write("orders-0/00000000000000000035.index", b"");
    assert!(kafka.import(&[]).is_err_and(|refused| refused.message().contains(missing)), "its index is left");
    fs::remove_file(kafka.path().join("orders-0/00000000000000000035.index")).expect("removed");
    let said = kafka.import(&[]).expect("compaction leaves gaps");
    assert!(!said.contains("lost: "), "{said}");
}

#[test]
fn a_damaged_partition_ends_before_the_damage_if_the_user_accepts_it() {
    let kafka = Kafka::new();
    kafka.damage();
    let said = kafka.import(&["--accept-loss", "--json"]).expect("imports");
    let said: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!((&said["topics"], &said["lost"].as_array().map(Vec::len)), (&2.into(), &Some(1)), "{said}");
    let orders = kafka.new_path().join("orders-0");
    assert_eq!(fs::metadata(orders.join(LOG)).expect("a file").len(), 387);
    // The log ends at offset 3: neither its start nor a snapshot may be behind that.
    let start = fs::read_to_string(orders.join("log-start-offset-checkpoint")).expect("a file");
    assert_eq!(start, log_start::encode("orders", 0, 3));
    assert_eq!(sorted(&orders), [LOG, "leader-epoch-checkpoint", "log-start-offset-checkpoint", "partition.metadata"]);
}

#[test]
fn damaged_metadata_are_named_before_anything_is_copied() {
    let kafka = Kafka::new();
    let path = kafka.path().join(METADATA).join(LOG);
    let mut file = fs::read(&path).expect("the file");
    let end = file.len();
    file.extend([1; 100]);
    fs::write(&path, file).expect("written");
    let refused = kafka.import(&[]).expect_err("who knows what was there");
    assert!(refused.message().contains(&format!("{METADATA}/{LOG}: corrupt at byte {end}: ")), "{refused}");
    let planned = kafka.import(&["--accept-loss", "--dry-run"]).expect("would import");
    assert!(!kafka.new_path().exists());
    let said = kafka.import(&["--accept-loss"]).expect("imports");
    assert!(said.starts_with("imported 2 topics with 2 partitions ") && said.contains("lost: "), "{said}");
    assert_eq!(planned.replacen("would import", "imported", 1), said);
}

#[test]
fn without_kafkas_metadata_the_settings_must_be_given() {
    let kafka = Kafka::new();
    fs::remove_dir_all(kafka.path().join(METADATA)).expect("removed");
    assert!(kafka.import(&[]).is_err_and(|e| e.message().contains("--topic-config retention.ms=-1")));
    let misspelt = kafka.import(&["--topic-config", "payment:retention.ms=5"]);
    assert!(misspelt.is_err_and(|e| e.message().contains("payment:retention.ms: topic \"payment\" does not exist")));
    assert!(!kafka.new_path().exists());
    for name in ["__consumer_offsets", "__canary"] {
        fs::create_dir(kafka.path().join(format!("{name}-0"))).expect("a directory");
        kafka.write(&format!("{name}-0/{LOG}"), b"");
    }
    let settings = ["retention.ms=-1", "payments:retention.ms=5", "payments:cleanup.policy=compact"];
    let flags: Vec<&str> = settings.into_iter().flat_map(|setting| ["--topic-config", setting]).collect();
    let said = kafka.import(&flags).expect("imports");
    assert!(said.contains("not imported: users, ACLs, "), "{said}");
    let image = topics(&kafka.new_path());
    let of = |topic: &str| image.topic(topic).expect("there").configs.values().cloned().collect::<Vec<_>>();
    assert_eq!((of("orders"), of("payments")), (vec!["-1".to_owned()], vec!["compact".to_owned(), "5".to_owned()]));
    assert_eq!(of("__canary"), ["-1"], "only Kafka's own topics are compacted");
    assert_eq!(of("__consumer_offsets"), ["compact", "104857600"]);
    assert!(
        Line::try_parse_from(["import", "a", "--to", "b", "--topic-config", "retention=5"]).is_err(),
        "no such key"
    );
}

#[test]
fn one_of_several_directories_may_be_empty() {
    let kafka = Kafka::new();
    let both = [kafka.path(), kafka.0.path().join("second")];
    fs::create_dir(&both[1]).expect("a directory");
    let import = |directories: &[PathBuf]| {
        let flags = ["import", "--topic-config", "retention.ms=-1", "--to"].map(PathBuf::from);
        let words = flags.into_iter().chain([kafka.new_path()]).chain(directories.iter().cloned());
        run(&Line::try_parse_from(words).expect("valid flags").args)
    };
    assert!(import(&both).is_err_and(|e| e.message().contains("second: expected a Kafka data directory")));
    // Old versions of Kafka do not write the id of the cluster.
    fs::write(both[1].join(META_PROPERTIES), "version=0\nbroker.id=3\n").expect("written");
    assert!(import(&both[1..]).is_err_and(|e| e.message().contains("none of the directories contains a topic")));
    assert!(import(&both).expect("imports").starts_with("imported 2 topics with 2 partitions "));
}

#[test]
fn only_a_new_directory_outside_of_kafkas_is_taken() {
    let kafka = Kafka::new();
    let before = kafka.files();
    let import = |to: &Path| {
        let words = ["import".into(), kafka.path().into_os_string(), "--to".into(), to.as_os_str().to_owned()];
        run(&Line::try_parse_from(words).expect("valid flags").args)
    };
    for inside in [kafka.path(), kafka.path().join("new")] {
        assert!(
            import(&inside).is_err_and(|e| e.message().contains("is inside Kafka's directory")),
            "{}",
            inside.display()
        );
    }
    fs::create_dir(kafka.new_path()).expect("a directory");
    fs::write(kafka.new_path().join("notes.txt"), "mine").expect("written");
    assert!(import(&kafka.new_path()).is_err_and(|e| e.message().contains("found notes.txt in it")));
    assert!(kafka.files() == before);
    fs::remove_file(kafka.new_path().join("notes.txt")).expect("removed");
    import(&kafka.new_path()).expect("an empty directory is as good as a new one");
    let words = ["import".into(), kafka.new_path().into_os_string(), "--to".into(), kafka.path().into_os_string()];
    let refused = run(&Line::try_parse_from(words).expect("valid flags").args).expect_err("not one of Kafka");
    assert!(refused.message().contains("is a Coreline data directory"), "{refused}");
}

#[test]
fn the_log_directories_of_kafka_stay_apart() {
    let kafka = Kafka::new();
    let [second, new_second] = ["second", "new-second"].map(|name| kafka.0.path().join(name));
    fs::create_dir(&second).expect("a directory");
    fs::rename(kafka.path().join("payments-0"), second.join("payments-0")).expect("moved");
    let [from, to] = [&second, &new_second].map(|path| path.to_str().expect("text"));
    let inside = format!("{}/inside", kafka.new_path().display());
    assert!(kafka.import(&[from, "--to", &inside]).is_err_and(|e| e.message().contains("is inside")));
    kafka.import(&[from, "--to", to]).expect("imported");
    // As if the command was interrupted before its last step.
    fs::write(kafka.new_path().join(META_PROPERTIES), unfinished_import("some-cluster")).expect("written");
    let said = kafka.import(&[from, "--to", to]).expect("resumed");
    assert!(said.contains(&format!("log.dirs={},{to}\n", kafka.new_path().display())), "{said}");
    let has = |directory: &Path| ["orders-0", "payments-0", METADATA].map(|name| directory.join(name).is_dir());
    assert_eq!([has(&kafka.new_path()), has(&new_second)], [[true, false, true], [false, true, false]]);
    let found = properties(&new_second).expect("readable").expect("formatted");
    assert_eq!((found.node_id, found.cluster_id.as_str()), (3, "some-cluster"));
}
