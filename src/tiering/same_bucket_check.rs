//! Keeps one broker with a wrong URL or a missing mount from making its store that of the cluster.
//!
//! Each broker leaves a small object in the store that it sees, so a listing shows how many see the same one.
//!
//! ```text
//! broker 1      its empty mount point   witnesses/7c…/1                    1 of 3: it waits, and then finds that it is elsewhere
//! brokers 2, 3  the shared directory    witnesses/e4…/2, witnesses/e4…/3   2 of 3: the metadata record this location
//! ```

use crate::TierError;
use crate::shard::Tiers;
use bytes::Bytes;
use coreline_cluster::controller::object_store::CHOSEN_LOCATIONS;
use coreline_io::objects::{Condition, ObjectError};
use std::time::Duration;

/// The brokers of a new cluster start at about the same time, so a short wait spares them a warning.
const POLLS: u32 = 20;
const POLL: Duration = Duration::from_millis(250);

impl Tiers {
    /// Returns once most brokers see the store with this location, or the metadata have a location.
    ///
    /// # Errors
    /// That has not happened within a few seconds.
    pub(crate) async fn await_majority(&self, location: u64) -> Result<(), TierError> {
        // An operator has chosen the store, or it has the records of the cluster.
        let is_proven = location >= CHOSEN_LOCATIONS || self.options.has_tiered_topics;
        let Some((me, mut brokers)) = self.logs.electorate().filter(|(_, all)| *all > 1 && !is_proven) else {
            return Ok(());
        };
        let (store, folder) = (&self.bucket.store, format!("witnesses/{location:016x}"));
        match store.put(&format!("{folder}/{me}"), vec![Bytes::from_static(b"\n")], Condition::Absent).await {
            Ok(_) | Err(ObjectError::Conflict) => {}
            Err(error) => return Err(error.into()),
        }
        let mut seeing = 0;
        for _ in 0..POLLS {
            seeing = store.list(&folder).await?.iter().filter(|name| name.parse::<i32>().is_ok()).count();
            brokers = self.logs.electorate().map_or(brokers, |(_, all)| all);
            if 2 * seeing > brokers || self.logs.identity().location.is_some() {
                return Ok(());
            }
            self.rt.sleep(POLL).await;
        }
        let why = format!(
            "it has been seen by only {seeing} of {brokers} brokers, and is first used when most have seen it. Start the \
             others, with the same coreline.remote.storage.url and the same mount"
        );
        Err(ObjectError::Unavailable(why).into())
    }
}
