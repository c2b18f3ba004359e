//! A rehearsal: a restored cluster that reads the object store of production, and never changes it.
//!
//! Its cluster id, `rehearsal-<number>-of-<id of production>`, is the record of that. Each data directory and each message between
//! nodes has the id, and nothing changes it. A release that knows no rehearsals takes the store for that of another cluster.
//!
//! ```text
//! production's manifest    [──────────────────────┬──────────────)
//! the rehearsal serves     [──────────────────────┼────────)
//!                          start in the backup    local log, with the rehearsal's own records
//! ```
//! The local log of a tiered partition never moves its start, which is the only record of where the two clusters part.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::Manifest;
use crate::manifest_loading::View;
use crate::manifest_rewind::Origin;
use crate::ownership_check::Standing;
use crate::shard::{Led, Tiers};
use bytes::Bytes;
use coreline_cluster::controller::mirrors::{Link, LinkState, MirrorChange};
use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord};
use coreline_config::racks::MIN_RACKS;
use coreline_formats::ids::PartitionId;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use std::ops::Range;
use std::rc::Rc;

const READS_ONLY: &str = "this cluster is a rehearsal, which only reads the object store";
/// A partition is reported once it keeps the size of this many objects beyond its local retention: 1 GiB.
pub(crate) const OVERDUE_OBJECTS_MAX: u64 = 128;

/// The topic setting with the log start offset that a tiered partition has in the backup. Clients do not see it.
fn start_setting(id: PartitionId) -> String {
    format!("coreline.rehearsal.start.{}", id.index)
}

/// Returns the log start offset that a tiered partition of a rehearsal has in the backup.
pub fn start_in_backup(image: &ClusterImage, id: PartitionId) -> Option<i64> {
    image.topic_by_id(id.topic)?.configs.get(&start_setting(id))?.parse().ok()
}

/// Makes the metadata of a restored cluster those of a rehearsal. `number` tells it from other rehearsals, and `starts` are the log
/// start offsets of the tiered partitions in the backup.
pub fn convert(image: &mut ClusterImage, number: u32, starts: impl Iterator<Item = (PartitionId, i64)>) {
    image.cluster_id = format!("rehearsal-{number:08x}-of-{}", image.cluster_id);
    for (name, link) in image.mirrors.links.clone() {
        // A promoted link only watches its source.
        let paused = Box::new(Link { state: LinkState::Paused, ..(*link).clone() });
        let kept = (link.state != LinkState::Promoted).then_some(paused);
        image.apply(&MetadataRecord::Mirror(MirrorChange::Link(name, kept)));
    }
    // A rehearsal seldom has the racks of production, and would then serve no group.
    let with_racks = image.topics().filter(|topic| topic.configs.contains_key(MIN_RACKS));
    let resources: Vec<_> = with_racks.map(|topic| ConfigResource::Topic(topic.id)).collect();
    for resource in resources.into_iter().chain([ConfigResource::Broker(None)]) {
        image.apply(&MetadataRecord::ConfigChanged { resource, name: MIN_RACKS.to_owned(), value: None });
    }
    for (id, start) in starts {
        let (resource, value) = (ConfigResource::Topic(id.topic), Some(start.to_string()));
        image.apply(&MetadataRecord::ConfigChanged { resource, name: start_setting(id), value });
    }
}

/// Returns a store that refuses all writes and deletions, without a request.
pub fn read_only(store: Rc<dyn ObjectStore>) -> Rc<dyn ObjectStore> {
    Rc::new(ReadOnly(store))
}

struct ReadOnly(Rc<dyn ObjectStore>);

fn refuse<T: 'static>() -> Response<T> {
    Box::pin(std::future::ready(Err(ObjectError::Refused(READS_ONLY.to_owned()))))
}

impl ObjectStore for ReadOnly {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.0.get(key, range)
    }

    fn put(&self, _: &str, _: Vec<Bytes>, _: Condition) -> Response<Version> {
        refuse()
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.0.list(folder)
    }

    fn delete(&self, _: &str) -> Response<()> {
        refuse()
    }
}

/// Returns why a rehearsal cannot change a tiered log.
pub(crate) fn refusal() -> TierError {
    TierError::Blocked { cause: READS_ONLY.to_owned(), next_step: "disable tiered storage for the topic".to_owned() }
}

impl Tiers {
    /// Checks that this broker sees the store of production, whichever incarnation owns it.
    pub(crate) async fn check_production(&self) -> Result<(), TierError> {
        let found = Bucket::of_owner(Rc::clone(&self.bucket.store)).await?.ok_or_else(|| TierError::Blocked {
            cause: "this broker does not see the object store of production".to_owned(),
            next_step: "mount the store, or correct coreline.remote.storage.url".to_owned(),
        })?;
        self.bucket.check_id(&found)
    }

    /// Returns what production still has of the records before the local log.
    pub(crate) async fn rehearsed_view(&self, led: &Led) -> Result<View, TierError> {
        let (stored, local) = (self.bucket.manifest(led.id).await?, self.local(led).await?);
        self.check_production().await?;
        let restore = self.logs.identity().incarnation.restore.saturating_sub(1);
        let origin = Origin { restore, generation: led.term.generation };
        let stored = match stored {
            Some((stored, _)) => Some(self.bucket.manifest_of_backup(led.id, stored, origin).await?),
            None if local.start > 0 && self.bucket.has_objects(led.id).await? => return Err(outdated()),
            None => None,
        };
        // Production may have enabled tiered storage anew, and uploaded the same records again.
        let is_in_use = |stored: &Manifest| stored.closed_ms.is_none() && stored.generation >= led.term.generation;
        let mut manifest = Manifest { start: local.start, end: local.start, ..Manifest::default() };
        if let Some(mut stored) = stored.filter(is_in_use) {
            if stored.end < local.start {
                return Err(outdated());
            }
            if let Some(start) = self.logs.start_in_backup(led.id) {
                stored.revive(start);
                stored.begin_at(start.min(local.start));
            }
            stored.cut_at(local.start);
            manifest = Manifest { set_aside: Vec::new(), ..stored };
        }
        assert!(manifest.end == local.start, "{manifest:?} does not end where the log begins, at {}", local.start);
        let standing = Standing::Taken(None);
        Ok(View {
            manifest,
            version: None,
            local,
            standing,
            superseded: None,
            given_up: None,
            is_fenced: false,
            diverged_at: None,
            gap: None,
        })
    }

    /// Takes the place of uploads and retention: reports a partition that cannot be read, or that fills the disk.
    pub(crate) async fn watch_rehearsed(&self, led: &Led) -> Result<(), TierError> {
        let local = self.local(led).await?;
        if led.manifest_for(local.start).is_none() {
            self.reload(led).await?;
        }
        let overdue: u64 = local.segments.iter().filter(|(base, _)| *base < local.due).map(|(_, size)| size).sum();
        if overdue < OVERDUE_OBJECTS_MAX * self.options.object_bytes as u64 {
            return Ok(());
        }
        Err(TierError::Blocked {
            cause: format!(
                "a rehearsal uploads nothing, so the disk keeps {} MiB beyond the local retention",
                overdue >> 20
            ),
            next_step:
                "delete the topic, or disable tiered storage for it, so that retention applies. Neither affects \
                        production"
                    .to_owned(),
        })
    }
}

fn outdated() -> TierError {
    TierError::Blocked {
        cause: "the manifest of production is missing, or older than the backup".to_owned(),
        next_step: "wait until the leader in production has rebuilt it".to_owned(),
    }
}
