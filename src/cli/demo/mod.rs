//! `coreline demo`: a broker with a small shop in it, to look around.

mod shop;
mod transaction;

use crate::dev::end_of_log;
use coreline_formats::{Error, failure};
use coreline_shards::signals;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The port that clients and commands use by default.
const CLIENTS_PORT: u16 = 9092;
const CONSOLE_PORT: u16 = 8081;
/// The demo must not take a whole machine.
const CORES_MAX: usize = 4;
/// The directory that stands in for an object store.
const OBJECT_STORE: &str = "bucket";
const BUFFER_BYTES: usize = 64 << 20;
/// After Ctrl-C has ended the broker, this process may learn of the signal so much later.
const SIGNAL_MAX: Duration = Duration::from_secs(1);

/// Start a broker with a sample workload.
///
/// The workload is a small shop: orders with a schema, consumer groups, a queue, transactions and tiered storage. Press Ctrl-C to stop it.
#[derive(Debug, clap::Args)]
pub(crate) struct DemoArgs {
    /// Keep the broker's data directory, and print its path on exit.
    #[arg(long)]
    keep: bool,
}

/// What the demo waits for.
enum Event {
    /// The broker is ready, and says where.
    Ready(String),
    /// The shop is open.
    Open,
    /// The broker has ended by itself.
    Ended,
    /// Something in the shop does not work.
    Trouble(Error),
    /// The user has pressed Ctrl-C.
    Stop,
}

/// Runs the command until the user ends it.
///
/// # Errors
/// Returns a message for the user if the broker or the shop does not work.
pub(crate) fn run(args: &DemoArgs) -> Result<String, Error> {
    let (events, received) = channel();
    let stop = events.clone();
    let stopping = signals::on_terminate(move || {
        let _ = stop.send(Event::Stop);
    });
    stopping.map_err(|cause| failure!("failed to install signal handlers: {cause}"))?;
    let home = std::env::temp_dir().join(format!("coreline-demo-{}", std::process::id()));
    // The URL of the object store needs an absolute path.
    let home = std::path::absolute(&home).unwrap_or(home);
    let failed = |cause: std::io::Error| failure!("{}: {cause}", home.display());
    std::fs::DirBuilder::new().mode(0o700).create(&home).map_err(failed)?;
    // When this returns, the broker has ended.
    let done = run_in(&home, &events, &received);
    if args.keep {
        return done.map(|()| format!("\nthe data is in {}\n", home.join("data").display()));
    }
    let removed = std::fs::remove_dir_all(&home).map_err(failed);
    done.and(removed).map(|()| "\n".to_owned())
}

fn run_in(home: &Path, events: &Sender<Event>, received: &Receiver<Event>) -> Result<(), Error> {
    let broker = Broker::start(home, events)?;
    let ready = match received.recv() {
        Ok(Event::Ready(line)) => line,
        Ok(Event::Stop) => return Ok(()),
        _ => return Err(broker.why_it_failed()),
    };
    let after = |name: &str| ready.split_once(name).and_then(|(_, rest)| rest.split(' ').next());
    let (Some(address), Some(console)) = (after(" ready on "), after(" http=")) else {
        return Err(failure!("unexpected output from the broker: {ready}"));
    };
    let (broker_address, told) = (address.to_owned(), events.clone());
    // On a thread of its own, because the shop would try for a minute to reach a broker that Ctrl-C has ended.
    std::thread::spawn(move || {
        let opened = shop::open(&broker_address, &told);
        let _ = told.send(opened.map_or_else(Event::Trouble, |()| Event::Open));
    });
    let mut failure = loop {
        match received.recv() {
            Ok(Event::Stop) => return Ok(()),
            Ok(Event::Open) => {
                let mut out = std::io::stdout();
                // If nobody reads the output, Ctrl-C still ends the demo.
                let _ = out.write_all(guide(address, console).as_bytes()).and_then(|()| out.flush());
            }
            Ok(Event::Ready(_)) => {}
            Ok(Event::Trouble(why)) => break Some(why),
            Ok(Event::Ended) | Err(_) => break None,
        }
    };
    // Ctrl-C also ends the broker, perhaps before the event `Stop` arrives: then nothing has failed.
    while let Ok(event) = received.recv_timeout(SIGNAL_MAX) {
        match event {
            Event::Stop => return Ok(()),
            Event::Ended => failure = None,
            Event::Ready(_) | Event::Open | Event::Trouble(_) => {}
        }
    }
    Err(failure.unwrap_or_else(|| broker.why_it_failed()))
}

