//! Reads and changes the offsets of the groups that this broker coordinates: the committed offsets of consumer groups, and the
//! start offsets of share groups.

use super::Mirrors;
use super::offsets_state::Group;
use super::source_error::refused_here;
use coreline_coordinators::coordinator::ListPart;
use coreline_coordinators::groups::copied_offsets::{Changes, CopyOffsets, HeldOffsets};
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_coordinators::share_state::progress::ProgressRequest;
use coreline_coordinators::share_state::snapshot::Snapshot;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::{GroupId, ListGroupsRequest};
use std::sync::Arc;

/// What this cluster has of a group.
#[derive(Debug, Default)]
pub(super) struct Local {
    /// Each with whether it is marked as a copy.
    pub(super) offsets: HeldOffsets,
    /// True for a share group that a member has ever joined.
    pub(super) has_had_members: bool,
}

fn client() -> Client {
    Client { id: "coreline-mirror".into(), ..Client::default() }
}

impl Mirrors {
    pub(super) async fn local_groups(&self) -> Result<Vec<Group>, Error> {
        let mut groups = Vec::new();
        let step = |after| Request::ListGroups { request: ListGroupsRequest::default(), after };
        let take = |response: Response| {
            let Response::ListGroups(ListPart { entries, rest_after }) = response else {
                unreachable!("expected a list of groups")
            };
            groups.extend(entries.iter().map(Group::of));
            rest_after
        };
        self.groups.list(|_| true, &client(), step, take).await.map_err(refused_here)?;
        Ok(groups)
    }

    /// Returns the response unless it has an error.
    async fn coordinator(&self, group: &Group, request: Request) -> Result<Response, ErrorCode> {
        match self.groups.call(&group.id, &client(), request).await? {
            Response::CopyOffsets(Err(code))
            | Response::FindShareGroup(Err(CommandError { code, .. }))
            | Response::ChangeShareTopics(Err(CommandError { code, .. }))
            | Response::ShareProgress(Err(CommandError { code, .. })) => Err(code),
            Response::DeleteGroup(result) if result.error_code != 0 => Err(ErrorCode::from(result.error_code)),
            response => Ok(response),
        }
    }

    pub(super) async fn read_local(&self, group: &Group) -> Result<Local, Error> {
        let id = || Arc::clone(&group.id);
        let read = async {
            if !group.is_share {
                let request = Request::CopyOffsets(CopyOffsets { group: id(), ..CopyOffsets::default() });
                let Response::CopyOffsets(Ok(offsets)) = self.coordinator(group, request).await? else {
                    unreachable!("expected the offsets of a group")
                };
                return Ok(Local { offsets, has_had_members: false });
            }
            let list = Request::ShareProgress { group: id(), request: ProgressRequest::List };
            let listed = self.coordinator(group, list).await?;
            let found = self.coordinator(group, Request::FindShareGroup { group: id(), create: false }).await?;
            let (Response::ShareProgress(Ok(states)), Response::FindShareGroup(Ok(status))) = (listed, found) else {
                unreachable!("expected the state of a share group")
            };
            let held = states.iter().filter_map(|(id, state)| {
                Some((*id, (Snapshot::decode(&state.snapshot).ok()?.start(), state.is_copy())))
            });
            // The epoch of a new group is 1, and only members raise it.
            Ok(Local { offsets: held.gather(), has_had_members: status.epoch > 1 })
        };
        match read.await {
            Err(ErrorCode::GroupIdNotFound) => Ok(Local::default()),
            read => read.map_err(refused_here),
        }
    }

    /// Returns false, and changes nothing, if the group is in use here, or if its id is that of another type of group.
    pub(super) async fn change_local(
        &self,
        group: &Group,
        known: Local,
        changes: Changes,
        marks: bool,
    ) -> Result<bool, Error> {
        assert!(!changes.is_empty(), "a group must not be created for nothing");
        let id = || Arc::clone(&group.id);
        let change = async {
            if !group.is_share {
                let request = CopyOffsets { group: id(), expected: known.offsets, changes, marks };
                return self.coordinator(group, Request::CopyOffsets(request)).await;
            }
            // A share group never expires, and would keep its id from a group of another type.
            if changes.len() == known.offsets.len() && changes.iter().all(|(_, start)| start.is_none()) {
                return self.coordinator(group, Request::DeleteGroup(GroupId(text(&group.id)))).await;
            }
            let mut add: Vec<TopicId> = changes.iter().map(|(id, _)| id.topic).collect();
            add.dedup();
            self.coordinator(group, Request::FindShareGroup { group: id(), create: true }).await?;
            self.coordinator(group, Request::ChangeShareTopics { group: id(), add, remove: Vec::new() }).await?;
            let starts = changes.into_iter().map(|(id, start)| (id, start.map_or(-1, |(start, _)| start))).collect();
            let request = ProgressRequest::Reset { starts, are_copies: marks };
            self.coordinator(group, Request::ShareProgress { group: id(), request }).await
        };
        match change.await {
            Ok(_) => Ok(true),
            Err(ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound) => Ok(false),
            Err(code) => Err(refused_here(code)),
        }
    }
}
