//! What is particular to S3: its settings, credentials that rotate, and servers that differ in checksums and conditional writes.

use crate::cloud::Client;
use crate::permanent_errors::Rejection;
use crate::setting;
use crate::turns::S3Crypto;
use coreline_config::keys::{
    self, REMOTE_STORAGE_CREDENTIALS_FILE, REMOTE_STORAGE_ENDPOINT, REMOTE_STORAGE_PATH_STYLE_ACCESS,
};
use coreline_config::{BrokerConfig, parse_properties};
use coreline_formats::failure;
use coreline_formats::text::decode;
use object_store::aws::{AmazonS3Builder, AwsCredential};
use object_store::path::Path;
use object_store::{CredentialProvider, Error, ObjectStoreExt, PutMode, PutPayload, PutResult, UpdateVersion};
use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// How long credentials from a file are used before it is read again.
const REREAD_AFTER: Duration = if cfg!(test) { Duration::ZERO } else { Duration::from_secs(1) };
/// An entity tag that no object has.
const STALE_TAG: &str = "00000000000000000000000000000001";

/// Applies the settings. The caller has checked that there are credentials.
pub(crate) fn builder(config: &BrokerConfig, bucket: &str) -> Result<AmazonS3Builder, coreline_formats::Error> {
    let setting = |key| setting(config, key);
    let mut s3 = if config.get(keys::REMOTE_STORAGE_INSTANCE_CREDENTIALS) {
        AmazonS3Builder::from_env()
    } else {
        AmazonS3Builder::new()
    };
    if let Some(path) = setting(REMOTE_STORAGE_CREDENTIALS_FILE) {
        let last = Mutex::new((Instant::now(), read_credentials(path)?));
        s3 = s3.with_credentials(Arc::new(CredentialsFile { path: path.to_owned(), last }));
    } else if let Some((id, secret)) =
        setting(keys::REMOTE_STORAGE_ACCESS_KEY_ID).zip(setting(keys::REMOTE_STORAGE_SECRET_ACCESS_KEY))
    {
        s3 = s3.with_access_key_id(id).with_secret_access_key(secret);
        s3 = setting(keys::REMOTE_STORAGE_SESSION_TOKEN).into_iter().fold(s3, AmazonS3Builder::with_token);
    }
    if config.get(REMOTE_STORAGE_PATH_STYLE_ACCESS) {
        s3 = setting(REMOTE_STORAGE_ENDPOINT).into_iter().fold(s3, AmazonS3Builder::with_endpoint);
    } else {
        let endpoint = setting(REMOTE_STORAGE_ENDPOINT).map(|endpoint| virtual_host(endpoint, bucket)).transpose()?;
        s3 = endpoint.into_iter().fold(s3.with_virtual_hosted_style_request(true), AmazonS3Builder::with_endpoint);
    }
    // Without the setting, the region is that of the environment, or us-east-1.
    s3 = crate::setting(config, keys::REMOTE_STORAGE_REGION).into_iter().fold(s3, AmazonS3Builder::with_region);
    s3 = setting(keys::REMOTE_STORAGE_SSE_KMS_KEY_ID).into_iter().fold(s3, AmazonS3Builder::with_sse_kms_encryption);
    Ok(s3.with_crypto_provider(Arc::new(S3Crypto)).with_bucket_name(bucket).with_disable_bulk_delete(true))
}

fn virtual_host(endpoint: &str, bucket: &str) -> Result<String, coreline_formats::Error> {
    let is_name =
        |uri: hyper::Uri| uri.host().is_some_and(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err());
    if !endpoint.parse().is_ok_and(is_name) {
        return Err(failure!(
            "{REMOTE_STORAGE_PATH_STYLE_ACCESS}=false requires a host name in {REMOTE_STORAGE_ENDPOINT}, but that is {endpoint}"
        ));
    }
    Ok(endpoint.trim_end_matches('/').replacen("://", &format!("://{bucket}."), 1))
}

/// Reads the default profile. The lines of a profile are properties.
fn read_credentials(path: &str) -> Result<Arc<AwsCredential>, coreline_formats::Error> {
    let unreadable = |why: String| format!("{REMOTE_STORAGE_CREDENTIALS_FILE}: cannot read {path}: {why}");
    let bytes = std::fs::read(path).map_err(|error| unreadable(error.to_string()))?;
    let text = decode(&bytes).map_err(|error| unreadable(error.to_string()))?;
    let lines = text.lines().map(str::trim).skip_while(|line| *line != "[default]").skip(1);
    let lines: Vec<&str> = lines.take_while(|line| !line.starts_with('[')).collect();
    let profile = parse_properties(&lines.join("\n")).unwrap_or_default();
    let value = |key: &str| {
        let line = profile.iter().find(|line| line.key.eq_ignore_ascii_case(key))?;
        // A request cannot be signed with anything else.
        Some(line.value.trim().to_owned()).filter(|v| !v.is_empty() && v.bytes().all(|byte| byte.is_ascii_graphic()))
    };
    let (key_id, secret_key) = value("aws_access_key_id").zip(value("aws_secret_access_key")).ok_or_else(|| {
        format!("{REMOTE_STORAGE_CREDENTIALS_FILE}: expected [default] with aws_access_key_id and aws_secret_access_key in {path}")
    })?;
    Ok(Arc::new(AwsCredential { key_id, secret_key, token: value("aws_session_token") }))
}

