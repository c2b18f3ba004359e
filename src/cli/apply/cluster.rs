//! Reads the state of a cluster of Coreline or Kafka. What the user may not read is an error, and never taken for nothing.

use super::min_in_sync;
use coreline_client::acls::acl_of;
use coreline_client::quotas::{CLIENT_ID, IP, QuotaFilter, USER};
use coreline_client::settings::{Kind, is_set_on_entity};
use coreline_client::{Admin, ClusterAccess, error_reason, mirrors};
use coreline_connection::Client;
use coreline_desired_state::state::{File, Members, Quotas, Settings, State, Topic, is_internal, is_secret};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use coreline_security::Acl;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::roles::ENABLE;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Setting;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// What to read. Each part needs its own permission.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sections {
    pub(super) settings: bool,
    pub(super) topics: bool,
    /// ACLs and roles.
    pub(super) rights: bool,
    pub(super) quotas: bool,
}

impl Sections {
    pub(super) fn needed_by(File { state, prefixes, .. }: &File) -> Self {
        let may_switch_groups =
            state.settings.as_ref().is_some_and(|own| own.contains_key(ENABLE) || prefixes.claim(""));
        Self {
            settings: state.settings.is_some(),
            topics: state.topics.is_some(),
            rights: state.acls.is_some() || state.roles.is_some() || may_switch_groups,
            quotas: state.quotas.is_some(),
        }
    }
}

/// A connection, and what has been learnt through it besides the state.
pub(super) struct Cluster {
    pub(super) access: ClusterAccess,
    pub(super) client: Client,
    /// The keys of the settings that were left out.
    pub(super) secrets: BTreeSet<String>,
    /// Whether ACLs for groups and roles have an effect; `None` unless roles were read.
    pub(super) are_groups_on: Option<bool>,
    is_coreline: Option<bool>,
    /// The topics of Kafka that inherit a `min.insync.replicas` above 1, each with its source and its value.
    inherited: BTreeMap<String, (i8, String)>,
}

impl Cluster {
    pub(super) fn connect(access: ClusterAccess) -> Result<Self, Error> {
        let client = access.connect()?;
        Ok(Self {
            access,
            client,
            secrets: BTreeSet::new(),
            are_groups_on: None,
            is_coreline: None,
            inherited: BTreeMap::new(),
        })
    }

    /// Reads sections, and of the topics those that are `wanted`. ACLs are missing without an authorizer, and roles on Kafka.
    pub(super) fn state(&mut self, sections: Sections, wanted: impl Fn(&str) -> bool) -> Result<State, Error> {
        let about = |what: &'static str| move |why: Error| why.about(format_args!("failed to read the {what}"));
        let mut state = State::default();
        if sections.topics {
            state.topics = Some(self.topics(wanted).map_err(about("topics"))?);
        }
        if sections.settings {
            let all =
                Admin::new(&mut self.client).settings(Kind::Broker, "").map_err(about("settings of the cluster"))?;
            state.settings = Some(own_settings(Kind::Broker, &all, &mut self.secrets));
        }
        if sections.rights {
            state.acls = self.acls().map_err(about("ACLs"))?;
            state.roles = self.roles().map_err(about("roles"))?;
        }
        if sections.quotas {
            state.quotas = Some(self.quotas().map_err(about("quotas"))?);
        }
        Ok(state)
    }

    /// Makes the `min.insync.replicas` that topics of Kafka inherit their own, where `is_wanted` says so for a topic, the source and
    /// the value. It is usually in the files of the brokers, which a move to another cluster leaves behind.
    pub(super) fn add_inherited(&self, state: &mut State, is_wanted: impl Fn(&str, i8, &str) -> bool) {
        for (name, topic) in state.topics.iter_mut().flatten() {
            if let Some((_, value)) = self.inherited.get(name).filter(|(source, value)| is_wanted(name, *source, value))
            {
                topic.config.insert(min_in_sync::KEY.to_owned(), value.clone());
            }
        }
    }

    /// Returns false for Kafka. The settings of any topic tell that without a further connection.
    pub(super) fn is_coreline(&mut self) -> Result<bool, Error> {
        if let Some(known) = self.is_coreline {
            return Ok(known);
        }
        let client = self.access.connect()?;
        Ok(*self.is_coreline.insert(coreline_client::is_coreline(client)?))
    }

    pub(super) fn mirrored_topics(&mut self) -> Result<BTreeSet<String>, Error> {
        if !self.is_coreline()? {
            return Ok(BTreeSet::new());
        }
        let mirrors = mirrors::describe(&mut self.client, "")
            .map_err(|why| why.about("failed to find out which topics are mirrored, which --prune must spare"))?;
        Ok(mirrors
            .into_iter()
            .flat_map(|mirror| mirror.topics)
            .filter(|topic| topic.is_read_only())
            .map(|topic| topic.name)
            .gather())
    }

