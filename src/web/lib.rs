//! The HTTP side of a node: the console, the schema registry, the REST proxy, metrics and health checks. Each listener has a
//! thread of its own, so the console never delays a probe of the metrics listener. Nothing here runs on a core's thread: it reaches the
//! cores through the queues of [`coreline_broker::http_link`].
//!
//! ```text
//! connection ─▶ server: TLS, limits ─▶ request ─▶ site: who is it? ─▶ console, registry or metrics ─▶ answer
//!                                                                         └▶ App::on_thread: requests to brokers
//! ```
//!
//! | file or folder | job |
//! | --- | --- |
//! | `server` | accepts connections, reads requests, writes answers: for any [`server::Site`] |
//! | `request`, `answer` | what came, and what goes back |
//! | `host_and_origin_checks` | refuses requests from the pages of other sites |
//! | `login` | who sends a request |
//! | `site` | what a node serves, by path |
//! | `endpoint` | metrics and health checks; the site of the metrics listener |
//! | `metrics` | what the HTTP listener itself counts |
//! | `manual` | the installed manual |
//! | `app` | what all pages of a node share |
//! | `tasks` | starts tasks and blocking work |
//! | `per_user_concurrency_limit` | shares threads and live pages between users |
//! | `cluster_status` | whether the cluster works, asked once for all pages |
//! | `in_process_client` | the client of `src/client` on the queues to the cores |
//! | `history`, `sampler` | what was measured in the last hour; measures it |
//! | `console/` | the pages |
//! | `registry/` | the schema registry's topic and its REST interface |
//! | `proxy/` | the REST proxy, which wraps the site of the node if it is enabled |

mod answer;
mod app;
mod cluster_status;
mod console;
mod endpoint;
mod history;
mod host_and_origin_checks;
mod in_process_client;
mod login;
mod manual;
mod metrics;
mod per_user_concurrency_limit;
mod proxy;
pub mod registry;
mod request;
mod sampler;
pub mod server;
mod site;
mod tasks;

use app::App;
use coreline_broker::http_link::HttpLink;
use coreline_broker::open_http_listener;
use coreline_broker::server::open_metrics_listener;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use coreline_io::blocking::with_thread_advice;
use coreline_io::{Monotonic, give_way};
use coreline_node::exit_codes::ExitReason;
use endpoint::MetricsSite;
use proxy::ProxySite;
use server::Server;
use site::NodeSite;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::mpsc::channel;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

pub use login::{User, fuzz_single_sign_on};

/// Threads that wait for brokers, decide about schemas, check passwords, wait for the identity provider and convert records, and
/// one for a change of schemas: enough for all of them at a time.
const THREADS_MAX: usize =
    app::WORK_MAX + registry::DECISIONS_MAX + login::CHECKS_MAX + login::PROVIDER_THREADS_MAX + proxy::WORKERS_MAX + 1;
/// Threads without work stay so long: for ever, see [`runtime`].
const IDLE_MAX: Duration = Duration::from_secs(u32::MAX as u64);
/// Parsers of schemas recurse.
const STACK_BYTES: usize = 8 << 20;

/// The limit on open connections of the metrics listener.
pub const METRICS_CONNECTIONS_MAX: usize = 64;
/// The limit on open connections of the HTTP listener if it serves the REST proxy.
pub const PROXY_CONNECTIONS_MAX: usize = proxy::CONNECTIONS_MAX;

/// The exit code of the process, and what is wrong.
type StartError = (ExitReason, String);

/// Returns the time on the clock of the HTTP side.
fn now() -> Monotonic {
    static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
    Monotonic { nanos: u64::try_from(STARTED.elapsed().as_nanos()).unwrap_or(u64::MAX) }
}

/// Creates what runs the HTTP side, on the calling thread.
///
/// # Errors
/// The system has no further thread or descriptor.
pub fn runtime() -> std::io::Result<Runtime> {
    // The threads of the cores go first where they share a processor.
    give_way();
    let mut builder = Builder::new_current_thread();
    builder.enable_io().enable_time().max_blocking_threads(THREADS_MAX).thread_stack_size(STACK_BYTES);
    let runtime = builder.thread_name("coreline-http-work").thread_keep_alive(IDLE_MAX).build()?;
    // If the system refuses a thread for a moment, work waits for another one. Without any, tokio would end the process.
    let nothing: tasks::BlockingWork = Box::new(|| ());
    drop(runtime.spawn_blocking(nothing));
    Ok(runtime)
}

/// Starts the HTTP side of a broker, on a thread of its own that ends with the process. Returns the address of
/// `coreline.http.listener`, if that is set. Without it, only topics that check schemas may need the thread.
///
/// # Errors
/// The exit code of the process, and what is wrong.
pub fn start(config: &Arc<BrokerConfig>, link: HttpLink) -> Result<Option<SocketAddr>, (ExitReason, String)> {
    let app = App::new(Arc::clone(config), link);
    let Some(http) = config.http_listener.clone() else { return Ok(None) };
    let listener = open_http_listener(&http.address)?;
    let prepare = async move || {
        let site = Rc::new(NodeSite(Arc::clone(&app)));
        let server = if app.config.quorum.is_broker && app.config.has_http_proxy() {
            let site = Rc::new(ProxySite::new(Arc::clone(&app), site));
            Server::of_node(site, &http).await?.with_connections_max(PROXY_CONNECTIONS_MAX)
        } else {
            Server::of_node(site, &http).await?
        };
        app.begin();
        Ok(server)
    };
    serve_on_thread("coreline-http", listener, prepare).map(Some)
}

/// Starts serving `coreline.metrics.listener`, on a thread that ends with the process. Returns its address, if it is set.
///
/// # Errors
/// The exit code of the process, and what is wrong.
pub fn start_metrics(config: &Arc<BrokerConfig>, link: HttpLink) -> Result<Option<SocketAddr>, (ExitReason, String)> {
    let Some(address) = &config.metrics_listener else { return Ok(None) };
    let site = MetricsSite { config: Arc::clone(config), link };
    let prepare =
        async move || Ok(Server::new(Rc::new(site), None, false).with_connections_max(METRICS_CONNECTIONS_MAX));
    serve_on_thread("coreline-probes", open_metrics_listener(address)?, prepare).map(Some)
}

/// Starts a thread that calls `prepare`, and runs its server until the process ends. Returns the address once it serves.
fn serve_on_thread(
    name: &str,
    listener: TcpListener,
    prepare: impl AsyncFnOnce() -> Result<Server, Error> + Send + 'static,
) -> Result<SocketAddr, StartError> {
    let failed = |cause: String| (ExitReason::Host, format!("failed to start the HTTP server: {cause}"));
    let address = listener.local_addr().map_err(|cause| failed(cause.to_string()))?;
    let (started, when_started) = channel();
    let serve = move || {
        let served = runtime().map_err(|cause| failed(cause.to_string())).and_then(|runtime| {
            LocalSet::new().block_on(&runtime, async {
                let listener =
                    tokio::net::TcpListener::from_std(listener).map_err(|cause| failed(cause.to_string()))?;
                let server = prepare().await.map_err(|why| (ExitReason::Configuration, why.into_message()))?;
                let _ = started.send(Ok(()));
                server.serve(listener).await;
                Ok(())
            })
        });
        let _ = started.send(served);
    };
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(serve).map_err(|cause| failed(with_thread_advice(cause).to_string()))?;
    when_started.recv().unwrap_or_else(|_| Err(failed("its thread has exited".to_owned())))?;
    Ok(address)
}
