//! What all pages of a node share: its settings, the way to the brokers, and what was measured.

use super::answer::Refusal;
use super::cluster_status::Answers;
use super::history::History;
use super::login::Logins;
use super::manual::Manual;
use super::per_user_concurrency_limit::{Place, Places};
use super::registry::SharedRegistry;
use super::{in_process_client, sampler};
use crate::tasks;
use coreline_broker::http_link::HttpLink;
use coreline_client::ClusterAccess;
use coreline_cluster::controller::ClusterImage;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use coreline_node::net::on_behalf::Asker;
use hyper::StatusCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// Pages and requests that wait for brokers at a time. Each has a thread meanwhile.
pub(super) const WORK_MAX: usize = coreline_config::PAGES_MAX;
/// How long others wait for a thread, and how long a request waits for the metadata.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long work may go on that looks for more and more.
const SEARCH_MAX: Duration = Duration::from_secs(30);
/// Pages that are kept up to date at a time.
const LIVE_MAX: usize = 64;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct App {
    /// The settings of the node.
    pub config: Arc<BrokerConfig>,
    /// The schemas.
    pub registry: SharedRegistry,
    pub(super) logins: Logins,
    pub(super) manual: Manual,
    pub(super) statuses: Answers,
    link: HttpLink,
    history: Mutex<History>,
    work: Places,
    live: Places,
}

/// What work on a thread of its own needs.
#[derive(Debug)]
pub(crate) struct Work {
    /// The connection to the brokers, with the rights of the user.
    pub(crate) access: ClusterAccess,
    /// Exists while somebody waits for the result.
    waiting: Weak<()>,
    began: Instant,
}

impl Work {
    /// Returns false once nobody waits any more, or the work has taken long enough. Work that reads record after record
    /// looks here, and returns what it has found so far.
    pub(crate) fn may_go_on(&self) -> bool {
        self.waiting.strong_count() > 0 && self.began.elapsed() < SEARCH_MAX
    }

    /// Does the same for work whose result needs all answers.
    ///
    /// # Errors
    /// The work has taken too long.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let late = "timed out: the cluster has too many partitions and groups to query";
        if self.may_go_on() { Ok(()) } else { Err(late.into()) }
    }
}

impl App {
    /// Prepares the pages of a node. Nothing runs yet.
    pub(crate) fn new(config: Arc<BrokerConfig>, link: HttpLink) -> Arc<Self> {
        let registry = SharedRegistry::new(in_process_client::access(&link, Asker::Node), link.schemas.clone())
            .within(config.large_schema_bytes);
        Arc::new(Self {
            logins: Logins::new(&config)
                .with_guard(link.passwords.clone())
                .with_disconnections(link.disconnections.clone()),
            manual: if config.http_listener.is_some() { Manual::installed() } else { Manual::default() },
            config,
            registry,
            statuses: Answers::default(),
            link,
            history: Mutex::default(),
            work: Places::new(WORK_MAX, WORK_MAX * 3 / 4),
            live: Places::new(LIVE_MAX, LIVE_MAX * 3 / 4),
        })
    }

    /// Starts what goes on without a request, on the calling thread.
    pub(super) fn begin(self: &Arc<Self>) {
        if self.config.quorum.is_broker {
            tasks::spawn_local(sampler::run(Arc::clone(self)));
            self.logins.check_provider();
        }
    }

    /// Returns the newest metadata of the cluster. They hold everything: a page shows what its user may see.
    ///
    /// # Errors
    /// The node is starting or stopping, or core 0 does not respond.
    pub(crate) async fn metadata(&self) -> Result<Arc<ClusterImage>, Refusal> {
        // Without a limit, requests would take all connections while core 0 is stopped, and keep out health checks.
        let stopped = |_| {
            let why = format!("core 0 has not responded for {} s; see GET /health/live", WAIT_MAX.as_secs());
            Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why)
        };
        Ok(timeout(WAIT_MAX, self.link.metadata()).await.map_err(stopped)??)
    }

    /// Returns what was measured in the last hour. Do not hold it while you wait for something.
    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs work that waits for brokers, on a thread of its own, with the rights of `asker`:
    ///
    /// ```text
    /// let groups = app.on_thread(asked.user.asker(), move |work| {
    ///     Groups::connect(&work.access.servers, &work.access.options)?.list(&[], &[])
    /// }).await?;
    /// ```
    ///
    /// # Errors
    /// The work fails, or there are no free threads.
    pub(crate) async fn on_thread<T: Send + 'static>(
        &self,
        asker: Asker,
        work: impl FnOnce(&Work) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Refusal> {
        self.on_thread_for(&asker, asker.clone(), work).await
    }

    /// As [`Self::on_thread`], but the thread counts towards the share of `user`.
    pub(crate) async fn on_thread_for<T: Send + 'static>(
        &self,
        user: &Asker,
        asker: Asker,
        work: impl FnOnce(&Work) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Refusal> {
        let Ok(place) = timeout(WAIT_MAX, self.work.take(user)).await else {
            let why = "too many page requests are waiting for brokers: try again shortly";
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
        };
        let (waiting, access) = (Arc::new(()), in_process_client::access(&self.link, asker));
        let given = Work { access, waiting: Arc::downgrade(&waiting), began: Instant::now() };
        let done = tasks::spawn_blocking(move || {
            let _place = place;
            work(&given)
        });
        let done = done.await.unwrap_or_else(|_| Err("the node is shutting down".into()));
        drop(waiting);
        Ok(done?)
    }

    /// Takes a place for a page that is kept up to date.
    ///
    /// # Errors
    /// All are taken, or all that one user may have.
    pub(super) fn live_place(&self, asker: &Asker) -> Result<Place, Refusal> {
        let why = "too many pages with live updates are open: close some, or reload this page to refresh it";
        self.live.try_take(asker).ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    /// Returns the queues to the cores.
    pub(super) fn link(&self) -> &HttpLink {
        &self.link
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_broker::http_link::http_link;
    use coreline_security::{Groups, Principal};
    use futures_util::FutureExt;

    #[test]
    fn work_with_the_rights_of_the_node_takes_a_place_of_its_user() {
        let (link, _to_cores) = http_link();
        let app = App::new(Arc::new(BrokerConfig::of(&[])), link);
        let principal = Arc::new(Principal::user("greedy"));
        let user = Asker::User { principal, address: ([127, 0, 0, 1], 1).into(), groups: Groups::default() };
        let take_all = |asker: &Asker| std::iter::from_fn(|| app.work.try_take(asker)).collect::<Vec<_>>();
        let runtime = crate::runtime().expect("a runtime");
        let _context = runtime.enter();
        let held = take_all(&user);
        let mut search = std::pin::pin!(app.on_thread_for(&user, Asker::Node, |_| Ok(())));
        assert!(search.as_mut().now_or_never().is_none());
        assert_eq!(take_all(&Asker::Node).len(), WORK_MAX - held.len());
        drop(held);
        assert!(runtime.block_on(search).is_ok());
    }
}
