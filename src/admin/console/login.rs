//! The login page and the logout. Programs need neither: they send a password or a token with each request.

use super::layout::{self, Viewer};
use super::page_elements::{Mood, address, notice};
use super::{PATH, Page, Tab};
use crate::answer::{Answer, Refusal};
use crate::app::App;
use crate::request::{Asked, Head};
use coreline_security::Secret;
use hyper::header::SET_COOKIE;
use hyper::{Method, StatusCode};
use maud::html;

/// Answers a request of a browser that has not logged in. None of these responses has `WWW-Authenticate`, which would make
/// the browser open its own dialog.
pub(super) fn required(head: &Head) -> Answer {
    if !head.accepts("text/html") {
        return Answer::text(StatusCode::UNAUTHORIZED, "authentication required: log in at /console/login");
    }
    let wanted = address(&head.parts(), &[]) + &head.query.to_query();
    let next = if head.method == Method::GET { wanted.as_str() } else { "" };
    Answer::see(&address(&["console", "login"], &[("next", next)]))
}

/// Returns the page that follows a login. Anybody can make a link with `next`, so it never leaves the console.
fn next_page(next: Option<&str>) -> &str {
    next.filter(|next| next.starts_with(PATH) && next.bytes().all(|byte| byte.is_ascii_graphic())).unwrap_or(PATH)
}

pub(super) async fn serve(app: &App, asked: &Asked) -> Result<Answer, Refusal> {
    if !app.logins.are_needed() {
        return Ok(Answer::see(PATH));
    }
    if asked.head.method != Method::POST {
        return Ok(page("", next_page(asked.query().get("next")), None));
    }
    let form = asked.form()?;
    let (user, next) = (form.get("user").unwrap_or_default(), next_page(form.get("next")));
    let password = Secret::new(form.get("password").unwrap_or_default());
    Ok(match app.logins.begin_session(&asked.head, user, &password, &app.metadata().await?.security).await {
        Ok(cookie) => Answer::see(next).with(SET_COOKIE, cookie),
        Err(refusal) => page(user, next, Some(&refusal.why)),
    })
}

pub(super) fn log_out(app: &App, asked: &Asked) -> Answer {
    Answer::see("/console/login").with(SET_COOKIE, app.logins.end_session(&asked.head))
}

fn page(user: &str, next: &str, failure: Option<&str>) -> Answer {
    let content = html! {
        @if let Some(why) = failure { (notice(Mood::Bad, format!("Login failed: {why}."))) }
        form.stacked method="post" action="/console/login" {
            input type="hidden" name="next" value=(next);
            label { "User name" input name="user" value=(user) autocomplete="username" autocapitalize="none" required autofocus; }
            label { "Password" input type="password" name="password" autocomplete="current-password" required; }
            p { button.primary { "Log in" } }
        }
        p.muted { "Use the name and password of a SCRAM or PLAIN user of this cluster." }
    };
    let page = Page { title: "Log in".to_owned(), tab: Tab::Overview, above: None, content, refresh: None };
    let status = if failure.is_some() { StatusCode::FORBIDDEN } else { StatusCode::OK };
    Answer::html(status, layout::whole(&page, &Viewer { is_stranger: true, ..Viewer::default() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_only_to_the_console() {
        assert_eq!(next_page(Some("/console/topics?q=a")), "/console/topics?q=a");
        for foreign in ["//example.org/console/", "https://example.org", "/console/\r\nX: y", "/consoles", ""] {
            assert_eq!(next_page(Some(foreign)), PATH, "{foreign}");
        }
    }
}
