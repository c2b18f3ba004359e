//! Jobs on a clock that the test sets.

use super::*;
use std::cell::Cell;

/// Returns jobs, and a function that sets their clock to a number of seconds.
fn jobs() -> (Jobs, impl Fn(u64)) {
    let now = Rc::new(Cell::new(Monotonic { nanos: 0 }));
    let read = Rc::clone(&now);
    (Jobs::with_time(move || read.get()), move |seconds| now.set(Monotonic { nanos: seconds * 1_000_000_000 }))
}

fn stuck(jobs: &Jobs) -> Vec<(String, u64, String)> {
    jobs.stuck().into_iter().map(|stuck| (stuck.subject, stuck.duration.as_secs(), stuck.cause)).collect()
}

#[test]
fn a_job_is_stuck_when_it_has_work_and_does_not_advance() {
    let (jobs, at) = jobs();
    let job = jobs.track(Kind::Tiering, "t-0");
    at(1000);
    assert_eq!(stuck(&jobs), [], "it had nothing to do");
    job.working();
    at(1059);
    job.advanced();
    at(1118);
    assert!(jobs.stuck().is_empty() && !job.is_stuck());
    at(1119);
    assert_eq!(stuck(&jobs), [("t-0".into(), 60, "its current step has not finished".into())]);
    job.idle();
    assert_eq!(stuck(&jobs), []);
}

#[test]
fn attempts_that_fail_are_not_progress() {
    let (jobs, at) = jobs();
    let job = jobs.track(Kind::Backup, "").with_patience(Duration::from_secs(100));
    for second in 0..=100 {
        assert_eq!(stuck(&jobs), []);
        at(second);
        job.working();
        job.waits_for(format_args!("error {second}"), "try this");
    }
    assert_eq!(stuck(&jobs), [(String::new(), 100, "error 100".into())]);
    assert_eq!(jobs.stuck()[0].next_step, "try this");
    job.advanced();
    assert_eq!(stuck(&jobs), []);
}

#[test]
fn a_blocked_job_is_stuck_at_once_and_until_it_is_dropped() {
    let (jobs, _) = jobs();
    let [first, second, third] = ["a", "b", "c"].map(|name| jobs.track(Kind::Mirror, name));
    first.blocked("no", "");
    second.blocked("never", "");
    drop(first);
    third.blocked("not this", "");
    assert_eq!(stuck(&jobs), [("b".into(), 0, "never".into()), ("c".into(), 0, "not this".into())]);
}
