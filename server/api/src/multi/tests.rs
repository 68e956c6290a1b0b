//! Random schedules of several nodes, checked after every step, in memory and replayed from disk.
//! The oracle uses only the journal of all changes and each node's `seen`, not the merge rules.
//!
//! Half of the schedules lose disks, restore old disks, and lose synced writes.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_state::{TextKey, shared};
use conclave_test_support::{Random, by_tier, rounds};

use super::exchange::{Frames, NextBatch, Outbox, SyncMessage};
use super::recent::ViewWriter;
use super::state::{ChangeId, Content, MultiChange, MultiState, MultiWrite, StateCopy};

const SCHEDULES: u64 = 2_000;
/// Number of schedules in the full tier.
const ALL_SCHEDULES: u64 = 1_000_000;
const KEYS: [&str; 3] = ["x", "y", "z"];
const START_MS: u64 = 10_000_000;

/// Returns true with a probability of `chance` percent.
fn percent(random: &mut Random, chance: usize) -> bool {
    random.below(100) < chance
}

fn one<'a, T>(random: &mut Random, of: &'a [T]) -> &'a T {
    &of[random.below(of.len())]
}

struct MultiNode {
    is_member: bool,
    clock_ms: u64,
    keeper: ViewWriter,
    /// The last state file's contents. `log` has the later changes, and `disk` the resulting state.
    file: MultiState,
    log: Vec<Arc<MultiChange>>,
    disk: MultiState,
    /// The pending state file for a copy: (steps remaining, contents, number of log changes
    /// covered).
    saving: Option<(usize, MultiState, usize)>,
    /// The incoming copy, as (link, data received so far).
    copying: Option<(usize, StateCopy)>,
    /// Something has changed since the last check.
    is_unchecked: bool,
}

impl MultiNode {
    fn new(random: &mut Random, recent: usize) -> Self {
        Self {
            is_member: true,
            clock_ms: START_MS + [0, 0, 0, 3_600_000][random.below(4)],
            keeper: ViewWriter::keeping(recent),
            file: MultiState::default(),
            log: Vec::new(),
            disk: MultiState::default(),
            saving: None,
            copying: None,
            is_unchecked: false,
        }
    }

    const fn state(&self) -> &MultiState {
        &self.keeper.view.state
    }

    /// Simulates a process start from the state on disk.
    fn start(&mut self, state: MultiState, recent: usize) {
        self.keeper = ViewWriter::keeping(recent);
        self.keeper.view.state = state.clone();
        (self.disk, self.file) = (state.clone(), state);
        (self.saving, self.copying) = (None, None);
        self.log.clear();
        self.is_unchecked = true;
    }

    /// Completes a state file that covers the first `changes` changes of the log.
    fn saved(&mut self, file: MultiState, changes: usize) {
        self.log.drain(..changes);
        (self.disk, self.file) = (file.clone(), file);
        for change in &self.log {
            self.disk.take(change).expect("no gap in a log");
        }
        self.is_unchecked = true;
    }

    fn take(&mut self, change: &Arc<MultiChange>) {
        if self.keeper.take(change).expect("no gap over a link") {
            self.disk.take(change).expect("no gap in a log");
            self.log.push(change.clone());
            self.is_unchecked = true;
        }
    }

    /// Handles a message from a link; returns whether a copy is complete.
    fn receive(&mut self, sent: SyncMessage) -> bool {
        match (sent, &mut self.copying) {
            (SyncMessage::Changes(changes), _) => {
                changes.iter().for_each(|change| self.take(change))
            }
            (SyncMessage::Start { seen, early }, Some((_, copy))) => {
                (copy.seen, copy.early) = (seen, early);
            }
            (SyncMessage::Part { names, values }, Some((_, copy))) => copy.add(names, values),
            (SyncMessage::End, _) => {
                let (_, copy) = self.copying.take().expect("a copy");
                self.keeper.view.state.merge(copy);
                self.is_unchecked = true;
                return true;
            }
            (other, _) => panic!("not expected: {other:?}"),
        }
        false
    }
}

/// A link that carries changes one way and reports the other. Cutting it drops messages in flight.
struct TestLink {
    from: usize,
    to: usize,
    is_open: bool,
    outbox: Outbox,
    queue: VecDeque<SyncMessage>,
}

struct MultiSim {
    random: Random,
    nodes: Vec<MultiNode>,
    links: Vec<TestLink>,
    journal: Vec<Arc<MultiChange>>,
    runs: u64,
    /// Bytes of changes that a node keeps in memory for others.
    recent: usize,
    began: Instant,
    now: u64,
    ticks: usize,
}

