//! The login page and the logout. Programs need neither: they send a password or a token with each request.

use super::layout::{self, Viewer};
use super::page_elements::{Tone, address, notice};
use super::{PATH, Page, Tab};
use crate::answer::{Answer, Refusal};
use crate::app::App;
use crate::request::{Asked, Head, Params};
use coreline_security::Secret;
use hyper::header::SET_COOKIE;
use hyper::{Method, StatusCode};
use maud::{Html, html};

/// The parameter of the login page after the end of a session that began at the identity provider.
const LOGGED_OUT: &str = "out";
/// The longest page address that is kept during a login at the identity provider, whose URLs are limited.
const NEXT_BYTES_MAX: usize = 500;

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
    let stays = |next: &&str| {
        // Browsers take a backslash for a slash, and `%2e` for a dot.
        let path = next.split(['?', '#']).next().unwrap_or_default().to_lowercase().replace("%2e", ".");
        let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic());
        next.starts_with(PATH) && is_plain && path.split(['/', '\\']).all(|part| part != "..")
    };
    next.filter(stays).unwrap_or(PATH)
}

pub(super) async fn serve(app: &App, asked: &Asked) -> Result<Answer, Refusal> {
    if !app.logins.are_needed() {
        return Ok(Answer::see(PATH));
    }
    if asked.head.method != Method::POST {
        let is_logged_out = asked.query().get(LOGGED_OUT).is_some();
        let note = html! {
            @if is_logged_out {
                (notice(Tone::Plain, html! {
                    "You have logged out of the console, but not of your identity provider. "
                    a href="/console/login/end" { "Log out there too" } "."
                }))
            }
        };
        return Ok(page(app, "", next_page(asked.query().get("next")), StatusCode::OK, note));
    }
    let form = asked.form()?;
    let (user, next) = (form.get("user").unwrap_or_default(), next_page(form.get("next")));
    let password = Secret::new(form.get("password").unwrap_or_default());
    Ok(match app.logins.begin_session(&asked.head, user, &password, &app.metadata().await?.security).await {
        Ok(cookie) => Answer::see(next).with(SET_COOKIE, cookie),
        Err(refusal) => page(app, user, next, StatusCode::FORBIDDEN, failure(&refusal)),
    })
}

/// Serves the steps of a login at the identity provider. Links lead to them, because the content security policy keeps a
/// form from being redirected to another site.
pub(super) async fn single_sign_on(app: &App, head: &Head, step: &str) -> Result<Answer, Refusal> {
    let next = next_page(head.query.get("next").filter(|next| next.len() <= NEXT_BYTES_MAX));
    let redirect = match app.logins.single_sign_on_page().and(Some(step)) {
        Some("start") => app.logins.begin_single_sign_on(head, next).await,
        Some("callback") => app.logins.finish_single_sign_on(head, &app.metadata().await?.security).await,
        Some("end") => return Ok(log_out_at_provider(app, head).await),
        _ => return Err(Refusal::not_found(head.path.join("/"))),
    };
    Ok(match redirect {
        Ok((to, cookie)) => Answer::see(&to).with(SET_COOKIE, cookie),
        Err(refusal) => page(app, "", next, refusal.status, failure(&refusal)),
    })
}

pub(super) fn log_out(app: &App, asked: &Asked) -> Answer {
    let query = if app.logins.has_single_sign_on_session(&asked.head) { "true" } else { "" };
    let to = address(&["console", "login"], &[(LOGGED_OUT, query)]);
    Answer::see(&to).with(SET_COOKIE, app.logins.log_out(&asked.head))
}

async fn log_out_at_provider(app: &App, head: &Head) -> Answer {
    let why =
        "The identity provider has no logout page for applications, or is not available. Log out on its own site.";
    match app.logins.provider_logout_page(head).await {
        Some(url) => Answer::see(&url),
        None => page(app, "", PATH, StatusCode::OK, notice(Tone::Doubtful, why)),
    }
}

fn failure(refusal: &Refusal) -> Html {
    notice(Tone::Bad, format!("Login failed: {}.", refusal.why))
}

fn page(app: &App, user: &str, next: &str, status: StatusCode, note: Html) -> Answer {
    let query = Params::default().with("next", next).to_query();
    let provider = app.logins.single_sign_on_page().map(|page| format!("{page}/start{query}"));
    let has_provider = provider.is_some();
    let content = html! {
        div.login {
            (note)
            @if let Some(start) = &provider {
                a.primary href=(start) autofocus { "Log in with single sign-on" }
                p.or { "or with a password" }
            }
            form.stacked method="post" action="/console/login" {
                input type="hidden" name="next" value=(next);
                label { "User name" input name="user" value=(user) autocomplete="username" autocapitalize="none" required autofocus[!has_provider]; }
                label { "Password" input type="password" name="password" autocomplete="current-password" required; }
                p { button.primary[!has_provider] { "Log in" } }
            }
            p.muted { "Use the name and password of a SCRAM or PLAIN user of this cluster." }
        }
    };
    let page = Page { title: "Log in".to_owned(), tab: Tab::Overview, above: None, content, refresh: None };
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
        for above in ["/console/../a", "/console/%2E./a", "/console/a\\..\\..\\a", "/console/..?a"] {
            assert_eq!(next_page(Some(above)), PATH, "{above}");
        }
    }
}
