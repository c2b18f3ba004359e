//! The errors of the REST API. Their codes are those of Confluent REST Proxy: an HTTP status, optionally followed by 2 digits.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::retriable_errors::Cause;
use std::time::Duration;

/// The values of `error_code`.
#[allow(missing_docs)]
pub mod code {
    pub const BAD_REQUEST: u32 = 400;
    pub(crate) const REJECTED_BY_BROKER: u32 = 40002;
    pub const FORBIDDEN: u32 = 40301;
    pub const NOT_FOUND: u32 = 404;
    pub const TOPIC_NOT_FOUND: u32 = 40401;
    pub const PARTITION_NOT_FOUND: u32 = 40402;
    pub const CONSUMER_NOT_FOUND: u32 = 40403;
    /// Version 3 has this code in place of [`TOPIC_NOT_FOUND`].
    pub(crate) const V3_TOPIC_NOT_FOUND: u32 = 40403;
    pub const METHOD_NOT_ALLOWED: u32 = 405;
    pub const FORMAT_MISMATCH: u32 = 40601;
    pub const TIMEOUT: u32 = 408;
    pub const SCHEMA_CONFLICT: u32 = 409;
    pub const CONSUMER_EXISTS: u32 = 40902;
    pub const ILLEGAL_STATE: u32 = 40903;
    pub const TOO_LARGE: u32 = 413;
    pub const UNSUPPORTED_MEDIA_TYPE: u32 = 415;
    pub const UNPROCESSABLE: u32 = 422;
    pub(crate) const KEY_SCHEMA_MISSING: u32 = 42201;
    pub(crate) const VALUE_SCHEMA_MISSING: u32 = 42202;
    pub const SCHEMA_MISMATCH: u32 = 42203;
    pub const INVALID_CONSUMER_CONFIG: u32 = 42204;
    pub const INVALID_SCHEMA: u32 = 42205;
    pub const TOO_MANY_REQUESTS: u32 = 429;
    pub const KAFKA: u32 = 50002;
    /// Its status is 503, which HTTP clients retry.
    pub const RETRIABLE: u32 = 50003;
}

/// Characters of a client's text that a message repeats.
const QUOTED_CHARS: usize = 100;

/// Why a request or a record has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// One of [`code`].
    pub code: u32,
    /// What was expected, what came, and what to do.
    pub message: String,
    /// How long a quota makes the client wait; otherwise zero.
    pub retry_after: Duration,
}

impl ApiError {
    /// Creates an error.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), retry_after: Duration::ZERO }
    }

    /// Converts an error code of a broker, with the broker's message if there is one.
    pub fn of_kafka(error: ErrorCode, message: Option<&str>) -> Self {
        use ErrorCode as E;
        let cause = Cause::of(error.code());
        let code = match error {
            _ if cause == Cause::Forbidden => code::FORBIDDEN,
            E::UnknownTopicOrPartition | E::UnknownTopicId => code::TOPIC_NOT_FOUND,
            E::MessageTooLarge | E::RecordListTooLarge | E::OffsetMetadataTooLarge => code::TOO_LARGE,
            E::InvalidRecord | E::InvalidTimestamp | E::CorruptMessage | E::InvalidRegularExpression => {
                code::UNPROCESSABLE
            }
            E::InvalidTopicException
            | E::TopicAlreadyExists
            | E::TopicDeletionDisabled
            | E::InvalidPartitions
            | E::InvalidReplicationFactor
            | E::InvalidReplicaAssignment
            | E::InvalidConfig
            | E::InvalidRequest
            | E::InvalidGroupId
            | E::PolicyViolation
            | E::ReassignmentInProgress => code::REJECTED_BY_BROKER,
            E::UnknownMemberId
            | E::StaleMemberEpoch
            | E::FencedMemberEpoch
            | E::IllegalGeneration
            | E::RebalanceInProgress
            | E::GroupIdNotFound
            | E::GroupMaxSizeReached
            | E::OffsetOutOfRange => code::ILLEGAL_STATE,
            E::ThrottlingQuotaExceeded => code::TOO_MANY_REQUESTS,
            E::BrokerNotAvailable | E::NotController | E::UnstableOffsetCommit => code::RETRIABLE,
            _ if cause.may_pass() => code::RETRIABLE,
            _ => code::KAFKA,
        };
        let message = message.filter(|message| !message.is_empty()).unwrap_or(error.text());
        Self::new(code, format!("{}: {message}", error.name()))
    }

    /// Converts the error code in a response, unless it is 0.
    ///
    /// # Errors
    /// See [`ApiError::of_kafka`].
    pub fn check(error_code: i16, message: Option<&str>) -> Result<(), Self> {
        match ErrorCode::from(error_code) {
            ErrorCode::None => Ok(()),
            error => Err(Self::of_kafka(error, message)),
        }
    }

    /// Returns the HTTP status.
    pub const fn status(&self) -> u16 {
        match self.code {
            code::RETRIABLE => 503,
            ..1000 => self.code as u16,
            _ => (self.code / 100) as u16,
        }
    }

    /// Returns true if the same request may succeed later.
    pub const fn is_retriable(&self) -> bool {
        self.code == code::RETRIABLE
    }

    /// Puts the field, record or partition that the error is about before the message.
    #[must_use]
    pub fn at(self, place: impl std::fmt::Display) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }
}

/// Returns the beginning of a client's text in quotes, for a message.
pub fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
