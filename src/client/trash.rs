//! Lists and changes the trash, for `coreline topic` and the console.

use super::each_node::on_each;
use super::in_words::{counted, printable};
use super::settings::{Extra, Kind};
use super::topic_changes::Mode;
use super::topic_use::active_brokers;
use super::{Admin, ClusterAccess, call_coreline, error_reason};
use coreline_config::topic_protection_and_trash::TRASH_MS;
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::protocol::manage_trash::{
    CHECK_ROOM, LIST, ManageTrashRequest, PURGE, REPLACE, TrashedTopic, UNDELETE,
};

/// Topics that are to come back, all or none.
#[derive(Clone, Debug, Default)]
pub struct Undeletion {
    pub names: Vec<String>,
    /// Chooses among topics that had the same name.
    pub id: Option<TopicId>,
    pub new_name: Option<String>,
    /// Moves a newer topic with the name to the trash.
    pub replaces: bool,
    pub accepts_loss: bool,
    pub settings: Vec<(String, String)>,
}

impl Admin<'_> {
    pub fn list_trash(&mut self) -> Result<Vec<TrashedTopic>, Error> {
        self.manage_trash(&ManageTrashRequest { action: LIST, ..ManageTrashRequest::default() })
    }

    pub fn undelete(&mut self, wanted: Undeletion, mode: Mode) -> Result<Vec<TrashedTopic>, Error> {
        self.manage_trash(&ManageTrashRequest {
            action: if wanted.replaces { REPLACE } else { UNDELETE },
            names: wanted.names,
            id: wanted.id.unwrap_or_default().0,
            new_name: wanted.new_name.unwrap_or_default(),
            accept_loss: wanted.accepts_loss,
            validate_only: mode == Mode::ValidateOnly,
            settings: wanted.settings,
        })
    }

    /// Purges all topics that had these names, or only the one with this id.
    pub fn purge(&mut self, names: Vec<String>, id: Option<TopicId>, mode: Mode) -> Result<Vec<TrashedTopic>, Error> {
        let (id, validate_only) = (id.unwrap_or_default().0, mode == Mode::ValidateOnly);
        self.manage_trash(&ManageTrashRequest { action: PURGE, names, id, validate_only, ..Default::default() })
    }

    fn manage_trash(&mut self, request: &ManageTrashRequest) -> Result<Vec<TrashedTopic>, Error> {
        let response = call_coreline(self.client, request)?;
        match response.error_code {
            0 => Ok(response.topics),
            code => Err(printable(&error_reason(code, response.error_message.as_deref())).into()),
        }
    }
}

/// Says why one of these topics might not stay in the trash if it were deleted now. A fenced broker purges nothing.
pub fn lack_of_room(access: &ClusterAccess, names: &[String]) -> Result<Option<String>, Error> {
    let request = ManageTrashRequest { action: CHECK_ROOM, names: names.to_vec(), ..ManageTrashRequest::default() };
    let mut nodes = active_brokers(access)?;
    let responses = on_each(&mut nodes, |node| node.call(&request));
    let (is_coreline, mut doubt) = (responses.iter().any(Result::is_ok), None);
    for (node, response) in nodes.iter().zip(responses) {
        let why = match response {
            Ok(room) if room.error_code == 0 => continue,
            Ok(room) if room.error_code == ErrorCode::PolicyViolation.code() => return Ok(room.error_message),
            Ok(room) => error_reason(room.error_code, room.error_message.as_deref()),
            Err(why) => why.into_message(),
        };
        doubt = Some(format!("broker {} has not told whether its disks have room for the trash: {why}", node.id));
    }
    Ok(if doubt.is_some() && may_go_to_trash(access, names, is_coreline)? { doubt } else { None })
}

/// Returns true if one of these topics has a trash time. `if_hidden` counts for one whose settings the user may not describe.
fn may_go_to_trash(access: &ClusterAccess, names: &[String], if_hidden: bool) -> Result<bool, Error> {
    let mut client = access.connect()?;
    let topics = Admin::new(&mut client).describe_configs(Kind::Topic, names, Some(&[TRASH_MS]), Extra::Nothing)?;
    Ok(topics.iter().any(|topic| {
        let is_hidden = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        let mut values = topic.configs.iter().filter(|one| one.name.as_str() == TRASH_MS);
        (is_hidden && if_hidden) || values.any(|one| one.value.as_deref() != Some("0"))
    }))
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
