//! Restarts of a Streams application with 4 processes of 2 threads. Each process has the state of 4 of the 16 stateful tasks.

use super::membership_bed::*;
use coreline_formats::protocol::streams_group::{HeartbeatRequest, TaskOffset};
use std::collections::BTreeSet;

const PROCESSES: i32 = 4;
const SESSION_SECONDS: usize = 45;

struct Thread {
    id: String,
    process: i32,
    epoch: i32,
    owned: Owned,
}

struct Application {
    bed: Bed,
    threads: Vec<Thread>,
    started: usize,
    /// The stateful tasks that have run in a process without their state.
    strays: BTreeSet<i32>,
}

impl Application {
    fn stopped() -> Self {
        let mut bed = Bed::new(|config| config.streams.initial_rebalance_delay_ms = 3000);
        for name in ["in", "re", "log"] {
            bed.topics.set(name, 4 * PROCESSES);
        }
        Self { bed, threads: Vec::new(), started: 0, strays: BTreeSet::new() }
    }

    fn running() -> Self {
        let mut app = Self::stopped();
        (0..PROCESSES).for_each(|process| app.start(process, 2));
        app.run(5);
        app.assert_at_home();
        app
    }

    /// Only a thread's first heartbeat reports its state.
    fn start(&mut self, process: i32, threads: usize) {
        for _ in 0..threads {
            self.started += 1;
            let id = self.started.to_string();
            let stored = |at| TaskOffset { subtopology_id: "1".into(), partition: 4 * process + at, offset: 7 };
            let task_offsets = Some((0..4).map(stored).collect());
            let response = self.bed.beat(HeartbeatRequest { task_offsets, ..join(&id, &process.to_string()) });
            let owned = assigned(&response).expect("a member that joins gets its tasks");
            self.threads.push(Thread { id, process, epoch: response.member_epoch, owned });
        }
    }

    fn restart(&mut self, process: i32) {
        self.threads.retain(|thread| thread.process != process);
        self.run(1);
        self.start(process, 2);
    }

    fn run(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.bed.pass(1000);
            for thread in &mut self.threads {
                let response = self.bed.beat(reporting(heartbeat(&thread.id, thread.epoch), &thread.owned));
                assert_eq!(response.error_code, 0, "{response:?}");
                thread.epoch = response.member_epoch;
                thread.owned = assigned(&response).unwrap_or_else(|| thread.owned.clone());
                let stateful = thread.owned[0].iter().filter(|(subtopology, _)| &**subtopology == "1");
                self.strays.extend(stateful.map(|(_, task)| *task).filter(|task| task / 4 != thread.process));
            }
        }
    }

    fn loads(&self) -> Vec<usize> {
        self.threads.iter().map(|thread| thread.owned[0].len()).collect()
    }

    fn assert_at_home(&self) {
        assert_eq!((self.loads(), &self.strays), (vec![4; 8], &BTreeSet::new()));
    }
}

#[test]
fn after_a_staggered_start_tasks_return_to_their_state() {
    let mut app = Application::stopped();
    for process in 0..PROCESSES {
        app.start(process, 2);
        app.run(10);
        assert_eq!(app.loads().iter().sum::<usize>(), 32, "no task waits for a process that may never come");
    }
    app.strays.clear();
    app.run(1);
    app.assert_at_home();
}

#[test]
fn a_process_gets_its_tasks_back_when_its_first_sessions_end_however_often_it_restarts() {
    for restarts in 1..=3 {
        let mut app = Application::running();
        for _ in 0..restarts {
            app.restart(0);
            app.run(9);
        }
        app.run(SESSION_SECONDS + 2 - 10 * restarts);
        app.assert_at_home();
        app.run(SESSION_SECONDS);
        app.assert_at_home();
    }
}

#[test]
fn tasks_that_have_passed_to_dead_members_pass_on() {
    let mut app = Application::running();
    app.restart(0);
    app.run(20);
    app.threads.retain(|thread| thread.process != 0);
    app.run(30);
    app.start(0, 2);
    app.run(20);
    app.assert_at_home();
}

#[test]
fn the_wait_outlasts_a_change_of_the_coordinator() {
    for (restarts, compact) in [(1, false), (2, true)] {
        let mut app = Application::running();
        for process in [0, 1].repeat(restarts) {
            app.restart(process);
        }
        app.bed.reload(compact);
        app.run(SESSION_SECONDS + 2);
        app.assert_at_home();
    }
}

#[test]
fn an_added_thread_gets_tasks_once_the_others_have_proved_to_be_alive() {
    for has_new_coordinator in [false, true] {
        let mut app = Application::running();
        app.start(0, 1);
        let members = app.bed.describe().members;
        assert!(members[8].target_assignment.active_tasks.is_empty(), "it may be a replacement");
        if has_new_coordinator {
            app.bed.reload(false);
        }
        app.run(4);
        assert!(app.loads().iter().all(|load| (3..=4).contains(load)), "{:?}", app.loads());
    }
}