/// Says what there is to see.
fn guide(address: &str, console: &str) -> String {
    let program = std::env::args().next().unwrap_or_else(|| "coreline".to_owned());
    let is_default = address == format!("{}:{CLIENTS_PORT}", Ipv4Addr::LOCALHOST);
    let server = if is_default { String::new() } else { format!(" --bootstrap-server {address}") };
    format!(
        "A broker with a sample workload is running on {address}. Open the console in a browser:\n\n  \
         http://{console}\n\n\
         Or try in another terminal:\n\n  \
         {program} consume orders --decode --offset -5 --exit{server}\n  \
         {program} group describe billing reports bookkeeping{server}\n  \
         echo 'not an order' | {program} produce orders{server}\n\n\
         Press Ctrl-C to stop it.\n"
    )
}

/// The process of the broker. Dropping it ends the process.
struct Broker {
    process: Child,
    log: PathBuf,
}

impl Broker {
    fn start(home: &Path, events: &Sender<Event>) -> Result<Self, Error> {
        let failed = |cause: std::io::Error| failure!("cannot start a broker: {cause}");
        let (program, log) = (std::env::current_exe().map_err(failed)?, home.join("log"));
        std::fs::create_dir(home.join(OBJECT_STORE)).map_err(failed)?;
        let mut command = Command::new(program);
        command.arg("start");
        for setting in settings(home) {
            command.args(["--override", &setting]);
        }
        let stderr = std::fs::File::create(&log).map_err(failed)?;
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
        let mut process = command.spawn().map_err(failed)?;
        let (stdout, events) = (process.stdout.take(), events.clone());
        std::thread::spawn(move || {
            let lines = stdout.into_iter().flat_map(|stdout| BufReader::new(stdout).lines()).map_while(Result::ok);
            // Nobody listens any more once the demo ends.
            lines.for_each(|line| drop(events.send(Event::Ready(line))));
            let _ = events.send(Event::Ended);
        });
        Ok(Self { process, log })
    }

    fn why_it_failed(&self) -> Error {
        failure!("the broker has exited:\n{}", end_of_log(&self.log))
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        let _ = self.process.wait();
    }
}

/// Returns the settings of the broker.
fn settings(home: &Path) -> Vec<String> {
    let port = |wanted: u16| if TcpListener::bind((Ipv4Addr::LOCALHOST, wanted)).is_ok() { wanted } else { 0 };
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(CORES_MAX));
    let buffers =
        ["coreline.journal.bytes", "coreline.unflushed.bytes", "coreline.cache.bytes", "queued.max.request.bytes"];
    let mut settings = vec![
        format!("listeners=PLAINTEXT://{}:{}", Ipv4Addr::LOCALHOST, port(CLIENTS_PORT)),
        format!("coreline.http.listener={}:{}", Ipv4Addr::LOCALHOST, port(CONSOLE_PORT)),
        format!("log.dirs={}", home.join("data").display()),
        format!("coreline.cores={cores}"),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "coreline.http.console.actions=on".to_owned(),
        format!("coreline.remote.storage.url=file://{}", home.join(OBJECT_STORE).display()),
        "remote.log.manager.task.interval.ms=1000".to_owned(),
    ];
    settings.extend(buffers.map(|name| format!("{name}={BUFFER_BYTES}")));
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_name_the_broker_only_if_it_is_not_the_default() {
        let (short, long) = (guide("127.0.0.1:9092", "127.0.0.1:8081"), guide("127.0.0.1:1", "127.0.0.1:2"));
        assert!(short.contains("http://127.0.0.1:8081\n") && !short.contains("--bootstrap-server"), "{short}");
        assert_eq!(long.matches(" --bootstrap-server 127.0.0.1:1\n").count(), 3, "{long}");
    }
}