impl MultiSim {
    fn new(seed: u64, recent: usize) -> Self {
        let mut random = Random::new(seed);
        let count = 2 + random.below(4);
        let nodes = (0..count)
            .map(|_| MultiNode::new(&mut random, recent))
            .collect();
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let link = |(from, to)| TestLink {
            from,
            to,
            is_open: false,
            outbox: Outbox::default(),
            queue: VecDeque::new(),
        };
        Self {
            random,
            nodes,
            links: pairs.filter(|(from, to)| from != to).map(link).collect(),
            journal: Vec::new(),
            runs: 0,
            recent,
            began: clock::now(),
            now: 0,
            ticks: 0,
        }
    }

    fn write(&mut self, at: usize, key: &str, context: Option<Vec<ChangeId>>, value: Option<u64>) {
        let node = &mut self.nodes[at];
        let view = &mut node.keeper.view;
        let name = view.next_change_id(|| {
            self.runs += 1;
            // Scramble run ids, so that they do not sort by start order.
            self.runs.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        });
        let content = value.map(|value| Content {
            bytes: Bytes::from(value.to_string()),
            content_type: shared("text/plain"),
        });
        let write = MultiWrite {
            key: TextKey::try_from(key).expect("a key"),
            context,
            content,
        };
        let wall_ms = node.clock_ms + self.now;
        if let Ok(change) = node.state().change(name, write, wall_ms) {
            let change = Arc::new(change);
            self.journal.push(change.clone());
            node.take(&change);
        }
    }

    fn restart(&mut self, at: usize, state: MultiState) {
        self.nodes[at].start(state, self.recent);
        for link in 0..self.links.len() {
            if self.links[link].from == at || self.links[link].to == at {
                self.set_open(link, false);
            }
        }
    }

    fn set_open(&mut self, at: usize, is_open: bool) {
        let link = &mut self.links[at];
        let to = &mut self.nodes[link.to];
        if is_open && !link.is_open {
            link.outbox = Outbox::default();
            link.queue.clear();
        }
        if !is_open && matches!(to.copying, Some((over, _)) if over == at) {
            to.copying = None;
        }
        link.is_open = is_open;
    }

    /// Sends the changes that the receiver lacks, and delivers some of them.
    fn step(&mut self, at: usize, most: usize) {
        let link = &mut self.links[at];
        let seen: Vec<_> = self.nodes[link.to].state().seen().collect();
        link.outbox.record_report(&seen);
        let from = &self.nodes[link.from].keeper.view;
        // A receiver counts as stalled after two steps.
        let now = self.began + Duration::from_millis(500) * u32::try_from(self.ticks).unwrap();
        // A sender that is busy with a copy sends nothing else.
        let is_copying = matches!(self.nodes[link.to].copying, Some((over, _)) if over == at);
        loop {
            let next = match is_copying {
                true => NextBatch::Nothing,
                false => link.outbox.next(from, now),
            };
            match next {
                NextBatch::Changes(changes) => link.queue.push_back(SyncMessage::Changes(changes)),
                NextBatch::Behind(_) if self.nodes[link.to].copying.is_none() => {
                    let known = link.outbox.known().clone();
                    link.queue.extend(Frames::new(from.state.clone(), known));
                    self.nodes[link.to].copying = Some((at, StateCopy::default()));
                    break;
                }
                NextBatch::Behind(_) | NextBatch::Nothing => break,
            }
        }
        let to = &mut self.nodes[link.to];
        for _ in 0..most {
            // After a copy is merged, members' changes wait until the state file is written.
            if to.saving.is_some() {
                return;
            }
            let Some(sent) = link.queue.pop_front() else {
                return;
            };
            if to.receive(sent) {
                let steps = 1 + self.random.below(5);
                to.saving = Some((steps, to.state().clone(), to.log.len()));
            }
        }
    }

    fn tick(&mut self, cut: &BTreeSet<(usize, usize)>, most: usize) {
        self.ticks += 1;
        let first = self.random.below(self.links.len());
        for at in 0..self.links.len() {
            let at = (first + at) % self.links.len();
            let (from, to) = (self.links[at].from, self.links[at].to);
            self.set_open(at, !cut.contains(&(from, to)) && self.nodes[to].is_member);
            if self.links[at].is_open {
                self.step(at, most);
            }
        }
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            if let Some((steps, ..)) = &mut node.saving {
                *steps -= 1;
            }
            if let Some((_, state, length)) = node.saving.take_if(|(steps, ..)| *steps == 0) {
                node.saved(state, length);
            }
            if std::mem::take(&mut node.is_unchecked) {
                let node = &self.nodes[at];
                self.check(node.state());
                if !is_same(node.state(), &node.disk) {
                    self.check(&node.disk);
                }
            }
            if percent(&mut self.random, 2) {
                let disk = self.nodes[at].disk.clone();
                self.restart(at, disk);
            }
        }
    }

    /// Checks that a state matches the changes that it has seen.
    fn check(&self, state: &MultiState) {
        let covered = |name: ChangeId| name.n <= state.last(name.run);
        let taken = || self.journal.iter().filter(|change| covered(change.name));
        let replaced: BTreeSet<ChangeId> =
            taken().flat_map(|change| change.replaces.clone()).collect();
        let right: BTreeSet<_> = taken()
            .filter(|change| change.content.is_some() && !replaced.contains(&change.name))
            .map(|change| (&*change.key, change.name))
            .collect();
        let live = state.range(Bound::Unbounded);
        let live =
            live.flat_map(|(key, values)| values.iter().map(move |value| (&**key, value.name)));
        assert_eq!(
            live.collect::<BTreeSet<_>>(),
            right,
            "not a function of `seen`"
        );
        let early: BTreeSet<_> = replaced
            .into_iter()
            .filter(|name| !covered(*name))
            .collect();
        let kept: BTreeSet<_> = state.frame().early.into_iter().collect();
        assert_eq!(kept, early, "values replaced before they arrived");
    }
}

