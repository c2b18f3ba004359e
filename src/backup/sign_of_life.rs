//! Shows in the head that the cluster is alive while an attempt takes longer than the interval.
//!
//! A restore [takes silence for death](crate::Head::obstacle), and then fences the cluster. So a long attempt writes the time to the
//! head once in each interval. That is fewer requests than the backups that it delays would make. Nothing else in the head changes.
//!
//! ```text
//! interval   |          |          |          |          |
//! short      claim publish         …
//! long       claim      refresh    refresh    refresh  publish
//! ```

use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::Head;
use coreline_io::within;
use futures_util::future::{Either, select};
use std::pin::pin;

impl Driver {
    /// Does a part of an attempt that does not write the head, and refreshes the head meanwhile. No refresh is under way afterwards.
    pub(crate) async fn showing_life<T>(&self, attempt: u64, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Some(done) = within(&self.rt, self.schedule.interval, work.as_mut()).await {
                return done;
            }
            // A failed refresh does not harm the attempt, which reports a lasting failure of the store itself.
            if let Either::Left((done, refresh)) = select(work.as_mut(), Box::pin(self.refresh(attempt))).await {
                let _ = refresh.await;
                return done;
            }
        }
    }

    /// Writes the time to the head, unless another broker has claimed it or a restore has fenced this cluster.
    async fn refresh(&self, attempt: u64) -> Result<(), BackupError> {
        let Some((head, version)) = self.archive.head().await? else { return Ok(()) };
        if head.attempt == attempt && head.metadata_index <= self.cluster.image().index {
            // After the read, as in a claim.
            self.cluster.check_store().await?;
            self.claimed_version.take();
            self.archive.put_head(&Head { written_ms: self.rt.wall_ms(), ..head }, Some(version)).await?;
        }
        Ok(())
    }
}
