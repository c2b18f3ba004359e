//! Looks up the host names of other nodes.
//!
//! A name server that does not answer costs five seconds for each lookup, even if another one answers then. Those who
//! want to connect give up earlier, and ask again. So a lookup goes on without them, and its answer counts for as long as
//! it has taken:
//!
//! ```text
//! second      0         2         4    5    6         8         10
//! lookup      ├────────────────────────┤ its answer counts ─────┤
//! callers     ├ give up ┤├ give up ┤├ connect
//! ```
//! Whoever asks for a name meanwhile waits for the same lookup. So a name without an answer keeps one thread busy, and the
//! others look up the names of nodes that are well.

use coreline_formats::Error;
use coreline_shards::Blocking;
use flume::{Sender, bounded};
use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The addresses of a host, with port 0; or why there are none.
type LookupResult = Result<Vec<SocketAddr>, Error>;

/// What is known of a name.
#[derive(Debug)]
enum Lookup {
    /// It is being looked up for those who wait.
    Running(Vec<Sender<LookupResult>>),
    /// Its addresses, and until when they count.
    Done(Vec<SocketAddr>, Instant),
}

type Lookups = Mutex<BTreeMap<String, Lookup>>;

/// Looks up the host names of other nodes. All cores of a node share it.
#[derive(Clone, Debug)]
pub struct NameLookups {
    helpers: Blocking,
    lookups: Arc<Lookups>,
}

/// Nothing panics while it is locked, and a panic ends the process.
fn lock(lookups: &Lookups) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
    lookups.lock().unwrap_or_else(PoisonError::into_inner)
}

impl NameLookups {
    /// Looks names up on these threads.
    pub fn new(helpers: Blocking) -> Self {
        Self { helpers, lookups: Arc::default() }
    }

    /// Returns the addresses of a host, with port 0.
    ///
    /// # Errors
    /// The name is unknown, or no name server has answered.
    pub(super) async fn find(&self, host: &str) -> LookupResult {
        self.find_by(host, look_up).await
    }

    async fn find_by(&self, host: &str, look_up: impl FnOnce(&str) -> LookupResult + Send + 'static) -> LookupResult {
        let (answer, answered) = bounded(1);
        if self.must_begin(host, answer) {
            let lookups = Arc::clone(&self.lookups);
            let host = host.to_owned();
            self.helpers.start(move || {
                let begun = Instant::now();
                let found = look_up(&host);
                conclude(&lookups, host, &found, begun.elapsed());
            });
        }
        answered.recv_async().await.unwrap_or_else(|_| Err("the DNS lookup ended without a result".into()))
    }

    /// Has somebody wait for the addresses of a host, or gives them at once. Returns true if the caller must begin to look
    /// them up.
    fn must_begin(&self, host: &str, answer: Sender<LookupResult>) -> bool {
        let mut lookups = lock(&self.lookups);
        match lookups.get_mut(host) {
            Some(Lookup::Running(waiting)) => {
                waiting.retain(|answer| !answer.is_disconnected());
                waiting.push(answer);
                return false;
            }
            Some(Lookup::Done(addresses, until)) if Instant::now() < *until => {
                let _ = answer.send(Ok(addresses.clone()));
                return false;
            }
            _ => {}
        }
        lookups.insert(host.to_owned(), Lookup::Running(vec![answer]));
        true
    }
}

fn look_up(host: &str) -> LookupResult {
    let found = (host, 0).to_socket_addrs().map_err(|error| error.to_string())?;
    Ok(found.collect())
}

/// Tells all who wait what a lookup has found, which has taken this long. An error does not count for others.
fn conclude(lookups: &Lookups, host: String, found: &LookupResult, took: Duration) {
    let before = match found {
        Ok(addresses) => lock(lookups).insert(host, Lookup::Done(addresses.clone(), Instant::now() + took)),
        Err(_) => lock(lookups).remove(&host),
    };
    if let Some(Lookup::Running(waiting)) = before {
        waiting.into_iter().for_each(|answer| drop(answer.send(found.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    fn address() -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], 0))
    }

    #[test]
    fn a_name_is_looked_up_once_for_all_who_ask_and_also_if_the_first_gives_up() {
        let helpers = Blocking::new(1).expect("a thread");
        let lookups = NameLookups::new(helpers.clone());
        let (go, wait) = bounded::<()>(1);
        let slow = move |_: &str| {
            let _ = wait.recv();
            Ok(vec![address()])
        };
        assert_eq!(lookups.find_by("a", slow).now_or_never(), None);
        let mut second = pin!(lookups.find_by("a", |_: &str| panic!("the name is being looked up")));
        assert_eq!(second.as_mut().now_or_never(), None);
        drop(go);
        // The only thread does this after the lookup.
        let (sender, done) = bounded(1);
        helpers.start(move || sender.send(()).expect("the test waits for it"));
        done.recv().expect("the thread goes on");
        assert_eq!(second.as_mut().now_or_never(), Some(Ok(vec![address()])));
    }

    #[test]
    fn an_answer_counts_for_as_long_as_it_has_taken() {
        let hour = Duration::from_secs(3600);
        let again = || Err(Error::from("asked again"));
        for (found, took, expected) in [
            (Ok(vec![address()]), hour, Ok(vec![address()])),
            (Ok(vec![address()]), Duration::ZERO, again()),
            (Err("no name server".into()), hour, again()),
        ] {
            let lookups = NameLookups::new(Blocking::inline());
            conclude(&lookups.lookups, "a".to_owned(), &found, took);
            let second = lookups.find_by("a", move |_: &str| again()).now_or_never();
            assert_eq!(second, Some(expected), "{found:?} after {took:?}");
        }
    }
}
