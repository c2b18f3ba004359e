//! Requests to the source of a mirror, other than fetches. All of them only read.

mod missing_apis;

use super::source_error::{check, is_unsupported};
use crate::copied_topic_settings::Settings;
use crate::fetch_session::Key;
use crate::source_response_parsing::{Cluster, cluster_id_of, read_acls, read_quotas};
use crate::source_security_settings;
use crate::topic_selection::LOCAL_RETENTION;
use coreline_cluster::controller::commands::SourceSecurity;
use coreline_cluster::controller::mirrors::{Extras, Link, SourceAccess};
use coreline_cluster::controller::object_store::production_of;
use coreline_config::resource_type::TOPIC;
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::mirror::{DescribeMirrorRequest, DescribeMirrorResponse};
use coreline_formats::protocol::source_versions::{MissingApi, SourceVersions};
use coreline_formats::{Error, ErrorKind, failure};
use coreline_node::Shard;
use coreline_node::peers::{Connection, Peers};
use coreline_security::settings::{AllowedPaths, ClientSecurity};
use futures_util::future::try_join_all;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest,
    OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::Request;
use missing_apis::{PERMISSIONS_FROM, STABLE_OFFSETS_FROM, too_old};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the source may take for a response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How many brokers are asked for metadata before the source counts as unreachable.
const ATTEMPTS_MAX: usize = 4;
/// The timestamps with which ListOffsets asks for the log start offset and for the high watermark.
pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
/// The number that stands for any value in an ACL filter.
const ANY: i8 = 1;

/// Which topics to list.
#[derive(Clone, Copy)]
pub(super) enum Listing<'a> {
    Named(&'a [Arc<str>]),
    All,
    /// All, and what the mirror may do with them.
    WithPermissions,
}

/// The connections of one shard to a source.
pub(super) struct Source {
    /// A rehearsal has none: it has the credentials of production, and must not use them.
    peers: Option<Rc<Peers>>,
    access: SourceAccess,
    /// Empty while a new link is being checked.
    cluster_id: String,
    bootstrap: Vec<Endpoint>,
    brokers: RefCell<BTreeMap<i32, Endpoint>>,
    /// Selects the broker for requests that any can answer. It moves on after each failure.
    turn: Cell<usize>,
    is_coreline: Cell<Option<bool>>,
    /// Those of the broker that has last sent metadata. Requests go by the versions of their own connection.
    versions: RefCell<Rc<SourceVersions>>,
    /// Why this broker cannot use the settings of the link. It has no address then, and every request fails.
    pub(super) unusable: Option<Error>,
}

fn failed(to: &Endpoint, error: impl Display) -> Error {
    failure!("the request to the source at {to} failed: {error}")
}

fn unsupported(missing: MissingApi) -> Error {
    Error::new(ErrorKind::Unsupported, missing.to_string())
}

/// Lets a missing API count as any other failure, which neither [blocks](super::source_error::needs_operator) a job at once nor
/// leaves a group out.
fn without_kind(error: Error) -> Error {
    error.into_message().into()
}

fn cannot_reach(error: impl Display) -> Error {
    failure!("cannot reach the source: {error}")
}

fn all_settings_of(topic: &str) -> DescribeConfigsResource {
    let resource = DescribeConfigsResource::default().with_resource_type(TOPIC);
    resource.with_resource_name(text(topic)).with_configuration_keys(None)
}

/// Returns a request for all ACLs.
pub(super) fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

/// The request must not create a topic: a mirror never changes its source.
fn metadata_request(listing: Listing<'_>, version: i16) -> MetadataRequest {
    let topic = |name: &Arc<str>| MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let topics = if let Listing::Named(names) = listing { Some(names.iter().map(topic).collect()) } else { None };
    let has_permissions = matches!(listing, Listing::WithPermissions) && version >= PERMISSIONS_FROM;
    MetadataRequest::default()
        .with_topics(topics)
        .with_allow_auto_topic_creation(false)
        .with_include_cluster_authorized_operations(has_permissions)
        .with_include_topic_authorized_operations(has_permissions)
}

