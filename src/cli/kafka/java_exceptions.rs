//! The names and texts of Kafka's Java exceptions, which its tools print.

use coreline_client::in_words::printable;
use coreline_formats::error_code::ErrorCode;

/// The exceptions whose names do not follow from those of the error codes.
const IRREGULAR: [(ErrorCode, &str); 13] = [
    (ErrorCode::UnknownServerError, "UnknownServer"),
    (ErrorCode::CorruptMessage, "CorruptRecord"),
    (ErrorCode::RequestTimedOut, "Timeout"),
    (ErrorCode::TopicAuthorizationFailed, "TopicAuthorization"),
    (ErrorCode::GroupAuthorizationFailed, "GroupAuthorization"),
    (ErrorCode::ClusterAuthorizationFailed, "ClusterAuthorization"),
    (ErrorCode::TransactionalIdAuthorizationFailed, "TransactionalIdAuthorization"),
    (ErrorCode::InvalidConfig, "InvalidConfiguration"),
    (ErrorCode::KafkaStorageError, "KafkaStorage"),
    (ErrorCode::SaslAuthenticationFailed, "SaslAuthentication"),
    (ErrorCode::DelegationTokenAuthDisabled, "DelegationTokenDisabled"),
    (ErrorCode::DelegationTokenRequestNotAllowed, "UnsupportedByAuthentication"),
    (ErrorCode::DelegationTokenAuthorizationFailed, "DelegationTokenAuthorization"),
];

/// The texts of exceptions that come without a message of the broker.
const TEXTS: [(ErrorCode, &str); 8] = [
    (ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed."),
    (ErrorCode::DelegationTokenAuthDisabled, "Delegation Token feature is not enabled."),
    (ErrorCode::DelegationTokenNotFound, "Delegation Token is not found on server."),
    (ErrorCode::DelegationTokenOwnerMismatch, "Specified Principal is not valid Owner/Renewer."),
    (
        ErrorCode::DelegationTokenRequestNotAllowed,
        "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on delegation token \
         authenticated channels.",
    ),
    (ErrorCode::DelegationTokenAuthorizationFailed, "Delegation Token authorization failed."),
    (ErrorCode::DelegationTokenExpired, "Delegation Token is expired."),
    (ErrorCode::InvalidPrincipalType, "Supplied principalType is not supported."),
];

fn find(table: &[(ErrorCode, &'static str)], code: ErrorCode) -> Option<&'static str> {
    table.iter().find(|(known, _)| *known == code).map(|(_, text)| *text)
}

/// Returns the class of the exception for an error code.
pub(super) fn class_name(code: ErrorCode) -> String {
    let words = code.name().split('_').map(|word| {
        let (first, rest) = word.split_at(1);
        format!("{first}{}", rest.to_lowercase())
    });
    let name: String = find(&IRREGULAR, code).map_or_else(|| words.collect(), str::to_owned);
    let name = name.strip_suffix("Exception").unwrap_or(&name);
    format!("org.apache.kafka.common.errors.{name}Exception")
}

/// Returns the exception of an error code in a response as Kafka's tools print it: class and message.
pub(super) fn in_words(code: i16, message: Option<&str>) -> String {
    let Some(code) = ErrorCode::from_code(code) else { return format!("error code {code}") };
    let message = message.filter(|message| !message.is_empty());
    let text = message.or_else(|| find(&TEXTS, code)).unwrap_or_else(|| code.text());
    format!("{}: {}", class_name(code), printable(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_the_exceptions_of_java() {
        let table = [
            (ErrorCode::OffsetOutOfRange, "org.apache.kafka.common.errors.OffsetOutOfRangeException"),
            (ErrorCode::InvalidTopicException, "org.apache.kafka.common.errors.InvalidTopicException"),
            (ErrorCode::ClusterAuthorizationFailed, "org.apache.kafka.common.errors.ClusterAuthorizationException"),
        ];
        for (code, expected) in table {
            assert_eq!(class_name(code), expected);
        }
    }

    #[test]
    fn the_message_of_the_broker_comes_first() {
        let disabled = ErrorCode::SecurityDisabled.code();
        let expected = "org.apache.kafka.common.errors.SecurityDisabledException: No Authorizer is configured.";
        assert_eq!(in_words(disabled, Some("No Authorizer is configured.")), expected);
        let expected = "org.apache.kafka.common.errors.DelegationTokenExpiredException: Delegation Token is expired.";
        assert_eq!(in_words(ErrorCode::DelegationTokenExpired.code(), Some("")), expected);
        assert_eq!(in_words(999, None), "error code 999");
    }
}
