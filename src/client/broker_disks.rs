//! The log directories of one broker with their replicas, and the requests that change them.

use super::in_words::not_found;
use super::log_dirs::Destination;
use super::settings::Kind;
use super::topic_changes::Mode;
use super::{Admin, check_with_reason, error_reason, grouped};
use coreline_cluster::disks::ALL_REPLICAS_TAG;
use coreline_config::topic_protection_and_trash::MIN_FREE_PERCENT;
use coreline_config::{CORDONED_KEY, is_same_path, keys};
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use std::collections::BTreeMap;
use std::path::Path;

/// The most replicas in one AlterReplicaLogDirs request, which the broker handles in one step.
const MOVES_PER_REQUEST: usize = 1000;

/// A directory of `log.dirs`.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    /// The absolute path.
    pub path: String,
    /// The path as `log.dirs` has it, which is how `cordoned.log.dirs` must name it.
    pub configured: String,
    pub is_online: bool,
    pub is_cordoned: bool,
    pub has_metadata: bool,
    pub free_bytes: u64,
    pub size_bytes: u64,
}

/// A replica on a disk that is online. Directories are given by their position in `log.dirs`.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// For a topic in the trash, its hidden name.
    pub topic: String,
    pub index: i32,
    /// 0 if the broker cannot read it.
    pub bytes: u64,
    pub dir: usize,
    /// The directory to which it is being copied.
    pub next: Option<usize>,
    pub copied_bytes: u64,
}

impl Replica {
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }

    pub const fn missing_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.copied_bytes)
    }
}

/// A replica, and the directory that it should be in.
pub type Move<'a> = (&'a Replica, usize);

/// What a broker has said about its disks.
#[derive(Clone, Debug, Default)]
pub struct Disks {
    pub broker: i32,
    pub dirs: Vec<Directory>,
    pub replicas: Vec<Replica>,
    /// False for Kafka, which does not list the replicas that it cannot read, or that are in the trash.
    pub is_complete: bool,
    /// Below this share of free space, a disk makes the broker purge topics from the trash.
    pub purge_percent: u64,
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn replicas_of(results: &[DescribeLogDirsResult]) -> Vec<Replica> {
    let (mut current, mut future) = (Vec::new(), BTreeMap::new());
    for (dir, result) in results.iter().enumerate() {
        for (topic, found) in result.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |p| (topic, p))) {
            let (topic, index) = (topic.name.0.to_string(), found.partition_index);
            let bytes = u64::try_from(found.partition_size).unwrap_or(0);
            if found.is_future_key {
                future.insert((topic, index), (dir, bytes));
            } else {
                current.push(Replica { topic, index, bytes, dir, ..Replica::default() });
            }
        }
    }
    for replica in &mut current {
        if let Some((dir, copied_bytes)) = future.get(&(replica.topic.clone(), replica.index)) {
            (replica.next, replica.copied_bytes) = (Some(*dir), *copied_bytes);
        }
    }
    current
}

impl Disks {
    /// Asks a broker. The cordons are read last, so whoever sees the moves of a cancelled drain end also sees its cordon gone.
    pub fn read(broker: i32, client: &mut Client) -> Result<Self, Error> {
        let response = Admin::new(client).describe_all_replicas()?;
        check_with_reason(response.error_code, None)?;
        let all = Admin::new(client).settings(Kind::Broker, &broker.to_string());
        let all = all.map_err(|why| Error::transient(why.into_message()))?;
        let setting = |key: &str| {
            all.iter().find(|one| one.name.as_str() == key).and_then(|one| one.value.as_deref()).unwrap_or_default()
        };
        let mut configured: Vec<&str> = items(setting(keys::LOG_DIRS.name)).collect();
        if configured.len() != response.results.len() {
            configured = response.results.iter().map(|result| result.log_dir.as_str()).collect();
        }
        let metadata = setting(keys::METADATA_LOG_DIR.name);
        let directory = |(at, (result, configured)): (usize, (&DescribeLogDirsResult, &str))| {
            let is_named = |name: &str| is_same_path(Path::new(name), Path::new(configured));
            Directory {
                path: result.log_dir.to_string(),
                configured: configured.to_owned(),
                is_online: result.error_code == 0,
                is_cordoned: items(setting(CORDONED_KEY)).any(|item| item == "*" || is_named(item)),
                has_metadata: if metadata.is_empty() { at == 0 } else { is_named(metadata) },
                free_bytes: u64::try_from(result.usable_bytes).unwrap_or(0),
                size_bytes: u64::try_from(result.total_bytes).unwrap_or(0),
            }
        };
        Ok(Self {
            broker,
            dirs: response.results.iter().zip(configured).enumerate().map(directory).collect(),
            replicas: replicas_of(&response.results),
            is_complete: response.unknown_tagged_fields.contains_key(&ALL_REPLICAS_TAG),
            purge_percent: setting(MIN_FREE_PERCENT).parse().unwrap_or(0),
        })
    }

