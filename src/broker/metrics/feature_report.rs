//! The metrics of features, whose types the page does not know.

use super::shard_report::ShardReport;
use coreline_host::Metrics;
use coreline_monitoring::metrics::Page;
use std::any::Any;

/// One shard's part of the metrics of one feature.
#[derive(Debug)]
pub struct FeatureReport {
    part: Box<dyn Any + Send>,
    /// Writes the metrics of this feature, from the reports of all features on all shards.
    write: fn(&mut Page, &[&FeatureReport]),
}

impl FeatureReport {
    pub(crate) fn new<T: Metrics>(part: T) -> Self {
        let write =
            |page: &mut Page, all: &[&Self]| T::write(page, &Vec::from_iter(all.iter().filter_map(|each| each.get())));
        Self { part: Box::new(part), write }
    }

    pub(crate) fn get<T: Metrics>(&self) -> Option<&T> {
        self.part.downcast_ref()
    }
}

pub(super) fn put_features(page: &mut Page, shards: &[ShardReport]) {
    let all: Vec<&FeatureReport> = shards.iter().flat_map(|shard| &shard.features).collect();
    // Each shard that has responded reports the same features.
    let first = shards.iter().map(|shard| &shard.features).find(|features| !features.is_empty());
    first.into_iter().flatten().for_each(|feature| (feature.write)(page, &all));
}
