//! `coreline disk drain`: cordons a log directory, and has its broker move the replicas to its other ones.
//!
//! The command keeps no state of its own. The cordon says that a drain is wanted, and each round requests the moves that are
//! missing: those that a restart of the broker has dropped, too.

use super::next_steps::{steps, ties};
use super::plan::plan;
use crate::dry_run::DryRun;
use crate::table::{lines, table};
use crate::terminal::{Progress, note};
use coreline_client::broker_disks::{Disks, Move, Replica};
use coreline_client::each_node::NodeClient;
use coreline_client::in_words::{bytes, counted, printable};
use coreline_client::topic_changes::Mode;
use coreline_client::{Admin, Outage, grouped};
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::protocol::describe_health::STUCK;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The shortest pause between two rounds.
const PAUSE: Duration = Duration::from_millis(500);
/// The command gives up if the broker does not respond for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// The interval between lines of progress in a file or a pipe, and between questions for stuck moves.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// A replica whose move the broker has dropped this often stays where it is.
const ATTEMPTS_MAX: u32 = 5;

/// Move all replicas of a log directory to the other disks of its broker, and print how to remove it.
///
/// The directory is cordoned, so that it gets no new replicas. Internal topics and topics in the trash move, too, and all
/// partitions stay available. The command is refused if the other disks have no room.
///
/// If you interrupt the command, the moves continue. Repeat it to follow them, and after a restart of the broker. The broker
/// setting replica.alter.log.dirs.io.max.bytes.per.second limits their speed.
#[derive(Debug, clap::Args)]
pub(super) struct DrainArgs {
    /// The log directory, as `coreline disk list` prints it.
    directory: PathBuf,
    #[command(flatten)]
    dry_run: DryRun,
    /// Return once the moves have started.
    #[arg(long)]
    no_wait: bool,
    /// Lift the cordon, and cancel the moves in progress. Completed moves are not undone.
    #[arg(long, conflicts_with = "no_wait")]
    cancel: bool,
}

/// What the command has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    DryRun,
    Started,
    Complete,
    Cancelled,
}

/// Runs the command. Returns its output.
pub(super) fn run(
    args: &DrainArgs,
    (node, options): (&NodeClient, &ConnectOptions),
    as_json: bool,
) -> Result<String, Error> {
    let mut client = Client::connect(&node.address, options)?;
    let disks = Disks::read(node.id, &mut client)?;
    let drained = disks.find(&args.directory)?;
    let what = format!("{} of broker {}", disks.dirs[drained].path, node.id);
    if args.cancel {
        let summary = cancel(&mut client, &disks, drained, args.dry_run).map(|said| format!("{what} {said}"))?;
        let status = if args.dry_run.is_on { Status::DryRun } else { Status::Cancelled };
        return Ok(Report { status, summary, disks: &disks, drained, moves: Vec::new(), ends: false }.print(as_json));
    }
    let new = plan(&disks, drained)?;
    if !disks.dirs[drained].is_cordoned {
        disks.set_cordons(&mut client, Some(&disks.cordons(drained, true)), args.dry_run.mode())?;
    }
    let running = disks.on(drained).filter_map(|replica| Some((replica, replica.next?)));
    let moves: Vec<Move<'_>> =
        new.iter().copied().filter(|(replica, _)| replica.dir == drained).chain(running).collect();
    let work = format!("{} with {}", counted(moves.len(), "replica"), bytes(disks.bytes_on(drained)));
    let report = |status, summary, ends| Report { status, summary, disks: &disks, drained, moves: moves.clone(), ends };
    if args.dry_run.is_on {
        return Ok(report(Status::DryRun, format!("draining {what} would move {work}"), true).print(as_json));
    }
    disks
        .request(&mut client, &new)
        .map_err(|why| why.reworded(|why| format!("{why}. {}", stays_cordoned(&disks, drained))))?;
    if args.no_wait {
        let summary = format!("draining {what}: {work}. Repeat the command without --no-wait to follow it");
        return Ok(report(Status::Started, summary, false).print(as_json));
    }
    note(printable(&format!("draining {what}: {work}")));
    let (now, at) = Follower::new(node, options, client).follow(args).map_err(|why| match why {
        Stop::Cancelled => failure!("{what} is no longer cordoned: the drain was cancelled"),
        Stop::Failed(why) => why.reworded(|why| format!("{why}. {}", stays_cordoned(&disks, drained))),
    })?;
    let summary = format!("{what} is cordoned, and has no replicas");
    Ok(Report { disks: &now, drained: at, ..report(Status::Complete, summary, true) }.print(as_json))
}

