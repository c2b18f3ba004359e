//! Why a step of a mirror has failed: for a missing permission at the source, or for a reason that may pass.

use super::stuck_partitions::see_describe;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::source_versions::MissingApi;
use coreline_jobs::Job;
use std::fmt;

/// Why a pass over all brokers must be repeated.
pub(super) const COORDINATORS_CHANGED: &str = "the group coordinators of this cluster have just changed";

/// The reason why a step that reads the source has failed. The mirror repeats the step in either case.
#[derive(Debug)]
pub(super) struct SourceError {
    pub(super) why: String,
    /// True if the mirror lacks a permission or an API at the source, which only an operator can change.
    pub(super) is_forbidden: bool,
}

impl SourceError {
    /// Notes why a job of a mirror does not advance.
    pub(super) fn report(&self, job: &Job, mirror: &str) {
        if self.is_forbidden {
            job.blocked(self, see_describe(mirror));
        } else {
            job.waits_for(self, see_describe(mirror));
        }
    }
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.why)
    }
}

impl From<String> for SourceError {
    fn from(why: String) -> Self {
        Self { why, is_forbidden: false }
    }
}

impl From<&str> for SourceError {
    fn from(why: &str) -> Self {
        why.to_owned().into()
    }
}

impl From<SourceError> for String {
    fn from(error: SourceError) -> Self {
        error.why
    }
}

/// Why a request to the source has no response.
#[derive(Debug)]
pub(super) enum CallError {
    /// The broker does not have the API, so the request was not sent.
    Missing(MissingApi),
    /// Another attempt may succeed.
    Failed(String),
}

impl From<CallError> for SourceError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Missing(missing) => Self { why: missing.to_string(), is_forbidden: true },
            CallError::Failed(why) => why.into(),
        }
    }
}

impl From<CallError> for String {
    fn from(error: CallError) -> Self {
        SourceError::from(error).why
    }
}

/// Returns an error for a code of the source, unless that means success.
pub(super) fn check(what: &str, code: i16) -> Result<(), SourceError> {
    use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(code) => Err(SourceError {
            why: format!("the source refused {what} with {}", code.name()),
            is_forbidden: matches!(
                code,
                ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed
            ),
        }),
        None => Err(format!("the source refused {what} with error {code}").into()),
    }
}

/// Returns the reason for a code of a coordinator in this cluster.
pub(super) fn refused_here(code: ErrorCode) -> String {
    format!("the coordinator in this cluster responded with {}", code.name())
}

/// Returns true if a reason that is worded in this file passes within moments, because a coordinator loads or moves. Brokers send
/// each other their reasons only as text, also those of other releases.
pub(super) fn is_passing(why: &str) -> bool {
    let codes = [ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator];
    why.contains(COORDINATORS_CHANGED) || codes.iter().any(|code| why.contains(code.name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Monotonic;
    use coreline_jobs::{Jobs, Kind};

    #[test]
    fn only_the_reasons_of_coordinators_that_load_or_move_are_passing() {
        for (code, passes) in [(ErrorCode::NotCoordinator, true), (ErrorCode::GroupAuthorizationFailed, false)] {
            let of_source = check("OffsetFetch", code.code()).expect_err("an error code");
            assert_eq!([is_passing(&of_source.why), is_passing(&refused_here(code))], [passes; 2]);
        }
        assert!(is_passing(COORDINATORS_CHANGED));
    }

    #[test]
    fn only_a_missing_permission_makes_a_job_stuck_at_once() {
        let jobs = Jobs::with_time(Monotonic::default);
        let stuck_after = |code: ErrorCode| {
            let job = jobs.track(Kind::Mirror, "the topics of m");
            check("DescribeAcls", code.code()).expect_err("an error code").report(&job, "m");
            jobs.stuck().pop().map(|stuck| stuck.cause)
        };
        assert_eq!(stuck_after(ErrorCode::RequestTimedOut), None);
        assert_eq!(
            stuck_after(ErrorCode::ClusterAuthorizationFailed).as_deref(),
            Some("the source refused DescribeAcls with CLUSTER_AUTHORIZATION_FAILED")
        );
    }
}
