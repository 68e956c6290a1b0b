//! Injects concurrent faults into a cluster. Each fault undoes only its own changes.
//!
//! All tracks run in one task, so the code between two awaits is atomic for the other tracks.
//! Faults may overlap on a node: a node killed while paused is not resumed, and a running node is
//! not started again.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use conclave_test_support::Random;
use serde_json::Value;
use tokio::task::JoinSet;

use super::liveness::WritePauses;
use super::machines::DiskFaults;
use super::plan::{ChaosPlan, FIRST_FAULTS, FaultTrack};
use super::pool::ClientPool;
use crate::cluster::{Cluster, TestNode};
use crate::faults::clocks::WallClock;
use crate::faults::link_faults::{self, CutShape};
use crate::faults::links::Links;
use crate::faults::plan::{Class, Fault, shuffle};
use crate::faults::stalled_disk::StalledDisk;
use crate::http::Request;
use crate::wait::{self, before_retry};

/// Timeout for finding a leader; allows for an election during other faults.
const LED_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for a status request; a paused node never responds.
const STATUS_WITHIN: Duration = Duration::from_millis(400);

/// The class of an injected fault, and when it was active.
#[derive(Debug, Clone, Copy)]
pub struct FaultPeriod {
    pub class: Class,
    pub began: Instant,
    /// When the fault was undone.
    pub ended: Instant,
}

/// What the faults of a leg did.
#[derive(Debug)]
pub(super) struct FaultReport {
    pub(super) happened: Vec<FaultPeriod>,
    /// The number of abandoned joins.
    pub(super) gave_up: usize,
    pub(super) healed: Instant,
    pub(super) pauses: WritePauses,
}

/// The cluster and the state of its faults.
#[derive(Debug)]
pub(super) struct ChaosRig<'a> {
    cluster: RefCell<&'a mut Cluster>,
    pub(super) links: Links,
    pub(super) clients: ClientPool,
    pub(super) clocks: &'a [WallClock],
    pub(super) disks: &'a [StalledDisk],
    pub(super) disk_faults: RefCell<Vec<DiskFaults>>,
    /// The node that is frozen.
    pub(super) paused: Cell<Option<usize>>,
    /// Set while all connections are reset repeatedly.
    pub(super) is_resetting: Cell<bool>,
    pub(super) pauses: RefCell<WritePauses>,
    /// Indexes of nodes that are currently not members. Faults do not kill, pause or start them.
    away: RefCell<BTreeSet<usize>>,
    happened: RefCell<Vec<FaultPeriod>>,
    /// Restarts of joining nodes that exited because the leader could not reach them.
    pub(super) gave_up: Cell<usize>,
    /// Set while a join is overdue. No new fault begins meanwhile.
    pub(super) is_on_hold: Cell<bool>,
    /// The node that joins only temporarily.
    pub(super) spare: usize,
    /// Set from the spare's start until its removal, also while another fault has killed it.
    pub(super) spare_may_vote: Cell<bool>,
}

impl<'a> ChaosRig<'a> {
    /// Wraps a cluster whose last node is the spare and not a member.
    pub(super) fn new(
        cluster: &'a mut Cluster,
        clocks: &'a [WallClock],
        disks: &'a [StalledDisk],
    ) -> Self {
        let links = cluster.links();
        let spare = cluster.nodes().len() - 1;
        Self {
            cluster: RefCell::new(cluster),
            links,
            clients: ClientPool::default(),
            clocks,
            disks,
            disk_faults: RefCell::new(vec![DiskFaults::default(); disks.len()]),
            paused: Cell::new(None),
            is_resetting: Cell::new(false),
            pauses: RefCell::default(),
            away: RefCell::new([spare].into()),
            happened: RefCell::default(),
            gave_up: Cell::new(0),
            is_on_hold: Cell::new(false),
            spare,
            spare_may_vote: Cell::new(false),
        }
    }

    /// Injects and undoes all planned faults. `acknowledged` counts the acknowledged writes.
    ///
    /// # Panics
    ///
    /// A node exits unexpectedly, or a membership change times out.
    pub(super) async fn perform(
        self,
        plan: &ChaosPlan,
        acknowledged: impl Fn() -> u64,
    ) -> FaultReport {
        let healed = tokio::select! {
            never = self.monitor(acknowledged) => never,
            healed = Box::pin(self.inject_all(plan)) => healed,
        };
        FaultReport {
            happened: self.happened.take(),
            gave_up: self.gave_up.get(),
            healed,
            pauses: self.pauses.take(),
        }
    }

    /// Returns the moment at which the last fault ended.
    async fn inject_all(&self, plan: &ChaosPlan) -> Instant {
        self.links.seed(plan.seed);
        for fault in &FIRST_FAULTS {
            self.inject(fault).await;
        }
        let streams = plan.streams.iter().map(|stream| self.stream(stream));
        let mut streams: Vec<_> = streams.map(Box::pin).collect();
        std::future::poll_fn(|context| {
            streams.retain_mut(|stream| stream.as_mut().poll(context).is_pending());
            match streams.is_empty() {
                true => std::task::Poll::Ready(()),
                false => std::task::Poll::Pending,
            }
        })
        .await;
        self.links.heal();
        let healed = Instant::now();
        self.next_write().await;
        healed
    }