fn stays_cordoned(disks: &Disks, drained: usize) -> String {
    format!("{} stays cordoned: repeat the command to continue, or add --cancel", disks.dirs[drained].path)
}

/// Returns what has become of the directory.
fn cancel(client: &mut Client, disks: &Disks, drained: usize, dry_run: DryRun) -> Result<String, Error> {
    if disks.dirs[drained].is_cordoned {
        let rest = disks.cordons(drained, false);
        disks.set_cordons(client, Some(rest.as_str()).filter(|rest| !rest.is_empty()), dry_run.mode())?;
    }
    let moving = |disks: &Disks| disks.on(drained).filter(|replica| replica.next.is_some()).count();
    if dry_run.is_on {
        return Ok(format!("would take new replicas, and {} would be cancelled", counted(moving(disks), "move")));
    }
    let now = Disks::read(disks.broker, client)?;
    if now
        .dirs
        .iter()
        .zip(&disks.dirs)
        .enumerate()
        .any(|(at, (now, was))| now.is_cordoned && (at == drained || !was.is_cordoned))
    {
        // The reset has brought back a value from the broker's file.
        disks.set_cordons(client, Some(""), Mode::Apply)?;
    }
    let back: Vec<Move<'_>> =
        now.on(drained).filter(|replica| replica.next.is_some()).map(|replica| (replica, drained)).collect();
    now.request(client, &back)?;
    Ok(format!("takes new replicas; cancelled {}", counted(moving(&now), "move")))
}

enum Stop {
    Cancelled,
    Failed(Error),
}

/// The disks once the directory is empty, and its position among them.
type End = Result<(Disks, usize), Stop>;

/// Follows a drain, and requests the moves that are missing.
struct Follower<'a> {
    node: &'a NodeClient,
    options: &'a ConnectOptions,
    /// `None` after an error.
    client: Option<Client>,
    /// How often the move of each replica was requested again.
    attempts: BTreeMap<String, u32>,
    progress: Progress,
    last_line: Instant,
    /// The stuck moves that were printed.
    explained: BTreeSet<String>,
}

impl<'a> Follower<'a> {
    fn new(node: &'a NodeClient, options: &'a ConnectOptions, client: Client) -> Self {
        let (client, progress, last_line) = (Some(client), Progress::start(), Instant::now());
        Self { node, options, client, attempts: BTreeMap::new(), progress, last_line, explained: BTreeSet::new() }
    }

    fn follow(mut self, args: &DrainArgs) -> End {
        let mut outage = Outage::default();
        loop {
            let begun = Instant::now();
            match self.round(args) {
                Ok(Some(end)) => return end,
                Ok(None) => outage.end(),
                Err(why) if why.is_transient() && outage.duration() < OUTAGE_MAX => {
                    // A restart drops the moves, which is not their failure.
                    self.attempts.clear();
                    outage.note(why.message());
                }
                Err(why) => return Err(Stop::Failed(why)),
            }
            // With many replicas, each round is work for the broker.
            std::thread::sleep(if self.client.is_some() { PAUSE.max(begun.elapsed() * 4) } else { PAUSE });
        }
    }

    /// Returns `None` while the drain goes on.
    fn round(&mut self, args: &DrainArgs) -> Result<Option<End>, Error> {
        let mut client = self.client.take().map_or_else(|| Client::connect(&self.node.address, self.options), Ok)?;
        let disks = Disks::read(self.node.id, &mut client)?;
        let (drained, missing) = match self.missing_moves(&disks, args) {
            Ok(found) => found,
            Err(stop) => return Ok(Some(Err(stop))),
        };
        if missing.is_empty() && disks.on(drained).next().is_none() {
            return Ok(Some(Ok((disks, drained))));
        }
        disks.request(&mut client, &missing)?;
        let left_bytes = disks.on(drained).map(Replica::missing_bytes).sum();
        let text = format!("{} with {} left to move", counted(disks.on(drained).count(), "replica"), bytes(left_bytes));
        if self.last_line.elapsed() >= LINE_EVERY {
            self.last_line = Instant::now();
            if !std::io::stderr().is_terminal() {
                note(&text);
            }
            self.explain_stuck_moves(&mut client)?;
        }
        self.progress.show(|| text);
        self.client = Some(client);
        Ok(None)
    }

