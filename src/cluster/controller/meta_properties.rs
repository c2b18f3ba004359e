//! `meta.properties` in a data directory, in Kafka's format: the node and the cluster that the directory belongs to,
//! and the format of everything in it.
//!
//! ```text
//! #crc32c=1f0c55ae                   of the values; missing if an older version or an operator wrote the file
//! version=1                          of this file, as in Kafka
//! node.id=1
//! cluster.id=sYv1yAYxRbSvBsM5A5kOYQ
//! directory.id=mdWpEb3pQ7SJIt9W5bKrMg
//! coreline.format=1                  the directory's format level; 1 if the line is missing
//! coreline.broker.epoch=7            epoch of the last registration under which a node served from the directory
//! coreline.voter.id=9223372036854    number in Raft; missing if the node began as a cluster of its own
//! coreline.log.dirs=several          the node has replicas in other directories, too
//! ```
//!
//! Raise the format level only if an older version would misread a file instead of rejecting it. Version 0.1.0 does not
//! check it, so such a change must also write a feature level, which 0.1.0 rejects.

use super::image::ClusterImage;
use coreline_config::read_properties;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::checked_lines::{TO_ACCEPT_EDIT, comment_for, comment_matches};
use coreline_formats::log::partition_metadata;
use std::ops::Range;
use std::path::Path;

/// The highest format level that this version opens, and the one that it writes.
///
/// A new level is needed where an older program would misread something in the directory instead of refusing it by
/// name. Level 1 is that of the first release, and is not written down.
pub(crate) const FORMAT_LEVEL: u32 = 1;

const VERSION: &str = "version";
const NODE_ID: &str = "node.id";
const CLUSTER_ID: &str = "cluster.id";
const DIRECTORY_ID: &str = "directory.id";
const FORMAT: &str = "coreline.format";
const BROKER_EPOCH: &str = "coreline.broker.epoch";
const VOTER_ID: &str = "coreline.voter.id";
/// Older versions do not know this key and refuse to start: they would take the replicas on other disks for empty.
const LOG_DIRS: &str = "coreline.log.dirs";
/// Stands in the file while an import into the directory is under way: no version starts on half of the topics.
const IMPORT: &str = "coreline.import";
/// The epoch of a registration becomes that of leaders, which has 31 bits and must be able to grow.
const BROKER_EPOCHS: Range<i64> = 0..i32::MAX as i64;
/// All keys that may be there. `broker.id` is in files of Kafka before KRaft.
const KEYS: [&str; 9] =
    [VERSION, NODE_ID, "broker.id", CLUSTER_ID, DIRECTORY_ID, FORMAT, BROKER_EPOCH, VOTER_ID, LOG_DIRS];

/// Files that Apache Kafka keeps beside its `meta.properties`: the first since its format command, the others since its
/// first start. Coreline has no files with these names there.
const FILES_OF_KAFKA: [&str; 6] = [
    "bootstrap.checkpoint",
    ".kafka_cleanshutdown",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// Id of the node that the directory belongs to.
    pub node_id: i32,
    /// Usually 22 characters of base64.
    pub cluster_id: String,
    /// 22 characters of base64; `None` if the line is missing.
    pub directory_id: Option<String>,
    /// Epoch of the last registration under which a node served from the directory; `None` if older versions have.
    pub broker_epoch: Option<i64>,
    /// The directory's number in Raft; `None` for that of a node that began as a cluster of its own, which follows from
    /// the node id.
    pub voter_id: Option<u64>,
    /// True if the directory is one of several of its node.
    pub is_one_of_several: bool,
}

/// Why the file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MetaPropertiesError(String);

