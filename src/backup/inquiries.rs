//! What `coreline status`, `backup create` and `log compact` ask of a broker. These messages share the API of the driver's calls, but
//! have magic numbers of their own. Release 0.4.0 responds with a report that it cannot read them.

use crate::driver::Driver;
use crate::format::{Latest, seal, unseal};
use bytes::Bytes;
use coreline_formats::ids::TopicId;
use serde::{Deserialize, Serialize};

pub(crate) const INQUIRY: &[u8; 4] = b"CBQ1";
pub(crate) const STATE: &[u8; 4] = b"CBS1";
/// An inquiry is decoded before its sender is authorized.
const INQUIRY_BYTES_MAX: usize = 64;

/// A request of an operator. The response is a [`BackupState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inquiry {
    /// Changes nothing.
    Describe,
    /// Lets the driver begin a backup, unless it has one of this time or later. Repeating it begins no further one.
    Take {
        /// A time by the clock of the driver.
        since_ms: i64,
    },
    /// As `Take`, but the backup uploads a topic anew, and so lacks what compaction has erased. Until there is such a backup,
    /// the response names none. Release 0.5.0 cannot read this.
    Renew {
        /// A time by the clock of the driver.
        since_ms: i64,
        /// The topic.
        topic: TopicId,
    },
}

/// The last [`Inquiry::Renew`] for a topic. Only the driver's memory has it, because the operator repeats it until it is done.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Renewal {
    since_ms: i64,
    /// The first attempt that began to upload after it. Chains that an earlier one has begun are not continued.
    attempt: Option<u64>,
}

impl Inquiry {
    /// Encodes it.
    pub fn encode(self) -> Bytes {
        seal(INQUIRY, &self)
    }

    /// Returns `None` for any other message.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() <= INQUIRY_BYTES_MAX { unseal(INQUIRY, bytes).ok() } else { None }
    }
}

/// What a broker knows of the backups. The default is that of a broker without them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupState {
    /// True if backups are enabled on this broker.
    pub is_enabled: bool,
    /// True if it takes them. Only then do the other fields tell anything.
    pub drives: bool,
    /// The time by its clock.
    pub now_ms: i64,
    /// The last complete backup, unless it has lost an object.
    pub latest: Option<Latest>,
    /// Why the last attempt has failed, if it has.
    pub failure: Option<String>,
    /// The earlier backups that are kept, the oldest first.
    pub kept: Vec<Latest>,
}

impl BackupState {
    /// Encodes it.
    pub fn encode(&self) -> Bytes {
        seal(STATE, self)
    }

    /// Returns `None` for any other message.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        unseal(STATE, bytes).ok()
    }
}

impl Driver {
    /// Responds to an operator.
    pub fn inquire(&self, inquiry: Inquiry) -> BackupState {
        let now_ms = self.rt.wall_ms();
        if let Inquiry::Take { since_ms } | Inquiry::Renew { since_ms, .. } = inquiry
            && since_ms.min(now_ms) > self.wanted.get().0
        {
            self.wanted.set((since_ms.min(now_ms), true));
        }
        let mut latest = self.known.borrow().complete.zip(self.latest_ms.get());
        if let Inquiry::Renew { since_ms, topic } = inquiry {
            let attempt = self.renew(topic, since_ms.min(now_ms));
            latest = latest.filter(|(index, _)| attempt.is_some_and(|attempt| attempt <= index.attempt));
        }
        BackupState {
            is_enabled: true,
            drives: self.cluster.drives(),
            now_ms,
            latest: latest.map(|(index, time_ms)| Latest { index, time_ms }),
            failure: self.failure.borrow().as_ref().map(ToString::to_string),
            kept: self.known.borrow().kept.clone(),
        }
    }

    /// Notes a renewal, unless it is known. Returns the attempt that has begun it.
    fn renew(&self, topic: TopicId, since_ms: i64) -> Option<u64> {
        let (image, mut renewals) = (self.cluster.image(), self.renewals.borrow_mut());
        if renewals.get(&topic).is_none_or(|known| known.since_ms < since_ms) {
            renewals.insert(topic, Renewal { since_ms, attempt: None });
        }
        renewals.retain(|id, _| image.topic_by_id(*id).is_some());
        // No new backup has a topic that is gone.
        renewals.get(&topic).map_or(Some(0), |renewal| renewal.attempt)
    }

    /// Returns true if a renewal waits for an attempt.
    pub(crate) fn awaits_renewal(&self) -> bool {
        self.renewals.borrow().values().any(|renewal| renewal.attempt.is_none())
    }

    /// Drops the chains that an attempt must upload anew.
    pub(crate) fn drop_renewed_chains(&self, attempt: u64) {
        let mut renewals = self.renewals.borrow_mut();
        for renewal in renewals.values_mut() {
            // The numbers of attempts begin again in a store that was emptied.
            renewal.attempt = Some(renewal.attempt.map_or(attempt, |first| first.min(attempt)));
        }
        let first_attempt = |topic| renewals.get(&topic).and_then(|renewal| renewal.attempt).unwrap_or(0);
        self.known.borrow_mut().chains.retain(|id, chain| chain.begun_in >= first_attempt(id.topic));
    }
}
