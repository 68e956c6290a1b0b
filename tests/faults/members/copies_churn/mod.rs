//! Clones and retired machines run under a supervisor, while the members reboot, move and are reverted.
//!
//! Each round makes a copy of a member, and then disturbs that member. A copy first starts while its
//! original runs, and a member is reverted under an unchanged leader: otherwise neither can be detected.
//! Every machine is a network namespace with its own host file, in which its name leads to loopback.
//! CI has each kind of copy and of disturbance once; `CONCLAVE_TEST_TIER=full` runs 100 rounds.

mod supervisor;
mod without_copies;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::bridge::{Bridge, Host};
use conclave_tests::faults::far_host;
use conclave_tests::report::{measured, skipped};
use conclave_tests::{Cluster, Random, TestNode, Writers, settings};

use super::member_list::{
    MemberList, ids, make_leader, outdate_snapshots, wait_healed, wait_listed, wait_long_silence,
};
use supervisor::{MAX_COPIES, Supervisor};

const MEMBERS: [usize; 3] = [0, 1, 2];
/// For the members, the supervised copies, and two new copies.
const HOSTS: usize = MEMBERS.len() + MAX_COPIES + 2;
const CLIENTS: usize = 3;
const WRITE_PAUSE: Duration = Duration::from_millis(20);
/// Writes that must be acknowledged after each step.
const WRITES_PER_STEP: u64 = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyKind {
    /// From the running member's disk, with the flags of a staging cluster.
    Staging,
    /// From an earlier snapshot, which may have an earlier address on record.
    Older,
    /// The member moves, and its old machine boots again.
    Retired,
    /// The whole machine, with its flags. The member's host name leads to the clone itself.
    Unchanged,
    /// Two whole machines, whose host files name each other. They would have a majority.
    UnchangedPair,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disturbance {
    Reboot,
    /// The member is down for so long that it could be replaced.
    LongReboot,
    RebootAll,
    Move,
    Revert,
}

const COPY_KINDS: [CopyKind; 5] = [
    CopyKind::Staging,
    CopyKind::Older,
    CopyKind::Retired,
    CopyKind::Unchanged,
    CopyKind::UnchangedPair,
];
const DISTURBANCES: [Disturbance; 5] = [
    Disturbance::Reboot,
    Disturbance::LongReboot,
    Disturbance::RebootAll,
    Disturbance::Move,
    Disturbance::Revert,
];

/// Returns `count` of the kinds in random order. Every kind occurs once before any kind repeats.
fn plan<T: Copy, const N: usize>(mut kinds: [T; N], count: usize, random: &mut Random) -> Vec<T> {
    let mut plan = Vec::new();
    while plan.len() < count {
        for last in (1..N).rev() {
            kinds.swap(last, random.below(last + 1));
        }
        plan.extend(kinds);
    }
    plan.truncate(count);
    plan
}

fn create_bridge() -> Bridge {
    Bridge::create(HOSTS.try_into().expect("a few hosts"))
}

async fn shut_down(node: &mut TestNode, random: &mut Random) {
    if random.one_in(2) {
        assert_eq!(node.stop().await.code(), Some(0));
    } else {
        node.kill();
    }
}

#[derive(Debug, Default)]
struct Figures {
    /// Clones with flags of their own.
    clones: usize,
    unchanged_clones: usize,
    /// Of the unchanged clones.
    pairs: usize,
    retired: usize,
    moves: usize,
    reboots: usize,
    long_reboots: usize,
    /// Starts of copies that ended during a long reboot.
    exits_during_reboots: usize,
    healings: usize,
    /// Healings from a snapshot whose id an earlier healing had replaced.
    repeated_healings: usize,
    longest_healing: Duration,
}

struct CopiesChurn<'a> {
    cluster: &'a mut Cluster,
    hosts: &'a [Host],
    supervisor: &'a Supervisor,
    writers: &'a Writers,
    random: Random,
    /// The id that each member must have. Only a revert changes it.
    ids: Vec<u64>,
    /// The id in each member's snapshot.
    saved_ids: Vec<u64>,
    figures: Figures,
}

