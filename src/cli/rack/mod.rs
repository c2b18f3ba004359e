//! `coreline rack`: lowers `min.insync.racks` for the whole cluster while a site is down, and restores it. `report` has what
//! `coreline status` says about racks.
//!
//! The command sets a cap, and changes no topic. So nothing has to be remembered, and it can be repeated or interrupted.

pub(crate) mod report;

use super::CommonArgs;
use super::dry_run::DryRun;
use super::table::lines;
use super::terminal::note;
use coreline_client::each_node::NodeClient;
use coreline_client::in_words::counted;
use coreline_client::settings::Kind;
use coreline_client::{Admin, check_with_reason, error_reason};
use coreline_config::racks::MIN_RACKS_CAP;
use coreline_connection::ConnectOptions;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::describe_racks::DescribeRacksResponse;
use coreline_formats::{Error, failure};
use report::{NAMED_MAX, listed, set_to_json};
use serde_json::json;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
const WITHOUT_QUORUM: &str = "Settings change only while most controllers run. If 'coreline status' shows no active \
    controller, start them, or see 'coreline quorum recover --help'";

/// Lower min.insync.racks for all topics while a site is down, and restore it.
///
/// 'coreline status' shows whether it is lowered, and what the loss of each rack would mean.
#[derive(Debug, clap::Args)]
pub(crate) struct RackArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Accept writes with acks=all in fewer racks, also for topics that have their own min.insync.racks.
    Lower {
        /// The most racks that a write needs.
        #[arg(long, value_name = "RACKS", default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..))]
        to: i32,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Let each topic have its configured min.insync.racks again.
    Restore {
        /// Restore it although partitions would refuse writes, because too few racks are in sync.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// Asks the first of `servers` that responds about the racks.
fn describe(servers: &str, options: ConnectOptions, named_max: i32) -> Result<DescribeRacksResponse, Error> {
    let found = NodeClient::new(-1, servers.to_owned(), options).ask(|admin| admin.describe_racks(named_max))?;
    check_with_reason(found.error_code, None).map(|()| found)
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &RackArgs) -> Result<String, Error> {
    let mut client = args.common.connect(TIMEOUT)?;
    let options = args.common.options(TIMEOUT)?;
    let survey = || describe(&args.common.bootstrap_server, options.clone(), NAMED_MAX as i32);
    let found = survey();
    let (cap, dry_run) = match args.action {
        Action::Lower { to, dry_run } => (Some(to), dry_run),
        Action::Restore { force: true, dry_run } => (None, dry_run),
        Action::Restore { force: false, dry_run } => (check_restore(&found).map(|()| None)?, dry_run),
    };
    let value = cap.map(|cap| cap.to_string());
    let change = [(MIN_RACKS_CAP, value.as_deref())].into_iter();
    let refused = Admin::new(&mut client).change_settings(Kind::Broker, "", change, dry_run.mode());
    if let Some(refused) = refused.map_err(|error| failure!("{error}. {WITHOUT_QUORUM}"))? {
        let why = error_reason(refused.error_code, refused.error_message.as_deref());
        let is_outage =
            [ErrorCode::RequestTimedOut, ErrorCode::NotController].map(ErrorCode::code).contains(&refused.error_code);
        let why = if is_outage { format!("{}. {WITHOUT_QUORUM}", why.trim_end_matches('.')) } else { why };
        return Err(Error::refused(refused.error_code, why));
    }
    let found = if cap.is_some() { survey() } else { found };
    // An outage is no time to fail for want of a permission that only the advice needs.
    let found = found.inspect_err(|why| note(format_args!("Not checked: what else stops writes: {why}"))).ok();
    if args.common.json {
        let sets = found.as_ref().map(|found| (set_to_json(&found.short_of_replicas), set_to_json(&found.offline)));
        let (short, offline) = sets.unzip();
        return Ok(format!(
            "{}\n",
            json!({ "lowered_to": cap, "below_min_insync_replicas": short, "offline": offline })
        ));
    }
    let done = match cap {
        Some(cap) => format!(
            "{} min.insync.racks to {cap} for all topics. When the site is back and in sync, run: coreline rack restore",
            dry_run.words("Lowered", "Would lower")
        ),
        None if found.as_ref().is_some_and(|found| found.lowered_to == 0) => {
            "min.insync.racks is not lowered.".to_owned()
        }
        None => format!("{} min.insync.racks for all topics.", dry_run.words("Restored", "Would restore")),
    };
    // In a dry run, the brokers still have the earlier value.
    let lowered = found.iter().filter(|found| cap.is_some_and(|cap| cap == found.lowered_to));
    let still = lowered.map(|found| &found.refusing).filter(|set| set.count > 0).map(|set| {
        format!(
            "That still stops writes to {}: {}. Use a lower --to.",
            counted(set.count, "partition"),
            listed(set, NAMED_MAX)
        )
    });
    Ok(lines([done].into_iter().chain(still).chain(found.iter().flat_map(other_obstacles))))
}

fn check_restore(found: &Result<DescribeRacksResponse, Error>) -> Result<(), Error> {
    let found =
        found.as_ref().map_err(|why| failure!("failed to check the partitions: {why}. --force skips the check"))?;
    if found.lowered_to == 0 || found.short_of_racks.count == 0 {
        return Ok(());
    }
    Err(failure!(
        "{} would refuse writes with acks=all, because too few racks are in sync: {}. Wait until 'coreline status' shows no \
         under-replicated partitions and none in too few racks, or add --force",
        counted(found.short_of_racks.count, "partition"),
        listed(&found.short_of_racks, NAMED_MAX)
    ))
}

/// Returns what stops writes whatever `min.insync.racks` is.
fn other_obstacles(found: &DescribeRacksResponse) -> impl Iterator<Item = String> {
    let replicas = "Lower it with 'coreline setting set min.insync.replicas=1', or with 'coreline topic alter' for a topic \
        that has its own value, and raise it again afterwards.";
    let obstacles = [
        (&found.short_of_replicas, "min.insync.replicas still stops writes to", replicas),
        (&found.offline, "No replica can lead", "'coreline status' has the next step."),
    ];
    obstacles.into_iter().filter(|(set, ..)| set.count > 0).map(|(set, what, advice)| {
        format!("{what} {}: {}. {advice}", counted(set.count, "partition"), listed(set, NAMED_MAX))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::describe_racks::PartitionSet;

    fn two() -> PartitionSet {
        PartitionSet { count: 2, named: vec![("t".into(), vec![0, 1])] }
    }

    #[test]
    fn restoring_is_refused_where_it_would_stop_writes() {
        let check = |lowered_to, short_of_racks| {
            check_restore(&Ok(DescribeRacksResponse { lowered_to, short_of_racks, ..Default::default() }))
        };
        assert_eq!([check(1, PartitionSet::default()), check(0, two())], [Ok(()), Ok(())]);
        assert!(check(1, two()).is_err_and(
            |why| why.message().starts_with("2 partitions would refuse") && why.message().contains("t-0, t-1")
        ));
        assert!(check_restore(&Err("denied".into())).is_err());
    }

    #[test]
    fn what_else_stops_writes_is_named() {
        let found = DescribeRacksResponse { short_of_replicas: two(), ..Default::default() };
        let lines: Vec<String> = other_obstacles(&found).collect();
        assert!(
            lines.len() == 1 && lines[0].starts_with("min.insync.replicas still stops writes to 2 partitions: t-0")
        );
    }
}
