//! The timeline of a request while its handler runs. Code below the handler finds the timeline through
//! [`CurrentRequest`] and adds its own stages, for example the hop to another shard.

use coreline_audit::Actor;
use coreline_formats::protocol::ApiKey;
use coreline_io::{Monotonic, Runtime};
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_security::Principal;
use coreline_shards::activity::{self, Work};
use coreline_store::DiskWaits;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The client that sent a request.
#[derive(Clone, Debug)]
pub struct RequestClient {
    /// Its address.
    pub address: SocketAddr,
    /// The `client.id` of the request.
    pub id: Option<Arc<str>>,
    /// Who the client is.
    pub principal: Arc<Principal>,
    /// The API of the request.
    pub api: ApiKey,
    /// True if the client uses the HTTP side of any node.
    pub is_http: bool,
}

impl From<RequestClient> for Actor {
    fn from(RequestClient { address, id, principal, api, is_http }: RequestClient) -> Self {
        Self { address, client_id: id, principal, api: api.name(), is_http }
    }
}

/// The timeline of one request whose handler runs.
#[derive(Debug)]
pub struct RequestTimeline {
    timeline: Cell<Timeline>,
    /// How long a fetch has waited for the read budget and for the device, on the shard where that took longest.
    disk_waits: Cell<[Duration; 2]>,
    /// The stage that the handler's own work counts as.
    pub work: Stage,
    /// The client that waits for the response.
    pub client: RequestClient,
}

impl RequestTimeline {
    /// Creates the timeline of a request whose handler begins. It continues `timeline`.
    pub fn new(timeline: Timeline, work: Stage, client: RequestClient) -> Rc<Self> {
        Rc::new(Self { timeline: Cell::new(timeline), disk_waits: Cell::default(), work, client })
    }

    /// Runs the handler so that the log can name the request if it holds the core. Fetch is left out: it is frequent, and
    /// its work is divided into short steps.
    pub async fn named<F: Future>(&self, runtime: &Runtime, api: ApiKey, handler: F) -> F::Output {
        let work = (api != ApiKey::Fetch).then(|| -> Work {
            let RequestClient { address, id, principal, .. } = self.client.clone();
            Arc::new(fmt::from_fn(move |f| {
                let id = id.as_deref().unwrap_or_default();
                write!(f, "a request {} of client {id:?} ({principal}) at {address}", api.name())
            }))
        });
        let mut handler = pin!(handler);
        poll_fn(|cx| match &work {
            Some(work) => activity::step(work, || runtime.now().nanos, || handler.as_mut().poll(cx)),
            None => handler.as_mut().poll(cx),
        })
        .await
    }

    /// Returns the stages so far.
    pub fn get(&self) -> Timeline {
        self.timeline.get()
    }

    /// Replaces the stages so far.
    pub fn set(&self, timeline: Timeline) {
        self.timeline.set(timeline);
    }

    /// Returns the waits for the read budget and for the device since the last call.
    pub(crate) fn take_disk_waits(&self) -> [Duration; 2] {
        self.disk_waits.take()
    }

    /// Ends `stage` now. The clock is read only if stages are recorded.
    pub fn mark(&self, stage: Stage, now: impl FnOnce() -> Monotonic) {
        self.update(|timeline, _| timeline.mark_now(stage, || now().nanos));
    }

    /// Lets `add` add stages; it also gets the stage of the handler's own work.
    pub fn update(&self, add: impl FnOnce(&mut Timeline, Stage)) {
        let mut timeline = self.timeline.get();
        add(&mut timeline, self.work);
        self.timeline.set(timeline);
    }
}

/// The request whose handler is being polled on this core. One core polls one task at a time. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CurrentRequest(Rc<RefCell<Option<Rc<RequestTimeline>>>>);

impl CurrentRequest {
    /// Runs the handler of a request. Whenever the handler is polled, [`CurrentRequest::timeline`] gives its timeline.
    pub async fn run<F: Future + ?Sized>(&self, request: &Rc<RequestTimeline>, mut handler: Pin<Box<F>>) -> F::Output {
        poll_fn(|cx| {
            let outer = self.0.replace(Some(Rc::clone(request)));
            let polled = handler.as_mut().poll(cx);
            self.0.replace(outer);
            polled
        })
        .await
    }

    /// Notes the waits of one shard's read for the fetch that is being polled.
    pub(crate) fn waited_for_disk(&self, waits: DiskWaits) {
        let budget = waits.budget.get();
        let device = waits.device.get();
        if !device.is_zero()
            && let Some(request) = &*self.0.borrow()
            && budget + device > request.disk_waits.get().iter().sum::<Duration>()
        {
            request.disk_waits.set([budget, device]);
        }
    }

    /// Returns the timeline of the request whose handler is being polled, or `None` outside of handlers.
    pub fn timeline(&self) -> Option<Rc<RequestTimeline>> {
        self.0.borrow().clone()
    }
}
