//! What the handlers of a shard contribute to its report for a scrape.

use coreline_node::coordinator::groups::Groups;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::fetch::FetchHandler;
use coreline_node::metrics::HandlerStats;
use std::sync::Arc;

/// Counts sessions, groups and transactional ids. Calls `pause` after each short step.
pub(in crate::handlers) async fn handler_stats(
    fetch: &FetchHandler,
    groups: &Groups,
    transactions: &Transactions,
    pause: &impl AsyncFn(),
) -> HandlerStats {
    let (sessions, session_evictions) = fetch.session_counts();
    let mut stats = HandlerStats { sessions, session_evictions, ..HandlerStats::default() };
    for partition in groups.hosted() {
        let survey = &mut stats.groups;
        let step = async |after: Option<&str>| {
            let _visit = groups.visit(partition).await;
            let last = groups.look_at(partition, |groups| groups.survey(after, survey)).flatten();
            // The lag has a survey of its own.
            survey.committed.clear();
            last
        };
        in_steps(pause, step).await;
    }
    for partition in transactions.hosted() {
        let counts = &mut stats.transactional_ids;
        let step = async |after: Option<&str>| {
            transactions.look_at(partition, |ids| ids.count_states(after, counts)).flatten()
        };
        in_steps(pause, step).await;
    }
    stats
}

/// Repeats a step, which gets the id that the one before it has returned, until it returns none.
async fn in_steps(pause: &impl AsyncFn(), mut step: impl AsyncFnMut(Option<&str>) -> Option<Arc<str>>) {
    let mut last: Option<Arc<str>> = None;
    loop {
        last = step(last.as_deref()).await;
        pause().await;
        if last.is_none() {
            return;
        }
    }
}
