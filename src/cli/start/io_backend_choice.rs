//! Chooses how the node reads and writes files, and says what the choice costs.

use coreline_config::IoChoice;
use coreline_formats::{Error, failure};
use coreline_io::linux::{Backend, check_io_uring};

/// What follows after the reason why io_uring is not used.
pub(super) const WITHOUT_IO_URING: &str = "Running without io_uring: file I/O uses a thread pool. This takes more CPU, and consumers that are far behind \
     are slower; durability is not affected. Set coreline.io.backend=epoll if this is intended";

/// Returns the backend to use. Logs it, with a warning if it is not the usual one.
///
/// # Errors
/// The reason why the host has no io_uring, if the choice insists on it.
pub(super) fn choose(choice: IoChoice) -> Result<Backend, Error> {
    let (backend, problem) = decide(choice, || check_io_uring().map_err(|problem| failure!("{problem}")))?;
    match problem {
        Some(problem) => tracing::warn!(backend = backend.name(), "{problem}. {WITHOUT_IO_URING}"),
        None => tracing::info!(backend = backend.name(), "selected the I/O backend"),
    }
    Ok(backend)
}

/// Returns the backend for a choice, and the problem that made it another one than the usual.
fn decide(choice: IoChoice, check: impl FnOnce() -> Result<(), Error>) -> Result<(Backend, Option<Error>), Error> {
    match choice {
        IoChoice::Epoll => Ok((Backend::Epoll, None)),
        IoChoice::IoUring => check().map(|()| (Backend::Uring, None)).map_err(|problem| {
            failure!("{problem}. To run without io_uring instead, remove coreline.io.backend=io_uring")
        }),
        IoChoice::Auto => {
            Ok(check().map_or_else(|problem| (Backend::Epoll, Some(problem)), |()| (Backend::Uring, None)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_io_uring_only_a_node_that_insists_on_it_does_not_start() {
        let (fine, forbidden) = (|| Ok(()), || Err(failure!("forbidden")));
        assert_eq!(decide(IoChoice::Auto, fine), Ok((Backend::Uring, None)));
        assert_eq!(decide(IoChoice::Auto, forbidden), Ok((Backend::Epoll, Some(failure!("forbidden")))));
        assert_eq!(decide(IoChoice::IoUring, fine), Ok((Backend::Uring, None)));
        let refused = decide(IoChoice::IoUring, forbidden).expect_err("it insists");
        assert!(
            refused.message().starts_with("forbidden. ") && refused.message().contains("coreline.io.backend"),
            "{refused}"
        );
        assert_eq!(decide(IoChoice::Epoll, || panic!("nothing to check")), Ok((Backend::Epoll, None)));
    }
}
