//! Limits how fast one source can try passwords, without locking any user out.
//!
//! Each wrong password puts its source into debt by one interval, and time pays the debt. What exceeds a debt of [`BURST`]
//! intervals is the time that a response waits. With an interval of 1 s, and attempts that all come at once:
//!
//! ```text
//! attempt    1 … 21     22    23    …   26    27 …
//! response   at once    1 s   2 s   …   5 s   none
//! ```
//!
//! A right password waits just as long, and adds no debt. If only failures waited, a client would take silence for a
//! failure, and go on. For the same reason, an attempt that gets no response changes nothing.
//!
//! Where a right password can be checked faster than a wrong one, it would overtake any number of guesses. The slow check is then
//! [charged](WrongPasswords::charge) before it begins, and [refunded](WrongPasswords::refund) if the password is right after all.
//!
//! A user who has authenticated from a source has a separate debt there, so guesses for other names do not slow that user.
//! So have a few names that keep failing, so that an application with an old password does not slow the users who are new.

use crate::server_login::LOGGED_CHARS;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;
use twox_hash::XxHash3_64;

/// The setting with the interval.
pub const INTERVAL_KEY: &str = "coreline.failed.authentication.interval.ms";
/// The debt that costs no time, in intervals.
pub const BURST: u32 = 20;
/// No response waits longer, so that few connections wait, and clients do not time out.
pub const WAIT_MAX: Duration = Duration::from_secs(5);

/// The most debts.
const DEBTS_MAX: usize = 10_000;
/// At least this many users are remembered with their sources, and at most twice as many.
const KNOWN_MIN: usize = 50_000;
/// The most wrong passwords that one debt remembers.
const REPEATS_MAX: usize = 8;

/// After this many failures from a source, a name gets a separate debt there.
const SEPARATED_AFTER: usize = 3;
/// The most names of a source that have a separate debt for that reason. Each raises the rate of guesses.
const SEPARATED_MAX: usize = 4;
/// The most failures whose names a source remembers.
const NAMES_MAX: usize = 16;

/// Identifies the name and the password of an attempt. The hash is cryptographic, so no new guess can pass for a repetition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Guess([u8; 16]);

impl Guess {
    /// Identifies a message that has both.
    pub fn of(message: &[u8]) -> Self {
        Self(*digest(&SHA256, message).as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

impl std::fmt::Debug for Guess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

/// What the check of a password has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The password is right.
    Right,
    /// It is wrong. If the server has seen the password itself, a repetition adds no debt: that is an application with an old
    /// password, which learns nothing new.
    Wrong(Option<Guess>),
}

/// What an attempt has added to a debt.
#[derive(Debug)]
pub struct Charge {
    source: IpAddr,
    user: u64,
    is_separate: bool,
    guess: Option<Guess>,
}

#[derive(Debug, Default)]
struct Debt {
    paid_at: Duration,
    guesses: VecDeque<Guess>,
    /// Only in the debt of a whole source: the names of its last failures, and those that have a separate debt.
    names: VecDeque<u64>,
    separated: Vec<u64>,
}

/// See the [module](self). Times are those of any clock that never goes back.
#[derive(Debug, Default)]
pub struct WrongPasswords {
    /// By source, and by user if that is known there.
    debts: BTreeMap<(IpAddr, Option<u64>), Debt>,
    /// The users who have authenticated, with their sources: the newer and the older half.
    known: [BTreeSet<(IpAddr, u64)>; 2],
}

/// One machine usually has a whole IPv6 network of 64 bits.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
        other => other,
    }
}

impl WrongPasswords {
    /// Notes an attempt whose password has been checked. Returns how long its response must wait; `None` if the client must
    /// not learn the result.
    pub fn judge(&mut self, times: (Duration, Duration), client: (IpAddr, &str), attempt: Attempt) -> Option<Duration> {
        self.charge(times, client, attempt).map(|(wait, _)| wait)
    }

