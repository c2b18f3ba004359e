//! Recommends `coreline.max.cores` for topics, from the highest load that their brokers have measured. Advice never makes a
//! cluster unhealthy.

use super::each_node::NodeClient;
use super::in_words::{counted, printable};
use super::status::Broker;
use super::traffic::Sample;
use coreline_cluster::controller::topic_cores::MAX_CORES;
use coreline_connection::ConnectOptions;
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_traffic::TopicPeak;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The recommended cores are this busy at the peak.
const BUSY_RECOMMENDED: f64 = 0.25;
/// A limit is too low if the cores were busier than this.
const BUSY_MAX: f64 = 0.5;
/// A topic on at most this many cores is not worth its moves.
const NARROW_ENOUGH: i32 = 4;
/// The text names this number of topics; JSON has all.
const NAMED_MAX: usize = 5;

/// The recommendation for one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Advice {
    /// The highest figures of its brokers, and the shortest of their measurements.
    pub peak: TopicPeak,
    /// The recommended value of the setting.
    pub recommended: i32,
}

/// The recommendations for a cluster: first the topics that need more cores, each kind by load.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CoreAdvice(pub Vec<Advice>);

impl CoreAdvice {
    /// Asks the brokers that serve clients.
    pub fn gather(brokers: &[Broker], options: &ConnectOptions) -> Self {
        let node = |broker: &Broker| {
            let mut node = NodeClient::new(broker.id, broker.address.clone(), options.clone());
            // Neither those that are down nor Kafka's are asked.
            node.is_fenced = broker.is_fenced || broker.version.is_none();
            node
        };
        Sample::take(&mut brokers.iter().map(node).collect::<Vec<_>>(), false).core_advice()
    }

    /// Combines the peaks of all brokers; `None` stands for one that has not responded.
    pub(crate) fn of<'a>(brokers: impl Iterator<Item = Option<&'a [TopicPeak]>>) -> Self {
        let (mut topics, mut is_complete) = (BTreeMap::<&str, (TopicPeak, i32, bool)>::new(), true);
        for peaks in brokers {
            is_complete &= peaks.is_some();
            for peak in peaks.unwrap_or_default() {
                let (all, needed, is_tight) = topics.entry(&peak.name).or_insert_with(|| (peak.clone(), 1, false));
                *needed = (*needed).max(((peak.load / BUSY_RECOMMENDED).ceil() as i32).min(peak.widest));
                *is_tight |= (1..peak.widest).contains(&peak.limit) && peak.load > BUSY_MAX * f64::from(peak.limit);
                (all.cores, all.load) = (all.cores.max(peak.cores), all.load.max(peak.load));
                all.measured_seconds = all.measured_seconds.min(peak.measured_seconds);
            }
        }
        let advised = topics.into_values().filter_map(|(peak, recommended, is_tight)| {
            // The partitions may still be moving to the limit.
            let cores = if peak.limit > 0 { peak.cores.min(peak.limit) } else { peak.cores };
            // A broker that is missing may have more load than all others.
            let is_loose = is_complete && cores > NARROW_ENOUGH && recommended <= cores / 2;
            (is_tight || is_loose).then_some(Advice { peak, recommended })
        });
        let mut all: Vec<Advice> = advised.collect();
        all.order_by(|a, b| b.widens().cmp(&a.widens()).then(b.peak.load.total_cmp(&a.peak.load)));
        Self(all)
    }

    /// Returns the lines for `coreline status` and `coreline top`; none if there is no advice.
    pub fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.0.iter().take(NAMED_MAX).flat_map(Advice::lines).collect();
        lines.extend((self.0.len() > NAMED_MAX).then(|| format!("and {} more", self.0.len() - NAMED_MAX)));
        lines
    }

    /// Returns the array for `--json`.
    pub fn to_json(&self) -> Value {
        let one = |Advice { peak, recommended }: &Advice| {
            json!({ "topic": peak.name, "cores": peak.cores, "max_cores": (peak.limit > 0).then_some(peak.limit),
                "peak_load_cores": peak.load, "measured_seconds": peak.measured_seconds,
                "recommended_max_cores": recommended })
        };
        self.0.iter().map(one).collect()
    }
}

impl Advice {
    fn widens(&self) -> bool {
        (1..self.recommended).contains(&self.peak.limit)
    }

    fn lines(&self) -> [String; 2] {
        let (name, cores, load) = (printable(&self.peak.name), counted(self.peak.cores, "core"), self.peak.load);
        let time = match self.peak.measured_seconds {
            seconds @ ..120 => format!("{seconds} s"),
            seconds @ 120..7200 => format!("{} min", seconds / 60),
            seconds => format!("{} h", seconds / 3600),
        };
        let gain =
            if self.widens() { "More cores would keep up better" } else { "Fewer cores would need fewer fsyncs" };
        [
            format!("{name} uses {cores} of a broker, and its highest load in {time} was {load:.2} cores"),
            format!("  {gain}: coreline topic alter {name} --config {MAX_CORES}={}", self.recommended),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peak((limit, cores, widest, load): (i32, i32, i32, f64)) -> Vec<TopicPeak> {
        vec![TopicPeak { name: "orders".into(), limit, cores, widest, load, measured_seconds: 180 }]
    }

    #[test]
    fn the_advice_goes_in_both_directions_and_ends_once_it_is_followed() {
        // The limit, the cores in use, those that the topic could use, and its load.
        for (row, expected) in [
            ((0, 64, 64, 0.02), Some(1)),
            ((0, 64, 64, 3.0), Some(12)),
            ((0, 64, 64, 9.0), None),
            ((0, 4, 4, 0.02), None),
            ((32, 32, 64, 0.6), Some(3)),
            ((4, 40, 64, 0.02), None),
            ((1, 1, 64, 0.4), None),
            ((1, 1, 64, 0.9), Some(4)),
            ((2, 2, 3, 1.9), Some(3)),
            ((2, 2, 2, 1.9), None),
        ] {
            let advised = |row| CoreAdvice::of([Some(&peak(row)[..])].into_iter()).0.first().map(|one| one.recommended);
            assert_eq!(advised(row), expected, "{row:?}");
            assert_eq!(expected.and_then(|cores| advised((cores, cores, row.2, row.3))), None, "{row:?}");
        }
    }

    #[test]
    fn the_busiest_broker_decides_and_a_missing_one_prevents_narrowing() {
        let (light, heavy, tight) = (peak((0, 64, 64, 0.02)), peak((0, 60, 64, 1.0)), peak((1, 1, 64, 0.9)));
        let both = CoreAdvice::of([Some(&light[..]), Some(&heavy[..])].into_iter());
        let expected = [
            "orders uses 64 cores of a broker, and its highest load in 3 min was 1.00 cores",
            "  Fewer cores would need fewer fsyncs: coreline topic alter orders --config coreline.max.cores=4",
        ];
        assert_eq!(both.lines(), expected);
        assert_eq!(both.to_json()[0]["recommended_max_cores"], 4);
        assert_eq!(CoreAdvice::of([Some(&light[..]), None].into_iter()), CoreAdvice::default());
        assert!(CoreAdvice::of([Some(&tight[..]), None].into_iter()).lines()[1].starts_with("  More cores"));
    }
}