impl MetaProperties {
    /// Reads the file. An editor may have saved it with a byte order mark, in UTF-16, or with other line ends.
    ///
    /// # Errors
    /// A newer version has written the directory, or a line is missing or wrong.
    pub fn parse(file: &[u8]) -> Result<Self, MetaPropertiesError> {
        let refuse = |what: String| Err(MetaPropertiesError(what));
        let lines = match read_properties(file) {
            Ok(lines) => lines,
            Err(error) => return refuse(error.to_string()),
        };
        let value = |key: &str| lines.iter().rfind(|line| line.key == key).map(|line| line.value.trim());
        if value(IMPORT).is_some() {
            return refuse(
                "an import into this directory has not finished: run `coreline import` again to resume it, or remove \
                 the directory. If `coreline restore` was interrupted, run that again"
                    .to_owned(),
            );
        }
        let newer = "written by a newer Coreline";
        let what_to_do = "start that version, or a later one";
        if let Some(level) = value(FORMAT) {
            match level.parse::<u32>() {
                Ok(1..=FORMAT_LEVEL) => {}
                Ok(level) if level > FORMAT_LEVEL => {
                    return refuse(format!(
                        "the directory was {newer}, in format {level}; this version supports formats up to \
                         {FORMAT_LEVEL}: {what_to_do}"
                    ));
                }
                _ => return refuse(format!("{FORMAT} is {level}, expected a number of at least 1")),
            }
        }
        if let Some(line) = lines.iter().find(|line| !KEYS.contains(&line.key.as_str())) {
            let key = &line.key;
            return refuse(format!("this version does not know the key {key}: it was {newer}; {what_to_do}"));
        }
        let missing = "missing";
        if value(VERSION) != Some("1") {
            return refuse(format!("version is {}, expected 1", value(VERSION).unwrap_or(missing)));
        }
        let Some(node_id) = value(NODE_ID).and_then(|id| id.parse().ok()) else {
            return refuse(format!("node.id is {}, expected a number", value(NODE_ID).unwrap_or(missing)));
        };
        let ids = [CLUSTER_ID, DIRECTORY_ID].map(value);
        if let Some(wrong) = ids.into_iter().flatten().find(|id| !is_id(id)) {
            return refuse(format!("{wrong:?} is not a valid ID, expected letters, digits, - and _"));
        }
        let [Some(cluster_id), directory_id] = ids else { return refuse("cluster.id is missing".to_owned()) };
        let broker_epoch = match value(BROKER_EPOCH).map(|epoch| (epoch, epoch.parse::<i64>())) {
            None => None,
            Some((_, Ok(epoch))) if BROKER_EPOCHS.contains(&epoch) => Some(epoch),
            Some((wrong, _)) => {
                return refuse(format!(
                    "{BROKER_EPOCH} is {wrong}, expected a number from 0 to {}: remove the line to use the epoch in \
                     the metadata log",
                    BROKER_EPOCHS.end - 1
                ));
            }
        };
        let voter_id = match value(VOTER_ID).map(|id| (id, id.parse::<u64>())) {
            None => None,
            Some((_, Ok(id))) if id > 0 => Some(id),
            Some((wrong, _)) => return refuse(format!("{VOTER_ID} is {wrong}, expected a number of at least 1")),
        };
        let directory_id = directory_id.map(str::to_owned);
        let is_one_of_several = value(LOG_DIRS).is_some();
        let found = Self {
            node_id,
            cluster_id: cluster_id.to_owned(),
            directory_id,
            broker_epoch,
            voter_id,
            is_one_of_several,
        };
        if !comment_matches(file, &found.values()) {
            return refuse(format!(
                "its checksum does not match. {TO_ACCEPT_EDIT}. Otherwise it is corrupt: see metadata.md#metaproperties in \
                 the manual"
            ));
        }
        Ok(found)
    }

    /// Returns the contents for a new log directory of a node that has its metadata in another one.
    pub fn of_log_dir(node_id: i32, cluster_id: &str, directory_id: String) -> Self {
        let (cluster_id, directory_id) = (cluster_id.to_owned(), Some(directory_id));
        Self { node_id, cluster_id, directory_id, broker_epoch: None, voter_id: None, is_one_of_several: true }
    }

    /// Returns the text of the file.
    pub fn encode(&self) -> String {
        let values = self.values();
        comment_for(&values) + &values
    }

    fn values(&self) -> String {
        let mut text = format!("{VERSION}=1\n{NODE_ID}={}\n{CLUSTER_ID}={}\n", self.node_id, self.cluster_id);
        if let Some(id) = &self.directory_id {
            text += &format!("{DIRECTORY_ID}={id}\n");
        }
        if let Some(epoch) = self.broker_epoch {
            text += &format!("{BROKER_EPOCH}={epoch}\n");
        }
        if let Some(id) = self.voter_id {
            text += &format!("{VOTER_ID}={id}\n");
        }
        if self.is_one_of_several {
            text += &format!("{LOG_DIRS}=several\n");
        }
        text
    }

    /// Returns true if a version that does not write `coreline.broker.epoch`, such as the first release, may have served
    /// from the directory last: the metadata have a later registration. All members of clusters write it.
    pub fn may_follow_older_version(&self, image: &ClusterImage) -> bool {
        let last = image.brokers.get(&BrokerId(self.node_id));
        last.is_some_and(|last| last.member.is_none() && Some(last.epoch) > self.broker_epoch)
    }
}

