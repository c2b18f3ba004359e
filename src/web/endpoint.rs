//! Metrics and health checks, on both listeners, and the site of `coreline.metrics.listener`, which has nothing else.
//!
//! Core 0 produces the responses. This side only waits for them, so it can tell a probe that core 0 has stopped.

use super::User;
use super::answer::{Answer, Refusal};
use super::login::authorization;
use super::request::{Asked, Head};
use super::server::Site;
use bytes::Bytes;
use coreline_broker::http_link::HttpLink;
use coreline_broker::metrics::EndpointPage;
use coreline_broker::metrics::liveness_of_busy_cores::SilentCore;
use coreline_config::BrokerConfig;
use coreline_monitoring::metrics::http::{OK, Reader, Resource, resource_at};
use futures_util::future::{Either, LocalBoxFuture, select};
use hyper::header::{ALLOW, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1::Builder;
use hyper::{Method, StatusCode};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long core 0 may take to react. A core that takes longer does not serve its clients either.
const CORE_MAX: Duration = Duration::from_secs(1);
/// How often core 0 is pinged while a health check is in progress.
const PING_INTERVAL: Duration = Duration::from_millis(100);
/// How long a health check may take while core 0 reacts. The check waits for the other cores and the disk.
const CHECK_MAX: Duration = Duration::from_secs(5);
/// For how long core 0 is watched to tell whether it runs.
const BUSY_SAMPLE: Duration = Duration::from_millis(250);
/// How long a scrape may take.
const SCRAPE_MAX: Duration = Duration::from_secs(30);

/// The next step after a timeout.
const ADVICE: &str = "check the node's log, its disk (dmesg) and its CPU limits, and restart the node if this persists";

/// Returns the resource that a request asks for; `None` for all other paths.
pub(super) fn resource_of(head: &Head) -> Option<Resource> {
    let accepted = head.headers.get_all("accept").iter().map(HeaderValue::as_bytes);
    resource_at(&format!("/{}", head.path.join("/")), accepted)
}

/// Returns true if a request has the token of scrapes.
pub(super) fn has_token(config: &BrokerConfig, head: &Head) -> bool {
    config.metrics_token().zip(authorization(head, "bearer")).is_some_and(|(token, sent)| token.is(sent.as_bytes()))
}

/// Responds to a scrape or a health check, within a time limit.
///
/// # Errors
/// Status 503: the node is shutting down, or does not respond.
pub(super) async fn respond(link: &HttpLink, resource: Resource, reader: Reader) -> Result<Answer, Refusal> {
    let failure = async {
        match resource {
            Resource::Metrics(_) => {
                sleep(SCRAPE_MAX).await;
                let seconds = SCRAPE_MAX.as_secs();
                format!("failed to collect the metrics within {seconds} s; GET /health/serving reports the cause")
            }
            Resource::Live => format!("not alive: {}", stall(link, CHECK_MAX).await),
            Resource::Serving | Resource::Ready => format!("not ready: {}", stall(link, CHECK_MAX).await),
        }
    };
    match select(pin!(link.page(resource, reader)), pin!(failure)).await {
        Either::Left((page, _)) => {
            let mut page = page?;
            if let (Resource::Metrics(format), OK) = (resource, page.status) {
                page.body.insert(0, super::metrics::text(format, reader).into());
            }
            Ok(answer(page))
        }
        Either::Right((why, _)) => {
            let again = if resource == Resource::Live { check_again(link, reader).await } else { None };
            again.unwrap_or_else(|| Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why)))
        }
    }
}

/// Checks liveness again after a check that has timed out. Returns `None` unless core 0 is only busy, or is back.
async fn check_again(link: &HttpLink, reader: Reader) -> Option<Result<Answer, Refusal>> {
    let silent = SilentCore::watch_first()?;
    if timeout(BUSY_SAMPLE, link.ping()).await.is_err() {
        return silent.busy_with().map(|busy| Ok(Answer::text(StatusCode::OK, format!("alive: {busy}"))));
    }
    // Its long step has just ended. The other cores are yet to be checked.
    Some(timeout(CHECK_MAX, link.page(Resource::Live, reader)).await.ok()?.map(answer).map_err(Into::into))
}

fn answer(page: EndpointPage) -> Answer {
    let status = page.status.split(' ').next().and_then(|code| code.parse().ok());
    Answer::new(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), page.content_type, page.body.concat())
}

