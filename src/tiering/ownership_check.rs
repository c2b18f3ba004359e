//! Proves that a broker sees the object store of its cluster, and that this incarnation of the cluster owns it.
//!
//! ```text
//! 1. metadata   lineage             a random number, before anything is written to the store
//! 2. store      lineage, location   each broker that finds no owner writes one, with a random location
//! 3. store      witnesses           each broker notes that it sees this location
//! 4. metadata   location            the first that most brokers see; a broker that finds another one sees another store
//! ```
//! A store that an earlier release has used may have no owner. A cluster recognises it by the ids of the topics in it.

use crate::TierError;
use crate::bucket::Bucket;
use crate::host::{Fate, Identity};
use crate::owner::{Incarnation, Owner, take_over_by};
use crate::shard::{CHECK_AGAIN_AFTER, Tiers};
use coreline_cluster::controller::object_store::restore_of;
use coreline_cluster::controller::object_store::{CHOSEN_LOCATIONS, replaces_location};
use coreline_io::Monotonic;
use coreline_io::objects::{ObjectError, Version};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Each of the steps above, and a lost race for each.
const STEPS_MAX: usize = 6;

/// What a broker has found in its store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// This incarnation owns it.
    Owned(Owner),
    /// It is the cluster's, but has no owner yet, or one without a lineage.
    Claimable(Option<(Owner, Version)>),
    /// This incarnation owns it, but the metadata lack its location.
    Unrecorded(u64),
    /// Another incarnation owns it, which is not known if the store has no owner. Records may still be read.
    Taken(Option<Incarnation>),
    /// It is not the store that has the cluster's records.
    Elsewhere,
}

impl Standing {
    /// Returns why the broker must not write.
    pub(crate) fn refusal(&self, me: Incarnation, cluster_id: &str) -> Option<TierError> {
        let take_over = take_over_by(me);
        let (cause, next_step) = match self {
            Self::Owned(_) | Self::Claimable(_) | Self::Unrecorded(_) => return None,
            Self::Taken(owner) => (
                format!(
                    "the object store belongs to another incarnation of this cluster{}, as after a restore",
                    owner.map_or_else(String::new, |owner| format!(" ({owner})"))
                ),
                format!(
                    "if that one is in use, stop this one. If it is lost, `coreline restore` brings its records back. To \
                     continue with this one, stop that one, and {take_over}"
                ),
            ),
            Self::Elsewhere => (
                "this broker does not see the cluster's object store: the cluster has never used this location".into(),
                format!(
                    "mount the store, or correct coreline.remote.storage.url. Only to continue here without what was \
                     uploaded, {take_over} with `--cluster-id={cluster_id}`"
                ),
            ),
        };
        Some(TierError::Blocked { cause, next_step })
    }
}

fn unsettled() -> TierError {
    ObjectError::Unavailable("the owner of the store is not settled yet".to_owned()).into()
}

/// What a shard remembers of its checks.
#[derive(Debug, Default)]
pub(crate) struct Proof {
    /// The store has had the id of the cluster, and has enforced conditional writes.
    is_tested: Cell<bool>,
    /// The store has had no topics, or some that the cluster knows.
    is_recognised: Cell<bool>,
    /// The last check that got a response has passed.
    pub(crate) holds: Cell<bool>,
    owner: Cell<Option<Owner>>,
    /// Until when the last result of [`Tiers::check_as_follower`] counts, and that result.
    as_follower: RefCell<Option<(Monotonic, Result<(), TierError>)>>,
}

impl Tiers {
    /// Finds out whose the store is, without a write.
    pub(crate) async fn standing(&self) -> Result<Standing, TierError> {
        let standing = self.find_standing().await?;
        if matches!(standing, Standing::Taken(_) | Standing::Elsewhere) {
            self.proof.holds.set(false);
        }
        Ok(standing)
    }

