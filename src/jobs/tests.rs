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

#[test]
fn a_report_names_the_longest_stuck_jobs_of_all_shards_and_counts_the_others() {
    let (mut node, mut held) = (Report::default(), Vec::new());
    for shard in 0..2 {
        let (jobs, at) = jobs();
        for number in (shard..20).step_by(2) {
            at(number);
            let job = jobs.track(Kind::Tiering, format!("t-{number}"));
            job.waits_for("503", "wait");
            held.push(job);
        }
        at(76);
        node.merge(jobs.report());
    }
    assert_eq!((node.count(Kind::Tiering), node.count(Kind::Backup)), (17, 0), "t-17 to t-19 are not stuck yet");
    let messages: Vec<String> = node.messages().map(|(_, message)| message).collect();
    assert_eq!(messages[0], "the tiering job for t-0 is stuck, with no progress for 76 s: 503; wait");
    assert!(messages[4].contains(" t-4 "), "{messages:?}");
    assert_eq!(messages[5..], ["12 more tiering jobs are stuck"]);
}

#[test]
fn names_from_clients_stay_on_one_short_line() {
    let (jobs, _) = jobs();
    let job = jobs.track(Kind::DeadLetters, "g\nforged\x1b[2J");
    job.blocked("é".repeat(10_000), "do this");
    let messages: Vec<_> = jobs.report().messages().collect();
    let [(Kind::DeadLetters, message)] = &messages[..] else { panic!("{messages:?}") };
    assert!(message.starts_with(r"the dead-letter job for g\nforged\u{1b}[2J is stuck"), "{message}");
    assert!(message.ends_with("é…; do this") && message.chars().count() < 600, "{message}");
}

#[test]
fn the_kinds_are_listed_in_their_order() {
    assert!(Kind::ALL.iter().enumerate().all(|(index, kind)| *kind as usize == index));
}
