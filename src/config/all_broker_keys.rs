//! The one table of all keys of a broker, which is made from the tables of the other files.

use super::acl_keys::ACL_KEYS;
use super::balance_keys::BALANCE_KEYS;
use super::general_broker_keys::GENERAL_KEYS;
use super::http_keys::HTTP_KEYS;
use super::key_definition::Definition;
use super::oauth_keys::OAUTH_KEYS;
use super::quota_keys::QUOTA_KEYS;
use super::security_keys::{SECURITY_KEYS, TOKEN_KEYS};

/// The tables that make up [`BROKER_KEYS`].
const TABLES: &[&[Definition]] = &[
    GENERAL_KEYS,
    HTTP_KEYS,
    BALANCE_KEYS,
    super::membership_keys::KEYS,
    super::share_keys::KEYS,
    SECURITY_KEYS,
    OAUTH_KEYS,
    super::client_metrics::KEYS,
    TOKEN_KEYS,
    super::dynamic_stores::KEYS,
    QUOTA_KEYS,
    ACL_KEYS,
    super::audit::KEYS,
    super::racks::KEYS,
    super::deletion::KEYS,
    super::tiering::KEYS,
    super::backup::KEYS,
    super::mirror_keys::KEYS,
    super::founding::KEYS,
];

/// All keys of a broker, in the order of the documentation.
pub const BROKER_KEYS: &[Definition] = &joined();

const KEYS: usize = {
    let (mut count, mut table) = (0, 0);
    while table < TABLES.len() {
        count += TABLES[table].len();
        table += 1;
    }
    count
};

/// Puts the tables together.
const fn joined() -> [Definition; KEYS] {
    let mut all = [GENERAL_KEYS[0]; KEYS];
    let (mut at, mut table) = (0, 0);
    while table < TABLES.len() {
        let mut row = 0;
        while row < TABLES[table].len() {
            all[at] = TABLES[table][row];
            at += 1;
            row += 1;
        }
        table += 1;
    }
    all
}
