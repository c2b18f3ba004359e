//! Work on several threads at once.

use super::terminal::with_progress;
use coreline_formats::cold::Order;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Calls `work` for each number below `count`, on at most `threads` threads, and returns the results in the order of
/// the numbers. After an error, no other call begins. Meanwhile, a terminal shows the progress that `text` returns.
pub(super) fn in_parallel<T: Send, E: Send>(
    threads: usize,
    count: usize,
    text: impl Fn() -> String + Send,
    work: impl Fn(usize) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let (next, results) = (AtomicUsize::new(0), Mutex::new(Vec::with_capacity(count)));
    let worker = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                break;
            }
            let result = work(number);
            if result.is_err() {
                next.store(count, Ordering::Relaxed);
            }
            results.lock().expect("no worker panics with the lock").push((number, result));
        }
    };
    with_progress(text, || {
        std::thread::scope(|scope| {
            for _ in 0..threads.min(count) {
                scope.spawn(worker);
            }
        });
    });
    let mut results = results.into_inner().expect("no worker panics with the lock");
    results.order_by_key(|(number, _)| *number);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_in_order_and_an_error_ends_the_work() {
        let text = String::new;
        let doubled = in_parallel(4, 100, text, |number| Ok::<_, ()>(number * 2));
        assert_eq!(doubled, Ok((0..100).map(|number| number * 2).collect()));
        let calls = AtomicUsize::new(0);
        let failed = in_parallel(1, 100, text, |number| {
            calls.fetch_add(1, Ordering::Relaxed);
            if number < 3 { Ok(()) } else { Err(number) }
        });
        assert_eq!((failed, calls.into_inner()), (Err(3), 4));
        assert_eq!(in_parallel(0, 0, text, |_| Err::<(), _>(())), Ok(Vec::new()));
    }
}
