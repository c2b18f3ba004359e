//! Serves the manual, if its site is installed beside the binary.
//!
//! The files are read once, at startup. No request reaches the file system, and the manual stays that of the running
//! version while a newer package waits for the restart.

use crate::answer::{Answer, Refusal};
use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue};
use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

/// Where the manual begins.
pub(crate) const PATH: &str = "/manual/";
/// The site's directory, below the parent of the binary's directory. The packages, images and tarballs have it there.
const DIRECTORY: &str = "share/doc/coreline/manual";
/// The limit for all files together, which have about 7 MiB.
const BYTES_MAX: u64 = 32 << 20;
/// The manual shares its origin with the console, so it may neither run inline scripts nor send requests from scripts.
const POLICY: &str = "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; img-src 'self' data:; \
                      font-src 'self'; frame-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'self'";

/// The content type and the bytes of each file of the site, by its path.
#[derive(Debug, Default)]
pub(crate) struct Manual(BTreeMap<String, (&'static str, Bytes)>);

impl Manual {
    /// Reads the manual of this binary. It is empty if none is installed, or if it cannot be read.
    pub(crate) fn installed() -> Self {
        let directory =
            std::env::current_exe().ok().and_then(|binary| Some(binary.parent()?.parent()?.join(DIRECTORY)));
        let Some(directory) = directory.filter(|directory| directory.exists()) else { return Self::default() };
        Self::read(&directory).unwrap_or_else(|error| {
            tracing::warn!(directory = %directory.display(), %error, "failed to read the manual, so it is not served");
            Self::default()
        })
    }

    /// Skips symbolic links: the manual needs no authentication, and a link could lead to any file.
    fn read(directory: &Path) -> io::Result<Self> {
        let (mut files, mut total, mut folders) = (BTreeMap::new(), 0, vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(directory.join(&folder))? {
                let entry = entry?;
                let (path, metadata) = (format!("{folder}{}", entry.file_name().display()), entry.metadata()?);
                if metadata.is_dir() {
                    folders.push(path + "/");
                } else if let Some(content_type) = content_type(&path).filter(|_| metadata.is_file()) {
                    total += metadata.len();
                    if total > BYTES_MAX {
                        return Err(io::Error::other(format!("its files exceed {} MiB", BYTES_MAX >> 20)));
                    }
                    files.insert(path, (content_type, fs::read(entry.path())?.into()));
                }
            }
        }
        Ok(Self(files))
    }

    pub(crate) fn is_installed(&self) -> bool {
        self.0.contains_key("index.html")
    }

    /// Responds to a request for the path below [`PATH`]. Messages name a page as `disks.md`, which leads to `disks.html`.
    pub(crate) fn serve(&self, parts: &[&str]) -> Result<Answer, Refusal> {
        if !self.is_installed() {
            let why = format!(
                "the manual is not installed: for PREFIX/bin/coreline, unpack it into PREFIX/{DIRECTORY} and restart the node"
            );
            return Err(Refusal::new(StatusCode::NOT_FOUND, why));
        }
        let path = parts.join("/");
        if let Some((content_type, bytes)) = self.0.get(&path) {
            let mut answer = Answer::new(StatusCode::OK, content_type, bytes.clone());
            // The names of these files, among them the large search index, change with their content.
            if [".js", ".css", ".woff2"].iter().any(|extension| path.ends_with(extension)) {
                answer = answer.with(CACHE_CONTROL, HeaderValue::from_static("max-age=86400"));
            }
            return Ok(answer.with(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)));
        }
        let page = format!("{}.html", if path.is_empty() { "index" } else { path.trim_end_matches(".md") });
        if self.0.contains_key(&page) {
            Ok(Answer::see(&format!("{PATH}{page}")))
        } else {
            Err(Refusal::not_found(path))
        }
    }
}

fn content_type(path: &str) -> Option<&'static str> {
    Some(match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_the_site_are_served() {
        let top = tempfile::tempdir().expect("a directory");
        let site = top.path().join("manual");
        fs::create_dir_all(site.join("figures")).expect("directories");
        for file in ["index.html", "disks.html", "disks.md", "figures/a.svg", "a.js", "node.key", "../other.html"] {
            fs::write(site.join(file), file).expect("a file");
        }
        std::os::unix::fs::symlink("../other.html", site.join("link.html")).expect("a link");
        std::os::unix::fs::symlink("..", site.join("up")).expect("a link");
        let manual = Manual::read(&site).expect("a manual");
        let header = |parts: &[&str], name| manual.serve(parts).expect("found").into_response().headers()[name].clone();
        assert_eq!(header(&["figures", "a.svg"], "content-type"), "image/svg+xml");
        assert_eq!(header(&["disks.html"], "content-security-policy"), POLICY);
        assert_eq!(header(&["disks.md"], "location"), "/manual/disks.html");
        assert_eq!(["a.js", "disks.html"].map(|file| header(&[file], "cache-control")), ["max-age=86400", "no-store"]);
        assert_eq!(header(&[], "location"), "/manual/index.html");
        for path in ["node.key", "../other.html", "link.html", "up/other.html", "figures", "none.md"] {
            assert_eq!(manual.serve(&[path]).expect_err(path).status, StatusCode::NOT_FOUND);
        }
        fs::File::create(site.join("large.png")).and_then(|file| file.set_len(BYTES_MAX)).expect("a sparse file");
        assert!(Manual::read(&site).is_err());
    }

    #[test]
    fn a_missing_manual_says_where_it_belongs() {
        assert!(Manual::default().serve(&[]).expect_err("no files").why.contains(DIRECTORY));
    }
}
