//! The settings of a consumer, which `kafka-console-consumer` and `kafka-consumer-perf-test` take from properties of
//! Kafka's consumer, and the topics that their flags name.

use super::TIMEOUT;
use crate::client_config::{ClientConfig, Part};
use crate::consume::{isolation_level, offset_reset};
use coreline_client::group_member::{GroupMember, RESPONSE_TIMEOUT};
use coreline_client::group_reader::{COMMIT_INTERVAL, GroupOptions, GroupReader, SESSION_TIMEOUT_MS};
use coreline_client::groups::Groups;
use coreline_client::leaders::{Leaders, Topics};
use coreline_client::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader};
use coreline_connection::{ConnectOptions, OffsetSpec};
use coreline_formats::{Error, failure};
use std::time::Duration;

#[derive(Clone, Debug)]
pub(super) struct ConsumerConfig {
    pub(super) connection: ConnectOptions,
    /// Where to begin in partitions without a committed offset.
    pub(super) otherwise: OffsetSpec,
    pub(super) isolation_level: IsolationLevel,
    /// Bytes of each partition in one response.
    pub(super) partition_bytes: i32,
    session_timeout_ms: i32,
    /// The time between two commits; `None` commits nothing.
    commit_interval: Option<Duration>,
    creates_topic: bool,
    excludes_internal: bool,
}

impl ConsumerConfig {
    /// Takes the settings from `config`. Names those that it does not know in a warning. `client_id` and `otherwise`
    /// are the tool's defaults.
    pub(super) fn new(mut config: ClientConfig, client_id: &str, otherwise: OffsetSpec) -> Result<Self, Error> {
        // The tools find the group themselves.
        config.take("group.id");
        let client_id = client_id.to_owned();
        let commits = config.take_bool("enable.auto.commit")?.unwrap_or(true);
        let interval = config.take_number("auto.commit.interval.ms")?.map_or(COMMIT_INTERVAL, Duration::from_millis);
        if config.take("group.protocol").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("classic")) {
            tracing::warn!("group.protocol: this tool joins groups with the classic protocol only");
        }
        let found = Self {
            connection: config.connection(ConnectOptions { client_id, ..TIMEOUT.into() })?,
            otherwise: config.take("auto.offset.reset").map_or(Ok(otherwise), |reset| offset_reset(&reset))?,
            isolation_level: config
                .take("isolation.level")
                .map_or(Ok(IsolationLevel::ReadUncommitted), |level| isolation_level(&level))?,
            partition_bytes: config.take_number("max.partition.fetch.bytes")?.unwrap_or(PARTITION_BYTES),
            session_timeout_ms: config.take_number("session.timeout.ms")?.unwrap_or(SESSION_TIMEOUT_MS),
            commit_interval: commits.then_some(interval),
            excludes_internal: config.take_bool("exclude.internal.topics")?.unwrap_or(true),
            creates_topic: config.take_bool("allow.auto.create.topics")?.unwrap_or(true),
        };
        config.finish(Part::Consumer)?;
        Ok(found)
    }

    /// Returns the settings for reading partitions.
    pub(super) fn read_options(&self) -> ReadOptions {
        let Self { isolation_level, otherwise, partition_bytes, .. } = *self;
        ReadOptions { isolation_level, reset: Some(otherwise), partition_bytes }
    }

    /// Creates a member of `group` that reads `topics`.
    pub(super) fn join(
        &self,
        servers: &str,
        leaders: Leaders,
        topics: Topics,
        group: &str,
    ) -> Result<GroupReader, Error> {
        let response_timeout = self.connection.response_timeout.max(RESPONSE_TIMEOUT);
        let groups = Groups::connect(servers, ConnectOptions { response_timeout, ..self.connection.clone() })?;
        let member = GroupMember::new(groups, group, self.session_timeout_ms);
        let options = GroupOptions { otherwise: self.otherwise, commit_interval: self.commit_interval };
        Ok(GroupReader::new(member, Reader::new(leaders, self.read_options()), topics, options))
    }

    /// Returns the topic of the flag `--topic`, or else those that match the regular expression of `--include`. The broker
    /// creates a missing topic if `auto.create.topics.enable` is set.
    pub(super) fn topics(
        &self,
        leaders: &mut Leaders,
        topic: Option<&str>,
        include: Option<&str>,
    ) -> Result<Topics, Error> {
        if topic.is_none() && !self.excludes_internal {
            let why =
                "exclude.internal.topics=false would change the result, but --include never matches internal topics";
            return Err(failure!("{why}: name one with --topic, or remove that setting"));
        }
        let Some(topic) = topic else { return Topics::matching(include.unwrap_or_default()) };
        if self.creates_topic {
            leaders.create_if_missing(topic)?;
        }
        Ok(Topics::Named(vec![topic.to_owned()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::now_ms;

    fn config(properties: &str) -> Result<ConsumerConfig, Error> {
        let flags: Vec<String> = properties.split(' ').filter(|p| !p.is_empty()).map(str::to_owned).collect();
        ConsumerConfig::new(ClientConfig::read(None, &flags)?, "me", OffsetSpec::Latest)
    }

    #[test]
    fn properties_set_the_consumer() {
        let default = config("").expect("valid");
        assert_eq!((default.otherwise, default.partition_bytes), (OffsetSpec::Latest, 1 << 20));
        assert_eq!((default.connection.client_id.as_str(), default.commit_interval), ("me", Some(COMMIT_INTERVAL)));
        let set = "auto.offset.reset=earliest client.id=you max.partition.fetch.bytes=9 auto.commit.interval.ms=7 \
                   session.timeout.ms=6 isolation.level=READ_COMMITTED group.id=g";
        let set = config(set).expect("valid");
        assert_eq!((set.otherwise, set.partition_bytes, set.session_timeout_ms), (OffsetSpec::Earliest, 9, 6));
        assert_eq!(
            (set.isolation_level, set.commit_interval),
            (IsolationLevel::ReadCommitted, Some(Duration::from_millis(7)))
        );
        assert_eq!(set.connection.client_id, "you");
        assert_eq!(config("enable.auto.commit=false").expect("valid").commit_interval, None);
        let day = config("auto.offset.reset=by_duration:P1D").expect("valid").otherwise;
        assert!(matches!(day, OffsetSpec::At(ms) if (1..=now_ms() - 86_400_000).contains(&ms)), "{day:?}");
    }

    #[test]
    fn errors_name_the_property() {
        for wrong in [
            "auto.offset.reset=none",
            "isolation.level=some",
            "session.timeout.ms=soon",
            "enable.auto.commit=1",
            "interceptor.classes=a.B",
        ] {
            let key = wrong.split('=').next().expect("a key");
            assert!(config(wrong).expect_err("wrong").message().contains(key), "{wrong}");
        }
    }
}
