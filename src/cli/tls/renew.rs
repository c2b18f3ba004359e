//! `coreline tls renew`: replaces the keys and certificates that the CA of a directory has issued. Their names stay, and
//! with them the principals.

use super::{DAYS, existing_authority, parse_days, replace, valid};
use crate::dry_run::DryRun;
use crate::log::data_dir::names;
use coreline_client::in_words::printable;
use coreline_formats::text::Unchecked;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

#[derive(Debug, clap::Args)]
pub(super) struct RenewArgs {
    /// The directory of `coreline cluster init` or `coreline tls init`, with ca.pem and ca-key.pem.
    directory: PathBuf,
    /// The validity period of the new certificates, rounded up to days; days if it has no unit.
    #[arg(long, default_value_t = DAYS, value_name = "DURATION", value_parser = parse_days)]
    days: u32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Returns the PEM files in a directory, and down to `depth` levels below it.
fn pem_files(directory: &Path, depth: usize) -> Result<Vec<PathBuf>, Error> {
    let mut all = names(directory).map_err(|cause| failure!("{}: {cause}", directory.display()))?;
    all.sort();
    let mut found = Vec::new();
    for path in all.iter().filter(|name| !name.starts_with('.')).map(|name| directory.join(name)) {
        if path.is_dir() && depth > 0 {
            found.extend(pem_files(&path, depth - 1)?);
        } else if path.is_file() && path.extension().is_some_and(|extension| extension == "pem") {
            found.push(path);
        }
    }
    Ok(found)
}

pub(super) fn renew(args: &RenewArgs, now: SystemTime) -> Result<String, Error> {
    let directory = std::path::absolute(&args.directory).map_err(|e| failure!("{}: {e}", args.directory.display()))?;
    let (authority, validity) = (existing_authority(&directory, now)?, valid(now, args.days));
    let mut renewed = Vec::new();
    for file in pem_files(&directory, 1)? {
        let bytes = fs::read(&file).map_err(|cause| failure!("{}: {cause}", file.display()))?;
        // Comments may have any bytes, and a file of somebody else must not stop the others from being renewed.
        let pem = Unchecked::decode(&bytes);
        if let Some((name, hosts)) = authority.owner_of(&pem.text) {
            renewed.push((file, authority.issue(&name, hosts, validity.clone())?));
        } else if let Some(flaw) = pem.flaw_in(&pem.text) {
            tracing::warn!("skipping {}: {flaw}", file.display());
        }
    }
    if renewed.is_empty() {
        return Err(failure!(
            "{}: found no .pem file with a key and a certificate of this CA, here or one level below. Copy the nodes' \
             files into it, or create new ones with `coreline cluster init` or `coreline tls init`",
            directory.display()
        ));
    }
    args.dry_run.or_else(|| renewed.iter().try_for_each(|(file, text)| replace(file, text)))?;
    let files: Vec<_> = renewed.iter().map(|(file, _)| file.to_string_lossy()).collect();
    let wanted = jiff::Timestamp::try_from(validity.end).map_err(|error| error.to_string())?;
    let of_authority = authority.not_after().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let end = of_authority.map_or(wanted, |end| end.min(wanted));
    if end < wanted {
        tracing::warn!(
            "the CA expires on {}, and these certificates with it; replace the CA before then",
            end.strftime("%F")
        );
    }
    let verb = args.dry_run.words("renewed", "would renew");
    let lines: Vec<String> = files.iter().map(|file| format!("{verb} {}\n", printable(file))).collect();
    let text = format!(
        "{}The new certificates expire on {}. Copy each file over the one that its node or client uses. A node loads it \
         within 10 seconds, without a restart.\n",
        lines.concat(),
        end.strftime("%F")
    );
    Ok(crate::json_or_text(args.json, json!({ "files": files, "expires": format!("{end:.0}") }), text))
}
