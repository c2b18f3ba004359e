//! Groups: who lags, and why. Their offsets can be reset.
//!
//! ```text
//! /console/groups                  all groups, the ones that lag most first
//! /console/groups/one?group=       members, partitions, lag over time
//! /console/groups/reset?group=…    shows what a reset would do; its button does exactly that
//! ```

mod list;
mod one;
mod reset;
mod share;

use super::Page;
use super::page_elements::{Tone, address, number};
use crate::answer::{Answer, Refusal};
use crate::app::App;
use crate::login::User;
use crate::request::Asked;
use coreline_client::group_lag::{Lag, in_words, total};
use coreline_client::groups::Listed;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    match rest {
        [] => list::page(app, asked).await,
        ["one"] => one::page(app, asked).await,
        ["reset"] => reset::page(app, asked).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// Changes a group.
pub(super) async fn act(app: &App, asked: &Asked, rest: &[&str]) -> Result<Answer, Refusal> {
    match rest {
        ["reset"] => reset::act(app, asked).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// Returns the groups whose offsets and members a user may know. Whoever may describe the cluster sees the names of all, but
/// brokers refuse questions about the others, and would log that each time that a page is refreshed.
pub(super) fn known_to(user: &User, groups: &[Listed]) -> Vec<Listed> {
    let is_known = |listed: &&Listed| user.may(Operation::Describe, Resource::Group(&listed.group));
    groups.iter().filter(is_known).cloned().collect()
}

fn address_of(group: &str) -> String {
    address(&["console", "groups", "one"], &[("group", group)])
}

/// Shows a number; a dash if it is unknown.
fn or_dash(value: Option<i64>) -> String {
    value.map_or_else(|| "–".to_owned(), number)
}

/// Says how late a group is in all its topics.
fn lateness(lags: &[Lag]) -> Html {
    html! { @if lags.is_empty() { (or_dash(None)) } @else { (in_words(&total(lags))) } }
}

fn tone_of(state: &str) -> Tone {
    match state {
        "Stable" => Tone::Good,
        "Empty" => Tone::Plain,
        "Dead" => Tone::Bad,
        // Its members get new partitions.
        _ => Tone::Doubtful,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_that_a_user_may_describe_are_asked_about() {
        let group = Listed {
            group: "g".to_owned(),
            protocol: String::new(),
            kind: "Classic".to_owned(),
            state: "Stable".to_owned(),
        };
        let address = ([127, 0, 0, 1], 1).into();
        let known = |user: User| known_to(&user, std::slice::from_ref(&group)).len();
        assert_eq!([User::anybody(address), User::stranger(address)].map(known), [1, 0]);
    }
}
