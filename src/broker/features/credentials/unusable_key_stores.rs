//! Reports dynamic key stores and trust stores that cannot be loaded. The broker then goes on with other ones, which may expire,
//! or trust a CA that was removed.

use coreline_config::dynamic_key_stores::listener_of;
use coreline_formats::cold::Gather;
use coreline_jobs::{Job, Kind, Obstacle};
use coreline_node::Shard;
use coreline_node::security::tls::StoreState;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(10);
const NEXT_STEP: &str =
    "correct the file or the setting; until then, the broker uses the stores that it has loaded last";

/// Never returns.
pub(super) async fn watch(shard: Rc<Shard>) {
    let mut watched: BTreeMap<String, (Job, StoreState)> = BTreeMap::new();
    loop {
        let own = shard.image().broker_configs.get(&Some(shard.node_id())).cloned().unwrap_or_default();
        let listeners: BTreeSet<&str> = own.keys().filter_map(|key| listener_of(key)).gather();
        watched.retain(|listener, _| listeners.contains(listener.as_str()));
        if listeners.is_empty() {
            shard.controller.changed().await;
            continue;
        }
        for listener in listeners {
            let new_job = || shard.jobs.track(Kind::Credentials, format!("the dynamic stores of listener {listener}"));
            let (job, state) = watched.entry(listener.to_owned()).or_insert_with(|| (new_job(), StoreState::default()));
            let (config, listener, own) = (Arc::clone(&shard.config), listener.to_owned(), own.clone());
            let last = std::mem::take(state);
            // Without a helper thread, the report stays as it is.
            let Ok(renewed) = shard.helpers.run(move || last.renewed(&config, &listener, &own)).await else { continue };
            job.report(renewed.failure.as_ref().map(|why| Obstacle::lasting(why, NEXT_STEP)));
            *state = renewed;
        }
        shard.runtime.sleep(INTERVAL).await;
    }
}