/// Returns true if `id` can be the id of a cluster or a directory. As in Kafka, it need not have 22 characters.
pub fn is_id(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
}

/// Describes the problem if a data directory is one of Apache Kafka. `files` are the names in it. It must have a
/// `meta.properties`, which both programs write, and no metadata log of Coreline
/// ([`has_log`](super::raft_log::has_log)).
pub fn check_owner(directory: &Path, files: &[String]) -> Option<String> {
    let name = FILES_OF_KAFKA.into_iter().find(|name| files.iter().any(|file| file == name))?;
    Some(format!(
        "{shown} is a data directory of Apache Kafka: it contains the file {name} and no Coreline metadata log. It \
         was not modified. To migrate its topics, stop Kafka, run `coreline import {shown} --to DIR`, and start with \
         the new directory: --override log.dirs=DIR, or log.dirs in the configuration file",
        shown = directory.display()
    ))
}

/// Returns the text of the file for a directory into which the topics of a cluster are being imported.
pub fn unfinished_import(cluster_id: &str) -> String {
    format!("{VERSION}=1\n{CLUSTER_ID}={cluster_id}\n{IMPORT}=unfinished\n")
}

/// Returns the cluster id from such a text; `None` for the file of any other directory.
pub fn cluster_of_unfinished_import(file: &[u8]) -> Option<String> {
    let lines = read_properties(file).ok()?;
    let value = |key: &str| lines.iter().rfind(|line| line.key == key).map(|line| line.value.trim().to_owned());
    value(IMPORT).and_then(|_| value(CLUSTER_ID))
}

