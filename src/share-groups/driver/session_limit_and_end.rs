//! Counts a broker's share sessions against their limit, and releases the records of sessions that end.

use super::messages::{ShareMessage, ShareReply, ShareTask};
use super::{COUNTING_SHARD, Shares};
use coreline_config::keys;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use std::rc::Rc;
use std::sync::Arc;

impl Shares {
    /// Counts a new session against `group.share.max.share.sessions`. Returns false if the limit is reached.
    pub(crate) async fn admit(self: &Rc<Self>, key: &SessionKey, core: Option<ShardId>) -> bool {
        matches!(
            self.begin(COUNTING_SHARD, ShareTask::Admit(key.clone(), core)).await.await,
            Some(ShareReply::Admit(true))
        )
    }

    pub(super) fn admit_here(&self, SessionKey { group, member, id }: SessionKey, core: Option<ShardId>) -> bool {
        let (mut sessions, member) = (self.sessions.borrow_mut(), (group, member));
        // A member's new session takes the place of its old one, whose connection may not have been closed yet.
        if !sessions.get(&member).is_some_and(|ids| ids.contains_key(&core)) {
            if self.session_count.get() as i64 >= self.shard.config.get(keys::GROUP_SHARE_MAX_SHARE_SESSIONS) {
                return false;
            }
            self.session_count.set(self.session_count.get() + 1);
        }
        sessions.entry(member).or_default().insert(core, id);
        true
    }

    /// Ends a session, and releases its records on all shards.
    pub(crate) fn end_session(&self, key: &SessionKey) {
        for shard in 0..self.shard.shards {
            self.post(ShardId(shard as u16), ShareMessage::EndSession(key.clone()));
        }
    }

    pub(super) fn end_session_here(&self, key: &SessionKey) {
        let (mut sessions, member) = (self.sessions.borrow_mut(), (Arc::clone(&key.group), Arc::clone(&key.member)));
        if let Some(ids) = sessions.get_mut(&member) {
            let before = ids.len();
            ids.retain(|_, id| *id != key.id);
            self.session_count.set(self.session_count.get() - (before - ids.len()));
            if ids.is_empty() {
                sessions.remove(&member);
            }
        }
        // Once the group is empty, its offsets can be deleted.
        self.refused.borrow_mut().remove(&key.group);
        for queue in self.queues.borrow().values().filter_map(|groups| groups.get(&key.group)) {
            if queue.remove_session(key) && self.update(queue, |state| state.release(&key.member)) == Some(true) {
                queue.request_write();
                self.wake_next(queue);
            }
        }
    }
}
