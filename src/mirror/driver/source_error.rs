//! Turns the error codes of a source and of this cluster's coordinators into errors, and says which of those need an operator.
//!
//! A mirror repeats each step that fails. An error is transient here only if it passes within moments, because a coordinator loads
//! or moves. A broker that does not respond may be gone for good.

use super::stuck_partitions::see_describe;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, ErrorKind};
use coreline_jobs::Obstacle;

/// Why a pass over all brokers must be repeated.
pub(super) const COORDINATORS_CHANGED: &str = "the group coordinators of this cluster have just changed";

/// The codes of a coordinator that loads or moves.
const TRANSIENT: [ErrorCode; 3] =
    [ErrorCode::CoordinatorLoadInProgress, ErrorCode::CoordinatorNotAvailable, ErrorCode::NotCoordinator];
const FORBIDDEN: [ErrorCode; 3] =
    [ErrorCode::ClusterAuthorizationFailed, ErrorCode::GroupAuthorizationFailed, ErrorCode::TopicAuthorizationFailed];

/// Returns an error for a code of the source, unless that means success.
pub(super) fn check(what: &str, code: i16) -> Result<(), Error> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(known) => {
            let kind = if TRANSIENT.contains(&known) { ErrorKind::Transient } else { ErrorKind::Refused };
            Err(Error::new(kind, format!("the source refused {what} with {}", known.name())).with_code(code))
        }
        None => Err(Error::refused(code, format!("the source refused {what} with error {code}"))),
    }
}

/// Returns the error for a code of a coordinator in this cluster. It has no code, which would be taken for one of the source.
pub(super) fn refused_here(code: ErrorCode) -> Error {
    let kind = if TRANSIENT.contains(&code) { ErrorKind::Transient } else { ErrorKind::Other };
    Error::new(kind, format!("the coordinator in this cluster responded with {}", code.name()))
}

/// Restores the kind of an error that another broker of this cluster has sent. AlterMirror carries only its text, also between
/// releases, so the words of transient errors must not change.
pub(super) fn from_wire(why: String) -> Error {
    let is_transient = why.contains(COORDINATORS_CHANGED) || TRANSIENT.iter().any(|code| why.contains(code.name()));
    if is_transient { Error::transient(why) } else { why.into() }
}

/// Returns true if the source lacks an API, or this cluster cannot enforce what the source does.
pub(super) fn is_unsupported(error: &Error) -> bool {
    error.kind() == ErrorKind::Unsupported
}

/// Returns true if the mirror lacks a permission or a feature, which only an operator can change.
pub(super) fn needs_operator(error: &Error) -> bool {
    is_unsupported(error) || FORBIDDEN.iter().any(|code| error.has_code(*code))
}

/// Returns why a job of a mirror does not advance.
pub(super) fn obstacle(error: &Error, mirror: &str) -> Obstacle {
    Obstacle { needs_operator: needs_operator(error), ..Obstacle::passing(error, see_describe(mirror)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Monotonic;
    use coreline_jobs::{Jobs, Kind};

    #[test]
    fn only_the_errors_of_coordinators_that_load_or_move_are_transient_also_at_another_broker() {
        for (code, passes) in [(ErrorCode::NotCoordinator, true), (ErrorCode::GroupAuthorizationFailed, false)] {
            for error in [check("OffsetFetch", code.code()).expect_err("an error code"), refused_here(code)] {
                assert_eq!(error.is_transient(), passes, "{error}");
                assert_eq!(from_wire(error.about("group g").into_message()).is_transient(), passes);
            }
        }
        assert!(from_wire(COORDINATORS_CHANGED.to_owned()).is_transient());
    }

    #[test]
    fn only_a_missing_permission_makes_a_job_stuck_at_once() {
        let jobs = Jobs::with_time(Monotonic::default);
        let stuck_after = |code: ErrorCode| {
            let job = jobs.track(Kind::Mirror, "the topics of m");
            job.report(Some(obstacle(&check("DescribeAcls", code.code()).expect_err("an error code"), "m")));
            jobs.stuck().pop().map(|stuck| stuck.cause)
        };
        assert_eq!(stuck_after(ErrorCode::RequestTimedOut), None);
        assert_eq!(
            stuck_after(ErrorCode::ClusterAuthorizationFailed).as_deref(),
            Some("the source refused DescribeAcls with CLUSTER_AUTHORIZATION_FAILED")
        );
    }
}
