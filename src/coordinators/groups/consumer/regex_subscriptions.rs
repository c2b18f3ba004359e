//! Finds the topics of a group's regular expressions.
//!
//! The work is the product of the expressions, their size and the cluster's topics, so one step does only a slice of it.
//! Usually the heartbeat that starts a search also ends it. Otherwise a timer continues it, the group epoch rises when an
//! expression is resolved, and members get the partitions with their next heartbeats. Kafka always works that way.
//!
//! Searches are not in records. A coordinator that has loaded a group resolves all its expressions at the first heartbeat.

use super::super::config::GroupsConfig;
use super::super::coordinator::{Context, Now, Topics};
use super::super::timers::{Deadline, Timer, TimerKind};
use super::state::ConsumerGroup;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::pattern::Pattern;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_security::authorizer::ClientRights;
use std::collections::VecDeque;
use std::sync::Arc;

/// Minimum time between two refreshes of the regular expressions, as in Kafka. Topics that are created one by one then
/// cause a single rebalance.
const REFRESH_MIN_MS: i64 = 10_000;
/// The [steps](coreline_formats::pattern::STEPS_MAX) after which a slice ends: a few milliseconds.
const SLICE_STEPS: usize = 500_000;
/// What each name counts as besides its match.
const NAME_STEPS: usize = 4;
/// What a look at the ACLs counts as.
const AUTHORIZATION_STEPS: usize = 64;

/// Checks the expression of a request.
pub(super) fn check(text: &str) -> Result<(), CommandError> {
    Pattern::new(text).map(drop).map_err(|error| {
        let message = format!("SubscribedTopicRegex `{text}` is not a valid regular expression: {error}.");
        CommandError::new(ErrorCode::InvalidRegularExpression, message)
    })
}

/// The search for the topics of one expression.
#[derive(Clone, Debug)]
struct Search {
    regex: Arc<str>,
    /// Those of the client whose heartbeat started the search. It finds only topics that this client may describe.
    rights: Option<ClientRights>,
    /// The last name that was examined. Names are examined in ascending order.
    after: Option<Arc<str>>,
    found: Vec<Arc<str>>,
}

impl Search {
    fn new(regex: &Arc<str>, rights: Option<&ClientRights>) -> Self {
        Self { regex: regex.clone(), rights: rights.cloned(), after: None, found: Vec::new() }
    }

    /// Examines at least one more name, and adds the work to `steps`. Returns true if none is left.
    fn advance(&mut self, pattern: &Pattern, names: &[Arc<str>], steps: &mut usize) -> bool {
        let start = names.partition_point(|name| Some(name) <= self.after.as_ref());
        let (mut matcher, mut other_steps, mut end) = (pattern.matcher(), 0, start);
        while end < names.len() && *steps + other_steps + matcher.steps() < SLICE_STEPS {
            let name = &names[end];
            end += 1;
            other_steps += NAME_STEPS;
            // Most names do not match, so the client's rights are looked up last.
            if matcher.matches(name) == Ok(true) {
                other_steps += self.rights.as_ref().map_or(0, |_| AUTHORIZATION_STEPS);
                if self.rights.as_ref().is_none_or(|rights| rights.allow(Operation::Describe, Resource::Topic(name))) {
                    self.found.push(name.clone());
                }
            }
        }
        *steps += pattern.compile_steps() + other_steps + matcher.steps();
        self.after = names[..end].last().cloned();
        end == names.len()
    }
}

/// The searches of a group. Invariants: each is for another expression of the group; the deadline is set while there are
/// any.
#[derive(Clone, Debug, Default)]
pub(super) struct Resolution {
    searches: VecDeque<Search>,
    deadline: Deadline,
    /// The version of the topic names and the monotonic time when the last refresh of all expressions began.
    refreshed: Option<(u64, i64)>,
}

impl Resolution {
    /// Ends the search for an expression that the group no longer has.
    pub(super) fn cancel(&mut self, regex: &Arc<str>) {
        self.searches.retain(|search| search.regex != *regex);
    }
}

impl ConsumerGroup {
    /// Adds an expression that no member has used before. It has no topics until it is resolved.
    pub(super) fn add_regex(&mut self, cx: &mut Context<'_>, regex: &Arc<str>) {
        if self.regexes.is_empty() {
            self.resolution.refreshed = Some((cx.topics.names_version(), cx.now.monotonic_ms));
        }
        self.resolution.searches.push_front(Search::new(regex, cx.topics.rights()));
        self.resolve_slice(cx);
        if !self.regexes.contains_key(regex) {
            // This is also what remains, as in Kafka, if the log does not take the names of all its topics.
            self.put_regex(cx, regex, Vec::new());
        }
    }

    /// True if it is time to resolve all expressions again.
    pub(super) fn is_refresh_due(&self, now: Now, config: &GroupsConfig, topics: &dyn Topics) -> bool {
        let is_outdated = |(seen, at): (u64, i64)| {
            let (age, interval) = (now.monotonic_ms - at, i64::from(config.consumer_regex_refresh_interval_ms));
            age >= REFRESH_MIN_MS && (seen != topics.names_version() || age >= interval)
        };
        !self.regexes.is_empty()
            && self.resolution.searches.is_empty()
            && self.resolution.refreshed.is_none_or(is_outdated)
    }

    /// Begins to resolve all expressions again if it is time. Returns true if one already has other topics than before.
    pub(super) fn refresh_regexes(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.is_refresh_due(cx.now, cx.config, cx.topics) {
            return false;
        }
        self.resolution.refreshed = Some((cx.topics.names_version(), cx.now.monotonic_ms));
        self.resolution.searches = self.regexes.keys().map(|regex| Search::new(regex, cx.topics.rights())).collect();
        self.resolve_slice(cx)
    }

    /// Continues the searches.
    pub(super) fn on_resolution_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64) {
        if self.resolution.deadline.take_due(cx.timers, cx.now.monotonic_ms, timer, number) && self.resolve_slice(cx) {
            self.put_group(cx, self.epoch + 1, self.compute_hash(cx.topics));
            if !cx.effects.fit() {
                // The names of the topics have filled the batch.
                let epoch = cx.effects.records.pop();
                cx.effects.divide();
                cx.effects.records.extend(epoch);
            }
        }
    }

    /// Does a slice of the work, and writes what it has resolved. Returns true if an expression has other topics now.
    fn resolve_slice(&mut self, cx: &mut Context<'_>) -> bool {
        let mut names = cx.topics.names();
        names.sort_unstable();
        let (mut steps, mut changed) = (0, false);
        while steps < SLICE_STEPS
            && let Some(mut search) = self.resolution.searches.pop_front()
        {
            // Compiled anew for each slice, so that waiting searches take no memory for it. If a newer broker wrote an
            // expression that this version cannot compile, it keeps its topics.
            let Ok(pattern) = Pattern::new(&search.regex).or_else(|_| Pattern::stored(&search.regex)) else { continue };
            if !search.advance(&pattern, &names, &mut steps) {
                self.resolution.searches.push_front(search);
            } else if self.regexes.get(&search.regex).is_none_or(|known| **known != *search.found) {
                changed |= self.put_regex(cx, &search.regex, search.found);
            }
        }
        if !self.resolution.searches.is_empty() {
            let timer = || Timer { group: self.id.clone(), kind: TimerKind::Resolution };
            self.resolution.deadline.set(cx.timers, cx.now.monotonic_ms + 1, timer);
        }
        changed
    }
}
