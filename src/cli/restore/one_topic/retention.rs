//! What retention deletes as soon as a restored topic is complete. Records keep their timestamps, so that can be all of them.

use super::Settings;
use super::source::Source;
use crate::restore::{REQUESTS_AT_ONCE, expired_before};
use coreline_client::in_words::{bytes, counted};
use coreline_client::now_ms;
use coreline_config::keys;
use coreline_formats::Error;
use futures_util::{StreamExt, TryStreamExt, stream};

/// An estimate: retention deletes whole segments, and timestamps need not ascend.
pub(super) struct Expiry {
    /// For each partition, the number of offsets that are older than `retention.ms`.
    pub(super) offsets: Vec<i64>,
    pub(super) warnings: Vec<String>,
}

impl Expiry {
    /// Applies the effective settings of the new topic.
    pub(super) async fn of(sources: &[Source<'_>], settings: &Settings) -> Result<Self, Error> {
        let deletes = settings.get(keys::topic::CLEANUP_POLICY.name).is_some_and(|policy| policy.contains("delete"));
        let limit = |key: &str| settings.get(key)?.trim().parse::<i64>().ok().filter(|limit| deletes && *limit >= 0);
        let mut expiry = Self { offsets: vec![0; sources.len()], warnings: Vec::new() };
        if let Some(retention_ms) = limit(keys::topic::RETENTION_MS.name) {
            let time_ms = now_ms().saturating_sub(retention_ms);
            let count = async |source: &Source<'_>| source.first_since(time_ms).await.map(|first| first - source.start);
            expiry.offsets = stream::iter(sources).map(count).buffered(REQUESTS_AT_ONCE).try_collect().await?;
            let all: i64 = sources.iter().map(|source| source.end() - source.start).sum();
            let expired: i64 = expiry.offsets.iter().sum();
            expiry.warnings.extend((expired > 0).then(|| {
                format!(
                    "retention.ms={retention_ms} at once deletes {} {}: the records from before {}. To keep them, add --set \
                     retention.ms=-1",
                    if expired == all { "ALL".to_owned() } else { format!("about {expired} of") },
                    counted(all, "offset"),
                    expired_before(retention_ms)
                )
            }));
        }
        if let Some(limit) = limit(keys::topic::RETENTION_BYTES.name) {
            let excess: u64 = sources.iter().map(|source| source.bytes().saturating_sub(limit.unsigned_abs())).sum();
            expiry.warnings.extend((excess > 0).then(|| {
                let excess = bytes(excess);
                format!(
                    "retention.bytes={limit} at once deletes up to {excess}. To keep them, add --set retention.bytes=-1"
                )
            }));
        }
        Ok(expiry)
    }
}
