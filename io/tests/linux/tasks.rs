//! Tasks, timers, clocks, stalls, and the CPU time of an idle executor.

use super::on_executor;
use bytes::{Bytes, BytesMut};
use coreline_io::sync::oneshot;
use coreline_io::{ListenOptions, OpenOptions, Runtime, Stream, TaskGroup};
use std::cell::{Cell, RefCell};
use std::io::Write;
use std::rc::Rc;
use std::time::{Duration, Instant};

#[test]
fn tasks_of_all_groups_run_and_are_joined() {
    on_executor(async |runtime| {
        let handles: Vec<_> =
            TaskGroup::ALL.into_iter().map(|group| runtime.spawn(group, "test", async move { group })).collect();
        for (handle, group) in handles.into_iter().zip(TaskGroup::ALL) {
            assert_eq!(handle.await, group);
        }
    });
}

#[test]
fn a_task_continues_when_its_handle_is_dropped() {
    on_executor(async |runtime| {
        let done = Rc::new(Cell::new(false));
        let (flag, clock) = (Rc::clone(&done), runtime.clone());
        drop(runtime.spawn(TaskGroup::Flush, "test", async move {
            clock.sleep(Duration::from_millis(1)).await;
            flag.set(true);
        }));
        while !done.get() {
            runtime.yield_now().await;
        }
    });
}

#[test]
fn a_yield_lets_others_run() {
    on_executor(async |runtime| {
        let turns = Rc::new(RefCell::new(Vec::new()));
        let tasks = ["a", "b"].map(|name| {
            let (turns, runtime) = (Rc::clone(&turns), runtime.clone());
            runtime.clone().spawn(TaskGroup::Requests, "test", async move {
                for _ in 0..3 {
                    turns.borrow_mut().push(name);
                    runtime.yield_now().await;
                }
            })
        });
        for task in tasks {
            task.await;
        }
        assert_eq!(*turns.borrow(), ["a", "b", "a", "b", "a", "b"]);
    });
}

#[test]
fn timers_fire_in_order_and_not_early() {
    on_executor(async |runtime| {
        // When each timer was due. A busy machine may let time pass before the next task begins its own.
        let order = Rc::new(RefCell::new(Vec::new()));
        let sleeps = [30, 10, 20].map(|millis| {
            let (clock, order) = (runtime.clone(), Rc::clone(&order));
            runtime.spawn(TaskGroup::Background, "test", async move {
                let duration = Duration::from_millis(millis);
                let due = clock.now().plus(duration);
                clock.sleep(duration).await;
                order.borrow_mut().push(due);
                assert!(clock.now() >= due);
            })
        });
        for sleep in sleeps {
            sleep.await;
        }
        assert!(order.borrow().is_sorted(), "{order:?}");
        assert!(runtime.wall_ms() > 1_700_000_000_000);
        assert_ne!(runtime.next_u64(), runtime.next_u64());
    });
}

#[test]
fn a_poll_that_holds_the_core_too_long_is_a_stall() {
    on_executor(async |runtime| {
        let (before, _) = runtime.stalled();
        let clock = runtime.clone();
        let hog = async move {
            let start = clock.now();
            while clock.now().since(start) < Duration::from_millis(15) {}
        };
        let began = runtime.now();
        runtime.spawn(TaskGroup::Requests, "hog", hog).await;
        let ended = runtime.now();
        // There may be more than one new stall: other polls stall too if another program gets the core.
        let (stalls, longest) = runtime.stalled();
        assert!(stalls > before && longest >= Duration::from_millis(15), "{stalls} {longest:?}");
        let (task, took) = runtime.longest_stall_between(began, ended).expect("a recent stall");
        assert!(task == "hog" && took >= Duration::from_millis(15), "{task} {took:?}");
        let later = ended.plus(Duration::from_secs(3600));
        assert_eq!(runtime.longest_stall_between(later, later.plus(Duration::from_secs(1))), None);
    });
}

