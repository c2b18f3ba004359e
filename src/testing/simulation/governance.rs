//! Policies and encrypted credentials in a random run. An operator sets a policy, then keeps asking for what it forbids, and
//! keeps changing the password of a user.
//!
//! - From the acknowledgement of the policy on, no active controller accepts a violation, and the metadata shows none.
//! - What the policy allows stays possible.
//! - Once the cluster has a key, every acknowledged password is stored with it.

use crate::client::Connection;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::small_cluster::lost;
use crate::world::{World, fail};
use crate::{admin, racks, side_topic};
use coreline_cluster::controller::credential_encryption::{Credential, credentials};
use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "governed";
/// The encryption key of all servers.
pub(crate) const KEY: &str = "a key of the simulation; long enough";
const FORBIDDEN: &str = "governed-forever";
const RETENTION: &str = "retention.ms";

async fn set_password(world: &World, number: u64) -> Result<(), String> {
    let upsertion =
        ScramCredentialUpsertion::default().with_name(text("alice")).with_mechanism(1).with_iterations(4096);
    let bytes = number.to_be_bytes().repeat(4);
    let upsertion = upsertion.with_salt(bytes.clone().into()).with_salted_password(bytes.into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let response = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.results[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

/// Succeeds if all credentials are encrypted.
fn are_encrypted(world: &World) -> Result<(), String> {
    let image = world.metadata.image();
    let (active, keys): (_, Vec<_>) = (image.encryption.active, credentials(&image).map(Credential::key).collect());
    let is_done = active.is_some() && !keys.is_empty() && keys.iter().all(|key| *key == active);
    if is_done { Ok(()) } else { Err(format!("the credentials have the keys {keys:?}, and the cluster {active:?}")) }
}

pub(crate) async fn run(world: Rc<World>) {
    world.retry(TOPIC, async || set_password(&world, 0).await).await;
    world.retry(TOPIC, async || admin::raise_levels(&world).await).await;
    for (rule, value) in [("prefixes", TOPIC), (RETENTION, "..1000000")] {
        let key = format!("coreline.policy.p.{rule}");
        world.retry(TOPIC, async || racks::set(&world, None, &key, value).await).await;
    }
    world
        .retry(TOPIC, async || side_topic::create(&world, TOPIC, world.replicas(), &[(RETENTION, "1000")]).await)
        .await;
    world.retry(TOPIC, async || are_encrypted(&world)).await;
    let rng = world.rng();
    loop {
        let altered = racks::set(&world, Some(TOPIC), RETENTION, "-1").await;
        let created = side_topic::create(&world, FORBIDDEN, world.replicas(), &[(RETENTION, "-1")]).await;
        drop(set_password(&world, rng.below(1000)).await);
        let image = world.metadata.image();
        let is_endless =
            image.topic(TOPIC).is_some_and(|topic| topic.configs.get(RETENTION).is_some_and(|ms| ms == "-1"));
        if altered.is_ok() || created.is_ok() || is_endless || image.topic(FORBIDDEN).is_some() {
            fail(format!("the policy was violated: {altered:?}, {created:?}"));
        }
        are_encrypted(&world).unwrap_or_else(|why| fail(why));
        if world.finishing.get() {
            break;
        }
        for _ in 0..4 {
            world.pause(&rng).await;
        }
    }
    world.retry(TOPIC, async || racks::set(&world, Some(TOPIC), RETENTION, "2000").await).await;
}