    /// Checks that a follower may delete local records which its leader has uploaded: it must see the store that the metadata name.
    /// The first broker may have chosen that alone, with a wrong mount. All partitions of the shard share a result for one interval.
    ///
    /// # Errors
    /// This broker sees another store, or cannot tell.
    pub async fn check_as_follower(&self) -> Result<(), TierError> {
        if self.is_rehearsal() {
            return Ok(());
        }
        let _turn = self.follower_check.acquire(1).await;
        let known = self.proof.as_follower.borrow().clone();
        if let Some((_, result)) = known.filter(|(until, _)| self.rt.now() < *until) {
            return result;
        }
        let result = self.standing().await.and_then(|standing| match standing {
            Standing::Owned(_) => Ok(()),
            other => {
                let refusal = other.refusal(self.logs.identity().incarnation, self.bucket.cluster_id());
                Err(refusal.unwrap_or_else(unsettled))
            }
        });
        let interval = self.options.interval;
        let lasts = if result.is_ok() { interval } else { interval.min(CHECK_AGAIN_AFTER) };
        self.proof.as_follower.replace(Some((self.rt.now().plus(lasts), result.clone())));
        result
    }

    async fn find_standing(&self) -> Result<Standing, TierError> {
        // A location is recorded after its owner is written, and a lineage before.
        let had_location = self.logs.identity().location.is_some();
        let stored = self.bucket.owner().await?;
        if stored.is_none() || !self.proof.is_tested.get() {
            let was_used = had_location || self.options.has_tiered_topics || self.proof.is_tested.get();
            match Bucket::of_owner(Rc::clone(&self.bucket.store)).await? {
                Some(found) => self.bucket.check_id(&found)?,
                None if was_used => return Ok(Standing::Elsewhere),
                None => {}
            }
        }
        let Identity { incarnation: me, location } = self.logs.identity();
        let owner = stored.as_ref().map(|(owner, _)| *owner);
        let taken = Standing::Taken(owner.map(|owner| owner.incarnation));
        Ok(match owner {
            None if had_location => Standing::Elsewhere,
            Some(owner) if owner.incarnation.restore != me.restore => taken,
            Some(owner) if owner.incarnation.lineage.is_some() => match owner.location {
                _ if owner.incarnation != me => taken,
                found if Some(found) == location => Standing::Owned(owner),
                found if replaces_location(found, location) => Standing::Unrecorded(found),
                _ => Standing::Elsewhere,
            },
            _ if !self.recognises_contents().await? => taken,
            _ => Standing::Claimable(stored),
        })
    }

    /// Returns true if the store has a topic that the cluster knows, or none at all.
    async fn recognises_contents(&self) -> Result<bool, TierError> {
        if self.proof.is_recognised.get() {
            return Ok(true);
        }
        let partitions = self.bucket.partitions().await?;
        let backup = match self.logs.backup().await {
            // Tiered records stay readable while the backup is corrupt. The manifests still fence this cluster after a restore.
            Err(_) if partitions.iter().any(|id| self.logs.fate(id.topic) != Fate::Unknown) => return Ok(true),
            backup => backup?,
        };
        if restore_of(backup.metadata_index) > self.logs.identity().incarnation.restore {
            return Ok(false);
        }
        let mut topics = backup.topics.iter().copied().chain(partitions.iter().map(|id| id.topic));
        if !topics.any(|topic| self.logs.fate(topic) != Fate::Unknown) {
            if !backup.topics.is_empty() {
                return Ok(false);
            }
            for id in partitions {
                if self.has_contents(id).await? {
                    return Ok(false);
                }
            }
        }
        self.proof.is_recognised.set(true);
        Ok(true)
    }

    /// Checks that this broker sees the cluster's store, that this incarnation owns it, and that it enforces conditional writes.
    /// It takes a store that is not used. A rehearsal only checks that it sees the store.
    /// Each call makes a request, because the store can be unmounted or taken over.
    ///
    /// # Errors
    /// [`TierError::Blocked`] or [`ObjectError::Refused`] if the store must not be used; any other error if that is not known.
    pub async fn check(&self) -> Result<(), TierError> {
        if self.is_rehearsal() {
            return self.check_production().await;
        }
        self.prove(self.standing().await?).await.map(drop)
    }

