//! Shards on threads, with up to four cores of this machine, on io_uring and on epoll.
#![cfg(feature = "uring")]

mod common;

use common::{Ctx, Handler, Outcome, Request, TestMesh};
use coreline_io::ListenOptions;
use coreline_io::linux::Backend;
use coreline_shards::threads::{ShardsError, ShardsOptions, run};
use coreline_shards::{CoreError, CoreSelection, ShardId};
use std::backtrace::Backtrace;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Once, mpsc};
use std::time::Duration;

/// Writes panics past the test harness. It prints what it has captured only after a test, and a shard's panic aborts before that.
fn show_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        std::panic::set_hook(Box::new(|panic| {
            let thread = std::thread::current();
            let _ = writeln!(std::io::stderr(), "{:?} {panic}\n{}", thread.name(), Backtrace::force_capture());
        }));
    });
}

/// Returns options for up to four shards, one for each backend, or none if there are fewer than `least` cores.
fn options(least: usize) -> Vec<ShardsOptions> {
    show_panics();
    let cores = CoreSelection::All.resolve().unwrap().len().min(4);
    if cores < least {
        coreline_test_features::skip(&format!("needs {least} cores, has {cores}"));
        return Vec::new();
    }
    let options = |backend| ShardsOptions { cores: CoreSelection::Count(cores), backend, ..ShardsOptions::default() };
    [Backend::Uring, Backend::Epoll].map(options).into()
}

fn check<F, Fut>(least: usize, main: F)
where
    F: Fn(Ctx) -> Fut + Send + Clone + 'static,
    Fut: Future<Output = Outcome> + 'static,
{
    for options in options(least) {
        run::<TestMesh, _, _, _>(options, main.clone()).unwrap();
    }
}

#[test]
fn shards_that_flood_each_other_get_all_replies() {
    for _ in 0..3 {
        check(1, |ctx| common::flood(ctx, 20_000, 20_000));
    }
}

#[test]
fn a_receiver_that_does_not_reply_makes_its_caller_wait() {
    check(2, common::back_pressure);
}

#[test]
fn events_stop_at_their_limit() {
    check(1, common::event_limit);
}

#[test]
fn abandoned_calls_cost_no_credit() {
    check(1, common::abandoned);
}

#[test]
fn a_call_ends_an_idle_wait() {
    let notified = Arc::new([const { AtomicBool::new(false) }; 2]);
    check(2, move |ctx| {
        let notified = Arc::clone(&notified);
        async move {
            let notified = &notified[usize::from(ctx.runtime.backend() == Backend::Epoll.name())];
            let _handler = Handler::install(&ctx);
            // Only a core with sockets has idle waits.
            let listener = ctx.runtime.listen(([127, 0, 0, 1], 0).into(), ListenOptions::default()).await.unwrap();
            let _out = ctx.runtime.connect(listener.local_addr()).await.unwrap();
            let _accepted = listener.accept().await.unwrap();
            for number in 0..2_000 {
                ctx.runtime.sleep(Duration::from_millis(3)).await;
                match ctx.shard {
                    ShardId(0) => drop(ctx.mesh.call(ShardId(1), Request::Count { number }).await),
                    ShardId(1) if ctx.runtime.counters().idle_waits_notified > 0 => {
                        notified.store(true, Ordering::SeqCst);
                    }
                    _ => {}
                }
                if notified.load(Ordering::SeqCst) {
                    return Ok(());
                }
            }
            panic!("none of 2,000 calls ended an idle wait");
        }
    });
}

#[test]
fn early_messages_wait_for_the_handler() {
    check(1, common::late_handler);
}

#[test]
fn calls_end_when_the_mesh_closes() {
    for options in options(2) {
        let ended = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&ended);
        let shards = options.cores.resolve().unwrap().len();
        run::<TestMesh, _, _, _>(options, move |ctx| common::close_during_calls(ctx, Arc::clone(&counter))).unwrap();
        assert_eq!(ended.load(Ordering::Relaxed), (shards - 1) * (coreline_shards::mesh::CALL_CREDITS + 10));
    }
}

#[test]
fn the_mesh_works_until_all_main_functions_have_returned() {
    for options in (0..20).flat_map(|_| options(1)) {
        let returned = Arc::new(AtomicUsize::new(0));
        run::<TestMesh, _, _, _>(options, move |ctx| common::orderly_stop(ctx, Arc::clone(&returned))).unwrap();
    }
}

#[test]
fn an_error_of_one_shard_stops_all_and_is_returned() {
    for options in options(1) {
        let last = ShardId::from_index(options.cores.resolve().unwrap().len() - 1);
        match run::<TestMesh, _, _, _>(options, common::one_fails) {
            Err(ShardsError::Main { shard, error }) => assert_eq!((shard, error.as_str()), (last, "out of luck")),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_connection_that_moves_between_shards_loses_no_bytes() {
    check(1, |ctx| common::hand_off(ctx, "127.0.0.1:0".parse().unwrap()));
}

#[test]
fn another_thread_can_stop_the_shards() {
    for options in options(1) {
        let shutdown = options.shutdown.clone();
        let (up, is_up) = mpsc::channel();
        let outside = std::thread::spawn(move || {
            is_up.recv().unwrap();
            shutdown.request();
        });
        run::<TestMesh, _, _, ()>(options, move |ctx| {
            let up = up.clone();
            async move {
                let _ = up.send(());
                ctx.shutdown.requested().await;
                Ok(())
            }
        })
        .unwrap();
        outside.join().unwrap();
    }
}

#[test]
fn an_invalid_selection_of_cores_is_an_error() {
    let options = ShardsOptions { cores: CoreSelection::List(vec![4096]), ..ShardsOptions::default() };
    match run::<TestMesh, _, _, ()>(options, |_| async { Ok(()) }) {
        Err(ShardsError::Cores(CoreError::NotAllowed { core: 4096, .. })) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_threads_of_shards_have_names() {
    check(1, |ctx: Ctx| async move {
        assert_eq!(std::thread::current().name(), Some(format!("coreline-shard-{}", ctx.shard).as_str()));
        let (stalls, longest) = ctx.runtime.stalled();
        assert_eq!(stalls == 0, longest.is_zero());
        Ok(())
    });
}