    /// As [`Self::judge`]. Also returns what the attempt has cost, if anything.
    pub fn charge(
        &mut self,
        (now, interval): (Duration, Duration),
        (address, user): (IpAddr, &str),
        attempt: Attempt,
    ) -> Option<(Duration, Option<Charge>)> {
        // A refusal has only the beginning of a name.
        let name: String = user.chars().take(LOGGED_CHARS).collect();
        let (source, user) = (source_of(address), XxHash3_64::oneshot(name.as_bytes()));
        let is_separate = self.known.iter().any(|known| known.contains(&(source, user)))
            || self.debts.get(&(source, None)).is_some_and(|all| all.separated.contains(&user));
        let key = (source, is_separate.then_some(user));
        let debt = self.debts.get(&key);
        if matches!(attempt, Attempt::Wrong(Some(guess)) if debt.is_some_and(|debt| debt.guesses.contains(&guess))) {
            return Some((Duration::ZERO, None));
        }
        let wait = debt.map_or(Duration::ZERO, |debt| debt.paid_at.saturating_sub(now + interval * BURST));
        if wait > WAIT_MAX {
            return None;
        }
        match attempt {
            Attempt::Right => {
                self.remember(source, user);
                Some((wait, None))
            }
            Attempt::Wrong(guess) => {
                self.make_room(now);
                let debt = self.debts.entry(key).or_default();
                debt.paid_at = debt.paid_at.max(now) + interval;
                debt.guesses.extend(guess);
                if debt.guesses.len() > REPEATS_MAX {
                    debt.guesses.pop_front();
                }
                if !is_separate {
                    self.note_name((now, interval), source, user);
                }
                Some((wait, Some(Charge { source, user, is_separate, guess })))
            }
        }
    }

    /// Takes back the charge of an attempt whose password has turned out to be right.
    pub fn refund(&mut self, interval: Duration, Charge { source, user, is_separate, guess }: Charge) {
        if let Some(debt) = self.debts.get_mut(&(source, is_separate.then_some(user))) {
            debt.paid_at = debt.paid_at.saturating_sub(interval);
            debt.guesses.retain(|other| Some(*other) != guess);
            debt.names.retain(|name| *name != user);
        }
        self.remember(source, user);
    }

    fn remember(&mut self, source: IpAddr, user: u64) {
        if self.known[0].insert((source, user)) && self.known[0].len() >= KNOWN_MIN {
            self.known[1] = std::mem::take(&mut self.known[0]);
        }
    }

    /// Notes the name of a failure that was charged to the whole source, and gives it a separate debt if it keeps failing.
    fn note_name(&mut self, (now, interval): (Duration, Duration), source: IpAddr, user: u64) {
        let Some(mut all) = self.debts.remove(&(source, None)) else { return };
        all.names.push_back(user);
        if all.names.len() > NAMES_MAX {
            all.names.pop_front();
        }
        if all.names.iter().filter(|name| **name == user).count() >= SEPARATED_AFTER {
            let owes = |name: &u64| self.debts.get(&(source, Some(*name))).is_some_and(|debt| debt.paid_at > now);
            all.separated.retain(owes);
            if all.separated.len() < SEPARATED_MAX {
                all.separated.push(user);
                // Its place is kept until it has had time to fail again.
                let debt = self.debts.entry((source, Some(user))).or_default();
                debt.paid_at = debt.paid_at.max(now + interval);
            }
        }
        self.debts.insert((source, None), all);
    }

