//! The search for a linearization: Wing and Gong's algorithm (1993) with Lowe's memoization (2017).
//!
//! One key's calls and returns form a linked list in time order. Any operation called before the
//! first return may come next; its call and return are then lifted out of the list. No (set of
//! operations, state) pair is explored twice.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use super::model::{self, Assertion, ModelState};
use super::{ClientOp, Verdict, report};

/// Steps between checks of the time limit.
const CLOCK_STEPS: u64 = 4_096;

/// Limits on the search for one key. A key that exceeds them is undecided.
#[derive(Debug, Clone, Copy)]
pub struct SearchLimits {
    pub steps: u64,
    pub time: Duration,
}

impl Default for SearchLimits {
    fn default() -> Self {
        Self {
            steps: 3_000_000,
            time: Duration::from_secs(30),
        }
    }
}

/// Searches for a linearization of one key's operations. Returns the verdict and the number of
/// steps.
pub(super) fn search(operations: &[&ClientOp], limits: SearchLimits) -> (Verdict, u64) {
    let claims = model::claims(operations);
    let mut search = OrderSearch::new(operations, &claims);
    let verdict = match search.run(limits) {
        SearchResult::Order => Verdict::Linearizable,
        SearchResult::Nothing => {
            let stuck = report::stuck(operations, &claims, &search.longest);
            Verdict::Violated(stuck)
        }
        SearchResult::Limit => Verdict::Undecided(format!(
            "{} operations, search limit reached after {} steps with {} linearized",
            operations.len(),
            search.steps,
            search.longest.len()
        )),
    };
    (verdict, search.steps)
}

enum SearchResult {
    Order,
    Nothing,
    Limit,
}

/// The sentinel that is both head and end of the list; real entries start at index 1.
const HEAD: usize = 0;

/// A call or a return in the linked list of operations that are not yet linearized.
#[derive(Debug, Clone, Copy)]
struct SearchEntry {
    operation: usize,
    is_return: bool,
    previous: usize,
    next: usize,
}

struct OrderSearch<'a> {
    claims: &'a [Assertion],
    entries: Vec<SearchEntry>,
    /// For each operation, the list index of its call and of its return, if any.
    places: Vec<(usize, Option<usize>)>,
    /// Number of completed operations not yet linearized.
    left: usize,
    chosen: Box<[u64]>,
    order: Vec<(usize, ModelState)>,
    longest: Vec<usize>,
    dead_ends: HashSet<(Box<[u64]>, ModelState)>,
    steps: u64,
}

impl<'a> OrderSearch<'a> {
    fn new(operations: &[&ClientOp], claims: &'a [Assertion]) -> Self {
        let mut events = Vec::new();
        for (position, operation) in operations.iter().enumerate() {
            // A call sorts before a return at the same instant: the operations may have overlapped.
            events.push((operation.invoked, false, position));
            if operation.answer().is_some() {
                events.push((operation.returned(), true, position));
            }
        }
        events.sort_unstable();
        let last = events.len();
        let mut entries = vec![SearchEntry {
            operation: usize::MAX,
            is_return: false,
            previous: last,
            next: usize::from(last > 0),
        }];
        let mut places = vec![(HEAD, None); operations.len()];
        for (place, &(_, is_return, operation)) in (1..).zip(&events) {
            entries.push(SearchEntry {
                operation,
                is_return,
                previous: place - 1,
                next: if place == last { HEAD } else { place + 1 },
            });
            if is_return {
                places[operation].1 = Some(place);
            } else {
                places[operation].0 = place;
            }
        }
        Self {
            claims,
            entries,
            left: places.iter().filter(|place| place.1.is_some()).count(),
            places,
            chosen: vec![0; operations.len().div_ceil(64)].into(),
            order: Vec::new(),
            longest: Vec::new(),
            dead_ends: HashSet::new(),
            steps: 0,
        }
    }

    fn run(&mut self, limits: SearchLimits) -> SearchResult {
        let end = Instant::now() + limits.time;
        let mut state = ModelState::EMPTY;
        let mut place = self.entries[HEAD].next;
        while self.left > 0 {
            self.steps += 1;
            let late = self.steps.is_multiple_of(CLOCK_STEPS) && Instant::now() > end;
            if self.steps > limits.steps || late {
                return SearchResult::Limit;
            }
            let entry = self.entries[place];
            // Treat the end of the list like a return: there are no more candidates.
            if place == HEAD || entry.is_return {
                let Some((operation, before)) = self.order.pop() else {
                    return SearchResult::Nothing;
                };
                self.put_back(operation);
                state = before;
                place = self.entries[self.places[operation].0].next;
            } else if let Some(after) = self.enter(entry.operation, state) {
                self.order.push((entry.operation, state));
                self.take_out(entry.operation);
                state = after;
                place = self.entries[HEAD].next;
                if self.order.len() > self.longest.len() {
                    self.longest = self.order.iter().map(|(operation, _)| *operation).collect();
                }
            } else {
                place = entry.next;
            }
        }
        SearchResult::Order
    }

    /// Returns the state after applying the operation; `None` if that is invalid or was already
    /// explored.
    fn enter(&mut self, operation: usize, state: ModelState) -> Option<ModelState> {
        let after = model::step(state, operation, self.claims[operation])?;
        self.chosen[operation / 64] |= 1 << (operation % 64);
        let is_new = self.dead_ends.insert((self.chosen.clone(), after));
        if !is_new {
            self.chosen[operation / 64] &= !(1 << (operation % 64));
        }
        is_new.then_some(after)
    }

    fn take_out(&mut self, operation: usize) {
        let (call, answer) = self.places[operation];
        self.unlink(call);
        if let Some(answer) = answer {
            self.unlink(answer);
            self.left -= 1;
        }
    }

    /// Undoes the newest [`Self::take_out`].
    fn put_back(&mut self, operation: usize) {
        let (call, answer) = self.places[operation];
        if let Some(answer) = answer {
            self.relink(answer);
            self.left += 1;
        }
        self.relink(call);
        self.chosen[operation / 64] &= !(1 << (operation % 64));
    }

    fn unlink(&mut self, place: usize) {
        let SearchEntry { previous, next, .. } = self.entries[place];
        self.entries[previous].next = next;
        self.entries[next].previous = previous;
    }

    fn relink(&mut self, place: usize) {
        let SearchEntry { previous, next, .. } = self.entries[place];
        self.entries[previous].next = place;
        self.entries[next].previous = place;
    }
}
