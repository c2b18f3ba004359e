//! The nodes of the cluster: brokers and controllers.

mod one;

use super::page_elements::{Tone, age, badge, bytes, heat, notice, number, pager, rows_of_page};
use super::{Page, Tab, page_elements};
use crate::answer::Refusal;
use crate::app::App;
use crate::cluster_status::status_and_refresh;
use crate::history::{CoreRates, History};
use crate::request::Asked;
use coreline_client::findings::{self, Finding, Subject};
use coreline_client::quorum::{Quorum, progress_in_words};
use coreline_client::status::{Broker, Status};
use coreline_cluster::controller::{ClusterImage, Registration};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(super) async fn page(app: &Arc<App>, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let image = app.metadata().await?;
    let answered = app.status(&asked.user).await;
    let (status, refresh) = status_and_refresh(answered.as_ref());
    let history = app.history();
    let found = status.map(findings::of).unwrap_or_default();
    let nodes = Nodes { image: &image, status, findings: &found, history: &history };
    let content = html! {
        @if let Some(Err(refusal)) = &answered {
            (notice(Tone::Bad, format!("Some information is unavailable: {refusal}")))
        }
        @match rest {
            [] => {
                p.links { a href="/console/clients" { "Connected clients" } " " a href="/console/client-metrics" { "Client metrics" } }
                (list(&nodes, asked))
            },
            _ => (one::content(&nodes, asked, rest)?),
        }
    };
    let (title, above) = match rest.first() {
        None => ("Nodes".to_owned(), None),
        Some(id) => (format!("Node {id}"), Some(Vec::new())),
    };
    Ok(Page { title, tab: Tab::Nodes, above, content, refresh: Some(refresh) })
}

/// Everything that is known of the nodes.
struct Nodes<'a> {
    image: &'a ClusterImage,
    /// `None` until the brokers have answered.
    status: Option<&'a Status>,
    findings: &'a [Finding<'a>],
    history: &'a History,
}

/// One node.
struct Node<'a> {
    id: i32,
    /// `None` for a node that is only a controller.
    registered: Option<&'a Registration>,
    /// What it has answered itself.
    told: Option<&'a Broker>,
    /// The findings about it as a broker.
    findings: Vec<&'a Finding<'a>>,
    /// The finding about it as a controller.
    as_controller: Option<&'a Finding<'a>>,
    quorum: Option<&'a Quorum>,
    is_active: bool,
    cores: &'a [CoreRates],
    uptime: Option<Duration>,
}

impl<'a> Nodes<'a> {
    fn quorum(&self) -> Option<&'a Quorum> {
        self.status?.quorum()
    }

    /// Returns the ids of all brokers and controllers.
    fn ids(&self) -> BTreeSet<i32> {
        let voters = self.quorum().into_iter().flat_map(|quorum| quorum.voters.iter().map(|voter| voter.id));
        self.image.brokers.keys().map(|broker| broker.0).chain(voters).gather()
    }

    fn node(&self, id: i32) -> Node<'a> {
        Node {
            id,
            registered: self.image.brokers.get(&BrokerId(id)),
            told: self.status.and_then(|status| status.broker(id)),
            findings: self.findings.iter().filter(|finding| finding.subject == Subject::Broker(id)).collect(),
            as_controller: self.findings.iter().find(|finding| finding.subject == Subject::Controller(id)),
            quorum: self.quorum(),
            is_active: self.image.is_active(BrokerId(id)),
            cores: self.history.cores.get(&id).map(Vec::as_slice).unwrap_or_default(),
            uptime: self.history.uptime(id),
        }
    }
}

impl Node<'_> {
    fn roles(&self) -> Html {
        let votes = self.quorum.is_some_and(|quorum| quorum.voters.iter().any(|voter| voter.id == self.id));
        let leads = self.quorum.and_then(Quorum::leading).is_some_and(|leader| leader.id == self.id);
        let controller = if leads { "active controller" } else { "controller" };
        let roles = [self.registered.map(|_| "broker"), votes.then_some(controller)];
        html! { (roles.into_iter().flatten().collect::<Vec<_>>().join(", ")) }
    }

    fn state(&self) -> Html {
        let has_failed = self.findings.iter().any(|finding| finding.is_failure());
        html! {
            @match (self.registered, has_failed) {
                (Some(_), _) if !self.is_active => (badge(Tone::Bad, "fenced")),
                (_, true) => (badge(Tone::Bad, "unhealthy")),
                (Some(_), false) => (badge(Tone::Good, "active")),
                (None, false) => (self.metadata()),
            }
        }
    }

    /// Says how far the node has followed the metadata.
    fn metadata(&self) -> Html {
        if let Some(finding) = self.as_controller {
            return badge(Tone::from(finding.severity), finding.sentence.to_string());
        }
        let progress = self.quorum.and_then(|quorum| {
            let replica = quorum.voters.iter().chain(&quorum.observers).find(|replica| replica.id == self.id)?;
            Some(progress_in_words(quorum, replica))
        });
        progress.map_or_else(nothing, |progress| html! { (progress) })
    }

    fn free_disk(&self) -> Html {
        let free = self.told.iter().flat_map(|told| &told.directories).filter_map(|directory| directory.bytes);
        html! {
            @match free.min_by_key(|(free, _)| *free) {
                Some((free, total)) => {
                    (bytes(u64::try_from(free).unwrap_or(0)))
                    span.muted { " of " (bytes(u64::try_from(total).unwrap_or(0))) }
                },
                None => (nothing()),
            }
        }
    }

    fn version(&self) -> Html {
        html! {
            @match self.told.and_then(|told| told.version.as_ref()) {
                Some(version) => (version),
                None => (nothing()),
            }
        }
    }

    fn age(&self) -> Html {
        html! { @match self.uptime { Some(uptime) => (age(uptime)), None => (nothing()), } }
    }
}

