//! The settings of a topic or a broker, as DescribeConfigs returns them.

use super::page_elements::{address, filter};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::each_node::brokers;
use coreline_client::settings::{Extra, Kind, show_in_effect};
use coreline_client::{Admin, check_code};
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};

const OF_TOPIC: i8 = 1;
/// The source of values that nobody has set.
const DEFAULT: i8 = 5;

#[derive(Clone, Debug, Default)]
pub(super) struct Setting {
    pub name: String,
    /// `None` if it has none, or is sensitive.
    pub value: Option<String>,
    is_sensitive: bool,
    source: i8,
    /// What it does.
    about: String,
}

impl Setting {
    /// Returns true if the topic has a value of its own.
    pub(super) const fn is_of_topic(&self) -> bool {
        self.source == OF_TOPIC
    }
}

pub(super) fn describe(client: &mut Client, kind: Kind, name: &str) -> Result<Vec<Setting>, Error> {
    let mut results = Admin::new(client).describe_configs(kind, &[name], Some(&[]), Extra::Documentation)?;
    let mut found = results.pop().ok_or("the DescribeConfigs response has no result")?;
    check_code(found.error_code, found.error_message.as_ref())?;
    if kind == Kind::Broker {
        show_in_effect(&mut found.configs);
    }
    let settings = found.configs.into_iter().map(|config| Setting {
        name: config.name.to_string(),
        value: config.value.map(|value| value.to_string()),
        is_sensitive: config.is_sensitive,
        source: config.config_source,
        about: config.documentation.map(|about| about.to_string()).unwrap_or_default(),
    });
    Ok(settings.collect())
}

/// Shows the settings of a broker.
pub(super) async fn page(app: &App, asked: &Asked, id: &str) -> Result<Page, Refusal> {
    asked.user.check(Operation::DescribeConfigs, Resource::Cluster)?;
    let node: i32 = id.parse().map_err(|_| Refusal::not_found(format!("node {id}")))?;
    // Only the broker itself knows its configuration file.
    let ask = move |work: &Work| {
        let mut broker = brokers(&work.access, &[node])?.pop().ok_or("the broker is not registered")?;
        describe(broker.client()?, Kind::Broker, &node.to_string())
    };
    let (mut settings, wanted) = (app.on_thread(asked.user.asker(), ask).await?, asked.query().get("q"));
    settings.retain(|setting| setting.name.contains(wanted.unwrap_or_default()));
    settings.order_by(|a, b| a.name.cmp(&b.name));
    let no_link = |_: &Setting| html! {};
    let content = html! {
        (filter(asked.query(), "Filter by name"))
        @if wanted.is_some() { (table(&settings.iter().collect::<Vec<_>>(), &no_link)) } @else { (by_source(&settings, &no_link)) }
    };
    let above = vec![(format!("Node {id}"), address(&["console", "nodes", id], &[]))];
    Ok(Page { title: format!("Settings of broker {id}"), tab: Tab::Nodes, above: Some(above), content, refresh: None })
}

/// Says where a setting comes from, by the number in DescribeConfigs.
const fn source(number: i8) -> &'static str {
    match number {
        OF_TOPIC => "this topic",
        2 => "this broker",
        3 => "all brokers",
        4 => "broker configuration file",
        DEFAULT => "default",
        _ => "elsewhere",
    }
}

/// Lists the settings that are set, and folds up the others. `edit` returns the link that changes one.
pub(super) fn by_source(settings: &[Setting], edit: &dyn Fn(&Setting) -> Html) -> Html {
    let (defaults, set): (Vec<_>, Vec<_>) = settings.iter().partition(|setting| setting.source == DEFAULT);
    html! {
        @if set.is_empty() { p.muted { "All settings have their default values." } } @else { (table(&set, edit)) }
        details #defaults { summary { (defaults.len()) " settings with default values" } (table(&defaults, edit)) }
    }
}

fn table(settings: &[&Setting], edit: &dyn Fn(&Setting) -> Html) -> Html {
    html! {
        div.scroll {
            table {
                tr { th { "Setting" } th { "Value" } th { "Source" } th { "Description" } th {} }
                @for setting in settings {
                    tr {
                        td.mono { (setting.name) }
                        td.mono.wrap { @if setting.is_sensitive { span.muted { "hidden" } } @else { (setting.value.as_deref().unwrap_or_default()) } }
                        td { (source(setting.source)) }
                        td.about { (setting.about) }
                        td.actions { (edit(setting)) }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_listed_with_their_source() {
        let setting = |name: &str, source| Setting { name: name.to_owned(), source, ..Setting::default() };
        let table = by_source(&[setting("a", DEFAULT), setting("b", 1)], &|_| html! {}).into_string();
        let (set, defaults) = table.split_once("<details").expect("the defaults are folded up");
        assert!(set.contains(">b<") && set.contains("this topic") && !set.contains(">a<"), "{table}");
        assert!(defaults.contains("1 settings with default values") && defaults.contains(">a<"), "{table}");
    }
}