    /// Forgets the debts that are paid. If most are not, it forgets all: whoever has so many addresses is not held back by
    /// them anyway, and refusing new sources would lock users out.
    fn make_room(&mut self, now: Duration) {
        if self.debts.len() >= DEBTS_MAX {
            self.debts.retain(|_, debt| debt.paid_at > now);
            if self.debts.len() >= DEBTS_MAX / 4 * 3 {
                self.debts.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRONG: Attempt = Attempt::Wrong(None);

    /// Returns the wait in milliseconds.
    fn judge(all: &mut WrongPasswords, now_ms: u64, from: &str, user: &str, attempt: Attempt) -> Option<u128> {
        let times = (Duration::from_millis(now_ms), Duration::from_secs(1));
        all.judge(times, (from.parse().expect("an address"), user), attempt).map(|wait| wait.as_millis())
    }

    /// Tries one name after another.
    fn flood(all: &mut WrongPasswords, from: &str) -> Vec<Option<u128>> {
        (0..28).map(|user| judge(all, 0, from, &user.to_string(), WRONG)).collect()
    }

    #[test]
    fn responses_wait_longer_and_longer_whether_the_password_is_right_or_wrong() {
        let mut all = WrongPasswords::default();
        let waits = flood(&mut all, "10.0.0.1");
        assert_eq!(waits[..21], [Some(0); 21]);
        assert_eq!(waits[21..], [Some(1000), Some(2000), Some(3000), Some(4000), Some(5000), None, None]);
        // The first one must not make the user known: the second one would then tell that it was right.
        assert_eq!([0, 0].map(|now| judge(&mut all, now, "10.0.0.1", "alice", Attempt::Right)), [None, None]);
        assert_eq!(judge(&mut all, 1000, "10.0.0.1", "bob", Attempt::Right), Some(5000));
        assert_eq!(judge(&mut all, 6000, "10.0.0.1", "alice", WRONG), Some(0));
    }

    #[test]
    fn a_flood_learns_one_result_in_each_interval_even_beside_the_real_user() {
        let (mut all, mut told) = (WrongPasswords::default(), 0);
        for now in 0..100_000 {
            judge(&mut all, now, "10.0.0.1", "alice", Attempt::Right);
            told += u32::from(judge(&mut all, now, "10.0.0.1", "alice", WRONG).is_some());
        }
        assert_eq!(told, BURST + 5 + 100);
    }

    #[test]
    fn a_refunded_attempt_counts_as_a_right_one() {
        let (mut all, interval) = (WrongPasswords::default(), Duration::from_secs(1));
        for user in (0..100).map(|number| format!("user {number}")) {
            let attempt = Attempt::Wrong(Some(Guess::of(user.as_bytes())));
            let charged = all.charge((Duration::ZERO, interval), (IpAddr::from([10, 0, 0, 1]), &user), attempt);
            let Some((Duration::ZERO, Some(charge))) = charged else { panic!("{user} must wait") };
            all.refund(interval, charge);
        }
        assert_eq!(flood(&mut all, "10.0.0.1"), flood(&mut all, "10.0.0.2"));
        assert_eq!(judge(&mut all, 0, "10.0.0.1", "user 0", Attempt::Right), Some(0));
    }

    #[test]
    fn other_sources_and_known_users_do_not_wait() {
        let mut all = WrongPasswords::default();
        judge(&mut all, 0, "10.0.0.1", "bob", Attempt::Right);
        flood(&mut all, "10.0.0.1");
        flood(&mut all, "2001:db8::1");
        let table = [
            ("10.0.0.2", "alice", Some(0)),
            ("10.0.0.1", "bob", Some(0)),
            ("10.0.0.1", "carol", None),
            ("::ffff:10.0.0.1", "alice", None),
            ("2001:db8::2", "alice", None),
            ("2001:db8:0:1::1", "alice", Some(0)),
        ];
        for (from, user, wait) in table {
            assert_eq!(judge(&mut all, 0, from, user, Attempt::Right), wait, "{user} from {from}");
        }
    }

    #[test]
    fn an_application_that_repeats_an_old_password_slows_nobody() {
        let (mut all, old) = (WrongPasswords::default(), Attempt::Wrong(Some(Guess::of(b"old"))));
        assert!((0..1000).all(|_| judge(&mut all, 0, "10.0.0.1", "alice", old) == Some(0)));
        assert_eq!(judge(&mut all, 0, "10.0.0.1", "alice", Attempt::Right), Some(0));
    }

    #[test]
    fn a_few_names_that_keep_failing_do_not_slow_new_users() {
        let mut all = WrongPasswords::default();
        let mut told = |names: usize, from: &str| {
            let attempts = (0..names).flat_map(|name| std::iter::repeat_n(name.to_string(), 100));
            let told = attempts.filter(|name| judge(&mut all, 0, from, name, WRONG).is_some()).count();
            (told, judge(&mut all, 0, from, "new", Attempt::Right))
        };
        assert_eq!(told(SEPARATED_MAX, "10.0.0.1"), (SEPARATED_MAX * (SEPARATED_AFTER + 25), Some(0)));
        assert_eq!(told(50, "10.0.0.2"), (SEPARATED_MAX * 25 + 26, None));
    }

    #[test]
    fn many_sources_take_limited_memory() {
        let mut all = WrongPasswords::default();
        for number in 0..=2 * KNOWN_MIN as u32 {
            let client = (IpAddr::from(number.to_be_bytes()), "alice");
            for attempt in [WRONG, Attempt::Right] {
                assert!(all.judge((Duration::ZERO, Duration::from_secs(1)), client, attempt).is_some());
            }
        }
        assert!(all.debts.len() <= DEBTS_MAX && all.known.iter().all(|known| known.len() <= KNOWN_MIN));
    }
}