fn nothing() -> Html {
    html! { span.muted { "–" } }
}

fn list(nodes: &Nodes<'_>, asked: &Asked) -> Html {
    let ids: Vec<i32> = nodes.ids().into_iter().collect();
    let shown = rows_of_page(asked.query(), ids.len());
    html! {
        div.scroll {
            table {
                tr {
                    th { "Node" } th { "State" } th { "Roles" } th { "Version" } th.number { "Uptime" } th { "Rack" }
                    th.number { "Free disk" } th { "Metadata" } th { "Cores" } th.number { "Requests/s" }
                    th.number { "Connections" } th.number { "Partitions" } th.number { "Stalls" }
                }
                @for id in &ids[shown.clone()] { (row(&nodes.node(*id))) }
            }
        }
        (pager(asked.query(), &shown, ids.len()))
        p.muted {
            "Each cell is one core; its colour shows the utilization. "
            "A stall is a task that blocked a core for more than 10 ms. "
            "A fenced broker is not advertised to clients: it is starting, stopped, or missing heartbeats."
        }
    }
}

fn row(node: &Node<'_>) -> Html {
    let sum = |of: fn(&CoreRates) -> i64| node.cores.iter().map(of).sum::<i64>();
    let rack = node.registered.and_then(|broker| broker.rack.as_deref());
    html! {
        tr {
            td { a href=(page_elements::address(&["console", "nodes", &node.id.to_string()], &[])) { (node.id) } }
            td { (node.state()) }
            td { (node.roles()) }
            td { (node.version()) }
            td.number { (node.age()) }
            td { (rack.unwrap_or_default()) }
            td.number { (node.free_disk()) }
            td { (node.metadata()) }
            td { (strip(node.cores)) }
            td.number { (number(sum(|core| core.requests as i64))) }
            td.number { (number(sum(|core| core.totals.connections))) }
            td.number { (number(sum(|core| core.totals.partitions))) }
            td.number { (number(sum(|core| core.totals.stalls))) }
        }
    }
}

/// Shows the load of each core as a coloured cell.
fn strip(cores: &[CoreRates]) -> Html {
    let width = 10 * cores.len();
    html! {
        svg.strip width=(width) height="16" viewBox={ "0 0 " (width) " 16" } role="img" aria-label="core utilization" {
            @for (at, core) in cores.iter().enumerate() {
                rect.(heat(core.busy.unwrap_or(0.0))) x=(10 * at) width="9" height="16" {
                    title {
                        "core " (core.totals.core) ": "
                        @if let Some(busy) = core.busy { (format!("{:.0} %", busy * 100.0)) } @else { "busy-polling" }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::quorum::samples::three;
    use coreline_client::status::StuckJob;
    use coreline_client::status::samples::healthy;
    use coreline_cluster::controller::MetadataRecord;

    /// Returns the metadata of two brokers.
    pub(super) fn two_brokers() -> ClusterImage {
        let registered = |id| MetadataRecord::BrokerRegistered {
            id: BrokerId(id),
            host: "<h>".to_owned(),
            port: 9092,
            rack: Some("r".to_owned()),
            epoch: 1,
            member: None,
        };
        ClusterImage::from_records(1, &[registered(1), registered(4)])
    }

    #[test]
    fn brokers_and_controllers_are_nodes() {
        let (image, status, history) = (two_brokers(), healthy(), History::default());
        let found = findings::of(&status);
        let nodes = Nodes { image: &image, status: Some(&status), findings: &found, history: &history };
        assert_eq!(nodes.ids(), BTreeSet::from([1, 2, 4]));
        let row = |id| row(&nodes.node(id)).into_string();
        let first = row(1);
        for expected in [">active<", "broker, active controller", "1.2", "3.00 GiB", "up to date"] {
            assert!(first.contains(expected), "{expected}: {first}");
        }
        assert!(row(2).contains("<td>controller</td>") && row(2).contains("3 changes"), "{}", row(2));
        let early = Nodes { status: None, ..nodes };
        assert_eq!(early.ids(), BTreeSet::from([1, 4]), "the brokers have not answered yet");
    }

    #[test]
    fn the_state_of_a_node_follows_the_findings() {
        let (image, history) = (two_brokers(), History::default());
        let mut status = Status { controllers: Some(Ok(three())), ..healthy() };
        status.brokers[0].stuck.push(StuckJob { kind: "backup".into(), message: "WHY".into() });
        let found = findings::of(&status);
        let nodes = Nodes { image: &image, status: Some(&status), findings: &found, history: &history };
        for (id, tone, word) in [(1, Tone::Bad, "unhealthy"), (3, Tone::Bad, "unreachable"), (4, Tone::Good, "active")]
        {
            assert_eq!(nodes.node(id).state().into_string(), badge(tone, word).into_string());
        }
    }

    #[test]
    fn hot_cores_stand_out() {
        let core = |core, busy| CoreRates {
            busy,
            requests: 0.0,
            received: 0.0,
            sent: 0.0,
            written: 0.0,
            read: 0.0,
            totals: coreline_formats::protocol::describe_load::CoreRow { core, ..Default::default() },
        };
        let strip = strip(&[core(0, Some(0.02)), core(1, Some(1.0)), core(2, None)]).into_string();
        assert!(strip.contains("heat-0") && strip.contains("heat-9") && strip.contains("core 1: 100 %"), "{strip}");
        assert!(strip.contains("width=\"30\"") && strip.contains("core 2: busy-polling"), "{strip}");
    }
}