/// Returns a new id in Kafka's form: 22 characters of base64, which do not look like a command-line option.
pub fn new_id(mut random: impl FnMut() -> [u8; 16]) -> String {
    loop {
        let id = uuid::Builder::from_random_bytes(random()).into_uuid();
        let id = partition_metadata::encode_id(TopicId(id));
        if !id.starts_with('-') {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{Member, MetadataRecord};
    use proptest::prelude::*;

    /// What the first release writes.
    const FIRST: &str =
        "version=1\nnode.id=3\ncluster.id=sYv1yAYxRbSvBsM5A5kOYQ\ndirectory.id=mdWpEb3pQ7SJIt9W5bKrMg\n";

    fn first() -> MetaProperties {
        MetaProperties {
            node_id: 3,
            cluster_id: "sYv1yAYxRbSvBsM5A5kOYQ".to_owned(),
            directory_id: Some("mdWpEb3pQ7SJIt9W5bKrMg".to_owned()),
            broker_epoch: None,
            voter_id: None,
            is_one_of_several: false,
        }
    }

    #[test]
    fn the_file_may_be_saved_by_any_editor() {
        let wide = |mark: u16, bytes: fn(u16) -> [u8; 2]| {
            std::iter::once(mark).chain(FIRST.encode_utf16()).flat_map(bytes).collect::<Vec<u8>>()
        };
        for (name, file) in [
            ("as written", FIRST.as_bytes().to_vec()),
            ("Windows line ends", FIRST.replace('\n', "\r\n").into_bytes()),
            ("byte order mark", [&b"\xef\xbb\xbf"[..], FIRST.as_bytes()].concat()),
            ("UTF-16", wide(0xfeff, u16::to_le_bytes)),
            ("UTF-16, big-endian", wide(0xfeff, u16::to_be_bytes)),
            ("a comment in Latin-1", [&b"# f\xfcr uns\n"[..], FIRST.as_bytes()].concat()),
            ("Kafka's layout", format!("#\n#Mon Jan 05 10:00:00 UTC 2026\n{}", FIRST.replace('=', " = ")).into_bytes()),
            ("the first format level", format!("{FIRST}coreline.format=1\n").into_bytes()),
        ] {
            assert_eq!(MetaProperties::parse(&file), Ok(first()), "{name}");
        }
        assert_eq!(first().encode(), comment_for(FIRST) + FIRST, "an older version reads it as it did");
        assert_eq!(MetaProperties::parse(first().encode().replace('\n', "\r\n").as_bytes()), Ok(first()));
    }

    #[test]
    fn no_flipped_bit_and_no_truncation_gives_other_values() {
        let written = MetaProperties { broker_epoch: Some(17), voter_id: Some(99), is_one_of_several: true, ..first() };
        let file = written.encode().into_bytes();
        let flipped = (0..8 * file.len()).map(|bit| {
            let mut changed = file.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            changed
        });
        for changed in flipped.chain((0..file.len()).map(|len| file[..len].to_vec())) {
            let read = MetaProperties::parse(&changed);
            assert!(read.is_err() || read.as_ref() == Ok(&written), "{}", String::from_utf8_lossy(&changed));
        }
    }

    #[test]
    fn wrong_and_newer_files_are_refused_by_name() {
        let without = |key: &str| {
            let kept = FIRST.lines().filter(|line| !line.starts_with(key));
            kept.map(|line| format!("{line}\n")).collect::<String>()
        };
        for (file, words) in [
            (
                format!("{FIRST}coreline.format=2\n"),
                &["newer Coreline, in format 2", "formats up to 1", "start that"][..],
            ),
            (format!("{FIRST}coreline.format=0\n"), &["coreline.format is 0"]),
            (format!("{FIRST}coreline.format=new\n"), &["coreline.format is new"]),
            (format!("{FIRST}boot.id=5\n"), &["key boot.id", "newer Coreline"]),
            (without("version"), &["version is missing, expected 1"]),
            (FIRST.replace("version=1", "version=2"), &["version is 2, expected 1"]),
            (without("node.id"), &["node.id is missing"]),
            (without("cluster.id"), &["cluster.id is missing"]),
            (FIRST.replace("sYv1", "s v1"), &["\"s v1yAYxRbSvBsM5A5kOYQ\" is not a valid ID"]),
            (format!("{FIRST}coreline.broker.epoch=x\n"), &["coreline.broker.epoch is x", "from 0 to 2147483646"]),
            (format!("{FIRST}coreline.broker.epoch=-1\n"), &["coreline.broker.epoch is -1"]),
            (format!("{FIRST}coreline.broker.epoch=2147483647\n"), &["coreline.broker.epoch is 2147483647", "remove"]),
            (format!("{FIRST}coreline.broker.epoch={}\n", i64::MAX), &["coreline.broker.epoch is 9223372036854775807"]),
        ] {
            let refused = MetaProperties::parse(file.as_bytes()).expect_err(words[0]).to_string();
            assert!(words.iter().all(|word| refused.contains(word)), "{refused}");
        }
    }

    #[test]
    fn a_directory_with_half_an_import_belongs_to_nobody() {
        let text = unfinished_import("some-cluster");
        let refused = MetaProperties::parse(text.as_bytes()).expect_err("it is not finished").to_string();
        assert!(refused.contains("run `coreline import` again"), "{refused}");
        assert_eq!(cluster_of_unfinished_import(text.as_bytes()).as_deref(), Some("some-cluster"));
        assert_eq!(cluster_of_unfinished_import(FIRST.as_bytes()), None);
    }

    #[test]
    fn a_registration_that_the_file_does_not_know_may_be_that_of_an_older_version() {
        let registered = |member| {
            let (id, host, mut image) = (BrokerId(3), "h".to_owned(), ClusterImage::default());
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 7, member });
            image
        };
        let found = |image: ClusterImage| {
            [None, Some(6), Some(7), Some(8)].map(|broker_epoch| {
                let properties = MetaProperties { broker_epoch, ..first() };
                properties.may_follow_older_version(&image)
            })
        };
        assert_eq!(found(registered(None)), [true, true, false, false]);
        assert_eq!(found(registered(Some(Member::default()))), [false; 4]);
        assert_eq!(found(ClusterImage::default()), [false; 4], "nobody has served yet");
    }

    #[test]
    fn new_ids_do_not_look_like_options() {
        // 62 stands for the character `-`: the first six bits of the id.
        let mut first = [62 << 2, 62 << 2, 61 << 2].into_iter();
        let id = new_id(|| [first.next().expect("the third is good"); 16]);
        assert_eq!((id.len(), &id[..1]), (22, "9"));
    }

    proptest! {
        #[test]
        fn contents_survive_encoding(
            node_id in 0..i32::MAX,
            cluster_id in "[A-Za-z0-9_-]{22}",
            directory_id in prop::option::of("[A-Za-z0-9_-]{22}"),
            broker_epoch in prop::option::of(BROKER_EPOCHS),
            voter_id in prop::option::of(1..u64::MAX),
        ) {
            let properties = MetaProperties { node_id, cluster_id, directory_id, broker_epoch, voter_id, is_one_of_several: node_id % 2 == 0 };
            prop_assert_eq!(MetaProperties::parse(properties.encode().as_bytes()), Ok(properties));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(file in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = MetaProperties::parse(&file);
        }
    }
}
