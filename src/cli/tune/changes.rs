//! Applies changes, and undoes them. The previous values are recorded before the first change is made, so an
//! interrupted run can be undone, too.

use super::host::Host;
use crate::dry_run::DryRun;
use crate::log::data_dir::write_file;
use coreline_formats::{Error, failure};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};

/// A reboot empties `/run`, and resets the values that the record is about.
const RECORD: &str = "/run/coreline-tune/undo.json";

/// A new value for a file in `/sys` or `/proc`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) path: String,
    pub(super) from: String,
    pub(super) to: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Changed,
    Planned,
    Skipped,
    Failed,
}

#[derive(Debug, Serialize)]
pub(super) struct Attempt {
    #[serde(flatten)]
    pub(super) change: Change,
    pub(super) outcome: Outcome,
    /// Why it was skipped or has failed.
    pub(super) reason: Option<String>,
}

fn attempt(host: &Host, change: Change, dry_run: DryRun) -> Attempt {
    if dry_run.is_on {
        return Attempt { change, outcome: Outcome::Planned, reason: None };
    }
    let reason = host.write(&change.path, &change.to).err().map(|cause| explained(&cause));
    Attempt { change, outcome: if reason.is_none() { Outcome::Changed } else { Outcome::Failed }, reason }
}

fn explained(cause: &io::Error) -> String {
    match cause.kind() {
        ErrorKind::PermissionDenied => format!("{cause}; run this command as root"),
        ErrorKind::ReadOnlyFilesystem => format!("{cause}; run this command on the host, not in a container"),
        _ => cause.to_string(),
    }
}

/// Makes the changes. One that fails does not stop the others.
pub(super) fn apply(host: &Host, changes: Vec<Change>, dry_run: DryRun) -> Result<Vec<Attempt>, Error> {
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let mut record = read_record(host)?;
    for change in &changes {
        match record.iter_mut().find(|known| known.path == change.path) {
            // Undoing leads back to the value before the first run.
            Some(known) => known.to.clone_from(&change.to),
            None => record.push(change.clone()),
        }
    }
    dry_run.or_else(|| write_record(host, &record)).map_err(|why| why.about("nothing was changed"))?;
    Ok(changes.into_iter().map(|change| attempt(host, change, dry_run)).collect())
}

/// Restores the recorded values, unless something else has changed them since. What fails stays in the record.
pub(super) fn undo(host: &Host, dry_run: DryRun) -> Result<Vec<Attempt>, Error> {
    let (record, mut attempts, mut left) = (read_record(host)?, Vec::new(), Vec::new());
    for applied in record.iter().rev() {
        let change = Change { path: applied.path.clone(), from: applied.to.clone(), to: applied.from.clone() };
        let skipped = |change, reason| Attempt { change, outcome: Outcome::Skipped, reason: Some(reason) };
        let done = match host.value(&applied.path) {
            Some(present) if present == applied.from => continue,
            Some(present) if present == applied.to => attempt(host, change, dry_run),
            Some(present) => skipped(change, format!("something else has since set it to {present}")),
            None => skipped(change, "it no longer exists".to_owned()),
        };
        if done.outcome == Outcome::Failed {
            left.insert(0, applied.clone());
        }
        attempts.push(done);
    }
    if left != record {
        dry_run.or_else(|| write_record(host, &left))?;
    }
    Ok(attempts)
}

fn read_record(host: &Host) -> Result<Vec<Change>, Error> {
    let file = host.real(RECORD);
    match fs::read(&file) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|cause| {
            failure!("{} is corrupt: {cause}; delete it, and reboot to restore the previous values", file.display())
        }),
        Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(cause) => Err(failure!("cannot read {}: {}", file.display(), explained(&cause))),
    }
}

fn write_record(host: &Host, record: &[Change]) -> Result<(), Error> {
    let file = host.real(RECORD);
    let write = || {
        if record.is_empty() {
            return fs::remove_file(&file);
        }
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        write_file(&file, &serde_json::to_vec_pretty(record)?)
    };
    write().map_err(|cause| failure!("cannot write {}: {}", file.display(), explained(&cause)))
}
