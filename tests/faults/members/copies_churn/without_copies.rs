//! Members are killed and moved, and no copy exists. So no rule for copies or strangers may apply.
//!
//! CI has each kind of kill and of move once; `CONCLAVE_TEST_TIER=full` has 100 kills and 20 moves.

use std::net::Ipv4Addr;

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::faults::bridge::{Host, OWN_NAME_ADDRESS};
use conclave_tests::faults::far_host;
use conclave_tests::report::{measured, skipped};
use conclave_tests::{Cluster, Random, TestNode, Writers, settings, wait_for};

use super::{CLIENTS, MEMBERS, WRITE_PAUSE, WRITES_PER_STEP, create_bridge, plan, shut_down};
use crate::members::member_list::{ids, wait_listed};

/// The log outlasts a process and a passing report. These words show a mark, a healing and a stranger.
const ALARMS: [&str; 3] = ["is a copy", "does not vote or serve until", STRANGER];
const STRANGER: &str = "member, and keeps calling";

#[derive(Debug, Clone, Copy)]
enum KillKind {
    /// The others elect a leader before it returns.
    Leader,
    /// It returns at once, while the others may still have connections to its last process.
    Briefly,
    /// The third member runs on without a quorum.
    Majority,
    All,
}

#[derive(Debug, Clone, Copy)]
enum MoveKind {
    /// The member gets another host name and other ports.
    NewAddress,
    /// The member keeps its flags, and its host name leads to the new machine.
    SameName,
}

const KILL_KINDS: [KillKind; 4] = [
    KillKind::Leader,
    KillKind::Briefly,
    KillKind::Majority,
    KillKind::All,
];
const MOVE_KINDS: [MoveKind; 2] = [MoveKind::NewAddress, MoveKind::SameName];

fn assert_no_alarm_in_log(node: &TestNode) {
    let log = node.stderr();
    let is_alarm = |line: &&str| ALARMS.iter().any(|words| line.contains(words));
    assert_eq!(log.lines().find(is_alarm), None, "{}", node.name());
}

async fn has_strangers(node: &TestNode) -> bool {
    !node.status().await["strangers"].is_null()
}

struct CopylessChurn<'a> {
    cluster: &'a mut Cluster,
    hosts: &'a [Host],
    writers: &'a Writers,
    random: Random,
    ids: Vec<u64>,
}

