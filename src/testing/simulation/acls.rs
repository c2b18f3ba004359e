//! ACLs in a random run. An administrator allows a user one topic name after another, and revokes most of them again:
//! by the user's own ACLs, and by roles once the cluster has the feature level for them.
//!
//! - No broker allows a name before it was granted.
//! - A broker that has refused a revoked name never allows it again, neither on that connection nor after a restart.
//! - After the last fault, each broker allows exactly the names that were not revoked.

use crate::client::{Connection, PLAIN_USER};
use crate::coverage::Reach;
use crate::rights::{Way, look};
use crate::small_cluster::lost;
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use coreline_formats::error_code::ErrorCode;
use futures_util::future::{join, join_all};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(crate) const WHO: &str = "ACLs";
/// The user asks for this many of the newest names.
const WATCHED: usize = 3;

/// Each name that the administrator has begun to grant: whether it stays allowed, or `None` if the grant got no answer.
type Grants = RefCell<Vec<Option<bool>>>;

fn name(number: usize) -> String {
    format!("secret-{number}")
}

async fn is_allowed(connection: &Connection, number: usize) -> Result<bool, String> {
    Ok(look(connection, &name(number)).await.map_err(lost)? != ErrorCode::TopicAuthorizationFailed.code())
}

pub(crate) async fn run(world: Rc<World>) {
    let grants = Grants::default();
    let users = world.brokers().into_iter().map(|server| watch(&world, &grants, server));
    join(administer(&world, &grants), join_all(users)).await;
    let grants = grants.into_inner();
    for server in world.brokers() {
        let check = async || {
            let connection = Connection::open_to(&world, PLAIN_USER, server).await.map_err(lost)?;
            for (number, stays) in grants.iter().enumerate() {
                if Some(!is_allowed(&connection, number).await?) == *stays {
                    return Err(format!("{connection:?}: {} should be allowed: {stays:?}", name(number)));
                }
            }
            Ok(())
        };
        world.retry(WHO, check).await;
    }
}

async fn administer(world: &World, grants: &Grants) {
    let rng = world.rng();
    while !world.finishing.get() {
        world.pause(&rng).await;
        let Ok(admin) = Connection::open(world, "admin").await else { continue };
        let number = grants.borrow().len();
        let way = Way::of(number);
        if way.prepare(&admin, &name(number)).await != Ok(true) {
            continue;
        }
        grants.borrow_mut().push(None);
        // Not repeated: a delayed copy could take effect after the revocation.
        if way.grant(&admin, &name(number)).await != Ok(true) {
            continue;
        }
        let stays = rng.one_in(4);
        grants.borrow_mut()[number] = Some(stays);
        for _ in 0..4 {
            world.pause(&rng).await;
        }
        let revoke = async || {
            let admin = Connection::open(world, "admin").await.map_err(lost)?;
            let is_done = stays || way.revoke(&admin, &name(number)).await.map_err(lost)?;
            if is_done { Ok(()) } else { Err(format!("{} cannot be revoked", name(number))) }
        };
        world.retry(WHO, revoke).await;
    }
}

/// Asks one broker for the newest names, until the last fault.
async fn watch(world: &World, grants: &Grants, server: ServerNumber) {
    let (rng, mut allowed) = (world.rng(), BTreeSet::new());
    // For each name that was refused after it had been allowed: the connection, and the newest process that it can have had.
    let mut revoked: BTreeMap<usize, (u32, u32)> = BTreeMap::new();
    for number_of_connection in 0.. {
        world.pause(&rng).await;
        if world.finishing.get() {
            return;
        }
        let oldest_process = world.teller(server).1;
        let Ok(connection) = Connection::open_to(world, PLAIN_USER, server).await else { continue };
        while !world.finishing.get() {
            let number = grants.borrow().len().saturating_sub(rng.index(WATCHED + 1));
            let Ok(is_allowed) = is_allowed(&connection, number).await else { break };
            // Another connection to the same process may have another core, which gets the news a moment later.
            let must_know = |(on, process): &(u32, u32)| *on == number_of_connection || *process < oldest_process;
            if is_allowed && (number >= grants.borrow().len() || revoked.get(&number).is_some_and(must_know)) {
                fail(format!("{connection:?} is allowed {}, which is revoked or not granted yet", name(number)));
            }
            if is_allowed {
                allowed.insert((number, number_of_connection));
            } else if allowed.contains(&(number, number_of_connection)) {
                if grants.borrow()[number] == Some(true) {
                    fail(format!("{connection:?} has lost {}, which nobody has revoked", name(number)));
                }
                revoked.entry(number).or_insert((number_of_connection, world.teller(server).1));
                world.reach(Reach::Revoked);
            }
            world.pause(&rng).await;
        }
    }
}
