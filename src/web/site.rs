//! What a node serves, by path.
//!
//! ```text
//! /                     a browser sees the console; others get the answer of the schema registry
//! /console/…            the console
//! /manual/…             the manual
//! /metrics, /health/…   as on coreline.metrics.listener
//! everything else       the schema registry
//! ```

use super::answer::{Answer, Refusal};
use super::app::App;
use super::request::{Asked, Head};
use super::server::Site;
use super::{User, console, endpoint, registry};
use coreline_cluster::controller::ClusterImage;
use coreline_monitoring::metrics::http::{Reader, Resource};
use coreline_security::Resource as Secured;
use coreline_security::acl_binding::Operation;
use futures_util::future::LocalBoxFuture;
use hyper::{Method, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before a page that is kept up to date asks again for the users of a node that starts.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// The largest body of a client that has not logged in.
const LOGIN_BYTES_MAX: usize = 32 << 10;

/// The site of a node.
pub(super) struct NodeSite(pub(super) Arc<App>);

impl NodeSite {
    async fn find_user(&self, head: &Head) -> Result<User, Refusal> {
        let Self(app) = self;
        match endpoint::resource_of(head) {
            // Load balancers and Kubernetes have no password.
            Some(Resource::Live | Resource::Serving | Resource::Ready) => Ok(User::stranger(head.peer)),
            Some(Resource::Metrics(_)) if endpoint::has_token(&app.config, head) => Ok(User::anybody(head.peer)),
            // It holds nothing about this cluster, and is needed most when authentication does not work.
            _ if is_for_manual(head) => check_small(head).map(|()| User::stranger(head.peer)),
            _ if app.logins.are_needed() => match app.logins.log_in(head, &self.metadata(head).await?.security).await {
                Err(_) if head.header("authorization").is_none() && leads_to_login_page(head) => {
                    check_small(head).map(|()| User::stranger(head.peer))
                }
                found => found,
            },
            _ => {
                // With a certificate, a browser finds out by itself whose name it uses.
                if app.config.http_listener.as_ref().is_some_and(|http| http.tls.is_none()) {
                    head.check_own_name(|name| app.config.is_host_called(name))?;
                }
                Ok(User::anybody(head.peer))
            }
        }
    }

    /// Returns the metadata, which have the users.
    async fn metadata(&self, head: &Head) -> Result<Arc<ClusterImage>, Refusal> {
        loop {
            match self.0.metadata().await {
                // A browser that is refused never asks for events again: an open page would not outlast a restart.
                Err(_) if head.accepts("text/event-stream") => sleep(ASK_AGAIN).await,
                found => return found,
            }
        }
    }

    async fn find_answer(&self, asked: &Asked) -> Result<Answer, Refusal> {
        let Self(app) = self;
        if let Some(resource) = endpoint::resource_of(&asked.head) {
            if matches!(resource, Resource::Metrics(_)) {
                asked.user.check(Operation::Describe, Secured::Cluster)?;
            }
            return endpoint::respond(app.link(), resource, Reader::Trusted).await;
        }
        if is_for_manual(&asked.head) {
            return app.manual.serve(&asked.parts()[1..]);
        }
        if !app.config.quorum.is_broker {
            let why = "this node is a dedicated controller and serves only metrics and health checks: send other requests \
                 to a broker";
            return Err(Refusal::new(StatusCode::NOT_FOUND, why));
        }
        match asked.parts()[..] {
            [] if asked.head.accepts("text/html") => Ok(Answer::see(console::PATH)),
            ["console", ..] => console::serve(app, asked).await,
            _ => Ok(app.registry.serve(asked).await),
        }
    }
}

fn is_for_manual(head: &Head) -> bool {
    matches!(head.method, Method::GET | Method::HEAD) && head.path.first().is_some_and(|first| first == "manual")
}

/// Returns true for the requests of a browser, which gets a login page. Programs get the challenge of `Basic` instead.
fn leads_to_login_page(head: &Head) -> bool {
    match head.parts()[..] {
        [] => head.accepts("text/html"),
        ["console", "login" | "logout" | "assets", ..] => true,
        ["console", ..] => head.accepts("text/html") || head.accepts("text/event-stream"),
        _ => false,
    }
}

/// Keeps unauthenticated clients from taking the memory for large bodies.
fn check_small(head: &Head) -> Result<(), Refusal> {
    let length = head.header("content-length").map_or(Ok(0), str::parse::<usize>);
    let is_small =
        length.is_ok_and(|length| length <= LOGIN_BYTES_MAX) && !head.headers.contains_key("transfer-encoding");
    if is_small { Ok(()) } else { Err(Refusal::new(StatusCode::FORBIDDEN, "log in before you send this form")) }
}

impl Site for NodeSite {
    fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
        Box::pin(self.find_user(head))
    }

    fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        Box::pin(self.find_answer(asked))
    }

    fn refused(&self, path: &[String], refusal: Refusal) -> Answer {
        match path.first().map(String::as_str) {
            Some("console") => console::refused(&refusal),
            Some("metrics" | "health" | "manual") => refusal.into_text(),
            _ => registry::refused(&refusal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::head;
    use coreline_broker::http_link::http_link;
    use coreline_broker::metrics::Question;
    use coreline_config::BrokerConfig;
    use futures_util::StreamExt;
    use tokio::task::LocalSet;

    #[test]
    fn an_open_page_outlasts_the_start_of_a_node_with_logins() {
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let config =
            BrokerConfig::of(&[("coreline.http.listener", "127.0.0.1:0"), ("authorizer.class.name", authorizer)]);
        let (link, to_cores) = http_link();
        let site = NodeSite(App::new(Arc::new(config), link));
        let runtime = crate::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, async {
            let mut questions = to_cores.questions();
            tokio::task::spawn_local(async move {
                // The node starts until it has been asked twice.
                for asked in 0.. {
                    let Some(Question::Metadata { answer }) = questions.next().await else { return };
                    let _ = answer.send(if asked < 2 { Err("it reads its metadata") } else { Ok(Arc::default()) });
                }
            });
            let user = async |accepted| site.user(&head(Method::GET, "/console/", &[("accept", accepted)])).await;
            assert_eq!(user("text/html").await.expect_err("the node starts").status, StatusCode::SERVICE_UNAVAILABLE);
            assert!(user("text/event-stream").await.is_ok_and(|user| user.is_stranger()));
        });
    }
}