    /// As [`Self::check`], with the result of its first request. Returns the owner.
    pub(crate) async fn prove(&self, mut standing: Standing) -> Result<Owner, TierError> {
        if self.is_rehearsal() {
            return Err(crate::rehearsal::refusal());
        }
        for step in 0..STEPS_MAX {
            let me = self.logs.identity().incarnation;
            if me.lineage.is_none() {
                // This also waits for a lineage that another broker has recorded, and written to the store.
                self.logs.identify(None).await?;
            } else if let Some(refusal) = standing.refusal(me, self.bucket.cluster_id()) {
                // In a new cluster, this broker may have got its lineage since, or another one may have claimed the store.
                let may_be_outdated =
                    matches!(standing, Standing::Taken(owner) if owner.is_none_or(|owner| owner == me));
                if step > 0 || !may_be_outdated {
                    return Err(refusal);
                }
            } else {
                self.test_writes().await?;
                match standing {
                    Standing::Owned(owner) => {
                        if self.proof.owner.replace(Some(owner)).is_some_and(|before| before != owner) {
                            // It may be another store now, although no check has seen the old one go.
                            self.all_led().iter().for_each(|led| drop(led.version.take()));
                        }
                        self.proof.holds.set(true);
                        return Ok(owner);
                    }
                    Standing::Unrecorded(location) => {
                        self.await_majority(location).await?;
                        self.logs.identify(Some(location)).await?;
                    }
                    Standing::Claimable(stored) => {
                        let location = (self.rt.next_u64() % CHOSEN_LOCATIONS).max(1);
                        let (old, version) = stored.unzip();
                        let old = old.unwrap_or(Owner { location, last_restore: me.restore, ..Owner::default() });
                        self.bucket.put_owner(&Owner { incarnation: me, ..old }, version).await?;
                    }
                    Standing::Taken(_) | Standing::Elsewhere => unreachable!("{standing:?} is a refusal"),
                }
            }
            standing = self.standing().await?;
        }
        Err(unsettled())
    }

    async fn test_writes(&self) -> Result<(), TierError> {
        if !self.proof.is_tested.get() {
            self.bucket.check().await?;
            self.proof.is_tested.set(true);
        }
        Ok(())
    }

    /// Returns true if an incarnation that has lost the store wrote a backup with this metadata index, as of the last check.
    pub fn supersedes(&self, metadata_index: u64) -> bool {
        self.proof.owner.get().is_some_and(|owner| {
            let restore = restore_of(metadata_index);
            metadata_index == owner.superseded_index
                || restore != owner.incarnation.restore && restore <= owner.last_restore
        })
    }

    /// Returns why a node must not start with this store. A cluster that has used it starts whatever the store refuses, and
    /// serves its local records. This does not change the metadata.
    ///
    /// # Errors
    /// The store cannot be used now, but the node may start.
    pub async fn obstacle_to_start(&self, has_topics: bool) -> Result<Option<String>, TierError> {
        let Identity { incarnation: me, location } = self.logs.identity();
        let has_used = location.is_some() || self.options.has_tiered_topics;
        let check = async {
            if self.is_rehearsal() {
                return self.check_production().await.map(|()| None);
            }
            let standing = self.standing().await?;
            let Some(refusal) = standing.refusal(me, self.bucket.cluster_id()) else {
                return self.test_writes().await.map(|()| None);
            };
            if standing == Standing::Elsewhere && self.options.has_tiered_topics {
                return Ok(Some(refusal.to_string()));
            }
            if has_used || has_topics || !self.is_used().await? {
                // The owner may be this cluster, whose lineage has not reached this broker yet.
                let is_early = me.lineage.is_none() && matches!(standing, Standing::Taken(_));
                return Err(if is_early { unsettled() } else { refusal });
            }
            Ok(Some(
                "this cluster is empty, but the store has the records of an earlier cluster with the same id. To bring \
                 them back, empty the data directories, and run `coreline restore` on each node. To begin anew, use \
                 another prefix"
                    .to_owned(),
            ))
        };
        match check.await {
            Err(TierError::Store(ObjectError::Refused(why))) if !has_used => Ok(Some(why)),
            Err(TierError::OtherCluster(why)) => Ok(Some(why)),
            checked => checked,
        }
    }

    async fn is_used(&self) -> Result<bool, TierError> {
        Ok(!self.bucket.partitions().await?.is_empty() || self.logs.backup().await?.metadata_index > 0)
    }
}
