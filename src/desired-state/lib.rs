//! The file that `coreline export` prints and `coreline apply` reads, and its difference from a cluster. There is no I/O here:
//! `src/cli/apply` asks the cluster and changes it. `src/docs/apply.md` describes the format.
//!
//! | module | job |
//! | --- | --- |
//! | `state` | what a file or a cluster has |
//! | `yaml` | text to a tree with line numbers, within limits |
//! | `read`, `write` | the tree to a state, and a state to text |
//! | `plan`, `summary` | the changes that lead from one state to another, and their wording |
//! | `lockout_and_exposure_checks` | changes of rights that widen access, lock the user out, or have no effect |

pub mod lockout_and_exposure_checks;
pub mod plan;
pub mod read;
pub mod state;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod write;
mod yaml;

pub use yaml::BYTES_MAX;

/// Reads any text as a file.
///
/// # Panics
/// If a valid file changes its meaning when it is written and read again.
pub fn fuzz(text: &str, units: read::Units) {
    let Ok(file) = read::read(text, units) else { return };
    let again = read::read(&write::to_yaml(&file.state, &file.prefixes), units).expect("it was written here");
    assert_eq!((&again.state, &again.prefixes), (&file.state, &file.prefixes));
}
