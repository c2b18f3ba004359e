//! Warns of a disk that will be full within a day, and names the topics that fill it. Only the first shard does anything.

use super::usage;
use coreline_formats::cold::Order;
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::Shard;
use coreline_node::disks::growth::Growth;
use coreline_node::feature::Feature;
use coreline_node::metrics::{FeatureReport, Metrics, ShardReport, Steps};
use coreline_node::net::request_memory::RequestMemory;
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(20);
const WARNED_WITHIN: Duration = Duration::from_secs(24 * 3600);
const NAMED_MAX: usize = 3;

/// The bytes of each topic on a disk.
type Sizes = BTreeMap<Arc<str>, u64>;

/// The directories that grow, each with the time until it is full.
#[derive(Clone, Debug, Default)]
struct FullIn(Vec<(String, Duration)>);

impl Metrics for FullIn {
    fn write(page: &mut Page, shards: &[&Self]) {
        for (directory, left) in shards.iter().flat_map(|all| &all.0) {
            page.whole(Family::DiskFullIn, &[("directory", directory)], left.as_secs());
        }
    }
}

struct Forecast {
    shard: Rc<Shard>,
    last: RefCell<FullIn>,
}

pub(crate) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Forecast { shard: Rc::clone(shard), last: RefCell::default() })
}

impl Feature for Forecast {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.shard.id.0 == 0 {
            Rc::clone(&self.shard).spawn_until_shutdown("disk forecast", async move { self.run().await });
        }
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        report.features.push(FeatureReport::new(self.last.borrow().clone()));
        Box::pin(std::future::ready(()))
    }
}

impl Forecast {
    async fn run(&self) {
        // For each disk, also the sizes from when its warning began.
        let (shard, mut disks) = (&self.shard, BTreeMap::<u16, (Growth, Option<Sizes>)>::new());
        loop {
            shard.runtime.sleep(INTERVAL).await;
            let (mut full_in, mut warnings) = (FullIn::default(), Vec::new());
            for (disk, name, space) in usage::disks(shard).await.into_iter().filter(|(.., space)| space.size_bytes > 0)
            {
                let ((growth, first), reserve) =
                    (disks.entry(disk).or_default(), shard.config.disk_reserve(space.size_bytes));
                growth.add(shard.runtime.now().since_start(), space.free_bytes);
                let left = if space.free_bytes <= reserve + reserve / 4 {
                    Some(Duration::ZERO)
                } else {
                    growth.full_in(reserve)
                };
                match left.filter(|left| *left < WARNED_WITHIN) {
                    Some(left) => {
                        let sizes = self.sizes_on(disk).await;
                        let topics = causes(first.get_or_insert_with(|| sizes.clone()), &sizes);
                        warnings.push(format!("the disk of {name} {}; {topics}", when(left)));
                    }
                    None => *first = None,
                }
                full_in.0.extend(left.map(|left| (name, left)));
            }
            self.last.replace(full_in);
            shard.jobs.set_warnings("disk_space", warnings);
        }
    }

    async fn sizes_on(&self, disk: u16) -> Sizes {
        let (image, mut sizes) = (self.shard.image(), Sizes::new());
        let is_on_disk = |id| self.shard.store.several().is_none_or(|own| own.disks.disk_of(id) == Some(disk));
        for topic in image.topics() {
            let bytes = usage::replicas(&self.shard, topic, is_on_disk).await.iter().map(|(_, bytes)| bytes).sum();
            sizes.extend((bytes > 0).then(|| (Arc::clone(&topic.name), bytes)));
        }
        sizes
    }
}

fn when(left: Duration) -> String {
    match left.as_secs().div_ceil(60) {
        0 => "is nearly full".to_owned(),
        minutes @ ..120 => format!("will be full in {minutes} min at its present growth"),
        minutes => format!("will be full in {} h at its present growth", minutes / 60),
    }
}

/// Names the topics that have grown the most since `first`, or else the largest ones.
fn causes(first: &Sizes, sizes: &Sizes) -> String {
    let grown = |name, bytes: u64| bytes.saturating_sub(first.get(name).copied().unwrap_or(0)) >> 20;
    let mut topics: Vec<_> = sizes.iter().map(|(name, bytes)| (Reverse((grown(name, *bytes), *bytes)), name)).collect();
    topics.order();
    let has_grown = topics.first().is_some_and(|(Reverse((grown, _)), _)| *grown > 0);
    let each = topics.into_iter().take(NAMED_MAX).filter_map(|(Reverse((grown, bytes)), name)| match has_grown {
        false => Some(format!("{name} ({} MiB)", bytes >> 20)),
        true => (grown > 0).then(|| format!("{name} has grown by {grown} MiB to {} MiB", bytes >> 20)),
    });
    match each.reduce(|all, next| format!("{all}, {next}")) {
        None => "no topic takes space on it".to_owned(),
        Some(all) if has_grown => all,
        Some(all) => format!("the largest topics are {all}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_that_grow_are_blamed() {
        let sizes = |small: u64| Sizes::from([("large".into(), 90 << 20), ("small".into(), small << 20)]);
        assert_eq!(causes(&sizes(1), &sizes(4)), "small has grown by 3 MiB to 4 MiB");
        assert!(causes(&sizes(1), &sizes(1)).ends_with("the largest topics are large (90 MiB), small (1 MiB)"));
    }
}