    /// Returns the position of the directory that a user has named.
    pub fn find(&self, path: &Path) -> Result<usize, Error> {
        let is_named =
            |dir: &Directory| [&dir.path, &dir.configured].iter().any(|own| is_same_path(Path::new(own), path));
        self.dirs.iter().position(is_named).ok_or_else(|| {
            let known = Vec::from_iter(self.dirs.iter().map(|dir| dir.path.as_str())).join(", ");
            failure!("{}: broker {} has {known}", not_found("log directory", path.display()), self.broker)
        })
    }

    pub fn on(&self, dir: usize) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(move |replica| replica.dir == dir)
    }

    pub fn bytes_on(&self, dir: usize) -> u64 {
        self.on(dir).map(|replica| replica.bytes).sum()
    }

    /// Returns the value of `cordoned.log.dirs` with or without one directory. It names none that has left `log.dirs`, because
    /// the broker would refuse that.
    pub fn cordons(&self, dir: usize, is_cordoned: bool) -> String {
        let all =
            self.dirs.iter().enumerate().filter(|(at, each)| if *at == dir { is_cordoned } else { each.is_cordoned });
        Vec::from_iter(all.map(|(_, each)| each.configured.as_str())).join(",")
    }

    /// Sets `cordoned.log.dirs`, or resets it to the value in the broker's file.
    pub fn set_cordons(&self, client: &mut Client, value: Option<&str>, mode: Mode) -> Result<(), Error> {
        let (name, change) = (self.broker.to_string(), std::iter::once((CORDONED_KEY, value)));
        match Admin::new(client).change_settings(Kind::Broker, &name, change, mode)? {
            None => Ok(()),
            Some(refused) => Err(error_reason(refused.error_code, refused.error_message.as_deref()).into()),
        }
    }

    /// Asks the broker for moves. One to the directory that has the replica cancels an earlier one.
    pub fn request(&self, client: &mut Client, moves: &[Move<'_>]) -> Result<(), Error> {
        for some in moves.chunks(MOVES_PER_REQUEST) {
            let dirs = grouped(some.iter().map(|(replica, to)| (*to, (replica.topic.as_str(), replica.index))));
            let dirs =
                dirs.into_iter().map(|(to, partitions)| Destination { directory: &self.dirs[to].path, partitions });
            for topic in Admin::new(client).move_replicas(&dirs.collect::<Vec<_>>())? {
                for partition in &topic.partitions {
                    match ErrorCode::from_code(partition.error_code) {
                        // The replica may have left the broker meanwhile, or its topic may have been deleted.
                        Some(ErrorCode::None | ErrorCode::ReplicaNotAvailable | ErrorCode::UnknownTopicOrPartition) => {
                        }
                        _ => {
                            let (name, why) = (topic.topic_name.0.as_str(), error_reason(partition.error_code, None));
                            let text = format!("failed to move {name}-{}: {why}", partition.partition_index);
                            return Err(Error::refused(partition.error_code, text));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
