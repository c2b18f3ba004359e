//! Warns of certificates that expire soon, in `coreline status` and in the log.

use crate::Shard;
use crate::security::tls::{ExpiryWatch, expiry_warnings};
use coreline_io::Runtime;
use coreline_security::certificate_expiry::WARNING_KIND;
use std::time::Duration;

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(10);

/// Never returns.
pub(super) async fn watch<R: Runtime>(shard: &Shard<R>) {
    let (watch, mut logged) = (ExpiryWatch::default(), Vec::new());
    loop {
        if let Some(expiries) = watch.look(&shard.config, &shard.helpers).await {
            let warnings = expiry_warnings(&expiries, shard.runtime.wall_ms() / 1000);
            // The text changes once a day.
            warnings
                .iter()
                .filter(|warning| !logged.contains(*warning))
                .for_each(|warning| tracing::warn!("{warning}"));
            logged.clone_from(&warnings);
            shard.jobs.set_warnings(WARNING_KIND, warnings);
        }
        shard.runtime.sleep(INTERVAL).await;
    }
}
