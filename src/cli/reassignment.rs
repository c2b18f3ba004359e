//! `coreline reassignment`: gives partitions the replicas that the operator chooses. It reads and writes the files of
//! `kafka-reassign-partitions`, and sets the same throttles. `coreline cluster balance` chooses replicas by itself.

use super::CommonArgs;
use super::dry_run::DryRun;
use super::table::{joined, lines, table};
use super::terminal::note;
use super::text_input::read_file;
use super::units::size;
use coreline_client::Admin;
use coreline_client::balance::Balancer;
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::{counted, not_found, not_hosted};
use coreline_client::reassignments::brokers::Brokers;
use coreline_client::reassignments::plan::{Plan, Replicas, in_words, propose, to_json};
use coreline_client::reassignments::{Reassignments, directories, throttles};
use coreline_cluster::controller::replica_placement::Candidate;
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::Scope;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// Longer than the controller may take for a change.
const TIMEOUT: Duration = Duration::from_secs(65);
/// Longer than the balancer waits for a broker that does not respond.
const WAITS_WITHIN: Duration = Duration::from_secs(20);
/// How long a broker may take to get a replica that is to be in a certain directory.
const REPLICA_WITHIN: Duration = Duration::from_secs(10);

/// Move partitions to the brokers that you choose.
///
/// `coreline cluster balance` and `coreline broker decommission` choose the brokers for you.
#[derive(Debug, clap::Args)]
pub(crate) struct ReassignmentArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the reassignments in progress, and what each waits for.
    List,
    /// Print a file for `start --file` that spreads topics over brokers and their racks. It is always JSON.
    Plan {
        /// The topics.
        #[arg(required = true)]
        topics: Vec<String>,
        /// The brokers, separated by commas; by default all that are running.
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        brokers: Vec<i32>,
    },
    /// Start reassignments, and print the old and the new replicas. The brokers copy the records in the background.
    Start(StartArgs),
    /// Cancel reassignments in progress, which restores the previous replicas.
    Cancel {
        /// The topic.
        topic: String,
        /// A partition; may be repeated. By default all partitions.
        #[arg(long = "partition", value_name = "N")]
        partitions: Vec<i32>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Remove the throttles that `start --throttle` has set. Fails while a reassignment is in progress.
    Finish {
        /// The topics that were reassigned.
        #[arg(required = true)]
        topics: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
struct StartArgs {
    /// A partition with its new replicas, such as orders-0=1,2,3. The first one is the preferred leader.
    #[arg(value_name = "TOPIC-N=IDS", value_parser = parse_move, required_unless_present = "file")]
    moves: Vec<(TopicPartition, Vec<i32>)>,
    /// A file in the format of `plan` and of kafka-reassign-partitions.
    #[arg(long, value_name = "FILE", conflicts_with = "moves")]
    file: Option<PathBuf>,
    /// The most bytes per second that a broker sends and receives for new replicas, such as 50MiB. The limit stays until
    /// `finish` removes it.
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
    throttle: Option<u64>,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_throttle(text: &str) -> Result<u64, Error> {
    let refusal = "a rate of 0 would stop the copies: expected at least 1, or leave the flag out for no limit";
    Some(size(text)?).filter(|rate| *rate > 0).ok_or_else(|| refusal.into())
}

fn parse_move(text: &str) -> Result<(TopicPartition, Vec<i32>), Error> {
    let parse = || {
        let (partition, ids) = text.split_once('=')?;
        let (topic, index) = partition.rsplit_once('-')?;
        let ids = ids.split(',').map(|id| id.trim().parse().ok()).collect::<Option<_>>()?;
        Some(((topic.to_owned(), index.parse().ok()?), ids))
    };
    parse().ok_or_else(|| "expected a partition and its replicas, such as orders-0=1,2,3".into())
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &ReassignmentArgs) -> Result<String, Error> {
    let (options, as_json) = (args.common.options(TIMEOUT)?, args.common.json);
    let client = &mut Client::connect(&args.common.bootstrap_server, &options)?;
    let (brokers, mut going_on) = (Brokers::ask(client, options, note)?, Admin::new(client).reassignments()?);
    match &args.action {
        Action::List => {
            let waits = if going_on.is_empty() { None } else { waits(&args.common) };
            Ok(listed(&going_on, &waits.unwrap_or_default(), "", as_json))
        }
        Action::Plan { topics, brokers: ids } => {
            check_running(&brokers, ids.iter())?;
            let chosen = brokers.racks().filter(|(id, _)| ids.is_empty() || ids.contains(id));
            let chosen: Vec<_> = chosen.map(|(id, rack)| Candidate { id: BrokerId(id), rack, fenced: false }).collect();
            Ok(to_json(&propose(&replicas_of(client, topics)?, &chosen)?, &BTreeMap::new()) + "\n")
        }
        Action::Start(start_args) => start(client, &brokers, &going_on, start_args, as_json),
        Action::Cancel { topic, partitions, dry_run } => {
            replicas_of(client, std::slice::from_ref(topic))?;
            going_on.retain(|(name, index), _| name == topic && (partitions.is_empty() || partitions.contains(index)));
            if going_on.is_empty() {
                return Err(failure!(
                    "{}; 'coreline reassignment list' shows those in progress",
                    not_found("a reassignment of topic", topic)
                ));
            }
            dry_run.or_else(|| send(client, &going_on.keys().map(|at| (at.clone(), None)).gather()))?;
            let next = if as_json { "" } else { "A throttle stays until you run 'coreline reassignment finish'.\n" };
            Ok(listed(&going_on, &BTreeMap::new(), dry_run.words("Cancelled:\n", "Would cancel:\n"), as_json) + next)
        }
        Action::Finish { topics, dry_run } => {
            let replicas = replicas_of(client, topics)?;
            // The rates are settings of the brokers, which all reassignments share.
            if !going_on.is_empty() {
                return Err(failure!(
                    "{} in progress: see 'coreline reassignment list'",
                    counted(going_on.len(), "reassignment")
                ));
            }
            dry_run.or_else(|| throttles::clear(client, &brokers, &replicas, &throttles::COPY_RATES, |_| {}))?;
            let verb = dry_run.words("removed", "would remove");
            let text = lines([format!("{verb} the throttles of all brokers, and of {}", topics.join(", "))]);
            Ok(crate::json_or_text(as_json, json!({ "topics": topics }), text))
        }
    }
}

/// Returns the replicas of all partitions of these topics, which must exist.
fn replicas_of(client: &mut Client, topics: &[String]) -> Result<Replicas, Error> {
    let found = Admin::new(client).replicas_of_topics(&topics.iter().map(String::as_str).gather())?;
    match topics.iter().find(|topic| !found.contains_key(&((*topic).clone(), 0))) {
        Some(topic) => Err(not_hosted("topic", topic).into()),
        None => Ok(found),
    }
}

fn check_running<'a>(brokers: &Brokers, mut ids: impl Iterator<Item = &'a i32>) -> Result<(), Error> {
    match ids.find(|id| brokers.ids().all(|known| known != **id)) {
        Some(id) => Err(failure!("{}, or is not running", not_found("broker", id))),
        None => Ok(()),
    }
}

fn send(client: &mut Client, wanted: &BTreeMap<TopicPartition, Option<Vec<i32>>>) -> Result<(), Error> {
    let refused: Vec<String> =
        Admin::new(client).reassign(wanted, true)?.iter().map(|(at, why)| format!("{}: {why}", in_words(at))).collect();
    if refused.is_empty() { Ok(()) } else { Err(refused.join("; ").into()) }
}

fn start(
    client: &mut Client,
    brokers: &Brokers,
    going_on: &Reassignments,
    args: &StartArgs,
    as_json: bool,
) -> Result<String, Error> {
    let plan = match &args.file {
        Some(file) => Plan::parse(&read_file(file)?).map_err(|why| why.about(file.display()))?,
        None => Plan { partitions: args.moves.clone(), ..Plan::default() },
    };
    plan.check()?;
    let wanted = plan.replicas();
    let now = Admin::new(client).replicas_of_topics(&wanted.keys().map(|(topic, _)| topic.as_str()).gather())?;
    if let Some(missing) = wanted.keys().find(|at| !now.contains_key(*at)) {
        return Err(not_hosted("partition", in_words(missing)).into());
    }
    // A replica that stays may be down.
    let now_on = &now;
    check_running(brokers, wanted.iter().flat_map(|(at, ids)| ids.iter().filter(move |id| !now_on[at].contains(id))))?;
    directories::check_exist(brokers, &plan.directories)?;
    let placed =
        plan.directories.iter().map(|((at, id), path)| format!("{} on broker {id} goes to {path}", in_words(at)));
    let placed = lines(placed);
    if !args.dry_run.is_on {
        if let Some(rate) = args.throttle {
            throttles::throttle_copies(
                client,
                brokers,
                (going_on, &wanted, &now),
                rate.try_into().unwrap_or(i64::MAX),
            )?;
        }
        send(client, &wanted.iter().map(|(at, ids)| (at.clone(), Some(ids.clone()))).gather())?;
        if let Some((at, id)) = directories::begin_moves(brokers, plan.directories, REPLICA_WITHIN, |_, _| {})?.first()
        {
            return Err(failure!(
                "the reassignments have started, but broker {id} has no replica of {} yet: repeat the command",
                in_words(at)
            ));
        }
    }
    if as_json {
        let objects =
            wanted.iter().map(|(at, to)| json!({ "topic": at.0, "partition": at.1, "from": now[at], "to": to }));
        return Ok(format!("{}\n", objects.collect::<Value>()));
    }
    let rows: Vec<_> =
        wanted.iter().map(|(at, to)| vec![in_words(at), joined(&now[at], ","), joined(to, ",")]).collect();
    let next = args.throttle.map_or("", |_| "Afterwards, remove the throttle with 'coreline reassignment finish'.\n");
    Ok(format!(
        "{}:\n{}{placed}{next}",
        args.dry_run.words("Started", "Would start"),
        table(&["Partition", "From", "To"], 0..0, &rows)
    ))
}

/// Returns what reassignments wait for. `None` for Kafka, which does not tell that.
fn waits(common: &CommonArgs) -> Option<BTreeMap<TopicPartition, String>> {
    let mut balancer = Balancer::connect(&common.access(WAITS_WITHIN).ok()?).ok()?;
    let state = balancer.describe(Scope::Current, -1, Duration::ZERO).ok()?;
    Some(state.moving.listed.into_iter().map(|row| (row.topic, row.partition)).zip(state.waits.0).gather())
}

fn listed(all: &Reassignments, waits: &BTreeMap<TopicPartition, String>, title: &str, as_json: bool) -> String {
    if as_json {
        let objects = all.iter().map(|(at, one)| {
            json!({
                "topic": at.0, "partition": at.1, "replicas": one.replicas, "adding": one.adding, "removing": one.removing,
                "waits_for": waits.get(at),
            })
        });
        return format!("{}\n", objects.collect::<Value>());
    }
    let headings =
        &["Partition", "Replicas", "Adding", "Removing", "Waits for"][..if waits.is_empty() { 4 } else { 5 }];
    let rows = all.iter().map(|(at, one)| {
        let wait = waits.get(at).map_or("-", String::as_str).to_owned();
        let cells =
            [in_words(at), joined(&one.replicas, ","), joined(&one.adding, ","), joined(&one.removing, ","), wait];
        cells[..headings.len()].to_vec()
    });
    format!("{title}{}", table(headings, 0..0, &rows.collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_names_a_partition_and_its_replicas() {
        assert_eq!(parse_move("a-b-10=3, 1"), Ok((("a-b".to_owned(), 10), vec![3, 1])));
        for wrong in ["a-0", "a=1", "a-0=", "a-0=1,", "a-b=1"] {
            assert!(parse_move(wrong).is_err(), "{wrong}");
        }
    }
}
