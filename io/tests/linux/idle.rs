//! Idle waits: an idle core sleeps in `epoll_wait`, also with io_uring, and everything wakes it.

use super::{directory, on_executor, on_executor_with};
use bytes::{Bytes, BytesMut};
use coreline_io::linux::{Backend, LinuxOptions, Polling};
use coreline_io::{Counters, ListenOptions, OpenOptions, Runtime, Socket, Stream, TaskGroup};
use std::future::poll_fn;
use std::io::{Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Poll, Waker};
use std::time::Duration;

const ROUNDS: u64 = 100;

/// Connects to a new thread that sends everything back.
async fn connect_to_thread(runtime: &Runtime) -> Socket {
    let listener = runtime.listen(([127, 0, 0, 1], 0).into(), ListenOptions::default()).await.unwrap();
    let address = listener.local_addr();
    std::thread::spawn(move || {
        let mut peer = std::net::TcpStream::connect(address).unwrap();
        let mut byte = [0; 1];
        while peer.read_exact(&mut byte).is_ok() && peer.write_all(&byte).is_ok() {}
    });
    listener.accept().await.unwrap()
}

async fn round_trip(stream: &Socket) {
    stream.write_all(&mut [Bytes::from_static(b"x")].into()).await.unwrap();
    assert_eq!(stream.read(&mut BytesMut::with_capacity(8)).await.unwrap(), 1);
}

#[test]
fn a_core_that_waits_only_for_sockets_sleeps_in_epoll() {
    on_executor(async |runtime| {
        let stream = connect_to_thread(&runtime).await;
        for _ in 0..ROUNDS {
            round_trip(&stream).await;
        }
        // Not every round has an idle wait: the answer may come before the core sleeps.
        let waits = runtime.counters().idle_waits;
        assert!(waits >= ROUNDS / 2, "{waits} idle waits in {ROUNDS} round trips");
    });
}

/// The check of the sockets after a long poll takes their events before the rings report them.
#[test]
fn a_core_sleeps_in_epoll_if_its_only_socket_event_came_during_a_long_poll() {
    on_executor(async |runtime| {
        let inner = runtime.clone();
        let long_poll = async move {
            let listener = inner.listen(([127, 0, 0, 1], 0).into(), ListenOptions::default()).await.unwrap();
            let peer = std::net::TcpStream::connect(listener.local_addr()).unwrap();
            std::thread::sleep(Duration::from_millis(2));
            (listener, peer)
        };
        let _open = runtime.spawn(TaskGroup::Requests, "long poll", long_poll).await;
        for _ in 0..ROUNDS {
            runtime.sleep(Duration::from_millis(3)).await;
        }
        assert!(runtime.counters().idle_waits > 0);
    });
}

/// Otherwise each timer would cost two dozen system calls for io_uring.
#[test]
fn a_core_that_waits_for_a_timer_sleeps_in_epoll() {
    on_executor(async |runtime| {
        let (stream, mut slept) = (connect_to_thread(&runtime).await, 0);
        for _ in 0..ROUNDS {
            // After a round trip the core waits in its epoll set.
            round_trip(&stream).await;
            let before = runtime.counters().idle_waits;
            runtime.sleep(Duration::from_micros(500)).await;
            slept += u64::from(runtime.counters().idle_waits > before);
        }
        // On a busy machine, a timer may be due before the core sleeps.
        assert!(slept >= ROUNDS / 10, "{slept} of {ROUNDS} timers had an idle wait");
    });
}

#[test]
fn a_core_sleeps_in_epoll_again_once_the_rings_have_no_work() {
    on_executor(async |runtime| {
        let (dir, stream, mut slept) = (directory(), connect_to_thread(&runtime).await, 0);
        let options = OpenOptions { create: true, ..OpenOptions::default() };
        let file = runtime.open(&dir.path().join("file"), options).await.unwrap();
        file.write_at(0, &[Bytes::from(vec![7; coreline_io::BLOCK])]).await.unwrap();
        round_trip(&stream).await;
        for _ in 0..ROUNDS {
            assert_eq!(file.read_at(0, coreline_io::BLOCK).await.unwrap()[0], 7);
            let before = runtime.counters().idle_waits;
            runtime.sleep(Duration::from_micros(500)).await;
            slept += u64::from(runtime.counters().idle_waits > before);
        }
        assert!(slept >= ROUNDS / 10, "{slept} idle waits after {ROUNDS} reads");
        file.close().await.unwrap();
    });
}

/// Returns true if the thread sleeps.
fn sleeps(thread: &std::path::Path) -> bool {
    let stat = std::fs::read_to_string(std::path::Path::new("/proc").join(thread).join("stat")).unwrap();
    stat.rsplit_once(") ").unwrap().1.starts_with('S')
}

