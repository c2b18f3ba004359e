//! DescribeHealth, an API of Coreline's own: `coreline status` and the console ask each broker what its health checks find,
//! and which of its background jobs are stuck.
//!
//! ```text
//! request  v0:  nothing
//! response v0:  error code int16, problems array of (cause string, message string)
//! ```
//! Version 1 has the same fields, and adds [warnings](WARNING). Older clients would take them for failures.

use super::own_api_codec::{encoded_as_fields, own_api};

/// The cause that fails no health check by itself, because all nodes may be slow alike.
pub const SLOW_DISK: &str = "slow_disk";

/// The cause of a stuck job is this, followed by the kind of the job. Those fail no health check.
pub const STUCK: &str = "stuck_";

/// The cause of a row that the operator should know of, although the cluster works, is this, followed by its kind.
pub const WARNING: &str = "warning_";

/// Asks a broker for its problems.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeHealthRequest;

/// The problems of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeHealthResponse {
    /// `CLUSTER_AUTHORIZATION_FAILED`, or 0.
    pub error_code: i16,
    /// The most severe comes first.
    pub problems: Vec<ProblemRow>,
}

/// One problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProblemRow {
    /// As the label `cause` of the metric `coreline_node_problem`, or see [`STUCK`].
    pub cause: String,
    /// What is wrong, and the next step.
    pub message: String,
}

encoded_as_fields!(DescribeHealthRequest {});
encoded_as_fields!(DescribeHealthResponse { error_code, problems });
encoded_as_fields!(ProblemRow { cause, message });
own_api!(DescribeHealth: DescribeHealthRequest => DescribeHealthResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};

    #[test]
    fn bytes_on_the_wire() {
        assert!(encoded(&DescribeHealthRequest).is_empty());
        let problems = vec![ProblemRow { cause: "fenced".into(), message: "why".into() }];
        let response = DescribeHealthResponse { error_code: 0, problems };
        assert_eq!(encoded(&response)[..], *b"\0\0\0\0\0\x01\0\x06fenced\0\x03why");
        assert_eq!(round_trip(&response), response);
    }
}
