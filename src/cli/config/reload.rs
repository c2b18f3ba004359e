//! SIGHUP: the node reads its file again.

use crate::log::data_dir::{topics, write_file};
use crate::start::StartArgs;
use crate::table::joined;
use coreline_cluster::startup_refusals::{RETENTION_FILE, check_retention, retention_note};
use coreline_config::{BrokerConfig, Reloaded};
use coreline_formats::Error;
use coreline_shards::signals;
use rustix::process::{Signal, getpid, kill_process};
use std::collections::BTreeMap;
use std::io::{self, IsTerminal, stderr};
use std::mem::take;

/// Reads the file of a node again at each SIGHUP, and applies what may change while the node runs. A node that logs to a
/// terminal ends with it, as any program does: the signal tells of that, too. One that logs elsewhere may have been
/// started in a terminal that is long gone.
pub(crate) fn on_hang_up(args: &StartArgs, config: &BrokerConfig) -> io::Result<()> {
    let (args, config) = (args.clone(), config.clone());
    let mut logs_to_terminal = stderr().is_terminal();
    signals::on_hang_up(move || {
        // Once: shell and kernel both send the signal, and a second SIGTERM would end the process at once.
        if !stderr().is_terminal() && take(&mut logs_to_terminal) {
            tracing::info!("shutting down: the terminal was closed");
            if let Err(error) = kill_process(getpid(), Signal::TERM) {
                tracing::error!("failed to initiate shutdown: {error}");
            }
        } else {
            reload(&args, &config);
        }
    })
}

/// Reads the file again. One that is not valid changes nothing.
fn reload(args: &StartArgs, config: &BrokerConfig) {
    let Some(path) = &args.config else {
        tracing::warn!("ignoring SIGHUP: this node was started without --config, so there is no file to reload");
        return;
    };
    let loaded = args.load().and_then(|loaded| {
        loaded.mistyped.iter().for_each(|mistyped| tracing::warn!("{mistyped}"));
        loaded.config.map_err(|errors| joined(errors, "; ").into())
    });
    let later = match loaded.and_then(|later| guard_protected_topics(config, &later).map(|()| later)) {
        Ok(later) => later,
        Err(why) => {
            tracing::error!("failed to reload {}; no setting has changed: {why}", path.display());
            return;
        }
    };
    let known = notices(config);
    for notice in notices(&later).iter().filter(|notice| !known.contains(notice)) {
        tracing::warn!("{notice}");
    }
    let Reloaded { applied, need_restart } = config.reload(&later);
    let changed = if applied.is_empty() { "nothing".to_owned() } else { applied.join(", ") };
    tracing::info!("reloaded {}; changed: {changed}", path.display());
    if !need_restart.is_empty() {
        tracing::warn!("restart to apply the new values of {}", need_restart.join(", "));
    }
}

/// Refuses defaults with which a protected topic would lose records sooner, and notes any others for the next startup.
fn guard_protected_topics(config: &BrokerConfig, later: &BrokerConfig) -> Result<(), Error> {
    later.inherit(config.inherit(BTreeMap::new()));
    let (before, after) = (retention_note(config), retention_note(later));
    if before == after || !config.quorum.is_broker {
        return Ok(());
    }
    check_retention(&topics(&config.data_dir), later, Some(before.as_bytes()))?;
    let path = config.data_dir.join(RETENTION_FILE);
    // A lower retention may be what frees a full disk.
    if let Err(error) = write_file(&path, after.as_bytes()) {
        tracing::warn!("failed to write {}; will retry at the next startup: {error}", path.display());
    }
    Ok(())
}

fn notices(config: &BrokerConfig) -> Vec<String> {
    config.unused_notice().into_iter().chain(config.notices()).collect()
}