#[test]
fn another_thread_ends_an_idle_wait() {
    on_executor(async |runtime| {
        let stream = connect_to_thread(&runtime).await;
        let executor = std::fs::read_link("/proc/thread-self").unwrap();
        let slot: Arc<Mutex<(u64, Option<Waker>)>> = Arc::default();
        let (requests, received) = mpsc::channel();
        let shared = Arc::clone(&slot);
        let thread = std::thread::spawn(move || {
            for round in received {
                while !sleeps(&executor) {
                    std::thread::yield_now();
                }
                let mut slot = shared.lock().unwrap();
                slot.0 = round;
                slot.1.take().into_iter().for_each(Waker::wake);
            }
        });
        for round in 1..=ROUNDS {
            round_trip(&stream).await;
            requests.send(round).unwrap();
            poll_fn(|cx| {
                let mut slot = slot.lock().unwrap();
                if slot.0 == round {
                    return Poll::Ready(());
                }
                slot.1 = Some(cx.waker().clone());
                Poll::Pending
            })
            .await;
        }
        drop(requests);
        thread.join().unwrap();
        let notified = runtime.counters().idle_waits_notified;
        assert!(notified >= ROUNDS / 2, "{notified} of {ROUNDS} wake-ups ended an idle wait");
    });
}

#[test]
fn no_idle_wait_during_file_operations_in_rings() {
    if crate::BACKEND == Backend::Epoll {
        return;
    }
    on_executor(async |runtime| {
        let dir = directory();
        let stream = connect_to_thread(&runtime).await;
        let options = OpenOptions { create: true, ..OpenOptions::default() };
        let file = runtime.open(&dir.path().join("file"), options).await.unwrap();
        file.write_at(0, &[Bytes::from(vec![7; coreline_io::BLOCK])]).await.unwrap();
        for _ in 0..ROUNDS {
            // After a round trip the core is awake.
            round_trip(&stream).await;
            let before = runtime.counters().idle_waits;
            assert_eq!(file.read_at(0, coreline_io::BLOCK).await.unwrap()[0], 7);
            runtime.create_dir_all(dir.path()).await.unwrap();
            assert_eq!(runtime.counters().idle_waits, before, "idle waits while the file was read");
        }
        file.close().await.unwrap();
    });
}

/// Waits for sockets, timers, other threads, files and durable writes in turn: each of them must wake the core.
fn wait_for_everything(polling: Polling) -> Counters {
    let options = LinuxOptions { polling, ..LinuxOptions::default() };
    on_executor_with(options, async |runtime| {
        let dir = directory();
        let stream = connect_to_thread(&runtime).await;
        let options = OpenOptions { create: true, ..OpenOptions::default() };
        let file = runtime.open(&dir.path().join("file"), options).await.unwrap();
        let (requests, received) = mpsc::channel::<(Arc<AtomicBool>, Waker)>();
        let thread = std::thread::spawn(move || {
            for (done, waker) in received {
                done.store(true, Ordering::SeqCst);
                waker.wake();
            }
        });
        for round in 0..ROUNDS {
            round_trip(&stream).await;
            let (done, mut first) = (Arc::new(AtomicBool::new(false)), true);
            poll_fn(|cx| {
                if std::mem::take(&mut first) {
                    requests.send((Arc::clone(&done), cx.waker().clone())).unwrap();
                }
                if done.load(Ordering::SeqCst) { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            if round % 10 == 0 {
                runtime.sleep(Duration::from_millis(2)).await;
                file.write_and_sync(0, &[Bytes::from(vec![7; coreline_io::BLOCK])]).await.unwrap();
                round_trip(&stream).await;
                assert_eq!(file.read_at(0, coreline_io::BLOCK).await.unwrap()[0], 7);
            }
        }
        drop(requests);
        thread.join().unwrap();
        file.close().await.unwrap();
        runtime.counters()
    })
}

#[test]
fn a_dedicated_core_polls_and_never_sleeps() {
    let counters = wait_for_everything(Polling::Dedicated);
    assert!(counters.idle_waits == 0 && counters.spins_successful > 0, "{counters:?}");
}

/// glommio counts the wake-ups that it has not seen yet in 16 bits, and a core that polls checks its rings only twice a second.
#[test]
fn a_polling_core_bears_any_number_of_wake_ups_by_another_thread() {
    let options = LinuxOptions { polling: Polling::Dedicated, ..LinuxOptions::default() };
    on_executor_with(options, async |runtime| {
        let stream = connect_to_thread(&runtime).await;
        while runtime.counters().spins == 0 {
            round_trip(&stream).await;
        }
        let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        std::thread::spawn(move || (0..40_000).for_each(|_| waker.wake_by_ref())).join().expect("no panic");
        round_trip(&stream).await;
    });
}

#[test]
fn adaptive_polling_misses_no_event() {
    wait_for_everything(Polling::Adaptive);
}

#[test]
fn without_polling_a_core_only_sleeps() {
    let counters = wait_for_everything(Polling::Never);
    assert!(counters.idle_waits > 0 && counters.spins == 0, "{counters:?}");
}
