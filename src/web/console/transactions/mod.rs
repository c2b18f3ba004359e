//! Transactions: which are open, for how long, and what they hold back.
//!
//! ```text
//! /console/transactions                    all transactional ids, the oldest open transactions first
//! /console/transactions/one?id=            one of them, with its partitions
//! /console/transactions/hanging            looks for transactions that nobody will end
//! /console/transactions/end?id=…           says what aborting a transaction means; its button does it
//! ```

mod end;
mod hanging;
mod list;
mod one;

use super::Page;
use super::page_elements::{self, Tone};
use crate::answer::{Answer, Refusal};
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::groups::{Groups, TopicPartition};
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use std::collections::BTreeMap;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    match rest {
        [] => list::page(app, asked).await,
        ["one"] => one::page(app, asked).await,
        ["hanging"] => hanging::page(app, asked).await,
        ["end"] => end::page(app, asked).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// Aborts a transaction.
pub(super) async fn act(app: &App, asked: &Asked, rest: &[&str]) -> Result<Answer, Refusal> {
    match rest {
        ["end"] => end::act(app, asked).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// Returns true if a transaction has begun and is not complete.
fn is_open(state: &str) -> bool {
    ["Ongoing", "PrepareCommit", "PrepareAbort"].contains(&state)
}

/// Returns how an open transaction looks. Its coordinator aborts it after its timeout: if it has not, something is wrong.
fn tone_of(age_ms: i64, timeout_ms: i32) -> Tone {
    if age_ms > i64::from(timeout_ms) { Tone::Bad } else { Tone::Plain }
}

/// Says roughly how many milliseconds something has lasted.
fn age(ms: i64) -> String {
    page_elements::age(Duration::from_millis(u64::try_from(ms).unwrap_or(0)))
}

/// Returns how many records of each partition consumers with `read_committed` do not get yet, because they come after the
/// beginning of an open transaction.
fn held_back(work: &Work, partitions: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let mut cluster = Groups::connect(&work.access.servers, &work.access.options)?;
    let stable = cluster.last_stable_offsets(partitions)?;
    let mut ends = cluster.log_offsets(partitions, OffsetSpec::Latest)?;
    ends.retain(|partition, end| match stable.get(partition) {
        Some(stable) => {
            *end = end.saturating_sub(*stable).max(0);
            true
        }
        None => false,
    });
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_open_until_it_is_complete() {
        assert!(is_open("Ongoing") && is_open("PrepareCommit") && !is_open("CompleteCommit"));
        assert_eq!([-5, 60_000].map(age), ["0 min", "1 min"], "clocks differ");
    }
}