impl CopiesChurn<'_> {
    async fn run(mut self, rounds: usize) -> Figures {
        for index in MEMBERS {
            self.save(index).await;
        }
        let kinds = plan(COPY_KINDS, rounds, &mut self.random);
        let disturbances = plan(DISTURBANCES, rounds, &mut self.random);
        for (round, (kind, disturbance)) in kinds.into_iter().zip(disturbances).enumerate() {
            let index = self.random.below(MEMBERS.len());
            measured(&format!(
                "round {round}: {kind:?} copy of node{index}, then {disturbance:?}"
            ));
            let copies = self.copy(index, kind).await;
            self.supervisor.add(copies).await;
            let members = self.settle().await;
            self.disturb(index, disturbance, &members).await;
            self.settle().await;
            if self.random.one_in(4) {
                self.save(index).await;
            }
        }
        self.figures
    }

    /// Checks that the members have their ids and addresses, that no copy is listed, and that writes
    /// succeed.
    async fn settle(&self) -> MemberList {
        // A client may still have the address of a retired machine, or be given that of a clone.
        let addresses = [self.cluster.addresses(), self.supervisor.addresses()];
        self.writers.set_addresses(addresses.concat());
        let written = self
            .writers
            .wait_acknowledged(WRITES_PER_STEP, RECOVERED_WITHIN);
        written.await;
        wait_listed(self.cluster, &self.ids).await
    }

    fn snapshot(&self, index: usize) -> PathBuf {
        self.cluster.folder().join(format!("snapshot{index}"))
    }

    async fn save(&mut self, index: usize) {
        let snapshot = self.snapshot(index);
        self.cluster[index].save_directory(&snapshot).await;
        self.saved_ids[index] = self.ids[index];
    }

    /// Returns `-cluster` with the members' present addresses. An old snapshot may have none of them.
    fn list_flag(&self) -> [String; 2] {
        let list = MEMBERS.map(|index| self.cluster[index].listed_http_address());
        ["-cluster".to_owned(), list.join(",")]
    }

    /// Returns two hosts on which neither a member nor a copy lives.
    fn free_hosts(&self) -> [Host; 2] {
        let has_member = |host: &Host| self.cluster.nodes().iter().any(|it| it.lives_on(host));
        let is_free = |host: &&Host| !has_member(host) && !self.supervisor.uses(host);
        let mut free = self.hosts.iter().filter(is_free).cloned();
        [free.next(), free.next()].map(|host| host.expect("a free host"))
    }

    async fn copy(&mut self, index: usize, kind: CopyKind) -> Vec<TestNode> {
        let [host, second_host] = self.free_hosts();
        match kind {
            CopyKind::Staging => {
                let mut clone = self.cluster.clone_of(index).await;
                clone.live_by_name_on(&host);
                clone.add_args(["-env", "staging", "-cluster", &clone.listed_http_address()]);
                self.figures.clones += 1;
                vec![clone]
            }
            CopyKind::Older => {
                // A directory with a replaced id has no original.
                if self.saved_ids[index] != self.ids[index] {
                    self.save(index).await;
                    self.settle().await;
                }
                let mut clone = self.cluster.namesake_of(index);
                clone.live_by_name_on(&host);
                clone.revert_to(&self.snapshot(index));
                clone.add_args(self.list_flag());
                self.figures.clones += 1;
                vec![clone]
            }
            CopyKind::Retired => {
                self.figures.retired += 1;
                vec![self.move_member(index).await]
            }
            CopyKind::Unchanged => {
                self.figures.unchanged_clones += 1;
                vec![self.cluster.unchanged_clone_of(index, &host).await]
            }
            CopyKind::UnchangedPair => {
                let next = (index + 1) % MEMBERS.len();
                let one = self.cluster.unchanged_clone_of(index, &host).await;
                let other = self.cluster.unchanged_clone_of(next, &second_host).await;
                one.resolve_names_to(&[&one, &other]);
                other.resolve_names_to(&[&one, &other]);
                self.figures.unchanged_clones += 2;
                self.figures.pairs += 1;
                vec![one, other]
            }
        }
    }

    async fn disturb(&mut self, index: usize, disturbance: Disturbance, members: &MemberList) {
        match disturbance {
            Disturbance::Reboot => {
                shut_down(&mut self.cluster[index], &mut self.random).await;
                self.supervisor.wait_newest_exits().await;
                self.cluster[index].start().await;
                self.figures.reboots += 1;
            }
            Disturbance::LongReboot => {
                shut_down(&mut self.cluster[index], &mut self.random).await;
                let before = self.supervisor.exits();
                wait_long_silence(self.cluster, index, members).await;
                self.figures.exits_during_reboots += self.supervisor.exits() - before;
                self.cluster[index].start().await;
                self.figures.reboots += 1;
                self.figures.long_reboots += 1;
            }
            Disturbance::RebootAll => {
                self.cluster.restart_all().await;
                self.figures.reboots += MEMBERS.len();
            }
            Disturbance::Move => drop(self.move_member(index).await),
            Disturbance::Revert => self.revert(index).await,
        }
    }

    /// Returns the retired machine, which is down.
    async fn move_member(&mut self, index: usize) -> TestNode {
        shut_down(&mut self.cluster[index], &mut self.random).await;
        let [host, _] = self.free_hosts();
        let retired = self.cluster.move_to_new_machine(index).await;
        self.cluster[index].live_by_name_on(&host);
        let flag = self.list_flag();
        self.cluster[index].add_args(flag);
        self.cluster[index].start().await;
        self.settle().await;
        self.figures.moves += 1;
        retired
    }

    async fn revert(&mut self, index: usize) {
        if self.cluster.leader().await == index {
            make_leader(self.cluster, (index + 1) % MEMBERS.len()).await;
        }
        outdate_snapshots(self.cluster, index).await;
        let (snapshot, flag) = (self.snapshot(index), self.list_flag());
        let (node, began) = (&mut self.cluster[index], Instant::now());
        node.revert_to(&snapshot);
        node.set_args(node.usual_args().into_iter().chain(flag));
        node.spawn();
        let status = wait_healed(node, self.ids[index]).await;
        let left = status["healed"]["folder"].as_str().expect("a folder");
        fs::remove_dir_all(left).expect("removed files");

        let figures = &mut self.figures;
        figures.healings += 1;
        figures.repeated_healings += usize::from(self.saved_ids[index] != self.ids[index]);
        figures.longest_healing = figures.longest_healing.max(began.elapsed());
        self.ids[index] = status["id"].as_u64().expect("an id");
    }
}

