//! What the loops of background work have in common: shutdown, the pause between rounds, the log line and the stuck job.

use crate::{Job, Obstacle};
use coreline_io::{Runtime, TaskGroup};
use coreline_pacing::backoff::Backoff;
use futures_util::future::{LocalBoxFuture, select};
use std::time::Duration;

/// Runs background work until `stop` is ready. The work is dropped then, so a round that hangs does not delay a shutdown.
pub fn spawn_until(
    rt: &Runtime,
    name: &'static str,
    stop: LocalBoxFuture<'static, ()>,
    work: LocalBoxFuture<'static, ()>,
) {
    drop(rt.spawn(TaskGroup::Background, name, async move {
        select(stop, work).await;
    }));
}

/// The rounds of one task that repeats or retries its work.
#[derive(Debug)]
pub struct Rounds {
    runtime: Runtime,
    interval: Duration,
    backoff: Backoff,
    /// The pause after the last round.
    pause: Duration,
    has_failed: bool,
    /// The warnings of the last round.
    warned: Vec<String>,
}

impl Rounds {
    /// Creates rounds with a pause of `interval` between them, also after a failure.
    pub fn every(runtime: &Runtime, interval: Duration) -> Self {
        let backoff = Backoff::new(interval, interval);
        Self { runtime: runtime.clone(), interval, backoff, pause: interval, has_failed: false, warned: Vec::new() }
    }

    /// Sets the pauses after rounds that fail.
    #[must_use]
    pub fn with_backoff(self, backoff: Backoff) -> Self {
        Self { backoff, ..self }
    }

    /// Sets one pause for all rounds that fail.
    #[must_use]
    pub fn with_retry(self, pause: Duration) -> Self {
        self.with_backoff(Backoff::new(pause, pause))
    }

    /// Waits until the next round is due.
    pub async fn pause(&self) {
        self.runtime.sleep(self.pause).await;
    }

    /// Notes how a round has ended, for the next pause. Returns true if a series of failures begins or ends with it: the caller
    /// then logs that it will retry, or that it works again.
    pub fn note(&mut self, has_failed: bool) -> bool {
        if has_failed {
            self.pause = self.backoff.next_pause();
        } else {
            self.backoff.reset();
            self.pause = self.interval;
        }
        std::mem::replace(&mut self.has_failed, has_failed) != has_failed
    }

    /// Notes how a round has ended, for the next pause and [in its job](Job::report).
    pub fn report(&mut self, job: &Job, obstacle: Option<Obstacle>) {
        self.note(obstacle.is_some());
        job.report(obstacle);
    }

    /// Returns true if rounds have failed for so long that the pauses no longer grow.
    pub fn is_failure_lasting(&self) -> bool {
        self.backoff.is_at_longest()
    }

    /// Logs those warnings of a round that the last call did not have. The caller supplies `log`, so that the lines have
    /// its target, by which log levels are set.
    pub fn warn(&mut self, warnings: Vec<String>, log: impl FnMut(&String)) {
        warnings.iter().filter(|text| !self.warned.contains(text)).for_each(log);
        self.warned = warnings;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Jobs, Kind};
    use coreline_io::sim::{SimOptions, SimWorld};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn failures_back_off_and_show_in_the_job_until_a_round_succeeds() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("a").runtime();
        let job = Jobs::new(runtime.clone()).track(Kind::Audit, "");
        let mut rounds = Rounds::every(&runtime, 10 * SECOND).with_backoff(Backoff::new(SECOND, 3 * SECOND));
        let seen = [true, true, true, false, true].map(|fails| {
            rounds.report(&job, fails.then(|| Obstacle::lasting("no", "fix it")));
            let began = runtime.now();
            world.block_on(rounds.pause());
            (runtime.now().since(began).as_secs_f64().round() as u32, job.is_stuck(), rounds.is_failure_lasting())
        });
        assert_eq!(seen, [(1, true, false), (2, true, true), (3, true, true), (10, false, false), (1, true, false)]);
    }

    #[test]
    fn only_the_first_failure_and_the_first_success_after_it_are_worth_a_log_line() {
        let world = SimWorld::new(1, SimOptions::default());
        let mut rounds = Rounds::every(&world.node("a").runtime(), 10 * SECOND).with_retry(SECOND);
        let seen = [false, true, true, false, false].map(|fails| (rounds.note(fails), rounds.pause.as_secs()));
        assert_eq!(seen, [(false, 10), (true, 1), (false, 1), (true, 10), (false, 10)]);
    }

    #[test]
    fn a_warning_is_logged_again_only_after_a_round_without_it() {
        let world = SimWorld::new(1, SimOptions::default());
        let mut rounds = Rounds::every(&world.node("a").runtime(), SECOND);
        let mut logged = Vec::new();
        for round in ["a", "a b", "b", "a b"] {
            rounds.warn(round.split(' ').map(str::to_owned).collect(), |text| logged.push(text.clone()));
        }
        assert_eq!(logged, ["a", "b", "a"]);
    }

    #[test]
    fn the_stop_ends_a_round_that_hangs_and_its_job() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("a").runtime();
        let jobs = Jobs::new(runtime.clone());
        let job = jobs.track(Kind::Audit, "");
        let work = async move {
            job.blocked("no", "fix it");
            std::future::pending::<()>().await;
        };
        spawn_until(&runtime, "hangs", Box::pin(runtime.sleep(3 * SECOND)), Box::pin(work));
        for stuck in [1, 0] {
            world.block_on(runtime.sleep(2 * SECOND));
            assert_eq!(jobs.stuck().len(), stuck);
        }
    }
}
