//! S3, Google Cloud Storage and Azure Blob Storage. HTTP, TLS and signing run on one thread of their own.

use crate::http::Connector;
use crate::permanent_errors::Rejection;
use crate::s3::{self, Checksums, EntityTags};
use bytes::Bytes;
use coreline_config::BrokerConfig;
use coreline_config::keys::{
    self, REMOTE_STORAGE_ACCESS_KEY_ID, REMOTE_STORAGE_ENDPOINT, REMOTE_STORAGE_INSTANCE_CREDENTIALS,
    REMOTE_STORAGE_SECRET_ACCESS_KEY,
};
use coreline_formats::failure;
use coreline_io::give_way;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{BackoffConfig, Error, GetOptions, ObjectStoreExt, PutMode, PutPayload, RetryConfig, UpdateVersion};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

pub(crate) type Client = Arc<dyn object_store::ObjectStore>;

pub(crate) struct Cloud {
    client: Client,
    prefix: Path,
    /// Only for S3.
    tags: Option<Arc<EntityTags>>,
    /// Only for S3, unless the settings disable checksums.
    checksums: Option<Arc<Checksums>>,
    thread: tokio::runtime::Handle,
    /// Dropping this ends the thread.
    _end: oneshot::Sender<()>,
}

/// Builds the client. Without credentials, `object_store` would ask the instance-metadata service, so that is refused here
/// unless the settings allow it.
fn client(
    config: &BrokerConfig,
    scheme: &str,
    bucket: &str,
    checksum: Option<Checksum>,
) -> Result<Client, coreline_formats::Error> {
    let setting = |key| crate::setting(config, key);
    let is_ambient = config.get(REMOTE_STORAGE_INSTANCE_CREDENTIALS);
    let (endpoint, keys) = (
        setting(REMOTE_STORAGE_ENDPOINT),
        setting(REMOTE_STORAGE_ACCESS_KEY_ID).zip(setting(REMOTE_STORAGE_SECRET_ACCESS_KEY)),
    );
    let (has_credentials, needed) = match scheme {
        "gs" => (
            setting(keys::REMOTE_STORAGE_SERVICE_ACCOUNT_FILE).is_some(),
            keys::REMOTE_STORAGE_SERVICE_ACCOUNT_FILE.name.to_owned(),
        ),
        "s3" if setting(keys::REMOTE_STORAGE_CREDENTIALS_FILE).is_some() => (true, String::new()),
        _ => (keys.is_some(), format!("{REMOTE_STORAGE_ACCESS_KEY_ID} and {REMOTE_STORAGE_SECRET_ACCESS_KEY}")),
    };
    if !has_credentials && !is_ambient {
        return Err(failure!(
            "no credentials: set {needed}, or {REMOTE_STORAGE_INSTANCE_CREDENTIALS}=true to use those of the machine"
        ));
    }
    let is_url =
        |text: &str| text.parse::<hyper::Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    if let Some(other) = endpoint.filter(|endpoint| !is_url(endpoint)) {
        return Err(failure!("{REMOTE_STORAGE_ENDPOINT} must be an http:// or https:// address, but is {other}"));
    }
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    let connector =
        Connector::new(setting(keys::REMOTE_STORAGE_CA_FILE), endpoint, setting(keys::REMOTE_STORAGE_PROXY_URL))?;
    // Few retries: the callers back off, and read the manifest again.
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
    let retry = RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(30) };
    let built = match scheme {
        "s3" => {
            let s3 = s3::builder(config, bucket)?.with_allow_http(is_plain);
            let s3 = checksum.into_iter().fold(s3, AmazonS3Builder::with_checksum_algorithm);
            s3.with_retry(retry).with_http_connector(connector).build().map(|store| Arc::new(store) as Client)
        }
        "gs" => {
            let mut gs =
                if is_ambient { GoogleCloudStorageBuilder::from_env() } else { GoogleCloudStorageBuilder::new() };
            gs = setting(keys::REMOTE_STORAGE_SERVICE_ACCOUNT_FILE)
                .into_iter()
                .fold(gs, GoogleCloudStorageBuilder::with_service_account_path);
            gs = endpoint.into_iter().fold(gs, GoogleCloudStorageBuilder::with_base_url).with_bucket_name(bucket);
            // Bulk deletes use the JSON API. All other requests need only the XML API, and an endpoint may offer no more.
            gs = gs.with_disable_bulk_delete(true);
            gs.with_retry(retry).with_http_connector(connector).build().map(|store| Arc::new(store) as Client)
        }
        _ => {
            let mut az = if is_ambient { MicrosoftAzureBuilder::from_env() } else { MicrosoftAzureBuilder::new() };
            az = setting(REMOTE_STORAGE_ACCESS_KEY_ID).into_iter().fold(az, MicrosoftAzureBuilder::with_account);
            az = setting(REMOTE_STORAGE_SECRET_ACCESS_KEY).into_iter().fold(az, MicrosoftAzureBuilder::with_access_key);
            az = endpoint.map(str::to_owned).into_iter().fold(az, MicrosoftAzureBuilder::with_endpoint);
            az = az.with_container_name(bucket).with_allow_http(is_plain);
            az.with_retry(retry).with_http_connector(connector).build().map(|store| Arc::new(store) as Client)
        }
    };
    built.map_err(|error| failure!("{error}"))
}

