//! What a node tells operators about itself beyond its metrics: its log levels, and the files of a debug bundle.
//!
//! | file | job |
//! | --- | --- |
//! | `process` | the log and the host, which belong to the process and not to a node |
//! | `settings` | the effective settings, without secrets |
//! | `redact` | removes credentials from URLs |

mod process;
mod redact;
mod settings;

pub use process::{LOG_LEVELS, LevelChange, Process, ROOT_LOGGER, install_process};
pub(crate) use process::{process, process_files};
pub use redact::without_url_credentials;
pub(crate) use settings::settings_file;