/// Returns the CPU time of the calling thread.
fn thread_cpu() -> Duration {
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: `getrusage` writes one `rusage` to the pointer, which has room for it; all zero is a valid value, too.
    #[allow(unsafe_code)]
    let usage = unsafe {
        assert_eq!(libc::getrusage(libc::RUSAGE_THREAD, usage.as_mut_ptr()), 0);
        usage.assume_init()
    };
    let of = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
    of(usage.ru_utime) + of(usage.ru_stime)
}

#[test]
fn an_idle_executor_uses_little_cpu_time() {
    on_executor(async |runtime| {
        let address = "127.0.0.1:0".parse().expect("address");
        let listener = runtime.listen(address, ListenOptions::default()).await.expect("listen");
        drop(runtime.spawn(TaskGroup::Requests, "accept", async move { listener.accept().await.map(drop) }));
        let dir = super::directory();
        let options = OpenOptions { create: true, ..OpenOptions::default() };
        let _file = runtime.open(&dir.path().join("a"), options).await.expect("open");
        let before = thread_cpu();
        runtime.sleep(Duration::from_secs(1)).await;
        let used = thread_cpu() - before;
        assert!(used < Duration::from_millis(100), "an idle executor used {used:?} of a second");
    });
}

#[test]
fn the_end_of_an_executor_closes_listeners_and_streams() {
    let address = on_executor(async |runtime| {
        let listener = runtime.listen("127.0.0.1:0".parse().expect("address"), ListenOptions::default()).await;
        let listener = listener.expect("listen");
        let address = listener.local_addr();
        let server = runtime.clone();
        drop(runtime.spawn(TaskGroup::Requests, "accept", async move {
            loop {
                let stream = listener.accept().await.expect("accept");
                let reader = async move { stream.read(&mut BytesMut::with_capacity(10)).await.map(drop) };
                drop(server.spawn(TaskGroup::Requests, "reader", reader));
            }
        }));
        let client = runtime.connect(address).await.expect("connect");
        drop(runtime.spawn(TaskGroup::Requests, "forever", async move {
            let _held = client;
            std::future::pending::<()>().await;
        }));
        // Wait until the connection was accepted and its reader was started.
        while runtime.tasks() < 3 {
            runtime.yield_now().await;
        }
        assert_eq!(runtime.tasks(), 3);
        address
    });
    let error = std::net::TcpStream::connect(address).expect_err("the listener is closed");
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

/// A value whose destructor starts a task, which holds the second field.
struct StartsTask(Runtime, Rc<()>);

impl Drop for StartsTask {
    fn drop(&mut self) {
        let held = Rc::clone(&self.1);
        drop(self.0.spawn(TaskGroup::Background, "late", async move {
            let _held = held;
            std::future::pending::<()>().await;
        }));
    }
}

#[test]
fn the_end_of_an_executor_drops_tasks_that_destructors_start() {
    let held = on_executor(async |runtime| {
        let held = Rc::new(());
        let (release, released) = oneshot::<()>();
        let first = runtime.spawn(TaskGroup::Requests, "first", released);
        let value = StartsTask(runtime.clone(), Rc::clone(&held));
        drop(runtime.spawn(TaskGroup::Requests, "second", async move {
            let _value = value;
            std::future::pending::<()>().await;
        }));
        // The runtime gives the place of the first task to the next one, and has looked there when the second one ends.
        release.send(());
        first.await;
        while runtime.tasks() > 1 {
            runtime.yield_now().await;
        }
        Rc::downgrade(&held)
    });
    assert_eq!(held.strong_count(), 0);
}

#[test]
fn finished_tasks_are_removed() {
    on_executor(async |runtime| {
        for _ in 0..100 {
            runtime.spawn(TaskGroup::Requests, "brief", async {}).await;
        }
        runtime.yield_now().await;
        assert_eq!(runtime.tasks(), 0);
    });
}

/// Without time slices (`uring/slice.rs`), glommio would check its rings only every 100 ms here. The background task uses
/// all of that time, so the CPU time tells how long the round trips took, whatever else the machine does.
#[test]
fn a_busy_background_task_hardly_delays_sockets() {
    on_executor(async |runtime| {
        let done = Rc::new(Cell::new(false));
        let (stop, tasks) = (Rc::clone(&done), runtime.clone());
        let hog = runtime.spawn(TaskGroup::Background, "hog", async move {
            while !stop.get() {
                tasks.yield_if_due().await;
            }
        });
        let listener = runtime.listen("127.0.0.1:0".parse().expect("address"), ListenOptions::default()).await;
        let listener = listener.expect("listen");
        let client = runtime.connect(listener.local_addr()).await.expect("connect");
        let server = listener.accept().await.expect("accept");
        let before = thread_cpu();
        let trips = async move {
            for _ in 0..20 {
                for (from, to) in [(&client, &server), (&server, &client)] {
                    from.write_all(&mut [Bytes::from_static(b"x")].into()).await.expect("write");
                    // A read that does not fill its buffer makes the next one wait for an event.
                    assert_eq!(to.read(&mut BytesMut::with_capacity(10)).await.expect("read"), 1);
                }
            }
        };
        runtime.spawn(TaskGroup::Requests, "trips", trips).await;
        let used = thread_cpu() - before;
        assert!(used < Duration::from_secs(2), "the core was busy for {used:?} during twenty round trips");
        done.set(true);
        hog.await;
    });
}

/// Neither task yields, and neither has a long turn, so only the end of a slice lets anything else happen.
#[test]
fn tasks_that_keep_waking_each_other_hold_up_no_timer_and_no_other_group() {
    on_executor(async |runtime| {
        let (done, waker) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(None::<std::task::Waker>)));
        let pair = [(); 2].map(|()| {
            let (done, waker) = (Rc::clone(&done), Rc::clone(&waker));
            let task = std::future::poll_fn(move |cx| {
                waker.replace(Some(cx.waker().clone())).into_iter().for_each(std::task::Waker::wake);
                if done.get() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
            });
            runtime.spawn(TaskGroup::Requests, "pair", task)
        });
        let (clock, before) = (runtime.clone(), thread_cpu());
        let sleeps = async move {
            for _ in 0..100 {
                clock.sleep(Duration::from_micros(100)).await;
            }
            done.set(true);
        };
        runtime.spawn(TaskGroup::Replication, "sleeps", sleeps).await;
        let used = thread_cpu() - before;
        assert!(used < Duration::from_secs(1), "the core was busy for {used:?} during 100 short sleeps");
        for task in pair {
            task.await;
        }
    });
}

/// A time slice is longer than this task's turns together.
#[test]
fn a_request_waits_for_2_turns_of_a_long_task_at_most() {
    on_executor(async |runtime| {
        let listener = runtime.listen("127.0.0.1:0".parse().expect("address"), ListenOptions::default()).await;
        let listener = listener.expect("listen");
        let mut client = std::net::TcpStream::connect(listener.local_addr()).expect("connect");
        client.set_nodelay(true).expect("an option");
        let server = listener.accept().await.expect("accept");
        let received = Rc::new(Cell::new(0));
        let count = Rc::clone(&received);
        drop(runtime.spawn(TaskGroup::Requests, "reader", async move {
            while let Ok(1) = server.read(&mut BytesMut::with_capacity(10)).await {
                count.set(count.get() + 1);
            }
        }));
        let tasks = runtime.clone();
        let long = async move {
            for sent in 1..=20 {
                client.write_all(b"x").expect("write");
                for _ in 0..2 {
                    let begun = Instant::now();
                    while begun.elapsed() < Duration::from_micros(300) {}
                    tasks.yield_if_due().await;
                }
                assert_eq!(received.get(), sent);
            }
        };
        runtime.spawn(TaskGroup::Requests, "long", long).await;
    });
}
