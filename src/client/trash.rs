//! Lists and changes the trash, for `coreline topic` and the console.

use super::each_node::{brokers, on_each};
use super::in_words::{counted, printable};
use super::{ClusterAccess, call_coreline, error_reason};
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::protocol::manage_trash::{CHECK_ROOM, LIST, ManageTrashRequest, TrashedTopic};

pub fn send(client: &mut Client, request: &ManageTrashRequest) -> Result<Vec<TrashedTopic>, String> {
    let response = call_coreline(client, request)?;
    match response.error_code {
        0 => Ok(response.topics),
        code => Err(printable(&error_reason(code, response.error_message.as_deref()))),
    }
}

pub fn contents(client: &mut Client) -> Result<Vec<TrashedTopic>, String> {
    send(client, &ManageTrashRequest { action: LIST, ..ManageTrashRequest::default() })
}

/// Says why one of these topics would not stay in the trash if it were deleted now. A broker that does not respond purges nothing.
pub fn lack_of_room(access: &ClusterAccess, names: &[String]) -> Result<Option<String>, String> {
    let request = ManageTrashRequest { action: CHECK_ROOM, names: names.to_vec(), ..ManageTrashRequest::default() };
    let mut nodes = brokers(access, &[])?;
    nodes.retain(|node| !node.is_fenced);
    let mut responses = on_each(&mut nodes, |node| node.call(&request)).into_iter().flatten();
    let refused = responses.find(|response| response.error_code == ErrorCode::PolicyViolation.code());
    Ok(refused.and_then(|response| response.error_message))
}

pub fn id_of(topic: &TrashedTopic) -> String {
    encode_id(TopicId(topic.id))
}

/// Returns what an operator should know before a topic comes back.
pub fn problems(topic: &TrashedTopic) -> Vec<String> {
    let offline = (topic.offline_partitions > 0).then(|| counted(topic.offline_partitions, "offline partition"));
    offline
        .into_iter()
        .chain(topic.has_lost_records.then(|| "records lost in an unclean election".to_owned()))
        .collect()
}