#[tokio::test]
async fn no_copy_replaces_a_member_that_reboots_moves_or_is_reverted() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("machines with their own host files need {what}"));
    }
    let rounds = settings::rounds(settings::by_tier(5, 15), 100);
    let random = Random::new(settings::seed());
    let bridge = create_bridge();
    let mut builder = Cluster::builder();
    if !settings::is_full() {
        // A late probe proves nothing, and only the full campaign has the machine to itself.
        builder = builder.env("CONCLAVE_ROUND_TRIP", "100ms");
    }
    let mut cluster = builder.prepare().await;
    cluster.form_by_name_on(bridge.hosts()).await;
    let writers = Writers::start_paced(&cluster.addresses(), CLIENTS, WRITE_PAUSE);
    let supervisor = Supervisor::default();
    let ids = ids(&cluster).await;
    let campaign = CopiesChurn {
        cluster: &mut cluster,
        hosts: bridge.hosts(),
        supervisor: &supervisor,
        writers: &writers,
        random,
        saved_ids: ids.clone(),
        ids,
        figures: Figures::default(),
    };
    let figures = tokio::select! {
        figures = campaign.run(rounds) => figures,
        never = supervisor.run() => match never {},
    };
    let log = writers.stop().await;
    cluster.assert_converged_after_healing(&MEMBERS).await;
    log.assert_kept(&cluster[0], "consistent").await;

    let Figures {
        clones,
        unchanged_clones,
        pairs,
        retired,
        moves,
        reboots,
        long_reboots,
        exits_during_reboots,
        healings,
        repeated_healings,
        longest_healing,
    } = figures;
    let exits = supervisor.exits();
    measured(&format!(
        "{rounds} rounds: {clones} clones with their own flags, {unchanged_clones} unchanged clones \
         ({pairs} pairs among them) and {retired} retired machines ended in all {exits} starts, \
         {exits_during_reboots} of them during a long reboot; {reboots} reboots, {long_reboots} of over \
         10 s; {moves} moves; {healings} reverts healed within {longest_healing:.1?}, \
         {repeated_healings} of them from a replaced id; no intact member replaced; 0 of {} \
         acknowledged writes lost",
        log.acknowledged()
    ));
    let share = rounds / DISTURBANCES.len();
    assert!(clones > share && retired >= share && moves > share);
    assert!(pairs >= share && unchanged_clones >= 2 * pairs + share);
    assert!(long_reboots >= share && healings >= share);
    assert!(exits_during_reboots >= 2 * long_reboots, "too few restarts");
}