    /// Returns the position of the directory, and the moves to request.
    fn missing_moves<'d>(&mut self, disks: &'d Disks, args: &DrainArgs) -> Result<(usize, Vec<Move<'d>>), Stop> {
        let drained = disks.find(&args.directory).map_err(Stop::Failed)?;
        if !disks.dirs[drained].is_cordoned {
            return Err(Stop::Cancelled);
        }
        let (mut missing, mut failed) = (Vec::new(), Vec::new());
        for (replica, to) in plan(disks, drained).map_err(Stop::Failed)? {
            let attempts = self.attempts.entry(replica.name()).or_default();
            *attempts += 1;
            if *attempts <= ATTEMPTS_MAX { missing.push((replica, to)) } else { failed.push(replica.name()) }
        }
        // The others move first.
        let is_last = missing.is_empty() && disks.on(drained).all(|replica| replica.next.is_none());
        match failed.first().filter(|_| is_last) {
            None => Ok((drained, missing)),
            Some(name) => Err(Stop::Failed(failure!(
                "broker {} has failed to move {}, such as {name}; its log says why",
                disks.broker,
                counted(failed.len(), "replica")
            ))),
        }
    }

    /// Prints once what `coreline status` says about moves that do not advance.
    fn explain_stuck_moves(&mut self, client: &mut Client) -> Result<(), Error> {
        let problems = Admin::new(client).describe_health(false)?;
        for row in problems.into_iter().filter(|row| row.cause.strip_prefix(STUCK) == Some("move")) {
            // Only the time differs from one question to the next.
            if self.explained.insert(row.message.replace(|c: char| c.is_ascii_digit(), "")) {
                note(format_args!("{:<78}", printable(&row.message)));
            }
        }
        Ok(())
    }
}

/// The output of the command.
struct Report<'a> {
    status: Status,
    summary: String,
    disks: &'a Disks,
    drained: usize,
    /// The replicas that were in the directory when the command began.
    moves: Vec<Move<'a>>,
    /// Whether the steps after the drain are printed.
    ends: bool,
}

impl Report<'_> {
    fn print(&self, as_json: bool) -> String {
        let (disks, drained) = (self.disks, self.drained);
        let (ties, steps) = if self.ends { (ties(disks, drained), steps(disks, drained)) } else { Default::default() };
        let path = |at: usize| disks.dirs.get(at).map_or("", |dir| dir.path.as_str());
        if as_json {
            let status = match self.status {
                Status::DryRun => "dry-run",
                Status::Started => "started",
                Status::Complete => "complete",
                Status::Cancelled => "cancelled",
            };
            let one = |(replica, to): &Move<'_>| json!({ "topic": replica.topic, "partition": replica.index, "bytes": replica.bytes, "to": path(*to) });
            let all = json!({ "status": status, "summary": self.summary, "broker": disks.broker, "directory": path(drained),
                "moves": Vec::from_iter(self.moves.iter().map(one)),
                "still_has": Vec::from_iter(ties.iter().map(|(name, _)| name)), "next_steps": steps });
            return format!("{all}\n");
        }
        let mut text = lines([&self.summary]);
        if self.status != Status::Complete && !self.moves.is_empty() {
            let row = |(to, sizes): (usize, Vec<u64>)| {
                vec![path(to).to_owned(), sizes.len().to_string(), bytes(sizes.iter().sum())]
            };
            let rows = grouped(self.moves.iter().map(|(replica, to)| (*to, replica.bytes))).into_iter().map(row);
            text += &table(&["To", "Replicas", "Data"], 1.., &rows.collect::<Vec<_>>());
        }
        if self.ends {
            text += &lines(ties.iter().map(|(_, words)| words));
            text += if self.status == Status::DryRun { "After the drain:\n" } else { "Next steps:\n" };
            text += &lines((1..).zip(&steps).map(|(number, step)| format!("{number}. {step}")));
        }
        text
    }
}
