//! The real object stores of tiered storage. Each does its work on threads of its own, never on a shard.
//!
//! | module | purpose |
//! | --- | --- |
//! | `directory` | a directory, local or on NFS |
//! | `cloud` | S3, Google Cloud Storage and Azure Blob Storage, through the `object_store` crate |
//! | `s3` | the settings of S3, credentials that rotate, and servers that differ in their conditional writes |
//! | `http` | connects `cloud` to the HTTP client, and decides what goes through the proxy |
//! | `permanent_errors` | tells lasting error responses from passing ones |
//! | `turns` | divides the long work of a transfer, so that a shard on the same processor does not wait for it |

mod cloud;
mod directory;
mod http;
mod permanent_errors;
mod s3;
#[cfg(test)]
mod server_tests;
mod turns;

use coreline_config::keys::{self, REMOTE_STORAGE_SSE_KMS_KEY_ID};
use coreline_config::tiering::URL;
use coreline_config::{BrokerConfig, Key};
use coreline_formats::{Error, failure};
use coreline_io::objects::SharedObjectStore;
use std::path::Path;
use std::sync::Arc;

/// Returns the value of a setting, unless it is empty.
fn setting<T>(config: &BrokerConfig, key: Key<T>) -> Option<&str> {
    config.explicit(key.name).map(str::trim).filter(|value| !value.is_empty())
}

/// Opens the object store that the settings name, without a request to it. Returns `None` if they name none.
///
/// # Errors
/// What is wrong with the settings.
pub fn open(config: &BrokerConfig) -> Result<Option<SharedObjectStore>, Error> {
    config.check_tiering_switch()?;
    if !config.has_object_store() {
        return Ok(None);
    }
    let url = config.get(keys::REMOTE_STORAGE_URL).unwrap_or_default();
    if setting(config, REMOTE_STORAGE_SSE_KMS_KEY_ID).is_some() && !url.trim().starts_with("s3://") {
        return Err(failure!(
            "{REMOTE_STORAGE_SSE_KMS_KEY_ID} is only for s3://. Remove it, and set the key in the store itself"
        ));
    }
    let opened = match url.trim().split_once("://") {
        Some(("file", path)) if path.starts_with('/') => {
            directory::Directory::open(Path::new(path)).map(|store| Arc::new(store) as SharedObjectStore)
        }
        Some((scheme @ ("s3" | "gs" | "az"), location)) => {
            cloud::Cloud::open(config, scheme, location).map(|store| Arc::new(store) as SharedObjectStore)
        }
        _ => Err("expected s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory".into()),
    };
    opened.map(Some).map_err(|problem| problem.about(URL))
}

#[cfg(test)]
mod tests {
    use super::*;

    type Settings<'a> = &'a [(&'a str, &'a str)];

    /// Opening makes no request. The endpoint is on loopback all the same.
    #[test]
    fn incomplete_settings_are_refused_with_advice() {
        let keys = [
            (keys::REMOTE_STORAGE_ACCESS_KEY_ID.name, "id"),
            (keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name, "c2VjcmV0"),
        ];
        let table: [(&str, Settings<'_>, &str); 15] = [
            ("az://container", &[keys[0], keys[1], (REMOTE_STORAGE_SSE_KMS_KEY_ID.name, "key")], "only for s3://"),
            (
                "s3://bucket",
                &[(keys::REMOTE_STORAGE_CREDENTIALS_FILE.name, "/no/such/file")],
                "cannot read /no/such/file",
            ),
            (
                "s3://bucket",
                &[keys[0], keys[1], (keys::REMOTE_STORAGE_PROXY_URL.name, "socks5://127.0.0.1:1")],
                "expected http://host:port",
            ),
            (
                "s3://bucket",
                &[keys[0], keys[1], (keys::REMOTE_STORAGE_PATH_STYLE_ACCESS.name, "false")],
                "requires a host name",
            ),
            ("bucket", &[], "expected s3://"),
            ("file://relative", &[], "expected s3://"),
            ("file:///no/such/directory", &[], "create it"),
            ("s3://", &keys, "bucket name"),
            ("s3://id:secret@bucket", &keys, "bucket name"),
            ("s3://bucket/a//b", &keys, "prefix"),
            ("s3://bucket", &keys[..1], "no credentials"),
            ("az://container", &keys[..1], "no credentials"),
            ("gs://bucket", &keys, "no credentials"),
            ("s3://bucket/prefix/", &keys, ""),
            ("az://container", &keys, ""),
        ];
        for (url, more, expected) in table {
            let settings = [&[(URL, url), (keys::REMOTE_STORAGE_ENDPOINT.name, "http://127.0.0.1:1")], more].concat();
            let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
            let said = open(&BrokerConfig::from_settings(settings).expect("valid"))
                .err()
                .map(Error::into_message)
                .unwrap_or_default();
            assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{url}: {said}");
        }
    }
}
