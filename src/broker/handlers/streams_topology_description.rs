//! StreamsGroupTopologyDescriptionUpdate: refused, as by a Kafka broker without a plugin that stores the descriptions. Clients
//! send it only if a heartbeat response asks for it.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::StreamsGroupTopologyDescriptionUpdateResponse;

pub(super) fn handle() -> StreamsGroupTopologyDescriptionUpdateResponse {
    let message = text("The broker has no streams group topology description plugin configured.");
    StreamsGroupTopologyDescriptionUpdateResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_error_message(Some(message))
}
