//! Tests of directories that this version must not use: it names the reason, and changes nothing in them.

use super::*;
use coreline_cluster::controller::meta_properties::unfinished_import;
use coreline_cluster::controller::raft_log::{encode_group, first_log};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::voters::first_voter_id;
use raft::eraftpb::{Entry, EntryType};

const PROPERTIES: &str = "version=1\nnode.id=1\ncluster.id=sYv1yAYxRbSvBsM5A5kOYQ\n";

/// Returns the log of a new directory, in which some features have other levels.
fn log(levels: &[(&str, i16)]) -> Vec<u8> {
    let formatted = MetadataRecord::ClusterFormatted { cluster_id: "sYv1yAYxRbSvBsM5A5kOYQ".into() };
    let level = |&(name, level): &(&str, i16)| MetadataRecord::FeatureLevelChanged { name: String::from(name), level };
    let records: Vec<MetadataRecord> = std::iter::once(formatted).chain(levels.iter().map(level)).collect();
    first_log(first_voter_id(BrokerId(1)), encode_records(&records)).to_vec()
}

/// Returns a log with an entry that adds a voter.
fn log_with_a_new_voter() -> Vec<u8> {
    let mut entry = Entry::default();
    (entry.index, entry.term, entry.entry_type) = (2, 1, EntryType::EntryConfChange);
    [log(&[]), encode_group(2, &[entry], None).to_vec(), vec![0; 4096]].concat()
}

/// Starts the node on these files.
fn opened(files: &[(&str, &[u8])]) -> Result<Arc<ClusterImage>, ControllerError> {
    let world = SimWorld::new(1, SimOptions::default());
    let node = world.node("n");
    files.iter().for_each(|(path, file)| node.put_file(path, file));
    let opened = on_node(&world, &node, async |rt| {
        let checked = Controller::check_directory(&rt, &config(&[])).await.map_err(|error| error.to_string());
        let opened = start(rt, config(&[]), LOG_BYTES_MAX).await;
        if let (Err(checked), Err(opened)) = (&checked, &opened) {
            assert_eq!(*checked, opened.to_string());
        }
        opened.map(|(_, handle)| handle.image())
    });
    if opened.is_err() {
        assert_eq!(node.files().len(), files.len(), "a file was made: {:?}", node.files());
        for (path, file) in files {
            assert!(node.file_contents(path).as_deref() == Some(*file), "{path} was changed");
        }
    }
    opened
}

#[test]
fn what_a_newer_version_wrote_is_refused_by_name() {
    let properties = |line: &str| format!("{PROPERTIES}{line}\n");
    let (format, key) = (properties("coreline.format=2"), properties("coreline.regions=3"));
    for (properties, log, words) in [
        (format.as_str(), log(&[]), &["meta.properties", "newer Coreline, in format 2", "formats up to 1"][..]),
        (&key, log(&[]), &["meta.properties", "coreline.regions", "newer Coreline"]),
        (PROPERTIES, log(&[("share.version", 3)]), &["share.version has level 3", "supports 0-2", "kafka-features"]),
        (PROPERTIES, log(&[("coreline.metadata", 2)]), &["coreline.metadata has level 2", "does not know the feature"]),
        (PROPERTIES, log_with_a_new_voter(), &["entry 2", "voters", "newer Coreline"]),
    ] {
        let refused = opened(&[(META_PROPERTIES, properties.as_bytes()), (LOG, &log)]).expect_err(words[0]);
        let text = refused.to_string();
        assert!(matches!(refused, ControllerError::Damaged(_)), "{text}");
        assert!(words.iter().all(|word| text.contains(word)), "{text}");
    }
}

#[test]
fn a_level_that_was_changed_and_taken_back_is_no_reason_to_refuse() {
    let log = log(&[("share.version", 3), ("group.version", 0), ("share.version", 0)]);
    let image = opened(&[(META_PROPERTIES, PROPERTIES.as_bytes()), (LOG, &log)]).expect("opens");
    assert_eq!((image.features.level("group.version"), image.features.level("share.version")), (0, 0));
}

