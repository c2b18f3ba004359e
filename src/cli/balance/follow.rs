//! Waits for a task of the balancer, and shows its progress on standard error.

use super::WINDOW;
use crate::terminal::{Progress, note};
use coreline_client::Outage;
use coreline_client::balance::{Balancer, progress_in_words};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::balance::{DescribeBalanceResponse, Scope};
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The command gives up if no broker responds for this long. The task itself continues.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// The interval between lines of progress in a file or a pipe.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// Leaders move every second. If none has moved for this long, the rest cannot.
const LEADERS_WITHIN: Duration = Duration::from_secs(15);

/// Returns the first state in which the task `is_done`.
pub(crate) fn follow(
    balancer: &mut Balancer,
    mut is_done: impl FnMut(&DescribeBalanceResponse) -> bool,
) -> Result<DescribeBalanceResponse, Error> {
    let (mut progress, mut outage, mut last_line) = (Progress::start(), Outage::default(), Instant::now());
    let mut explained = BTreeSet::new();
    loop {
        let begun = Instant::now();
        match balancer.describe(Scope::Current, -1, WINDOW) {
            Ok(state) if is_done(&state) => return Ok(state),
            Ok(state) => {
                outage.end();
                let paused = state.paused.iter().filter(|_| state.is_running);
                let waits = paused.map(|why| format!("paused, because {why}")).chain(state.obstacles.iter().cloned());
                let waits: BTreeSet<String> = waits.gather();
                waits.difference(&explained).for_each(|why| note(format_args!("{why:<78}")));
                explained = waits;
                if let Some(text) = progress_in_words(&state) {
                    if !std::io::stderr().is_terminal() && last_line.elapsed() >= LINE_EVERY {
                        last_line = Instant::now();
                        note(&text);
                    }
                    progress.show(|| text);
                }
                // In a large cluster, each request takes seconds of a thread.
                std::thread::sleep(begun.elapsed().saturating_sub(WINDOW));
            }
            Err(why) if outage.duration() >= OUTAGE_MAX => {
                return Err(why.reworded(|why| {
                    format!("{why}. The task continues in the cluster: repeat the command to follow it")
                }));
            }
            Err(why) => {
                outage.note(why.message());
                std::thread::sleep(WINDOW);
            }
        }
    }
}

/// Waits until the number of leaders that are `left` to move is 0, or has stopped falling.
pub(crate) fn follow_leaders(
    balancer: &mut Balancer,
    left: impl Fn(&DescribeBalanceResponse) -> i64,
) -> Result<DescribeBalanceResponse, Error> {
    let (mut least, mut since) = (i64::MAX, Instant::now());
    follow(balancer, |state| {
        if left(state) < least {
            (least, since) = (left(state), Instant::now());
        }
        least == 0 || since.elapsed() >= LEADERS_WITHIN
    })
}