fn classify(error: Error) -> ObjectError {
    if let Some(rejection) = Rejection::behind(&error) {
        let message = rejection.to_string();
        return if rejection.is_lasting { ObjectError::Refused(message) } else { ObjectError::Unavailable(message) };
    }
    match error {
        Error::AlreadyExists { .. } | Error::Precondition { .. } | Error::NotModified { .. } => ObjectError::Conflict,
        // A missing object is not an error here, so it is the bucket that is missing.
        Error::NotFound { .. }
        | Error::PermissionDenied { .. }
        | Error::Unauthenticated { .. }
        | Error::NotSupported { .. }
        | Error::NotImplemented { .. } => ObjectError::Refused(error.to_string()),
        _ => ObjectError::Unavailable(error.to_string()),
    }
}

impl Cloud {
    /// `location` is the bucket, optionally followed by `/` and a prefix.
    pub(crate) fn open(config: &BrokerConfig, scheme: &str, location: &str) -> Result<Self, coreline_formats::Error> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        if bucket.is_empty() || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)) {
            return Err(failure!(
                "expected a bucket name of letters, digits, dots, hyphens and underscores after {scheme}://"
            ));
        }
        let prefix = Path::parse(prefix).map_err(|error| format!("invalid prefix: {error}"))?;
        let has_checksums = scheme == "s3" && config.get(keys::REMOTE_STORAGE_CHECKSUM_ENABLE);
        // The signature needs this digest anyway.
        let with_header = has_checksums.then(|| client(config, scheme, bucket, Some(Checksum::SHA256))).transpose()?;
        let checksums = with_header.map(Checksums::new).map(Arc::new);
        let client = client(config, scheme, bucket, None)?;
        let no_thread = |error| format!("cannot start a thread: {error}");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_thread)?;
        let (thread, (_end, ended)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new()
            .name("tiering".to_owned())
            .spawn(move || {
                // The thread shares its processor with a shard, whose clients should not wait for a transfer.
                give_way();
                runtime.block_on(ended)
            })
            .map_err(no_thread)?;
        Ok(Self { client, prefix, tags: (scheme == "s3").then(Arc::default), checksums, thread, _end })
    }

    fn run<T: Send + 'static, F>(&self, key: &str, request: impl FnOnce(Client, Path) -> F) -> Response<T>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let path = Path::from_iter(self.prefix.parts().chain(Path::from(key).parts()));
        let task = self.thread.spawn(request(Arc::clone(&self.client), path));
        Box::pin(
            async move { task.await.map_err(|error| ObjectError::Unavailable(error.to_string()))?.map_err(classify) },
        )
    }
}

impl ObjectStore for Cloud {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.run(key, async move |client, path| {
            match client.get_opts(&path, GetOptions::new().with_range(range)).await {
                Ok(found) => {
                    let version = Version { tag: found.meta.e_tag.clone(), generation: found.meta.version.clone() };
                    Ok(Some((found.bytes().await?, version)))
                }
                Err(Error::NotFound { .. }) => Ok(None),
                // The object is truncated, which its reader finds out as it does in a directory: from the missing bytes.
                Err(error) if Rejection::behind(&error).is_some_and(|rejection| rejection.is_beyond_end) => {
                    Ok(Some((Bytes::new(), Version::default())))
                }
                Err(error) => Err(error),
            }
        })
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        let mode = match condition {
            Condition::Unique => PutMode::Overwrite,
            Condition::Absent => PutMode::Create,
            Condition::Matches(Version { tag, generation }) => {
                PutMode::Update(UpdateVersion { e_tag: tag, version: generation })
            }
        };
        let (tags, checksums) = (self.tags.clone(), self.checksums.clone());
        self.run(key, async move |client, path| {
            let (tags, mode, path, payload) = (&tags, &mode, &path, &PutPayload::from_iter(parts));
            let write = move |client: Client| async move {
                match (tags, mode) {
                    (Some(tags), PutMode::Update(UpdateVersion { e_tag: Some(tag), .. })) => {
                        tags.replace(&client, path, payload.clone(), tag).await
                    }
                    _ => client.put_opts(path, payload.clone(), mode.clone().into()).await,
                }
            };
            let put = match checksums {
                Some(checksums) => checksums.write(client, write).await?,
                None => write(client).await?,
            };
            Ok(Version { tag: put.e_tag, generation: put.version })
        })
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.run(folder, async move |client, path| {
            let listed = client.list_with_delimiter(Some(&path)).await?;
            let paths = listed.common_prefixes.iter().chain(listed.objects.iter().map(|object| &object.location));
            Ok(paths.filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.run(key, async move |client, path| match client.delete(&path).await {
            Err(Error::NotFound { .. }) => Ok(()),
            other => other,
        })
    }
}
