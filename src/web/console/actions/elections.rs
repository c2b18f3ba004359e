//! Elects the leaders of partitions.

use super::Control::{Choice, Line};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::{ROWS, address, table};
use coreline_client::Admin;
use coreline_client::elections::{ElectionType, Partitions};
use coreline_client::in_words::counted;
use coreline_client::topic_changes::check;
use coreline_cluster::controller::leader_racks::LeaderRacks;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_connection::host_port;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::html;
use serde_json::json;

pub(in crate::console) static ELECT: Action = Action {
    name: "elect-leaders",
    title: "Elect leaders",
    done: "The leaders were elected.",
    tab: Tab::Balancing,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[
        Field("type", "Election type", Choice(&["preferred", "unclean"])),
        Field("topic", "Topic", Line("all")),
        Field("partition", "Partition", Line("all")),
    ],
    plan: |input| Box::pin(async move { plan(&input) }),
};

/// Returns true if an election could give a partition another leader.
fn is_eligible(image: &ClusterImage, topic: &TopicImage, partition: &PartitionImage, election: ElectionType) -> bool {
    let leader = image.leader_of(partition);
    match election {
        ElectionType::Preferred => LeaderRacks::of_topic(image, topic)
            .better_leader(image, partition, |id| partition.isr.contains(&id) && image.is_active(id))
            .is_some(),
        ElectionType::Unclean => leader.is_none() && partition.replicas.iter().any(|replica| image.is_active(*replica)),
    }
}

fn plan(input: &Input) -> Result<Plan, Refusal> {
    let (image, kind) = (&input.image, input.form.get("type").unwrap_or("preferred"));
    let (election, nothing) = match kind {
        "preferred" => {
            (ElectionType::Preferred, "no election is needed: every preferred leader that is in sync already leads")
        }
        "unclean" => (
            ElectionType::Unclean,
            "no election is possible: no partition without a leader has a replica on an active broker",
        ),
        other => return Err(Refusal::wrong(format!("type={other}: expected preferred or unclean"))),
    };
    let is_narrowed = input.form.get("topic").or(input.form.get("partition")).is_some();
    let topics = if is_narrowed { vec![input.topic()?] } else { image.visible_topics().collect() };
    let only = if is_narrowed { input.partition(topics[0])? } else { None };
    let mut found = Vec::new();
    for topic in topics {
        let wanted = (0..).zip(&topic.partitions).filter(|(index, _)| only.is_none_or(|only| only == *index));
        let eligible = wanted.filter(|(_, partition)| is_eligible(image, topic, partition, election));
        found.extend(eligible.map(|(index, partition)| (&*topic.name, index, partition)));
    }
    if found.is_empty() {
        return Err(conflict(nothing));
    }
    let seen = found.iter().filter(|(topic, ..)| input.user.may(Operation::Describe, Resource::Topic(topic)));
    let rows = seen.take(ROWS).map(|(topic, index, partition)| {
        let replicas: Vec<_> = partition.replicas.iter().map(ToString::to_string).collect();
        [
            format!("{topic}-{index}"),
            image.leader_of(partition).map_or("none".to_owned(), |id| id.to_string()),
            replicas.join(", "),
        ]
    });
    let effect = html! {
        p {
            "Leadership of " (counted(found.len(), "partition")) " will move to "
            (if election == ElectionType::Preferred { "the preferred leader." } else { "a replica that may be out of sync." })
        }
        (table(["Partition", "Leader now", "Replicas"], rows))
    };
    let own =
        image.brokers.get(&BrokerId(input.app.config.node_id)).map(|own| host_port(&own.host, i32::from(own.port)));
    let command = Command::new("kafka-leader-election").flags("bootstrap-server", own).flag("election-type", kind);
    let command = if is_narrowed {
        let listed: Vec<_> =
            found.iter().map(|(topic, index, _)| json!({ "topic": topic, "partition": index })).collect();
        command.flag("path-to-json-file", "/dev/stdin").input(json!({ "partitions": listed }))
    } else {
        command.switch("all-topic-partitions")
    };
    // If further partitions go offline after the preview, the confirmation no longer matches.
    let word = format!("unclean-{}", found.len());
    let mut partitions = Partitions::new();
    for (topic, index, _) in found {
        partitions.entry(topic.to_owned()).or_default().insert(index);
    }
    let apply = input.call(move |client| {
        let response = Admin::new(client).elect_leaders(election, Some(partitions))?;
        check("the election", response.error_code, None)?;
        response.replica_election_results.iter().try_for_each(|topic| {
            let mut results =
                topic.partition_result.iter().filter(|result| result.error_code != ErrorCode::ElectionNotNeeded.code());
            results.try_for_each(|result| {
                check(
                    &format!("{}-{}", topic.topic.as_str(), result.partition_id),
                    result.error_code,
                    result.error_message.as_ref(),
                )
            })
        })
    });
    let plan = Plan::leading_to(address(&["console", "balancing"], &[]), effect, command, apply);
    let loss = "Acknowledged records that the new leaders do not have will be lost permanently.";
    Ok(if election == ElectionType::Unclean { plan.destroying(loss, word) } else { plan })
}
