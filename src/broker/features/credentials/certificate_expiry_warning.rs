//! Warns of certificates that expire soon, in `coreline status` and in the log.

use coreline_jobs::Rounds;
use coreline_mirror::tls_of_source;
use coreline_node::Shard;
use coreline_node::security::tls::{ExpiryWatch, MirrorExpiryWatch, expiry_warnings};
use coreline_security::certificate_expiry::WARNING_KIND;
use std::rc::Rc;
use std::time::Duration;

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(10);

/// Never returns.
pub(super) async fn watch(shard: Rc<Shard>) {
    let (watch, mut of_mirrors) = (ExpiryWatch::default(), MirrorExpiryWatch::default());
    let mut rounds = Rounds::every(&shard.runtime, INTERVAL);
    loop {
        if let Some(expiries) = watch.look(&shard.config, &shard.helpers).await {
            let now = shard.runtime.wall_ms() / 1000;
            let mut warnings = expiry_warnings(&expiries, now);
            let links = shard.image().mirrors.links.clone().into_iter();
            let mirrors = links.filter_map(|(name, link)| Some((name, tls_of_source(&shard.config, &link.access)?)));
            warnings.extend(of_mirrors.warnings(mirrors.collect(), &shard.helpers, now).await);
            // The text changes once a day.
            rounds.warn(warnings.clone(), |text| tracing::warn!("{text}"));
            shard.jobs.set_warnings(WARNING_KIND, warnings);
        }
        rounds.pause().await;
    }
}