    async fn stream(&self, stream: &FaultTrack) {
        for event in &stream.events {
            self.inject(event).await;
        }
    }

    /// Waits for a fault's turn, and records the fault if it takes effect.
    async fn inject(&self, event: &Fault) {
        wait::pass(event.gap).await;
        while self.is_on_hold.get() || self.pauses.borrow().holds_back_faults(Instant::now()) {
            before_retry().await;
        }
        let began = Instant::now();
        if self.event(event).await {
            self.happened.borrow_mut().push(FaultPeriod {
                class: event.class,
                began,
                ended: Instant::now(),
            });
        }
    }

    /// Injects one fault and undoes it. Returns false if it did not take effect.
    async fn event(&self, event: &Fault) -> bool {
        match event.class {
            Class::KillLeader | Class::KillOther => self.kill_one(event).await,
            Class::KillAll => self.kill_all(event).await,
            Class::PauseLeader | Class::PauseOther => self.pause(event).await,
            Class::Isolate => self.cut_one(event, CutShape::Isolated).await,
            Class::Deaf => self.cut_one(event, CutShape::Deaf).await,
            Class::Mute => self.cut_one(event, CutShape::Mute).await,
            Class::OneLink => self.cut_one(event, CutShape::OneLink).await,
            Class::CutLeader | Class::CutOther => unreachable!("no track has these"),
            Class::Ring => self.ring(event).await,
            Class::LeaderInMinority => self.leader_in_minority(event).await,
            Class::LastLink => self.last_link(event).await,
            Class::Slow => self.slow(event).await,
            Class::SlowLeader | Class::SlowOther | Class::SlowLink => self.detour(event).await,
            Class::Flaky => self.flaky(event).await,
            Class::Reset => self.reset(event).await,
            Class::Narrow => self.narrow(event).await,
            Class::LostLarge => self.lost_large(event).await,
            Class::Forgotten => {
                self.links.forget_all();
                true
            }
            Class::ForgottenFollower => self.forget_follower(event).await,
            Class::ClosedPort => self.closed_port(event).await,
            Class::Clock => self.clock(event).await,
            Class::SlowDisk | Class::SlowDisks => self.slow_disks(event).await,
            Class::HungLeaderDisk | Class::HungOtherDisk => self.hung_disk(event).await,
            Class::HungDisks => self.hung_disks(event).await,
            Class::Add => self.add(event).await,
            Class::Remove => self.remove(event).await,
            Class::Wipe => self.wipe(event).await,
            Class::Transfer => self.transfer(event).await,
        }
    }

    async fn kill_one(&self, event: &Fault) -> bool {
        let Some(node) = self.choose(event).await else {
            return false;
        };
        let killed = self.kill(node);
        wait::pass(event.lasts).await;
        self.start(node);
        killed
    }

    async fn kill_all(&self, event: &Fault) -> bool {
        let members = self.members();
        let killed = members.iter().filter(|node| self.kill(**node)).count();
        wait::pass(event.lasts).await;
        members.iter().for_each(|node| self.start(*node));
        killed > members.len() / 2
    }

    async fn pause(&self, event: &Fault) -> bool {
        let Some(node) = self.choose(event).await else {
            return false;
        };
        if self.away.borrow().contains(&node) || self.has_ended(node) {
            return false;
        }
        let process = self.node(node).process_id();
        self.node(node).pause();
        self.paused.set(Some(node));
        wait::pass(event.lasts).await;
        self.paused.set(None);
        // Another fault may have killed the node during the pause.
        let is_same = !self.has_ended(node) && self.node(node).process_id() == process;
        if is_same {
            self.node(node).resume();
        }
        true
    }

    async fn cut_one(&self, event: &Fault, shape: CutShape) -> bool {
        let mut random = Random::new(event.choice);
        let members = self.members();
        let node = members[random.below(members.len())];
        let (mut others, spare): (Vec<_>, Vec<_>) = (0..self.node_count())
            .filter(|other| *other != node)
            .partition(|other| members.contains(other));
        // A single-link cut uses the first node in the list, so that must be a member.
        let first = random.below(others.len());
        others.rotate_left(first);
        others.extend(spare);
        self.cut(event, &shape.cuts(node, &others)).await
    }

    async fn ring(&self, event: &Fault) -> bool {
        let mut members = self.members();
        shuffle(&mut members, &mut Random::new(event.choice));
        let majority = members.len() / 2 + 1;
        // This many neighbours on each side form a majority with the node.
        let reach = (majority - 1).div_ceil(2);
        let far = |one: usize, other: usize| {
            let apart = one.abs_diff(other);
            apart.min(members.len() - apart) > reach
        };
        let mut pairs = Vec::new();
        for (place, from) in members.iter().enumerate() {
            let others = members.iter().enumerate();
            let cut = others.filter(|(other, _)| far(place, *other));
            pairs.extend(cut.map(|(_, to)| (*from, *to)));
        }
        self.cut(event, &pairs).await && !pairs.is_empty()
    }