/// Returns whether two states have seen the same changes and hold the same values.
fn is_same(one: &MultiState, other: &MultiState) -> bool {
    let live = |state: &MultiState| {
        state
            .range(Bound::Unbounded)
            .map(|(_, it)| it.to_vec())
            .collect::<Vec<_>>()
    };
    one.hash() == other.hash() && one.frame() == other.frame() && live(one) == live(other)
}

fn play(seed: u64, has_bad_disks: bool, recent: usize) {
    let mut world = MultiSim::new(seed, recent);
    let (mut cut, mut old, mut read) = (BTreeSet::new(), Vec::new(), Vec::new());
    let steps = 20 + world.random.below(100) as u64;
    for now in 0..steps {
        world.now = now;
        let at = world.random.below(world.nodes.len());
        let key = *one(&mut world.random, &KEYS);
        match world.random.below(100) {
            0..45 => {
                for _ in 0..*one(&mut world.random, &[1, 1, 2, 9]) {
                    world.write(at, key, None, Some(now));
                }
            }
            45..55 => world.write(at, key, None, None),
            55..62 => {
                let names = world.nodes[at].state().values(key).iter();
                read.push((key, names.map(|value| value.name).collect::<Vec<_>>()));
            }
            62..72 if !read.is_empty() => {
                let (key, context) = one(&mut world.random, &read).clone();
                let value = percent(&mut world.random, 50).then_some(now);
                world.write(at, key, Some(context.clone()), value);
                // Retry the write through another node.
                let other = world.random.below(world.nodes.len());
                world.write(other, key, Some(context), value);
            }
            72..82 => {
                let chance = *one(&mut world.random, &[0, 30, 90]);
                let links = world.links.iter().map(|link| (link.from, link.to));
                let links: Vec<_> = links.collect();
                cut = links
                    .into_iter()
                    .filter(|_| percent(&mut world.random, chance))
                    .collect();
            }
            82..85 => world.nodes[at].is_member ^= true,
            85..88 if has_bad_disks => old.push((at, world.nodes[at].disk.clone())),
            88..91 if has_bad_disks && !old.is_empty() => {
                let (at, state) = one(&mut world.random, &old).clone();
                world.restart(at, state);
            }
            91 if has_bad_disks => world.restart(at, MultiState::default()),
            _ => {}
        }
        let most = world.random.below(7);
        world.tick(&cut, most);
    }
    settle(&mut world);
    if !has_bad_disks {
        let state = world.nodes[0].state();
        let lost = world
            .journal
            .iter()
            .find(|it| it.name.n > state.last(it.name.run));
        assert_eq!(lost, None, "an acknowledged write was lost");
    }
}

/// Heals everything, and waits until all nodes are equal.
fn settle(world: &mut MultiSim) {
    const TICKS: usize = 400;
    for node in &mut world.nodes {
        node.is_member = true;
    }
    for _ in 0..TICKS {
        world.tick(&BTreeSet::new(), 99);
        let seen: Vec<Vec<_>> = world
            .nodes
            .iter()
            .map(|node| node.state().seen().collect())
            .collect();
        if seen.iter().all(|one| *one == seen[0]) {
            let hashes = world.nodes.iter().map(|node| node.state().hash());
            assert_eq!(
                hashes.collect::<BTreeSet<_>>().len(),
                1,
                "nodes with the same changes have different hashes"
            );
            return;
        }
    }
    panic!("the nodes do not become equal");
}

#[test]
fn every_schedule_leaves_what_follows_from_the_changes() {
    let schedules = by_tier(rounds(SCHEDULES), SCHEDULES, ALL_SCHEDULES);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for first in 0..threads as u64 {
            scope.spawn(move || {
                for seed in (first..schedules).step_by(threads) {
                    let recent = [6, 40][seed as usize % 2] * 70;
                    let played = std::panic::catch_unwind(|| play(seed, seed % 4 >= 2, recent));
                    assert!(played.is_ok(), "schedule {seed}");
                }
            });
        }
    });
}
