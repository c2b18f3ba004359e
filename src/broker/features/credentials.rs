//! Reports the state of the [encryption of credentials](coreline_cluster::controller::credential_encryption) as a job and in
//! metrics, and the numbers of wrong passwords.

mod certificate_expiry_warning;
mod unusable_key_stores;

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::credential_encryption::{Census, Credential, credentials, dissenters};
use coreline_formats::ids::BrokerId;
use coreline_jobs::{Kind, Obstacle};
use coreline_monitoring::metrics::{Family, Value};
use coreline_node::Shard;
use coreline_node::feature::Feature;
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::security::password_guard::PasswordCounts;
use coreline_security::keyring::{KEY, KeyIds, OLD_KEYS};
use futures_util::future::LocalBoxFuture;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// The least time between two looks at all credentials.
const PAUSE: Duration = Duration::from_secs(1);
/// Nodes differ in their keys for as long as a rolling restart takes.
const PATIENCE: Duration = Duration::from_secs(15 * 60);
/// The most credentials that a report names.
const NAMED_MAX: usize = 10;

/// Why the credentials are not as the settings of a node say, and the next step.
fn trouble(image: &ClusterImage, node: BrokerId, keys: &KeyIds, census: Census) -> Option<(String, String)> {
    let unreadable = || {
        credentials(image)
            .filter(|one| !one.is_readable(keys) && one.key() != Some(coreline_security::keyring::KeyId::LEFT_OUT))
    };
    if census.unreadable > 0
        && let Some(key) = unreadable().find_map(Credential::key)
    {
        let mut names: Vec<String> = unreadable().take(NAMED_MAX).map(|one| one.to_string()).collect();
        names.extend((census.unreadable > NAMED_MAX).then(|| format!("and {} more", census.unreadable - NAMED_MAX)));
        return Some((
            format!("this node lacks key {key}, and cannot decrypt {}", names.join(", ")),
            format!("add that key to {KEY} or {OLD_KEYS} and restart the node, or set these credentials again"),
        ));
    }
    if image.encryption.active == keys.wanted {
        let cause = format!("{} credentials are not converted to the new key yet", census.due);
        return (census.due > 0)
            .then(|| (cause, format!("check that the active controller has {KEY} and all old keys")));
    }
    let others: Vec<String> = dissenters(image, node, keys).iter().map(ToString::to_string).collect();
    let cause = if others.is_empty() {
        format!("the active controller has not changed to this node's {KEY} yet")
    } else {
        format!("this node's {KEY} is not in effect, because it differs on node {}", others.join(", "))
    };
    Some((cause, "give all nodes the same key and restart them, and unregister brokers that are gone".to_owned()))
}

/// Only the first shard of a broker does anything.
struct Credentials {
    shard: Rc<Shard>,
    census: Cell<Census>,
}

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Credentials { shard: Rc::clone(shard), census: Cell::default() })
}

impl Feature for Credentials {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        let shard = &self.shard;
        if shard.id.0 == 0 {
            if !shard.config.store_uses().is_empty() {
                shard.spawn_until_shutdown("watch the dynamic stores", unusable_key_stores::watch(Rc::clone(shard)));
            }
            // Also on a node without TLS, because a mirror may have a certificate.
            shard.spawn_until_shutdown("watch the certificates", certificate_expiry_warning::watch(Rc::clone(shard)));
            shard.spawn_until_shutdown("watch the credentials", Rc::clone(&self).run());
        }
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        if self.shard.id.0 == 0 {
            let Census { plain, active_key, old_key, unreadable, .. } = self.census.get();
            let states =
                [("plain", plain), ("active_key", active_key), ("old_key", old_key), ("unreadable", unreadable)];
            for (state, count) in states {
                report.samples.put(Family::Credentials, &[("state", state)], Value::Whole(count as u64));
            }
            for (at, protocol) in ["kafka", "http"].into_iter().enumerate() {
                let sum = |of: fn(PasswordCounts) -> u64| {
                    Value::Whole(self.shard.security.iter().map(|security| of(security.password_counts()[at])).sum())
                };
                let protocol = ("protocol", protocol);
                report.samples.put(Family::WrongPasswords, &[protocol], sum(|counts| counts.wrong));
                report.samples.put(
                    Family::SlowedLogins,
                    &[protocol, ("response", "delayed")],
                    sum(|counts| counts.delayed),
                );
                report.samples.put(
                    Family::SlowedLogins,
                    &[protocol, ("response", "withheld")],
                    sum(|counts| counts.withheld),
                );
            }
        }
        Box::pin(std::future::ready(()))
    }
}

impl Credentials {
    async fn run(self: Rc<Self>) {
        let (shard, keys) = (&self.shard, self.shard.config.credential_keys.ids());
        let (job, mut logged) = (shard.jobs.track(Kind::Credentials, "").with_patience(PATIENCE), None);
        loop {
            let image = shard.image();
            let (index, census) = (image.index, Census::of(&image, keys));
            let found = trouble(&image, shard.node_id(), keys, census);
            drop(image);
            if self.census.replace(census).due > census.due {
                job.advanced();
            }
            let needs_operator = census.unreadable > 0;
            job.report(found.clone().map(|(cause, next_step)| Obstacle { cause, next_step, needs_operator }));
            if let Some((cause, next_step)) = found.as_ref().filter(|_| found != logged && census.due == 0) {
                tracing::warn!("{cause}; {next_step}");
            }
            // A cluster without credentials needs no timer after each change of its metadata.
            if !keys.all.is_empty() || census != Census::default() {
                shard.runtime.sleep(PAUSE).await;
            }
            logged = found;
            if shard.image().index == index {
                shard.controller.changed().await;
            }
        }
    }
}