    async fn leader_in_minority(&self, event: &Fault) -> bool {
        let Some(leader) = self.leader().await else {
            return false;
        };
        let mut others: Vec<_> = (0..self.node_count()).filter(|it| *it != leader).collect();
        shuffle(&mut others, &mut Random::new(event.choice));
        let most = (self.members().len() - 1) / 2;
        let (near, far) = others.split_at(most.saturating_sub(1));
        let with_leader = near.iter().copied().chain([leader]);
        let pairs =
            with_leader.flat_map(|one| far.iter().flat_map(move |it| [(one, *it), (*it, one)]));
        let pairs: Vec<_> = pairs.collect();
        self.cut(event, &pairs).await
    }

    async fn last_link(&self, event: &Fault) -> bool {
        let Some(leader) = self.leader().await else {
            return false;
        };
        let members = self.members().into_iter();
        let mut others: Vec<_> = members.filter(|it| *it != leader).collect();
        let last = Random::new(event.choice).below(others.len());
        others.remove(last);
        let pairs = others.iter().flat_map(|it| [(leader, *it), (*it, leader)]);
        self.cut(event, &pairs.collect::<Vec<_>>()).await
    }

    /// Cuts links for a while. Only one track cuts links, so cuts never overlap.
    async fn cut(&self, event: &Fault, pairs: &[(usize, usize)]) -> bool {
        link_faults::cut(&self.links, pairs, event).await;
        true
    }

    /// Returns the target of a fault; `None` if the target is the leader and there is none.
    pub(super) async fn choose(&self, event: &Fault) -> Option<usize> {
        let leader = self.leader().await;
        if event.class.targets_leader() {
            return leader;
        }
        let members = self.members();
        let others: Vec<_> = members.iter().filter(|it| Some(**it) != leader).collect();
        let place = Random::new(event.choice).below(others.len());
        others.get(place).map(|node| **node)
    }

    /// Waits for a leader and returns the one with the highest term.
    pub(super) async fn leader(&self) -> Option<usize> {
        let began = Instant::now();
        while began.elapsed() < LED_WITHIN {
            let statuses = self.statuses().await;
            let leaders = statuses
                .iter()
                .filter(|(_, status)| status["role"] == "leader");
            let newest = leaders.max_by_key(|(_, status)| status["term"].as_u64());
            let newest = newest.map(|(node, _)| *node);
            if let Some(node) = newest.filter(|node| !self.away.borrow().contains(node)) {
                return Some(node);
            }
            before_retry().await;
        }
        None
    }

    /// Requests all statuses in parallel and returns those that arrive in time.
    pub(super) async fn statuses(&self) -> Vec<(usize, Value)> {
        let mut asked = JoinSet::new();
        for (index, node) in self.cluster.borrow().nodes().iter().enumerate() {
            if node.is_started() {
                let (clients, address) = (self.clients.clone(), node.http_address());
                asked.spawn(async move {
                    let request = Request::get("/api/status");
                    let status = clients.send(&address, &request, STATUS_WITHIN).await.ok()?;
                    let body = serde_json::from_slice(&status.body).ok();
                    body.map(|body| (index, body))
                });
            }
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    /// Returns the members that are not involved in a membership change.
    pub(super) fn members(&self) -> Vec<usize> {
        let away = self.away.borrow();
        let nodes = 0..self.node_count();
        nodes.filter(|node| !away.contains(node)).collect()
    }

    pub(super) fn set_away(&self, node: usize) {
        self.away.borrow_mut().insert(node);
    }

    pub(super) fn set_back(&self, node: usize) {
        self.away.borrow_mut().remove(&node);
    }

    pub(super) fn node_count(&self) -> usize {
        self.cluster.borrow().nodes().len()
    }

    pub(super) fn node(&self, node: usize) -> Ref<'_, TestNode> {
        Ref::map(self.cluster.borrow(), |cluster| &cluster[node])
    }

    pub(super) fn cluster_mut(&self) -> RefMut<'_, &'a mut Cluster> {
        self.cluster.borrow_mut()
    }

    /// Returns whether a node is down because the harness killed it.
    ///
    /// # Panics
    ///
    /// The node exited unexpectedly.
    fn has_ended(&self, node: usize) -> bool {
        let mut cluster = self.cluster.borrow_mut();
        let node = &mut cluster[node];
        if let Some(status) = node.exited() {
            let (name, log) = (node.name(), node.log_tail());
            panic!("{name} exited unexpectedly with {status}:\n{log}");
        }
        !node.is_started()
    }

    /// Kills a member if it is running. Returns whether it was killed.
    fn kill(&self, node: usize) -> bool {
        if self.away.borrow().contains(&node) || self.has_ended(node) {
            return false;
        }
        self.cluster.borrow_mut()[node].kill();
        true
    }

    /// Starts a member that is down.
    fn start(&self, node: usize) {
        if !self.away.borrow().contains(&node) && self.has_ended(node) {
            self.cluster.borrow_mut()[node].spawn();
        }
    }
}
