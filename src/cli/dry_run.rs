//! `--dry-run`, the flag of every command that changes something.

use coreline_client::topic_changes::Mode;

/// Makes a command print what it would do. It wins over `--execute`, `--yes` and `--apply`, so that it can be added to any
/// command line.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct DryRun {
    /// Check the command and print what it would do, without changing anything.
    #[arg(id = "dry_run", long = "dry-run")]
    pub(crate) is_on: bool,
}

impl DryRun {
    /// Returns whether the broker makes a change or only validates it, for the APIs that can do both.
    pub(crate) const fn mode(self) -> Mode {
        if self.is_on { Mode::ValidateOnly } else { Mode::Apply }
    }

    /// Returns the words for what was done, or for what would be.
    pub(crate) const fn words<'a>(self, done: &'a str, planned: &'a str) -> &'a str {
        if self.is_on { planned } else { done }
    }

    /// Makes a change, unless this is a dry run.
    pub(crate) fn or_else<E>(self, change: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if self.is_on { Ok(()) } else { change() }
    }
}
