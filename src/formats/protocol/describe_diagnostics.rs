//! DescribeDiagnostics, an API of Coreline's own: the files that a node contributes to `coreline debug-bundle`. Brokers
//! and controller listeners serve it.
//!
//! ```text
//! request  v0:  nothing
//! response v0:  error code int16, files [name string, contents bytes], errors [string]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;

/// Asks a node for its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeDiagnosticsRequest;

/// The files of a node. They hold neither secrets nor records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeDiagnosticsResponse {
    /// `CLUSTER_AUTHORIZATION_FAILED`, or 0.
    pub error_code: i16,
    /// The relative path of each file, and its text.
    pub files: Vec<(String, Bytes)>,
    /// What is missing, and why.
    pub errors: Vec<String>,
}

encoded_as_fields!(DescribeDiagnosticsRequest {});
encoded_as_fields!(DescribeDiagnosticsResponse { error_code, files, errors });
own_api!(DescribeDiagnostics: DescribeDiagnosticsRequest => DescribeDiagnosticsResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};

    #[test]
    fn bytes_on_the_wire() {
        let (files, errors) = (vec![("n".to_owned(), Bytes::from("c"))], vec!["e".to_owned()]);
        let response = DescribeDiagnosticsResponse { error_code: 0, files, errors };
        assert_eq!(encoded(&response)[..], *b"\0\0\0\0\0\x01\0\x01n\0\0\0\x01c\0\0\0\x01\0\x01e");
        assert_eq!(round_trip(&response), response);
    }
}