/// The Kerberos library takes its keytab and its tickets from the environment of the process, whatever the settings name.
fn check_kerberos(security: &ClientSecurity, allowed: Option<&AllowedPaths>) -> Result<(), Error> {
    let kerberos = security.login.as_ref().and_then(|login| login.kerberos.as_ref());
    if let (Some(_), Some(allowed), Ok(keytab)) = (kerberos, allowed, std::env::var("KRB5_CLIENT_KTNAME")) {
        let keytab = Path::new(keytab.trim_start_matches("FILE:"));
        allowed.check("KRB5_CLIENT_KTNAME of this broker", keytab).map_err(|error| error.to_string())?;
    }
    for (name, file) in kerberos.iter().flat_map(|kerberos| kerberos.environment()) {
        if !std::env::var(name).is_ok_and(|set| set.trim_start_matches("FILE:") == file.trim_start_matches("FILE:")) {
            return Err(failure!(
                "sasl.jaas.config of the source: start every broker with {name} set to the file that it names"
            ));
        }
    }
    Ok(())
}

/// Returns the addresses and the security settings of a source, if this node can and may use them.
fn usable_settings(config: &BrokerConfig, stored: &SourceAccess) -> Result<(Vec<Endpoint>, ClientSecurity), Error> {
    let (bootstrap, mut security) =
        source_security_settings::read(&source_security_settings::decrypt(stored, &config.credential_keys)?)?;
    let allowed = config.mirror_paths();
    if let Some(allowed) = &allowed {
        allowed.limit(&mut security).map_err(|error| error.to_string())?;
    }
    check_kerberos(&security, allowed.as_ref())?;
    Ok((bootstrap, security))
}

impl Source {
    pub(super) fn new(shard: &Shard, name: &str, link: &Link) -> Result<Self, Error> {
        let mut source = Self::even_if_unusable(shard, name, link);
        source.unusable.take().map_or(Ok(source), Err)
    }

    /// As [`Self::new`]. A forced promotion needs a running mirror, but not its source.
    pub(super) fn even_if_unusable(shard: &Shard, name: &str, link: &Link) -> Self {
        let (bootstrap, security, unusable) = match usable_settings(&shard.config, &link.access) {
            Ok((bootstrap, security)) => (bootstrap, security, None),
            Err(why) => (Vec::new(), ClientSecurity { tls: None, login: None }, Some(why)),
        };
        let is_rehearsal = production_of(&shard.image().cluster_id).is_some();
        let client_id = format!("coreline-mirror-{name}");
        let connect = || Peers::foreign(shard.runtime.clone(), shard.helpers.clone(), security, client_id);
        Self {
            peers: (!is_rehearsal).then(connect),
            access: link.access.clone(),
            cluster_id: link.source_cluster_id.clone(),
            bootstrap,
            brokers: RefCell::default(),
            turn: Cell::new(0),
            is_coreline: Cell::new(None),
            versions: RefCell::default(),
            unusable,
        }
    }

    /// Asks another broker for metadata from now on.
    pub(super) fn ask_next(&self) {
        self.turn.set(self.turn.get() + 1);
    }

    /// Returns true if a link still has the settings of these connections.
    pub(super) fn is_of(&self, link: &Link) -> bool {
        self.access == link.access && self.cluster_id == link.source_cluster_id
    }