    fn topics(&mut self, wanted: impl Fn(&str) -> bool) -> Result<BTreeMap<String, Topic>, Error> {
        let mut listed = self.client.metadata(None)?.topics;
        listed.retain(|name, topic| !topic.internal && !is_internal(name) && wanted(name));
        let moving = Admin::new(&mut self.client).visible_reassignments()?;
        let (names, mut topics): (Vec<&str>, _) = (listed.keys().map(String::as_str).collect(), BTreeMap::new());
        let Self { client, secrets, is_coreline, inherited, .. } = self;
        Admin::new(client).settings_of_topics(&names, None, |name, settings| {
            let Some(topic) = listed.get(name) else { return };
            let is_kafka =
                !*is_coreline.get_or_insert_with(|| settings.iter().any(|one| one.name.starts_with("coreline.")));
            if let Some(min) = settings.iter().find(|one| is_kafka && one.name.as_str() == min_in_sync::KEY)
                && let Some(value) = min.value.as_deref().filter(|value| *value != "1")
                && !is_set_on_entity(Kind::Topic, "", min.config_source)
            {
                inherited.insert(name.to_owned(), (min.config_source, value.to_owned()));
            }
            // A reassignment counts as complete, so that it is not started again.
            let leaving = |index| moving.get(&(name.to_owned(), index)).map_or(0, |going_on| going_on.removing.len());
            let factors: BTreeSet<usize> = (0..)
                .zip(&topic.replicas)
                .map(|(index, replicas)| replicas.len().saturating_sub(leaving(index)))
                .gather();
            let factor = factors.first().filter(|_| factors.len() == 1).and_then(|factor| i16::try_from(*factor).ok());
            let partitions = i32::try_from(topic.replicas.len()).ok().filter(|count| *count > 0);
            let config = own_settings(Kind::Topic, settings, secrets);
            topics.insert(name.to_owned(), Topic { partitions, replication_factor: factor, config });
        })?;
        Ok(topics)
    }

    fn acls(&mut self) -> Result<Option<BTreeSet<Acl>>, Error> {
        let found = match Admin::new(&mut self.client).describe_acls(&BTreeSet::new(), error_reason) {
            Err(why) if why.has_code(ErrorCode::SecurityDisabled) => return Ok(None),
            found => found?,
        };
        let all = found.iter().flat_map(|(resource, entries)| entries.iter().map(move |entry| (resource, entry)));
        let known = all.map(|(resource, entry)| {
            acl_of(resource, entry).ok_or_else(|| failure!("this version does not know the ACL {entry} of {resource}"))
        });
        known.try_gather::<BTreeSet<Acl>, _, _>().map(Some)
    }

    fn roles(&mut self) -> Result<Option<Members>, Error> {
        if !self.is_coreline()? {
            return Ok(None);
        }
        let response = Admin::new(&mut self.client).describe_roles("", "")?;
        self.are_groups_on = Some(response.is_enabled);
        let mut roles = Members::new();
        for (role, user) in response.members {
            roles.entry(role).or_default().insert(user);
        }
        Ok(Some(roles))
    }

    fn quotas(&mut self) -> Result<Quotas, Error> {
        let mut quotas = Quotas::new();
        for entry in Admin::new(&mut self.client).quotas_of(&QuotaFilter::default(), false)? {
            let entity = entity_of(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))?;
            for quota in &entry.values {
                let known = QuotaKey::parse(&quota.key).zip(QuotaLimit::new(quota.value));
                let (key, limit) =
                    known.ok_or_else(|| failure!("this version does not know the quota {}", quota.key))?;
                quotas.entry(entity.clone()).or_default().insert(key, limit);
            }
        }
        Ok(quotas)
    }
}

/// Returns the values that are set on a topic or for all brokers, and adds the keys of those that are left out to `secrets`.
fn own_settings(kind: Kind, all: &[Setting], secrets: &mut BTreeSet<String>) -> Settings {
    let mut own = Settings::new();
    for setting in all.iter().filter(|setting| is_set_on_entity(kind, "", setting.config_source)) {
        let key = setting.name.to_string();
        match setting.value.as_deref().filter(|value| !setting.is_sensitive && !is_secret(&key, value)) {
            Some(value) => drop(own.insert(key, value.to_owned())),
            None => drop(secrets.insert(key)),
        }
    }
    own
}

/// Reads the entity of a quota from the types and the names of its parts.
pub(super) fn entity_of<'a>(
    parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>,
) -> Result<QuotaEntity, Error> {
    let mut entity = QuotaEntity::default();
    for (kind, name) in parts {
        let place = match kind.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            other => return Err(failure!("this version does not know the entity type {other:?}")),
        };
        *place = Some(name.as_ref().map_or(EntityPart::Default, |name| EntityPart::Named(name.to_string())));
    }
    Ok(entity)
}
