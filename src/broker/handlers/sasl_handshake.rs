//! SaslHandshake on a listener without SASL. As in Kafka, the client is told so and can report a wrong
//! `security.protocol`.

use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

pub(super) fn handle(_: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}