/// Credentials that another program replaces while the broker runs.
#[derive(Debug)]
struct CredentialsFile {
    path: String,
    /// When the file was last read, and its last valid contents.
    last: Mutex<(Instant, Arc<AwsCredential>)>,
}

#[async_trait::async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.0.elapsed() >= REREAD_AFTER {
            // The file may be in the middle of a change. If it stays invalid, the store will reject the old credentials.
            *last = (Instant::now(), read_credentials(&self.path).unwrap_or_else(|_| Arc::clone(&last.1)));
        }
        Ok(Arc::clone(&last.1))
    }
}

/// Learns whether a server wants the header `x-amz-checksum-sha256`. Object Lock requires it, and some servers reject it, each
/// with another error. So a rejected write is repeated the other way. The signature covers the same digest in both.
pub(crate) struct Checksums {
    /// The client that sends the header.
    with_header: Client,
    /// A write with the header has succeeded, so rejections have other causes.
    is_accepted: AtomicBool,
    /// The last successful write had no header. That is not final: Object Lock can be enabled later.
    is_omitted: AtomicBool,
}

impl Checksums {
    pub(crate) const fn new(with_header: Client) -> Self {
        Self { with_header, is_accepted: AtomicBool::new(false), is_omitted: AtomicBool::new(false) }
    }

    /// Calls `put` with the client that the server accepts. `plain` sends no header.
    pub(crate) async fn write<F>(&self, plain: Client, put: impl Fn(Client) -> F) -> Result<PutResult, Error>
    where
        F: Future<Output = Result<PutResult, Error>>,
    {
        let client = |omits| Arc::clone(if omits { &plain } else { &self.with_header });
        let mut omits = self.is_omitted.load(Relaxed);
        let mut result = put(client(omits)).await;
        if let Some(first) = lasting_rejection(&result).filter(|_| omits || !self.is_accepted.load(Relaxed)) {
            omits = !omits;
            let again = put(client(omits)).await;
            if let Some(second) = lasting_rejection(&again) {
                // Either may be about the header, and hide the cause that the operator must remove.
                let both = first.and(if omits { "Without a checksum" } else { "With a checksum" }, second);
                return Err(Error::Generic { store: "S3", source: Box::new(both) });
            }
            result = again;
        }
        result.inspect(|_| {
            self.is_omitted.store(omits, Relaxed);
            self.is_accepted.store(!omits, Relaxed);
        })
    }
}

fn lasting_rejection(result: &Result<PutResult, Error>) -> Option<&Rejection> {
    Rejection::behind(result.as_ref().err()?).filter(|rejection| rejection.is_lasting)
}

/// Learns how a server wants entity tags in `If-Match`. HTTP puts them in quotes, but Ceph RGW and DigitalOcean Spaces are
/// reported to reject those.
#[derive(Debug, Default)]
pub(crate) struct EntityTags {
    /// Known once a conditional write has succeeded.
    are_quoted: OnceLock<bool>,
}

impl EntityTags {
    /// Replaces an object if it has this tag.
    pub(crate) async fn replace(
        &self,
        client: &Client,
        path: &Path,
        payload: PutPayload,
        tag: &str,
    ) -> Result<PutResult, Error> {
        let put = |tag: &str| {
            let mode = PutMode::Update(UpdateVersion { e_tag: Some(tag.to_owned()), version: None });
            client.put_opts(path, payload.clone(), mode.into())
        };
        let bare = tag.trim_matches('"');
        if let Some(are_quoted) = self.are_quoted.get() {
            return put(if *are_quoted { tag } else { bare }).await;
        }
        let conflict = match put(tag).await {
            Err(conflict @ Error::Precondition { .. }) if bare != tag => conflict,
            other => return other.inspect(|_| _ = self.are_quoted.set(true)),
        };
        match client.get(path).await {
            Ok(found) if found.meta.e_tag.as_deref() == Some(tag) => {}
            Ok(_) | Err(Error::NotFound { .. }) => return Err(conflict),
            Err(error) => return Err(error),
        }
        // The server has rejected the right tag. It must not take one without quotes for no condition at all.
        match put(STALE_TAG).await {
            Err(Error::Precondition { .. }) => put(bare).await.inspect(|_| _ = self.are_quoted.set(false)),
            Err(error) => Err(error),
            Ok(_) => {
                Err(Error::NotSupported { source: "it ignores If-Match, but conditional writes are required".into() })
            }
        }
    }
}
