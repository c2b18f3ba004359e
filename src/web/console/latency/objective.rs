//! Whether brokers meet `coreline.latency.objective.ms`, and which clients they throttle for it.

use crate::console::page_elements::{Tone, notice, number, time};
use coreline_client::in_words::bytes;
use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use coreline_pacing::fair_share::objective::State;
use maud::{Html, html};
use std::collections::BTreeMap;

/// Renders a section for the brokers that have an objective: all of them, or only `node`.
pub(super) fn section(brokers: &BTreeMap<i32, DescribeObjectiveResponse>, node: Option<i32>) -> Html {
    let shown = brokers.iter().filter(|(id, found)| found.objective_nanos > 0 && node.is_none_or(|node| node == **id));
    let shown: Vec<_> = shown.collect();
    html! {
        @if !shown.is_empty() {
            section {
                h2 { "Latency objective" }
                @for (id, found) in shown { (verdict(*id, found)) (throttled(found)) }
            }
        }
    }
}

fn per_second(count: i64) -> String {
    format!("{}/s", bytes(count.unsigned_abs()))
}

fn verdict(broker: i32, found: &DescribeObjectiveResponse) -> Html {
    let objective = format!("its objective of {} for the p99 of light producers", time(found.objective_nanos));
    let (tone, mut text) = if found.state == State::Unreachable.number() as i8 {
        let advice = "Throttling does not help, so it is off. The stages below show what is slow";
        (Tone::Bad, format!("Broker {broker} cannot meet {objective}. {advice}."))
    } else if found.limit_bytes_per_second > 0 {
        let limit = per_second(found.limit_bytes_per_second);
        (Tone::Plain, format!("Broker {broker} limits each heavy connection to {limit}, to meet {objective}."))
    } else {
        (Tone::Good, format!("Broker {broker} meets {objective} without throttling."))
    };
    text +=
        &format!(" Since startup, {} of {} requests took longer.", number(found.late_requests), number(found.requests));
    if found.disk_bytes_per_second > 0 {
        let (fixed, rate) = (time(found.disk_fixed_nanos), per_second(found.disk_bytes_per_second));
        text += &format!(" Its disk writes {rate}, and needs {fixed} more for each fsync.");
    }
    notice(tone, &text)
}

fn throttled(found: &DescribeObjectiveResponse) -> Html {
    html! {
        @if !found.throttled.is_empty() {
            div.scroll {
                table {
                    tr { th { "Throttled client" } th { "User" } th { "Host" } th.number { "Rate of a connection" } }
                    @for client in &found.throttled {
                        tr {
                            td { (client.client_id) } td { (client.principal) } td { (client.host) }
                            td.number { (per_second(client.bytes_per_second)) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::describe_objective::ThrottledRow;

    #[test]
    fn each_broker_says_whom_it_throttles_and_why() {
        let met = DescribeObjectiveResponse { objective_nanos: 2_000_000, ..DescribeObjectiveResponse::default() };
        let throttled = vec![ThrottledRow { client_id: "<b>bulk".into(), ..ThrottledRow::default() }];
        let limiting =
            DescribeObjectiveResponse { state: 1, limit_bytes_per_second: 50 << 20, throttled, ..met.clone() };
        let unreachable = DescribeObjectiveResponse { state: 2, ..met.clone() };
        let brokers = BTreeMap::from([(1, met), (2, limiting), (3, unreachable), (4, Default::default())]);
        let page = section(&brokers, None).into_string();
        for text in
            ["Broker 1 meets its objective of 2.00 ms", "Broker 2 limits", "&lt;b&gt;bulk", "Broker 3 cannot meet"]
        {
            assert!(page.contains(text), "{text}: {page}");
        }
        assert_eq!(section(&brokers, Some(4)).into_string(), "");
    }
}
