//! The REST proxy: produce and consume by HTTP, with the API of Confluent REST Proxy. It is a Kafka client inside the node. It
//! sends ordinary requests to the cores with the identity of the HTTP user, so the brokers apply their ACLs.
//!
//! Everything runs as tasks on the thread of the HTTP listener, so a waiting request or an idle consumer takes no thread. The
//! work for each record is in the crate `coreline_rest_messages`, and large amounts of it run on worker threads.
//!
//! | file or folder | job |
//! | --- | --- |
//! | `routes`, `openapi.yaml` | the routes, and their description |
//! | `http` | request bodies, media types, links and responses |
//! | `limits` | budgets for memory, requests and streams, with a share for each user; users whom a quota makes wait |
//! | `caller` | sends requests to brokers for one user |
//! | `produce` | the produce routes of both versions |
//! | `schema_source`, `schemas` | get schemas from the registry; encode and decode records with them |
//! | `fetch` | reads partitions, for consumers and event streams |
//! | `consumers/` | consumer instances and their groups |
//! | `events` | the tail of a topic as server-sent events |
//! | `metadata_v2`, `topics_v3`, `topic_configs` | describe and change topics |

mod caller;
mod consumers;
mod events;
mod fetch;
mod http;
mod limits;
mod metadata_v2;
mod produce;
mod routes;
mod schema_source;
mod schemas;
mod topic_configs;
mod topics_v3;

use crate::User;
use crate::answer::{Answer, Refusal};
use crate::app::App;
use crate::request::{Asked, Head};
use crate::server::{Site, Unread};
use caller::{Caller, Shared};
use consumers::Consumers;
use coreline_rest_messages::{ApiError, code};
use futures_util::future::LocalBoxFuture;
use http::{Api, Body, Request};
use hyper::StatusCode;
use hyper::header::{ALLOW, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1::Builder;
use produce::Producer;
use routes::{Operation, Unrouted};
use std::rc::Rc;
use std::sync::Arc;

pub(super) use limits::{CONNECTIONS_MAX, WORKERS_MAX, write_metrics};

/// Returns true for the paths that the proxy serves if it is enabled.
pub(super) fn has_path(path: &[String]) -> bool {
    Api::of_path(path).is_some()
}

/// Serves the routes of the proxy, and leaves all others, and authentication, to the site that it wraps.
pub(super) struct ProxySite {
    inner: Rc<dyn Site>,
    shared: Rc<Shared>,
    producer: Rc<Producer>,
    consumers: Rc<Consumers>,
}

impl ProxySite {
    pub(super) fn new(app: Arc<App>, inner: Rc<dyn Site>) -> Self {
        let consumers = Rc::new(Consumers::new(&app.config));
        Self { inner, shared: Rc::new(Shared::new(app)), producer: Rc::default(), consumers }
    }

    async fn serve(&self, api: Api, Unread { head, user, body, slot, .. }: Unread<'_>) -> Answer {
        let caller = Caller::new(Rc::clone(&self.shared), user);
        let body = Body::new(body, &caller.limits.bodies);
        let (operation, names) = match routes::find(&head) {
            Ok(found) => found,
            Err(Unrouted::Path) => {
                let message = "the REST proxy does not support this path: GET /openapi.json lists its routes";
                return api.error(&ApiError::new(code::NOT_FOUND, message));
            }
            Err(Unrouted::Method(allowed)) => {
                let error = ApiError::new(code::METHOD_NOT_ALLOWED, format!("expected {allowed}, got {}", head.method));
                return api.error(&error).with(ALLOW, HeaderValue::from_str(&allowed).expect("names of methods"));
            }
        };
        let request = Request { api, head: &head, names, caller, slot };
        let answer = async {
            let _in_progress = request.caller.limits.requests.reserve(1)?;
            request.caller.limits.responses.check(0)?;
            if body.length() == Some(0) {
                slot.work();
            }
            self.dispatch(operation, &request, body).await
        };
        answer.await.unwrap_or_else(|error| api.error(&error))
    }

    async fn dispatch(&self, operation: Operation, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
        request.check_content_encoding()?;
        if let Some(cluster_id) = request.names.cluster {
            topics_v3::check_cluster(&request.caller, cluster_id).await?;
        }
        // Boxed, because a future is as large as its largest branch, and is copied several times for each request.
        let answer: LocalBoxFuture<'_, _> = match operation {
            Operation::Describe => Box::pin(async { Ok(Answer::new(StatusCode::OK, http::JSON, routes::openapi())) }),
            Operation::ProduceV2 => Box::pin(self.producer.v2(request, body)),
            Operation::ProduceV3 => Box::pin(self.producer.v3(request, body)),
            Operation::ProduceBatchV3 => Box::pin(self.producer.v3_batch(request, body)),
            Operation::Events => Box::pin(events::open(request)),
            Operation::Metadata(what) => Box::pin(metadata_v2::serve(what, request)),
            Operation::Consumer(action) => Box::pin(self.consumers.serve(action, request, body)),
            Operation::Topics(action) => Box::pin(topics_v3::serve(action, request, body)),
        };
        answer.await
    }
}

impl Site for ProxySite {
    fn configure(&self, http: &mut Builder) {
        self.inner.configure(http);
    }

    fn screen(&self, request: &Parts) -> Option<Answer> {
        self.inner.screen(request)
    }

    fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
        self.inner.user(head)
    }

    fn receive<'a>(&'a self, request: Unread<'a>) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        match Api::of_path(&request.head.path) {
            Some(api) => Box::pin(async move { Ok(self.serve(api, request).await) }),
            None => self.inner.receive(request),
        }
    }

    fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        self.inner.answer(asked)
    }

    fn refused(&self, path: &[String], refusal: Refusal) -> Answer {
        match Api::of_path(path) {
            Some(api) => refusal.with_login(api.error(&caller::of_refusal(&refusal))),
            None => self.inner.refused(path, refusal),
        }
    }
}