/// Completes when core 0 stops reacting, or else after `limit`. Returns the cause and the next step.
///
/// A limit on the check alone would blame core 0 for the time that it waits for another core.
async fn stall(link: &HttpLink, limit: Duration) -> String {
    let pings = async {
        while timeout(CORE_MAX, link.ping()).await.is_ok() {
            sleep(PING_INTERVAL).await;
        }
    };
    match timeout(limit, pings).await {
        Ok(()) => format!("core 0 has not responded for {} s; {ADVICE}", CORE_MAX.as_secs()),
        Err(_) => format!("the check has waited {} s for the disk or for other cores; {ADVICE}", limit.as_secs()),
    }
}

/// The site of `coreline.metrics.listener`: one request for each connection, and no passwords, because it has no TLS.
pub(super) struct MetricsSite {
    pub(super) config: Arc<BrokerConfig>,
    pub(super) link: HttpLink,
}

impl MetricsSite {
    /// A wrong token counts as none. With status 401, Prometheus would lose all series, and report the node as down.
    fn reader(&self, head: &Head) -> Reader {
        let is_trusted = !self.config.hides_names_in_metrics() || has_token(&self.config, head);
        if is_trusted { Reader::Trusted } else { Reader::Stranger(head.peer.ip()) }
    }
}

fn status_line(status: StatusCode) -> Answer {
    Answer::text(status, status.to_string())
}

impl Site for MetricsSite {
    fn configure(&self, http: &mut Builder) {
        // Scripts speak to this listener through plain sockets: they may shut down their side after the request, read
        // until the end of the stream, and look for `Content-Length`.
        http.keep_alive(false).half_close(true).title_case_headers(true);
    }

    fn screen(&self, request: &Parts) -> Option<Answer> {
        if resource_at(request.uri.path(), std::iter::empty()).is_none() {
            return Some(status_line(StatusCode::NOT_FOUND));
        }
        let is_read = [Method::GET, Method::HEAD].contains(&request.method);
        (!is_read)
            .then(|| status_line(StatusCode::METHOD_NOT_ALLOWED).with(ALLOW, HeaderValue::from_static("GET, HEAD")))
    }

    fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
        Box::pin(async move { Ok(User::stranger(head.peer)) })
    }

    fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        Box::pin(async move {
            match resource_of(&asked.head) {
                None => Ok(status_line(StatusCode::NOT_FOUND)),
                // The status does not need the page, which is work for every core.
                Some(Resource::Metrics(format)) if asked.head.method == Method::HEAD => {
                    let started = timeout(CORE_MAX, self.link.metadata()).await;
                    let has_started = started.is_ok_and(|metadata| metadata.is_ok());
                    let status = if has_started { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                    Ok(Answer::new(status, format.content_type(), Bytes::new()))
                }
                Some(resource) => respond(&self.link, resource, self.reader(&asked.head)).await,
            }
        })
    }

    fn refused(&self, _path: &[String], refusal: Refusal) -> Answer {
        refusal.into_text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_broker::http_link::http_link;
    use coreline_broker::metrics::Question;
    use futures_util::StreamExt;
    use futures_util::future::join_all;
    use tokio::task::{LocalSet, spawn_local};

    fn run<T>(test: impl Future<Output = T>) -> T {
        LocalSet::new().block_on(&crate::runtime().expect("a runtime"), test)
    }

    #[test]
    fn all_health_checks_fail_with_the_cause_when_core_0_is_stopped() {
        let (link, _stopped_core) = http_link();
        let checks =
            [Resource::Live, Resource::Serving, Resource::Ready].map(|check| respond(&link, check, Reader::Trusted));
        for (response, verdict) in run(join_all(checks)).into_iter().zip(["not alive", "not ready", "not ready"]) {
            let Refusal { status, why } = response.expect_err("nothing responds");
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
            assert!(why.starts_with(&format!("{verdict}: core 0 has not responded for 1 s; ")), "{why}");
            assert!(why.contains("restart the node"), "{why}");
        }
    }

    #[test]
    fn core_0_is_not_blamed_while_it_reacts() {
        let (link, to_cores) = http_link();
        let why = run(async {
            let mut questions = to_cores.questions();
            spawn_local(async move {
                while let Some(Question::Metadata { answer }) = questions.next().await {
                    let _ = answer.send(Err("it reads its journals"));
                }
            });
            stall(&link, CORE_MAX + 3 * PING_INTERVAL).await
        });
        assert!(why.starts_with("the check has waited 1 s for the disk or for other cores"), "{why}");
    }

    #[test]
    fn core_0_is_not_blamed_after_it_has_shut_down() {
        let (link, to_cores) = http_link();
        drop(to_cores.questions());
        let refusal = run(respond(&link, Resource::Ready, Reader::Trusted)).expect_err("nothing responds");
        assert_eq!(refusal, Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down"));
    }
}