impl CopylessChurn<'_> {
    async fn wait_written(&self) {
        self.writers.set_addresses(self.cluster.addresses());
        let written = self
            .writers
            .wait_acknowledged(WRITES_PER_STEP, RECOVERED_WITHIN);
        written.await;
    }

    /// Checks that writes succeed, that the members have their first ids, and that none has an alarm.
    async fn settle(&self) {
        self.wait_written().await;
        wait_listed(self.cluster, &self.ids).await;
        for node in self.cluster.nodes() {
            assert!(!has_strangers(node).await, "{}", node.status().await);
            assert_no_alarm_in_log(node);
        }
    }

    async fn kill(&mut self, kind: KillKind) {
        let drawn = self.random.below(MEMBERS.len());
        let victims = match kind {
            KillKind::Leader => vec![self.cluster.leader().await],
            KillKind::Briefly => vec![drawn],
            KillKind::Majority => vec![drawn, (drawn + 1) % MEMBERS.len()],
            KillKind::All => MEMBERS.to_vec(),
        };
        for &index in &victims {
            self.cluster[index].kill();
        }
        if matches!(kind, KillKind::Leader) {
            self.wait_written().await;
        }
        for &index in &victims {
            self.cluster[index].spawn();
        }
        for &index in &victims {
            self.cluster[index].wait_ready().await;
        }
    }

    async fn move_member(&mut self, kind: MoveKind) {
        let index = self.random.below(MEMBERS.len());
        shut_down(&mut self.cluster[index], &mut self.random).await;
        let host = self.free_host();
        let retired = match kind {
            MoveKind::NewAddress => {
                let retired = self.cluster.move_to_new_machine(index).await;
                self.cluster[index].live_by_name_on(&host);
                retired
            }
            MoveKind::SameName => {
                let moved = self.cluster.unchanged_clone_of(index, &host).await;
                std::mem::replace(&mut self.cluster[index], moved)
            }
        };
        assert_no_alarm_in_log(&retired);
        self.publish_names();
        self.cluster[index].start().await;
    }

    /// Returns a host on which no member lives, and whose name no member has taken along.
    fn free_host(&self) -> Host {
        let is_free = |host: &&Host| {
            let name = host.host_name();
            let mut nodes = self.cluster.nodes().iter();
            !nodes.any(|node| node.lives_on(host) || node.host_name() == Some(name.as_str()))
        };
        let free = self.hosts.iter().find(is_free);
        free.expect("a free host").clone()
    }

    /// Lets each member's name lead to its present machine, and there to loopback.
    fn publish_names(&self) {
        for host in self.hosts {
            let entries = self.cluster.nodes().iter().map(|node| entry_on(host, node));
            host.write_host_file(&entries.collect::<Vec<_>>());
        }
    }

    /// Shows that the checks can notice a stranger: a reset copy asks for a running member's name.
    async fn assert_notices_stranger(&self) {
        let leader = &self.cluster[self.cluster.leader().await];
        let follower = self.cluster.followers().await[0];
        let mut stranger = self.cluster.clone_of(follower).await;
        crate::members::reset_nodes::reset_without_original(&stranger).await;
        stranger.live_on(&self.free_host());
        let mut list = MEMBERS.map(|index| self.cluster[index].listed_http_address());
        list[follower] = stranger.http_address();
        stranger.add_args(["-cluster", &list.join(",")]);
        stranger.spawn();
        wait_for("a reported stranger", 2 * RECOVERED_WITHIN, async || {
            let is_reported = has_strangers(leader).await;
            is_reported.then_some(()).ok_or_else(|| stranger.log_tail())
        })
        .await;
        leader.wait_logs(&[STRANGER]).await;
    }
}

/// Returns the entry for `node` in the host file of `host`.
fn entry_on(host: &Host, node: &TestNode) -> (String, Ipv4Addr) {
    let name = node.host_name().expect("a host name").to_owned();
    if node.lives_on(host) {
        (name, OWN_NAME_ADDRESS)
    } else {
        (name, node.host().expect("a host").address())
    }
}

#[tokio::test]
async fn kills_and_moves_make_no_member_a_copy_or_a_stranger() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("machines with their own host files need {what}"));
    }
    let kills = settings::rounds(settings::by_tier(4, 20), 100);
    let moves = settings::rounds(settings::by_tier(2, 4), 20);
    let mut random = Random::new(settings::seed());
    let kill_kinds = plan(KILL_KINDS, kills, &mut random);
    let move_kinds = plan(MOVE_KINDS, moves, &mut random);
    let bridge = create_bridge();
    let mut cluster = Cluster::builder().prepare().await;
    cluster.form_by_name_on(bridge.hosts()).await;
    let writers = Writers::start_paced(&cluster.addresses(), CLIENTS, WRITE_PAUSE);
    let mut churn = CopylessChurn {
        ids: ids(&cluster).await,
        cluster: &mut cluster,
        hosts: bridge.hosts(),
        writers: &writers,
        random,
    };
    let (mut killed, mut moved) = (0, 0);
    for (kill_kinds, move_kind) in kill_kinds.chunks(kills / moves).zip(move_kinds) {
        churn.move_member(move_kind).await;
        churn.settle().await;
        moved += 1;
        for kind in kill_kinds {
            churn.kill(*kind).await;
            churn.settle().await;
            killed += 1;
        }
    }
    if settings::by_tier(false, true) {
        churn.assert_notices_stranger().await;
    }
    let log = writers.stop().await;
    cluster.assert_converged().await;
    log.assert_kept(&cluster[0], "consistent").await;

    measured(&format!(
        "{killed} kills of one, two or all members, and {moved} moves: no node was marked, healed or \
         reported as a stranger; 0 of {} acknowledged writes lost",
        log.acknowledged()
    ));
    assert_eq!((killed, moved), (kills, moves));
}
