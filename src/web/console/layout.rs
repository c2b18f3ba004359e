//! What all pages have around their content.

use super::assets::{SCRIPT, STYLE};
use super::{PATH, Page, Tab};
use maud::{DOCTYPE, Html, html};

/// The icon of the browser's window: three bars.
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E%3Cpath fill='%230f8b8d' \
                    d='M1 9h3v6H1zM6 5h4v10H6zM12 1h3v14h-3z'/%3E%3C/svg%3E";

/// What can be done without a mouse.
const KEYS: [(&str, &str); 6] = [
    ("1 … 9, 0", "open a section of the console"),
    ("/", "go to the filter"),
    ("j, k", "go to the next or previous row"),
    ("Enter", "open the selected row"),
    ("Esc", "leave a field"),
    ("?", "show this list"),
];

impl Tab {
    /// All parts, in the order of the menu.
    const ALL: [Self; 10] = [
        Self::Overview,
        Self::Nodes,
        Self::Topics,
        Self::Groups,
        Self::Transactions,
        Self::Latency,
        Self::Schemas,
        Self::Load,
        Self::Balancing,
        Self::Security,
    ];

    /// Returns the label and the path.
    const fn label_and_path(self) -> (&'static str, &'static str) {
        match self {
            Self::Overview => ("Overview", PATH),
            Self::Nodes => ("Nodes", "/console/nodes"),
            Self::Topics => ("Topics", "/console/topics"),
            Self::Groups => ("Groups", "/console/groups"),
            Self::Transactions => ("Transactions", "/console/transactions"),
            Self::Latency => ("Latency", "/console/latency"),
            Self::Schemas => ("Schemas", "/console/schemas"),
            Self::Load => ("Load", "/console/load"),
            Self::Balancing => ("Balancing", "/console/balancing"),
            Self::Security => ("Security", "/console/security"),
        }
    }
}

/// Who looks at a page.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Viewer<'a> {
    /// The user's name, if it is known.
    pub name: Option<&'a str>,
    pub has_session: bool,
    /// The user has yet to log in, and gets no menu.
    pub is_stranger: bool,
    /// The settings of the node disable actions.
    pub has_no_actions: bool,
    pub has_manual: bool,
    /// The result of the action that has led to the page.
    pub done: Option<&'a str>,
}

/// Returns a whole page.
pub(super) fn whole(page: &Page, viewer: &Viewer<'_>) -> Html {
    let seconds = page.refresh.map(|refresh| refresh.as_secs_f64());
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (page.title) " – Coreline" }
                link rel="icon" href=(ICON);
                link rel="stylesheet" href=(STYLE.path());
                script src=(SCRIPT.path()) defer {}
            }
            body {
                header {
                    a.brand href=(PATH) { "Coreline" }
                    nav {
                        @for tab in Tab::ALL.into_iter().filter(|_| !viewer.is_stranger) {
                            @let (label, path) = tab.label_and_path();
                            a href=(path) aria-current=[(tab == page.tab).then_some("page")] { (label) }
                        }
                    }
                    div.user {
                        @if viewer.has_manual { a href=(crate::manual::PATH) { "Manual" } }
                        @if viewer.has_no_actions {
                            span.badge title="Set coreline.http.console.actions=on to enable them" { "actions off" }
                        }
                        @if let Some(name) = viewer.name { span.wrap { (name) } }
                        @if viewer.has_session { form method="post" action="/console/logout" { button { "Log out" } } }
                    }
                }
                main {
                    @if let Some(above) = &page.above { (trail(page.tab, above)) }
                    h1 { (page.title) }
                    @if let Some(done) = viewer.done { p #done .notice.good role="status" { (done) } }
                    p #trouble .notice.bad hidden {}
                    div #content data-live=[seconds] { (page.content) }
                }
                dialog #keys {
                    h2 { "Keyboard shortcuts" }
                    dl.facts {
                        @for (key, action) in KEYS {
                            div { dt { kbd { (key) } } dd { (action) } }
                        }
                    }
                    form method="dialog" { button { "Close" } }
                }
            }
        }
    }
}

/// Links to the pages above one, from the first page of its part on.
fn trail(tab: Tab, above: &[(String, String)]) -> Html {
    let (label, path) = tab.label_and_path();
    html! {
        p.trail {
            a href=(path) { (label) }
            @for (name, address) in above { " / " a href=(address) { (name) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_page_shows_names_as_text() {
        let refresh = Some(Duration::from_millis(2500));
        let (title, above) = ("<script>".to_owned(), Some(vec![("a<b".to_owned(), "/a".to_owned())]));
        let page = Page { title, tab: Tab::Topics, above, content: html! { p { "&" } }, refresh };
        let text = whole(&page, &Viewer { name: Some("\"><b>"), ..Viewer::default() }).into_string();
        assert!(text.contains("<h1>&lt;script&gt;</h1>") && text.contains("&quot;&gt;&lt;b&gt;"), "{text}");
        assert!(text.contains("<div id=\"content\" data-live=\"2.5\"><p>&amp;</p></div>"), "{text}");
        assert!(text.contains("<a href=\"/console/topics\" aria-current=\"page\">Topics</a>"), "{text}");
        assert_eq!(text.matches("aria-current").count(), 1);
        assert!(text.contains("<a href=\"/console/topics\">Topics</a> / <a href=\"/a\">a&lt;b</a></p><h1>"), "{text}");
    }
}