/// Kafka's metadata log is in a directory of the same name.
#[test]
fn directories_of_kafka_are_left_alone() {
    let properties = format!("#\n#Mon Jan 05 10:00:00 UTC 2026\n{PROPERTIES}directory.id=mdWpEb3pQ7SJIt9W5bKrMg\n");
    let formatted: [(&str, &[u8]); 2] =
        [(META_PROPERTIES, properties.as_bytes()), ("/data/bootstrap.checkpoint", b"x")];
    let used: [(&str, &[u8]); 4] = [
        (META_PROPERTIES, properties.as_bytes()),
        ("/data/recovery-point-offset-checkpoint", b"0\n0\n"),
        ("/data/__cluster_metadata-0/00000000000000000000.log", b"x"),
        ("/data/t-0/00000000000000000000.log", b"x"),
    ];
    for files in [&formatted[..], &used] {
        let refused = opened(files).expect_err("a directory of Kafka");
        let text = refused.to_string();
        assert!(matches!(refused, ControllerError::NotOurs(_)), "{text}");
        let words =
            ["/data is a data directory of Apache Kafka", files[1].0.trim_start_matches("/data/"), "log.dirs=DIR"];
        assert!(words.iter().all(|word| text.contains(word)), "{text}");
    }
}

#[test]
fn half_an_import_is_not_served() {
    let text = unfinished_import("some-cluster");
    let files = [(META_PROPERTIES, text.as_bytes()), ("/data/t-0/00000000000000000000.log", b"x".as_slice())];
    let refused = opened(&files).expect_err("other topics are missing");
    let text = refused.to_string();
    assert!(matches!(refused, ControllerError::NotOurs(_)) && text.contains("coreline import"), "{text}");
}

/// A data directory in use may have 100,000 partitions.
#[test]
fn a_directory_with_a_metadata_log_is_not_listed() {
    let world = SimWorld::new(1, SimOptions::default());
    let node = world.node("n");
    node.put_file(META_PROPERTIES, PROPERTIES.as_bytes());
    node.put_file(LOG, &log(&[]));
    // Counts the operations.
    node.disk_faults(|f| f.slow(DiskOp::Meta, "", Duration::ZERO));
    on_node(&world, &node, async |rt| Controller::check_directory(&rt, &config(&[])).await.expect("ours"));
    assert_eq!(node.disk_faults(|f| f.hits()), 1, "only the directory of the metadata log is listed");
}

#[test]
fn a_formatted_directory_opens_with_its_cluster_id() {
    // An editor has saved the file.
    let properties = format!("\u{feff}{}", PROPERTIES.replace('\n', "\r\n"));
    let image = opened(&[(META_PROPERTIES, properties.as_bytes()), (LOG, &log(&[]))]).expect("opens");
    assert_eq!(image.cluster_id, "sYv1yAYxRbSvBsM5A5kOYQ");
    // Format has written the log, and the process ended before it wrote the other file.
    let image = opened(&[(LOG, &log(&[]))]).expect("opens");
    assert_eq!(image.cluster_id, "sYv1yAYxRbSvBsM5A5kOYQ");
}

#[test]
fn a_member_of_a_cluster_that_has_lost_its_vote_does_not_start() {
    let properties = format!("{PROPERTIES}coreline.voter.id=77\n");
    let properties = (META_PROPERTIES, properties.as_bytes());
    let mut damaged = encode_group(1, &[], None).to_vec();
    damaged[5] ^= 1;
    for (files, word) in [
        (&[properties][..], "missing"),
        (&[properties, (LOG, &[])], "empty or corrupt"),
        (&[properties, (LOG, &damaged)], "empty or corrupt"),
    ] {
        let text = opened(files).expect_err(word).to_string();
        assert!(text.contains(word) && text.contains("coreline storage format"), "{text}");
    }
}
