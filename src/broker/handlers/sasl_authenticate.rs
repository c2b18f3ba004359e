//! SaslAuthenticate: refused on a listener without SASL.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

pub(super) fn handle(_: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    let message = "This listener does not use SASL: set security.protocol=PLAINTEXT, or SSL, in the client.";
    SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(text(message)))
}
