//! The stylesheet and the script. Their addresses change with their text, so that browsers may keep them.

use crate::answer::{Answer, Refusal};
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, HeaderValue};

/// A file that pages load.
#[derive(Debug)]
pub(super) struct Asset {
    name: &'static str,
    extension: &'static str,
    content_type: &'static str,
    text: &'static str,
}

pub(super) const STYLE: Asset = Asset {
    name: "style",
    extension: "css",
    content_type: "text/css; charset=utf-8",
    text: include_str!("assets/style.css"),
};

pub(super) const SCRIPT: Asset = Asset {
    name: "script",
    extension: "js",
    content_type: "text/javascript; charset=utf-8",
    text: include_str!("assets/script.js"),
};

impl Asset {
    fn file(&self) -> String {
        format!("{}-{:08x}.{}", self.name, crc32c::crc32c(self.text.as_bytes()), self.extension)
    }

    /// Returns the path by which pages load the file.
    pub(super) fn path(&self) -> String {
        format!("/console/assets/{}", self.file())
    }
}

/// Answers with the file of this name.
pub(super) fn find(name: &str) -> Result<Answer, Refusal> {
    let asset = [STYLE, SCRIPT].into_iter().find(|asset| asset.file() == name);
    let asset = asset.ok_or_else(|| Refusal::not_found(name))?;
    let kept = HeaderValue::from_static("private, max-age=31536000, immutable");
    Ok(Answer::new(StatusCode::OK, asset.content_type, asset.text).with(CACHE_CONTROL, kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_found_by_the_paths_in_pages() {
        for asset in [STYLE, SCRIPT] {
            let path = asset.path();
            let name = path.strip_prefix("/console/assets/").expect("where the console looks");
            assert!(find(name).is_ok() && find(&name.replace('-', "_")).is_err(), "{name}");
        }
    }
}
