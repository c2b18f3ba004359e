//! The metrics of features, whose types the page does not know.

use super::shard_report::ShardReport;
use coreline_monitoring::metrics::Page;
use std::any::Any;

/// One shard's part of the metrics of a feature.
pub trait Metrics: std::fmt::Debug + Send + 'static {
    /// The number of steps in which they are written. Other tasks may run between 2 of them.
    const PARTS: usize = 1;

    /// Writes the metrics of the node, from the parts of its shards.
    fn write(page: &mut Page, shards: &[&Self]);

    /// Does one step of [`Self::write`].
    fn write_part(page: &mut Page, shards: &[&Self], _part: usize) {
        Self::write(page, shards);
    }
}

/// The [`Metrics`] of one feature, without their type.
#[derive(Debug)]
pub struct FeatureReport {
    part: Box<dyn Any + Send>,
    /// Writes one of `steps` parts of the metrics of this feature, from the reports of all features on all shards.
    write: fn(&mut Page, &[&FeatureReport], usize),
    steps: usize,
}

impl FeatureReport {
    /// Hides the type of what a feature reports, and remembers how to write it.
    pub fn new<T: Metrics>(part: T) -> Self {
        let write = |page: &mut Page, all: &[&Self], step| {
            T::write_part(page, &Vec::from_iter(all.iter().filter_map(|each| each.get())), step)
        };
        Self { part: Box::new(part), write, steps: T::PARTS }
    }

    /// Returns the report if it is that of the feature whose type is `T`.
    pub fn get<T: Metrics>(&self) -> Option<&T> {
        self.part.downcast_ref()
    }
}

/// Writes the metrics of each feature from the reports of all shards, and calls `pause` between the steps.
pub async fn put_features(page: &mut Page, shards: &[ShardReport], pause: &impl AsyncFn()) {
    let all: Vec<&FeatureReport> = shards.iter().flat_map(|shard| &shard.features).collect();
    // Each shard that has responded reports the same features.
    let first = shards.iter().map(|shard| &shard.features).find(|features| !features.is_empty());
    for feature in first.into_iter().flatten() {
        for step in 0..feature.steps {
            (feature.write)(page, &all, step);
            pause().await;
        }
    }
}
