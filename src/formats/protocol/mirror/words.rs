//! The texts in the APIs of mirrors by which a receiver decides. Each is written and recognized here, and is a type everywhere
//! else. Nodes and commands of other releases have the same texts, so they must not change.

use super::{AlterMirrorRequest, AlterMirrorResponse};
use crate::protocol::own_api_codec::{self, Field};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use std::fmt;

/// Declares an enum that is one word on the wire and in the output of commands.
macro_rules! status {
    ($(#[$about:meta])* $name:ident { $($(#[$meaning:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$meaning])* $variant,)*
            /// A word of a later release, which is passed on and printed as it is.
            Unknown(String),
        }

        impl $name {
            /// Returns its word.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)*
                    Self::Unknown(word) => word.as_str(),
                }
            }

            fn from_wire(word: String) -> Self {
                match word.as_str() {
                    $($word => Self::$variant,)*
                    _ => Self::Unknown(word),
                }
            }
        }

        /// The empty word, because the codec takes the default for the shortest value.
        impl Default for $name {
            fn default() -> Self {
                Self::Unknown(String::new())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        /// For tests, which expect the word that users see.
        impl PartialEq<&str> for $name {
            fn eq(&self, word: &&str) -> bool {
                self.as_str() == *word
            }
        }

        impl Field for $name {
            fn size(&self) -> usize {
                Field::size(&self.as_str().to_owned())
            }

            fn put<B: ByteBufMut>(&self, buf: &mut B) -> own_api_codec::Result<()> {
                Field::put(&self.as_str().to_owned(), buf)
            }

            fn get<B: ByteBuf>(buf: &mut B) -> own_api_codec::Result<Self> {
                <String as Field>::get(buf).map(Self::from_wire)
            }
        }
    };
}

status! {
    /// The state of a mirror.
    MirrorStatus {
        /// It follows its source.
        Active = "active",
        /// It does not contact its source.
        Paused = "paused",
        /// It was promoted as a whole.
        Promoted = "promoted",
    }
}

status! {
    /// The state of a topic of a mirror.
    TopicStatus {
        /// A reversal removes the records that were never mirrored.
        Rewinding = "rewinding",
        /// It has not caught up for the first time yet.
        Copying = "copying",
        /// It follows its source.
        Mirroring = "mirroring",
        /// It cannot follow its source any more.
        Stopped = "stopped",
        /// Its promotion has begun.
        Promoting = "promoting",
        /// It is writable.
        Promoted = "promoted",
        /// It is writable, and its former source mirrors it.
        Reversed = "reversed",
    }
}

status! {
    /// The state of a mirrored partition.
    PartitionStatus {
        /// No leader has reported it.
        Offline = "offline",
        /// Its leader looks for the source's leader, or compares the end of both logs.
        Connecting = "connecting",
        /// Its leader fetches from the source.
        Fetching = "fetching",
        /// Its leader removes the records that were never mirrored, or waits for the rest of its topic.
        Rewinding = "rewinding",
        /// Its mirror is paused.
        Paused = "paused",
        /// Its topic has stopped.
        Stopped = "stopped",
        /// Its leader ends the source's producers.
        Sealing = "sealing",
        /// It is ready to become writable.
        Sealed = "sealed",
        /// It is writable.
        Promoted = "promoted",
    }
}

/// The problems of a mirror that make a promotion or a verification fail. Their beginning tells them from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// Mirrored records may be decoded with wrong schemas, or not at all.
    IdsDiffer,
    /// The mirror selects something that it cannot copy, so an operator must decide.
    Undecided,
}

impl ProblemKind {
    const fn beginning(self) -> &'static str {
        match self {
            Self::IdsDiffer => "schema ids do not mean the same here as at the source: ",
            Self::Undecided => "Undecided: ",
        }
    }

    /// Returns the text of a problem of this kind.
    pub fn describe(self, why: &str) -> String {
        [self.beginning(), why].concat()
    }

    /// Returns the kind of a problem; `None` for all others.
    pub fn from_wire(problem: &str) -> Option<Self> {
        [Self::IdsDiffer, Self::Undecided].into_iter().find(|kind| problem.starts_with(kind.beginning()))
    }
}

impl AlterMirrorRequest {
    /// Returns the error message of a broker that does not know the action. Its error code is that of any invalid request.
    pub fn unknown_action_message(&self) -> String {
        format!("action {} is unknown", self.action)
    }
}

impl AlterMirrorResponse {
    /// Returns true if the broker does not know the action of the request.
    pub fn lacks_action_of(&self, request: &AlterMirrorRequest) -> bool {
        self.error_message == Some(request.unknown_action_message())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::round_trip;
    use bytes::{Bytes, BytesMut};

    fn encoded(field: &impl Field) -> Bytes {
        let mut bytes = BytesMut::new();
        Field::put(field, &mut bytes).expect("encodes");
        assert_eq!(bytes.len(), Field::size(field));
        bytes.freeze()
    }

    fn check_words<T: Field + PartialEq + fmt::Debug>(table: &[(T, &str)]) {
        for (status, word) in table {
            let mut bytes = encoded(status);
            assert_eq!(bytes, encoded(&String::from(*word)));
            assert_eq!(T::get(&mut bytes).expect("decodes"), *status);
        }
        assert_eq!(T::default().size(), 2);
    }

    #[test]
    fn a_status_is_the_word_of_earlier_releases_and_an_unknown_word_is_kept() {
        check_words(&[
            (MirrorStatus::Active, "active"),
            (MirrorStatus::Paused, "paused"),
            (MirrorStatus::Promoted, "promoted"),
            (MirrorStatus::Unknown("draining".to_owned()), "draining"),
        ]);
        check_words(&[
            (TopicStatus::Rewinding, "rewinding"),
            (TopicStatus::Copying, "copying"),
            (TopicStatus::Mirroring, "mirroring"),
            (TopicStatus::Stopped, "stopped"),
            (TopicStatus::Promoting, "promoting"),
            (TopicStatus::Promoted, "promoted"),
            (TopicStatus::Reversed, "reversed"),
        ]);
        check_words(&[
            (PartitionStatus::Offline, "offline"),
            (PartitionStatus::Connecting, "connecting"),
            (PartitionStatus::Fetching, "fetching"),
            (PartitionStatus::Rewinding, "rewinding"),
            (PartitionStatus::Paused, "paused"),
            (PartitionStatus::Stopped, "stopped"),
            (PartitionStatus::Sealing, "sealing"),
            (PartitionStatus::Sealed, "sealed"),
            (PartitionStatus::Promoted, "promoted"),
        ]);
    }

    #[test]
    fn a_problem_keeps_its_kind() {
        let table = [
            (ProblemKind::IdsDiffer, "schema ids do not mean the same here as at the source: why"),
            (ProblemKind::Undecided, "Undecided: why"),
        ];
        for (kind, text) in table {
            assert_eq!(kind.describe("why"), text);
            assert_eq!(ProblemKind::from_wire(text), Some(kind));
        }
        assert_eq!(ProblemKind::from_wire("UndecidedVoters-0 does not advance: why"), None);
    }

    #[test]
    fn an_unknown_action_is_told_from_other_errors() {
        let request = AlterMirrorRequest { action: 77, ..AlterMirrorRequest::default() };
        let response = |why: String| AlterMirrorResponse { error_message: Some(why), ..AlterMirrorResponse::default() };
        assert_eq!(request.unknown_action_message(), "action 77 is unknown");
        assert!(round_trip(&response(request.unknown_action_message())).lacks_action_of(&request));
        assert!(!response("the topic is unknown".to_owned()).lacks_action_of(&request));
    }
}
