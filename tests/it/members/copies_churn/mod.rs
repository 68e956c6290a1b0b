//! Clones and retired machines run under a supervisor, while the members reboot, move and are reverted.
//!
//! Each round makes a copy of a member, and then disturbs that member. A copy first starts while its
//! original runs, and a member is reverted under an unchanged leader: otherwise neither can be detected.
//! CI has each kind of copy and of disturbance once; `CONCLAVE_TEST_TIER=full` runs 100 rounds.

mod supervisor;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::report::measured;
use conclave_tests::{Cluster, Random, TestNode, Writers, settings};

use super::member_list::{
    MemberList, ids, make_leader, outdate_snapshots, wait_healed, wait_listed, wait_long_silence,
};
use supervisor::Supervisor;

const MEMBERS: [usize; 3] = [0, 1, 2];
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

const COPY_KINDS: [CopyKind; 3] = [CopyKind::Staging, CopyKind::Older, CopyKind::Retired];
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

#[derive(Debug, Default)]
struct Figures {
    clones: usize,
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
            let copy = self.copy(index, kind).await;
            self.supervisor.add(copy).await;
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
        let list = self.cluster.addresses_of(&MEMBERS).join(",");
        ["-cluster".to_owned(), list]
    }

    async fn copy(&mut self, index: usize, kind: CopyKind) -> TestNode {
        match kind {
            CopyKind::Staging => {
                let mut clone = self.cluster.clone_of(index).await;
                clone.add_args(["-env", "staging", "-cluster", &clone.http_address()]);
                self.figures.clones += 1;
                clone
            }
            CopyKind::Older => {
                // A directory with a replaced id has no original.
                if self.saved_ids[index] != self.ids[index] {
                    self.save(index).await;
                    self.settle().await;
                }
                let mut clone = self.cluster.namesake_of(index);
                clone.revert_to(&self.snapshot(index));
                clone.add_args(self.list_flag());
                self.figures.clones += 1;
                clone
            }
            CopyKind::Retired => self.move_member(index).await,
        }
    }

    async fn disturb(&mut self, index: usize, disturbance: Disturbance, members: &MemberList) {
        match disturbance {
            Disturbance::Reboot => {
                self.shut_down(index).await;
                self.supervisor.wait_newest_exits().await;
                self.cluster[index].start().await;
                self.figures.reboots += 1;
            }
            Disturbance::LongReboot => {
                self.shut_down(index).await;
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

    async fn shut_down(&mut self, index: usize) {
        if self.random.one_in(2) {
            assert_eq!(self.cluster[index].stop().await.code(), Some(0));
        } else {
            self.cluster[index].kill();
        }
    }

    /// Returns the retired machine, which is down.
    async fn move_member(&mut self, index: usize) -> TestNode {
        self.shut_down(index).await;
        let retired = self.cluster.move_to_new_machine(index).await;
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
    let rounds = settings::rounds(settings::by_tier(5, 15), 100);
    let random = Random::new(settings::seed());
    let mut cluster = Cluster::start().await;
    let writers = Writers::start_paced(&cluster.addresses(), CLIENTS, WRITE_PAUSE);
    let supervisor = Supervisor::default();
    let ids = ids(&cluster).await;
    let campaign = CopiesChurn {
        cluster: &mut cluster,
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
        moves,
        reboots,
        long_reboots,
        exits_during_reboots,
        healings,
        repeated_healings,
        longest_healing,
    } = figures;
    let (copies, exits) = (rounds, supervisor.exits());
    measured(&format!(
        "{rounds} rounds: {clones} clones and {} retired machines ended in all {exits} starts, \
         {exits_during_reboots} of them during a long reboot; {reboots} reboots, {long_reboots} of over \
         10 s; {moves} moves; {healings} reverts healed within {longest_healing:.1?}, \
         {repeated_healings} of them from a replaced id; no intact member replaced; 0 of {} \
         acknowledged writes lost",
        copies - clones,
        log.acknowledged()
    ));
    let share = rounds / DISTURBANCES.len();
    assert!(clones > share && copies - clones >= share && moves > share);
    assert!(long_reboots >= share && healings >= share);
    assert!(exits_during_reboots >= 2 * long_reboots, "too few restarts");
}
