//! `coreline backup create`: lets the cluster take a backup now, and waits for it.

use crate::CommonArgs;
use crate::dry_run::DryRun;
use crate::restore::when;
use crate::terminal::note;
use coreline_backup::{BackupState, Inquiry, Latest};
use coreline_client::ClusterAccess;
use coreline_client::each_node::{NodeClient, brokers};
use coreline_client::in_words::printable;
use coreline_client::last_backup::ask;
use coreline_config::backup::INTERVAL;
use coreline_formats::ids::TopicId;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::time::{Duration, Instant};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
pub(super) struct CreateArgs {
    /// How long to wait. The cluster goes on trying after that.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = crate::units::duration(1..=7 * 86_400))]
    timeout: Duration,
    #[command(flatten)]
    common: CommonArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

/// The broker that takes the backups, and the time by its clock at which it was found.
struct Driver {
    node: NodeClient,
    since_ms: i64,
}

/// Finds the driver. The outer error is final, and the inner one says why there is none at the moment.
fn find_driver(nodes: Vec<NodeClient>) -> Result<Result<Driver, Error>, Error> {
    let (mut why, mut is_enabled) = (None, false);
    for mut node in nodes.into_iter().filter(|node| !node.is_fenced) {
        match ask(&mut node, Inquiry::Describe) {
            Ok(state) => match state? {
                BackupState { drives: true, now_ms, .. } => return Ok(Ok(Driver { node, since_ms: now_ms })),
                state => is_enabled |= state.is_enabled,
            },
            Err(error) => why = Some(error),
        }
    }
    if why.is_none() && !is_enabled {
        return Err(failure!(
            "this cluster takes no backups. Give its brokers an object store, and run `coreline setting set {INTERVAL}=1m`"
        ));
    }
    Ok(Err(why.unwrap_or_else(|| "no broker takes the backups; `coreline status` says why".into())))
}

/// Returns the new backup, or else what it waits for, if anything has failed. The outer error is final.
fn poll(
    access: &ClusterAccess,
    found: &mut Result<Driver, Error>,
    anew: Option<TopicId>,
) -> Result<Result<Latest, Option<String>>, Error> {
    if found.is_err() {
        *found = brokers(access, &[]).map_or_else(|why| Ok(Err(why)), find_driver)?;
    }
    let Driver { node, since_ms } = match found {
        Ok(driver) => driver,
        Err(why) => return Ok(Err(Some(why.to_string()))),
    };
    let since_ms = *since_ms;
    match ask(node, anew.map_or(Inquiry::Take { since_ms }, |topic| Inquiry::Renew { since_ms, topic })) {
        Ok(state) => {
            let state = state?;
            if state.drives {
                return Ok(state.latest.filter(|latest| latest.time_ms >= since_ms).ok_or(state.failure));
            }
            *found = Err("another broker takes the backups now".into());
        }
        Err(why) => *found = Err(why),
    }
    Ok(Err(found.as_ref().err().map(Error::to_string)))
}

/// Lets the cluster take a backup, which uploads the topic `anew` if there is one, and waits for it.
pub(crate) fn take(common: &CommonArgs, anew: Option<TopicId>, timeout: Duration) -> Result<Latest, Error> {
    let (access, began) = (common.access(REQUEST_TIMEOUT)?, Instant::now());
    let (mut found, mut said) = (find_driver(brokers(&access, &[])?)?, None);
    loop {
        let failure = match poll(&access, &mut found, anew)? {
            Ok(latest) => return Ok(latest),
            Err(failure) => failure,
        };
        if began.elapsed() >= timeout {
            let why = failure.map_or_else(|| "it is still under way".to_owned(), |why| printable(&why));
            return Err(failure!(
                "no backup has completed within {} s: {why}. The cluster goes on trying; to wait longer, use --timeout",
                timeout.as_secs()
            ));
        }
        if let Some(why) = failure.filter(|why| said.as_ref() != Some(why)) {
            note(format_args!("Waiting: {}", printable(&why)));
            said = Some(why);
        }
        std::thread::sleep(POLL);
    }
}

pub(super) fn run(args: &CreateArgs) -> Result<String, Error> {
    if args.dry_run.is_on {
        let broker = find_driver(brokers(&args.common.access(REQUEST_TIMEOUT)?, &[])?)??.node.id;
        return Ok(match args.common.json {
            true => format!("{:#}\n", json!({ "name": null, "time_ms": null })),
            false => format!("Would let broker {broker} take a backup.\n"),
        });
    }
    let Latest { index, time_ms } = take(&args.common, None, args.timeout)?;
    Ok(match args.common.json {
        true => format!("{:#}\n", json!({ "name": index.to_string(), "time_ms": time_ms })),
        false => format!("Took backup {index} of {}.\n", when(time_ms)),
    })
}