    fn peers(&self) -> Result<&Rc<Peers>, &'static str> {
        self.peers.as_ref().ok_or("this cluster is a rehearsal, which contacts no other cluster")
    }

    fn address(&self, broker: i32) -> Result<Endpoint, Error> {
        self.brokers.borrow().get(&broker).cloned().ok_or_else(|| failure!("broker {broker} of the source is offline"))
    }

    /// Opens a connection for one fetcher.
    pub(super) async fn open(&self, broker: i32) -> Result<Connection, Error> {
        let to = self.address(broker)?;
        self.peers().map_err(cannot_reach)?.open(&to, TIMEOUT).await.map_err(cannot_reach)
    }

    /// Sends a request in the highest version that a broker has. It must not set fields that older versions lack.
    pub(super) async fn call<Q: Request>(&self, broker: i32, request: &Q) -> Result<Q::Response, Error> {
        self.try_call(broker, request).await.map_err(without_kind)
    }

    /// As [`Self::call`], but if the broker lacks the API, the error is of the kind `Unsupported`.
    pub(super) async fn try_call<Q: Request>(&self, broker: i32, request: &Q) -> Result<Q::Response, Error> {
        self.call_at(&self.address(broker)?, request).await
    }

    async fn versions_at(&self, to: &Endpoint) -> Result<Rc<SourceVersions>, Error> {
        let peers = self.peers().map_err(|why| failed(to, why))?;
        peers.source_versions(to, TIMEOUT).await.map_err(|error| failed(to, error))
    }

    async fn call_at<Q: Request>(&self, to: &Endpoint, request: &Q) -> Result<Q::Response, Error> {
        let version = self.versions_at(to).await?.choose(Q::KEY).map_err(unsupported)?;
        let peers = self.peers().map_err(|why| failed(to, why))?;
        peers.call(to, version, request, TIMEOUT).await.map_err(|error| failed(to, error))
    }

    /// As [`Self::call`], to any broker.
    pub(super) async fn call_any<Q: Request>(&self, request: &Q) -> Result<Q::Response, Error> {
        self.try_call_any(request).await.map_err(without_kind)
    }

    /// As [`Self::try_call`], to any broker.
    pub(super) async fn try_call_any<Q: Request>(&self, request: &Q) -> Result<Q::Response, Error> {
        self.at_any(async |to| self.call_at(to, request).await).await
    }

    /// Tries some brokers in turn. During an upgrade, the next one may have an API that the first one lacks.
    async fn at_any<T>(&self, ask: impl AsyncFn(&Endpoint) -> Result<T, Error>) -> Result<T, Error> {
        if let Some(why) = &self.unusable {
            return Err(why.clone());
        }
        let all: Vec<Endpoint> = self.bootstrap.iter().chain(self.brokers.borrow().values()).cloned().collect();
        let mut failure = None;
        for turn in (self.turn.get()..).take(all.len().min(ATTEMPTS_MAX)) {
            match ask(&all[turn % all.len()]).await {
                Ok(response) => return Ok(response),
                // What a broker has said counts more than the silence of another one.
                Err(missing) if is_unsupported(&missing) => failure = Some(missing),
                Err(error) => drop(failure.get_or_insert(error)),
            }
            self.turn.set(turn + 1);
        }
        Err(failure.expect("there is a bootstrap server"))
    }

    /// Returns true if a broker can be asked for only those group offsets that no open transaction is about to change.
    pub(super) async fn has_stable_offsets(&self, broker: i32) -> Result<bool, Error> {
        let versions = self.versions_at(&self.address(broker)?).await?;
        Ok(versions.choose(OffsetFetchRequest::KEY).is_ok_and(|version| version >= STABLE_OFFSETS_FROM))
    }

    /// Returns what one broker knows about some topics.
    pub(super) async fn metadata_from(&self, broker: i32, names: &[Arc<str>]) -> Result<Cluster, Error> {
        Ok(self.metadata_at(&self.address(broker)?, Listing::Named(names)).await.map_err(without_kind)?.0)
    }

    /// A broker from which no records can be copied does not count.
    async fn metadata_at(&self, to: &Endpoint, listing: Listing<'_>) -> Result<(Cluster, Rc<SourceVersions>), Error> {
        let versions = self.versions_at(to).await?;
        let choose = |api: ApiKey| versions.choose(api as i16).map_err(unsupported);
        let version = choose(ApiKey::Fetch).and(choose(ApiKey::ListOffsets)).and(choose(ApiKey::Metadata))?;
        let response = self.call_at(to, &metadata_request(listing, version)).await?;
        Ok((Cluster::of(&response), versions))
    }

    pub(super) async fn metadata(&self, listing: Listing<'_>) -> Result<Cluster, Error> {
        let (mut cluster, versions) = match self.at_any(async |to| self.metadata_at(to, listing).await).await {
            Ok(found) => found,
            Err(missing) if is_unsupported(&missing) => return Err(too_old(&missing)),
            Err(why) => return Err(why),
        };
        cluster.id = cluster_id_of(&cluster.id, &self.cluster_id, &self.access.bootstrap);
        if cluster.brokers.is_empty() || !self.cluster_id.is_empty() && cluster.id != self.cluster_id {
            self.ask_next();
            return Err(if cluster.brokers.is_empty() {
                "the source has no brokers online".into()
            } else {
                failure!("the address of the source leads to cluster {}, expected {}", cluster.id, self.cluster_id)
            });
        }
        self.brokers.replace(cluster.brokers.clone());
        self.versions.replace(versions);
        Ok(cluster)
    }

    /// Returns true if [`Self::origins`] has found that the source is Coreline.
    pub(super) fn is_known_as_coreline(&self) -> bool {
        self.is_coreline.get() == Some(true)
    }

    /// Returns what the source mirrors or has mirrored from a cluster; `None` if the source is not Coreline, or has no topics.
    /// The settings of some of its topics tell that, because Kafka would log an error for a request that it does not know.
    pub(super) async fn origins(
        &self,
        cluster_id: &str,
        topics: &[&str],
    ) -> Result<Option<DescribeMirrorResponse>, Error> {
        if self.is_coreline.get().is_none() && !topics.is_empty() {
            let resources = topics.iter().copied().map(all_settings_of).collect();
            let described = match self.try_call_any(&DescribeConfigsRequest::default().with_resources(resources)).await
            {
                // Coreline has always had it.
                Err(error) if is_unsupported(&error) => return Ok(None),
                response => response?.results,
            };
            let best =
                described.iter().min_by_key(|result| result.error_code != 0).ok_or("the source described no topic")?;
            check(&format!("DescribeConfigs of topic {}", best.resource_name), best.error_code)?;
            self.is_coreline.set(Some(best.configs.iter().any(|config| config.name.starts_with("coreline."))));
        }
        if !self.is_known_as_coreline() {
            return Ok(None);
        }
        let request = DescribeMirrorRequest { origins_in: cluster_id.to_owned(), ..Default::default() };
        let response = self.call_any(&request).await?;
        check("DescribeMirror, which needs DESCRIBE on the cluster,", response.error_code)?;
        Ok(Some(response))
    }

    /// Asks a leader for an offset of some partitions, each with its leader epoch. Those with an error are left out.
    pub(super) async fn offsets(
        &self,
        broker: i32,
        partitions: &[(Key, i32)],
        timestamp: i64,
    ) -> Result<BTreeMap<Key, i64>, Error> {
        let topics = partitions.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
            let one = |((_, index), epoch): &(Key, i32)| {
                ListOffsetsPartition::default()
                    .with_partition_index(*index)
                    .with_current_leader_epoch(*epoch)
                    .with_timestamp(timestamp)
            };
            ListOffsetsTopic::default()
                .with_name(TopicName(text(&of_topic[0].0.0)))
                .with_partitions(of_topic.iter().map(one).collect())
        });
        let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.collect());
        let mut found = BTreeMap::new();
        for topic in self.call(broker, &request).await?.topics {
            let name: Arc<str> = topic.name.as_str().into();
            let valid = topic.partitions.iter().filter(|partition| partition.error_code == 0);
            found.extend(valid.map(|partition| ((Arc::clone(&name), partition.partition_index), partition.offset)));
        }
        Ok(found)
    }

    /// Returns the high watermarks of those of the named topics that the listing has.
    pub(super) async fn ends(
        &self,
        cluster: &Cluster,
        names: &[Arc<str>],
    ) -> Result<BTreeMap<Arc<str>, Vec<i64>>, Error> {
        self.offsets_at(cluster, names, LATEST).await
    }

    /// As [`Self::ends`], for [`EARLIEST`] or [`LATEST`].
    pub(super) async fn offsets_at(
        &self,
        cluster: &Cluster,
        names: &[Arc<str>],
        timestamp: i64,
    ) -> Result<BTreeMap<Arc<str>, Vec<i64>>, Error> {
        let keys = |name: &Arc<str>| -> Vec<Key> {
            let count = cluster.topics.get(&**name).map_or(0, |topic| topic.leaders.len());
            (0..).take(count).map(|index| (Arc::clone(name), index)).collect()
        };
        let missing = |(name, index): &Key| failure!("{name}-{index} has no leader at the source");
        let mut by_broker: BTreeMap<i32, Vec<(Key, i32)>> = BTreeMap::new();
        for key in names.iter().flat_map(keys) {
            let leader = cluster.leader(&key.0, key.1).ok_or_else(|| missing(&key))?;
            by_broker.entry(leader.broker).or_default().push((key, leader.epoch));
        }
        let asked = by_broker.iter().map(|(broker, partitions)| self.offsets(*broker, partitions, timestamp));
        let found: BTreeMap<Key, i64> = try_join_all(asked).await?.into_iter().flatten().gather();
        let mut ends: BTreeMap<Arc<str>, Vec<i64>> = BTreeMap::new();
        for key in names.iter().flat_map(keys) {
            let end = *found.get(&key).ok_or_else(|| missing(&key))?;
            ends.entry(key.0).or_default().push(end);
        }
        Ok(ends)
    }

    /// Returns the settings of topics, or why they cannot be read. A source without DescribeConfigs tells none, so none changes.
    /// They include the local retention, for [`set_local_retention`](crate::topic_selection::set_local_retention).
    pub(super) async fn settings(&self, names: &[&str]) -> Result<BTreeMap<String, Result<Settings, Error>>, Error> {
        let request =
            DescribeConfigsRequest::default().with_resources(names.iter().copied().map(all_settings_of).collect());
        let response = match self.try_call_any(&request).await {
            Err(error) if is_unsupported(&error) => {
                return Ok(names.iter().map(|name| ((*name).to_owned(), Ok(Settings::default()))).gather());
            }
            response => response?,
        };
        let results = response.results.into_iter().map(|result| {
            let name = result.resource_name.to_string();
            let checked = check(&format!("DescribeConfigs of topic {name}"), result.error_code);
            let mut settings = Settings::of(&result.configs);
            let local =
                result.configs.iter().filter(|config| LOCAL_RETENTION.iter().any(|(key, _)| *config.name == **key));
            settings
                .followed
                .extend(local.map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned))));
            (name, checked.map(|()| settings))
        });
        Ok(results.gather())
    }

    /// Returns the ACLs and the quotas, as far as a link copies them. A missing API is an error: an empty list would remove the copies.
    pub(super) async fn security(&self, extras: Extras) -> Result<SourceSecurity, Error> {
        let mut security = SourceSecurity::default();
        if extras.acls {
            let response = self.try_call_any(&all_acls()).await?;
            if response.error_code != ErrorCode::SecurityDisabled.code() {
                check("DescribeAcls", response.error_code)?;
                security.acls = Some(read_acls(&response)?);
            }
        }
        if extras.quotas {
            let response = self.try_call_any(&DescribeClientQuotasRequest::default()).await?;
            check("DescribeClientQuotas", response.error_code)?;
            security.quotas = Some(read_quotas(&response));
        }
        Ok(security)
    }
}
