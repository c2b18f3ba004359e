//! The load of a cluster by client, user, topic, core and disk, for `coreline top` and the console.

mod fetch_times;
mod views;

pub use fetch_times::FetchTimes;
pub use views::{Column, Label, Order, Row, Unit, View};

use super::check_with_reason;
use super::core_advice::CoreAdvice;
use super::each_node::{NodeClient, on_each};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::describe_traffic::DescribeTrafficResponse;
use std::collections::BTreeMap;
use std::time::Duration;

/// What the brokers report at one time, or why they do not, by id.
#[derive(Clone, Debug, Default)]
pub struct Sample(BTreeMap<i32, Result<DescribeTrafficResponse, Error>>);

impl Sample {
    /// Asks the brokers. Fenced ones are not waited for.
    pub fn take(brokers: &mut [NodeClient], with_topics: bool) -> Self {
        let responses = on_each(brokers, |broker| {
            if broker.is_fenced {
                return Err("it is fenced; see coreline status".into());
            }
            let response = broker.ask(|admin| admin.describe_traffic(with_topics))?;
            let why = "the Describe permission on the cluster is required";
            check_with_reason(response.error_code, Some(why)).map(|()| response)
        });
        Self(brokers.iter().map(|broker| broker.id).zip(responses).gather())
    }

    /// Returns the recommendations for `coreline.max.cores`.
    pub fn core_advice(&self) -> CoreAdvice {
        CoreAdvice::of(self.0.values().map(|response| response.as_ref().ok().map(|response| &response.peaks.0[..])))
    }
}

/// The load between two samples.
#[derive(Clone, Debug)]
pub struct Traffic {
    before: Sample,
    after: Sample,
}

impl Traffic {
    /// Takes two samples, `interval` apart.
    pub fn measure(brokers: &mut [NodeClient], with_topics: bool, interval: Duration) -> Self {
        let mut traffic = Self { before: Sample::default(), after: Sample::take(brokers, with_topics) };
        if traffic.has_responses() {
            traffic.measure_again(brokers, with_topics, interval);
        }
        traffic
    }

    /// Waits for `interval`, and replaces the older sample with a new one.
    pub fn measure_again(&mut self, brokers: &mut [NodeClient], with_topics: bool, interval: Duration) {
        std::thread::sleep(interval);
        self.before = std::mem::replace(&mut self.after, Sample::take(brokers, with_topics));
    }

    /// Returns false if no broker has reported its load.
    pub fn has_responses(&self) -> bool {
        self.after.0.values().any(Result::is_ok)
    }

    /// Returns the brokers whose load is missing, each with the reason.
    pub fn problems(&self) -> impl Iterator<Item = (i32, &str)> {
        self.after.0.iter().filter_map(|(id, response)| Some((*id, response.as_ref().err()?.message())))
    }

    /// Returns the recommendations for `coreline.max.cores`.
    pub fn core_advice(&self) -> CoreAdvice {
        self.after.core_advice()
    }

    /// Returns the rows of a view, the heaviest first.
    pub fn rows(&self, view: View, order: Order) -> Vec<Row> {
        let responses = self.after.0.iter().filter_map(|(id, after)| {
            let before = self.before.0.get(id).and_then(|before| before.as_ref().ok());
            Some((*id, before, after.as_ref().ok()?))
        });
        view.rows(responses, order)
    }
}
