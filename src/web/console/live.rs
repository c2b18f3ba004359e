//! Keeps an open page up to date by server-sent events: its content is made again from time to time, and sent if it has
//! changed.

use super::{Page, page};
use crate::answer::{Answer, Refusal};
use crate::app::App;
use crate::request::Asked;
use crate::tasks;
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::timeout;

/// How long events go on. The browser then asks again.
const FOLLOWED_MAX: Duration = Duration::from_secs(600);
/// After how many milliseconds the browser asks again. Firefox would wait for 5 seconds, and the script then says that the
/// connection is lost.
const RETRY_MS: u32 = 1000;
/// How long a page that cannot be made stays as it is.
const AFTER_REFUSAL: Duration = Duration::from_secs(5);

/// Answers with the content of a page, again and again.
pub(super) fn follow(app: &Arc<App>, asked: &Asked) -> Result<Answer, Refusal> {
    let place = app.live_place(&asked.user.asker())?;
    let (events, sent) = channel(1);
    let (app, asked) = (Arc::clone(app), asked.clone());
    tasks::spawn_local(async move {
        send_changes(&app, asked, &events).await;
        drop(place);
    });
    Ok(Answer::events(sent))
}

async fn send_changes(app: &Arc<App>, mut asked: Asked, events: &Sender<Bytes>) {
    let (began, mut last) = (Instant::now(), String::new());
    while began.elapsed() < FOLLOWED_MAX {
        let (made, pause) = match newest(app, &mut asked).await {
            // If the events ended with a page that now stays as it is, the browser would ask for it again and again.
            Ok(Page { content, refresh, .. }) => {
                (Ok(asked.head.prefix().add_to_links(content.into_string())), refresh.unwrap_or(FOLLOWED_MAX))
            }
            // The browser asks again, and learns that its user must log in.
            Err(refusal) if refusal.status == StatusCode::UNAUTHORIZED => return,
            Err(refusal) => (Err(refusal), AFTER_REFUSAL),
        };
        let is_gone = events.send(news(&mut last, made)).await.is_err();
        if is_gone || timeout(pause, events.closed()).await.is_ok() {
            return;
        }
    }
}

/// Makes the page for its user. Rights, passwords and users may be others since it was opened.
async fn newest(app: &Arc<App>, asked: &mut Asked) -> Result<Page, Refusal> {
    if app.logins.are_needed() {
        asked.user = app.logins.log_in(&asked.head, &app.metadata().await?.security).await?;
    }
    page(app, asked).await
}

/// Returns what to send after a page was made again. `last` is the content that the browser shows; empty if it must get the
/// next one in any case.
fn news(last: &mut String, made: Result<String, Refusal>) -> Bytes {
    match made {
        // A comment finds out whether the browser is still there.
        Ok(content) if content == *last => Bytes::from(":\n\n"),
        Ok(content) => {
            *last = content;
            event("content", last)
        }
        Err(refusal) => {
            // The browser shows the trouble until it gets content, even if that is the same as before.
            last.clear();
            event("trouble", &refusal.why)
        }
    }
}

/// Encodes an event. Its data are JSON: no line break of a record can end it and begin another one.
fn event(name: &str, text: &str) -> Bytes {
    Bytes::from(format!("retry: {RETRY_MS}\nevent: {name}\ndata: {}\n\n", json!(text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::User;
    use crate::answer::AnswerBody;
    use crate::request::tests::head;
    use coreline_broker::http_link::http_link;
    use coreline_broker::metrics::Question;
    use coreline_cluster::controller::security::SecurityChange;
    use coreline_cluster::controller::{ClusterImage, MetadataRecord};
    use coreline_config::BrokerConfig;
    use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind, WILDCARD};
    use coreline_security::protocol::ScramHash;
    use coreline_security::scram::ScramCredential;
    use coreline_security::{Acl, Principal, Secret};
    use futures_util::StreamExt;
    use hyper::Method;
    use proptest::prelude::*;
    use std::cell::RefCell;
    use std::rc::Rc;
    use tokio::task::LocalSet;

    #[test]
    fn an_open_page_shows_what_its_user_may_see_now() {
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let config =
            BrokerConfig::of(&[("coreline.http.listener", "127.0.0.1:0"), ("authorizer.class.name", authorizer)]);
        let (hash, password) = (ScramHash::Sha256, Secret::new("pass"));
        let credential = Some(ScramCredential::from_random_password(hash, &password, b"salt".to_vec()));
        let acl = Acl {
            resource: ResourceKind::Cluster,
            pattern: PatternKind::Literal,
            name: CLUSTER_NAME.to_owned(),
            principal: Principal::user("bob"),
            host: WILDCARD.to_owned(),
            operation: Operation::Describe,
            permission: Permission::Allow,
        };
        let user = SecurityChange::Scram { user: "bob".to_owned(), hash, credential };
        let all = [user, SecurityChange::Acl { acl, exists: true }].map(MetadataRecord::Security);

        let (link, to_cores) = http_link();
        let app = App::new(Arc::new(config), link);
        let known = Rc::<RefCell<Arc<ClusterImage>>>::default();
        let newest_known = Rc::clone(&known);
        let runtime = crate::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, async {
            let mut questions = to_cores.questions();
            tokio::task::spawn_local(async move {
                while let Some(Question::Metadata { answer }) = questions.next().await {
                    let _ = answer.send(Ok(Arc::clone(&newest_known.borrow())));
                }
            });
            let head = head(Method::GET, "/console/latency", &[("authorization", "Basic Ym9iOnBhc3M=")]);
            // When the page was opened, its user could do everything.
            let asked = Asked { user: User::anybody(head.peer), head, body: Bytes::new() };
            for (records, expected) in [(&all[..], Some("content")), (&all[..1], Some("trouble")), (&all[..0], None)] {
                known.replace(Arc::new(ClusterImage::from_records(1, records)));
                let AnswerBody::Stream(mut events) = follow(&app, &asked).expect("a place").body else {
                    panic!("expected events");
                };
                let event = events.recv().await.map(|event| String::from_utf8(event.to_vec()).expect("text"));
                let kind =
                    event.as_deref().and_then(|event| event.lines().find_map(|line| line.strip_prefix("event: ")));
                assert_eq!(kind, expected, "{event:?}");
            }
        });
    }

    #[test]
    fn the_same_content_comes_again_after_a_trouble() {
        let mut last = String::new();
        let mut next = |made: Result<&str, &str>| news(&mut last, made.map(str::to_owned).map_err(Refusal::wrong));
        let content = next(Ok("a"));
        assert_eq!((content.clone(), next(Ok("a"))), (event("content", "a"), Bytes::from(":\n\n")));
        assert_eq!(next(Err("b")), event("trouble", "b"));
        assert_eq!(next(Ok("a")), content, "it takes the trouble away");
    }

    proptest! {
        #[test]
        fn an_event_has_one_line_of_data(text in r"[\r\n:a\u{2028}]{0,20}") {
            let event = event("content", &text);
            let event = std::str::from_utf8(&event).expect("text");
            let data = event.strip_prefix("retry: 1000\nevent: content\ndata: ");
            let data = data.and_then(|rest| rest.strip_suffix("\n\n")).expect("three lines, and an empty one");
            prop_assert!(!data.contains(['\r', '\n']));
            prop_assert_eq!(serde_json::from_str::<String>(data).expect("JSON"), text);
        }
    }
}
