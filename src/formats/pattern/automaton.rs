//! The states of a pattern (Thompson's construction), and a match that follows all paths through them at once. It visits
//! each state at most once for each position of the text.
//!
//! The worst case is known before any match. A state that follows `n` to `m` characters is visited at no more than
//! `m - n + 1` positions: in `(dev|prod)-.*x`, the `p` costs 1 step, the `-` 2, and the `x` one for each position. So a long
//! list of names is cheap, and the same list behind `.*` is not.

use super::class::Class;
use super::parser::{Look, Node, Parsed};
use super::{NAME_LEN_MAX, PatternError, STATES_MAX, STEPS_MAX};

/// The additional steps that it counts to look up a character beyond ASCII in a class.
const UNICODE_STEPS: usize = 32;

/// Unless stated otherwise, a state leads to the next one in the list.
#[derive(Clone, Copy, Debug)]
enum State {
    Char(char),
    Class(usize),
    Look(Look),
    /// Leads to this state, too.
    Fork(usize),
    /// Leads only to this state.
    Jump(usize),
    End,
}

/// A compiled pattern. Invariant: no ASCII text of up to [`NAME_LEN_MAX`] bytes takes more than [`STEPS_MAX`].
#[derive(Clone, Debug)]
pub(super) struct Automaton {
    states: Vec<State>,
    classes: Vec<Class>,
}

/// How many characters may precede a state.
#[derive(Clone, Copy, Default)]
struct Offsets {
    min: usize,
    max: usize,
}

impl Offsets {
    fn or(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }
}

#[derive(Default)]
struct Builder {
    states: Vec<State>,
    worst_steps: usize,
}

impl Builder {
    /// Returns the position of the new state.
    fn push(&mut self, state: State, at: Offsets) -> Result<usize, PatternError> {
        self.worst_steps += (at.max - at.min).min(NAME_LEN_MAX) + 1;
        if self.states.len() == STATES_MAX {
            return Err(PatternError::TooLarge { limit: STATES_MAX, of: "states, with repetitions written out" });
        }
        if self.worst_steps > STEPS_MAX {
            return Err(PatternError::TooLarge { limit: STEPS_MAX, of: "steps to match a name in the worst case" });
        }
        self.states.push(state);
        Ok(self.states.len() - 1)
    }

    /// Adds the states of a node, at least one. Returns the offsets behind it.
    fn add(&mut self, node: &Node, at: Offsets) -> Result<Offsets, PatternError> {
        let behind_one = Offsets { min: at.min + 1, max: at.max.saturating_add(1) };
        match node {
            Node::Empty => self.push(State::Jump(self.states.len() + 1), at).map(|_| at),
            Node::Char(c) => self.push(State::Char(*c), at).map(|_| behind_one),
            Node::Class(class) => self.push(State::Class(*class), at).map(|_| behind_one),
            Node::Look(look) => self.push(State::Look(*look), at).map(|_| at),
            Node::Sequence(nodes) => nodes.iter().try_fold(at, |at, node| self.add(node, at)),
            Node::Alternatives(nodes) => self.add_alternatives(nodes, at),
            Node::Repeat(node, min, max) => self.add_repetition(node, *min, *max, at),
        }
    }

    fn add_alternatives(&mut self, nodes: &[Node], at: Offsets) -> Result<Offsets, PatternError> {
        let (last, others) = nodes.split_last().expect("there are at least two");
        let mut exits = Vec::with_capacity(others.len());
        for node in others {
            let fork = self.push(State::End, at)?;
            let behind = self.add(node, at)?;
            exits.push((self.push(State::End, behind)?, behind));
            self.states[fork] = State::Fork(self.states.len());
        }
        let mut behind = self.add(last, at)?;
        for (exit, offsets) in exits {
            self.states[exit] = State::Jump(self.states.len());
            behind = behind.or(offsets);
        }
        Ok(behind)
    }

    fn add_repetition(
        &mut self,
        node: &Node,
        min: usize,
        max: Option<usize>,
        mut at: Offsets,
    ) -> Result<Offsets, PatternError> {
        let copies = max.unwrap_or(min.max(1));
        let mut skips = Vec::new();
        for copy in 0..copies {
            if copy >= min {
                skips.push((self.push(State::End, at)?, at));
            }
            let is_loop = max.is_none() && copy + 1 == copies;
            let start = self.states.len();
            at = self.add(node, if is_loop { Offsets { max: usize::MAX, ..at } } else { at })?;
            if is_loop {
                self.push(State::Fork(start), at)?;
            }
        }
        for (skip, offsets) in skips {
            self.states[skip] = State::Fork(self.states.len());
            at = at.or(offsets);
        }
        Ok(at)
    }
}

/// The memory of a match, which the next match with the same automaton reuses.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    /// For each state, the last round in which it was visited. Each position of each text is a round.
    visited: Vec<u64>,
    round: u64,
    /// The states to visit at this position, and at the next.
    now: Vec<usize>,
    next: Vec<usize>,
}

impl Automaton {
    pub(super) fn new(Parsed { root, classes, .. }: Parsed) -> Result<Self, PatternError> {
        let mut builder = Builder::default();
        let behind = builder.add(&root, Offsets::default())?;
        builder.push(State::End, behind)?;
        Ok(Self { states: builder.states, classes })
    }

    pub(super) fn states(&self) -> usize {
        self.states.len()
    }

    /// Returns whether the whole text matches, or `None` if it takes too many steps; and the steps that were taken.
    pub(super) fn run(&self, text: &str, scratch: &mut Scratch) -> (Option<bool>, usize) {
        let Scratch { visited, round, now, next } = scratch;
        visited.resize(self.states.len(), 0);
        now.clear();
        next.clear();
        now.push(0);
        let (mut chars, mut before, mut steps) = (text.chars(), None, 0);
        while !now.is_empty() {
            if steps > STEPS_MAX {
                return (None, steps);
            }
            let after = chars.next();
            *round += 1;
            while let Some(at) = now.pop() {
                if std::mem::replace(&mut visited[at], *round) == *round {
                    continue;
                }
                steps += 1;
                match (self.states[at], after) {
                    (State::Char(wanted), Some(c)) if c == wanted => next.push(at + 1),
                    (State::Class(class), Some(c)) => {
                        steps += if c.is_ascii() { 0 } else { UNICODE_STEPS };
                        if self.classes[class].contains(c) {
                            next.push(at + 1);
                        }
                    }
                    (State::Look(look), _) if holds(look, before, after) => now.push(at + 1),
                    (State::Fork(other), _) => {
                        now.push(other);
                        now.push(at + 1);
                    }
                    (State::Jump(other), _) => now.push(other),
                    (State::End, None) => return (Some(true), steps),
                    _ => {}
                }
            }
            std::mem::swap(now, next);
            before = after;
        }
        (Some(false), steps)
    }
}

fn holds(look: Look, before: Option<char>, after: Option<char>) -> bool {
    let is_word = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric() || c == '_');
    match look {
        Look::TextStart => before.is_none(),
        Look::TextEnd => after.is_none(),
        Look::LineStart => before.is_none_or(|c| c == '\n'),
        Look::LineEnd => after.is_none_or(|c| c == '\n'),
        Look::WordBoundary => is_word(before) != is_word(after),
        Look::NoWordBoundary => is_word(before) == is_word(after),
    }
}
