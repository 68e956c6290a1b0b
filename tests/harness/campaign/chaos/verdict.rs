//! Checks a leg on the healed cluster, running the checker of each workload.

use super::NODES;
use super::liveness::WritePauses;
use super::loads::{Leg, LoadReports};
use super::plan::ChaosPlan;
use super::record::{ChaosRecord, Streams};
use super::stage::FaultPeriod;
use crate::cluster::Cluster;
use crate::linearizability::{self, SearchLimits};
use crate::load::lock_contenders::{ContenderEntry, Fence, judge};
use crate::load::watched_writes::wait_expired;
use crate::load::writers::WriteLog;
use crate::load::{multi_values, observers};
use crate::sse::Subscription;
use crate::watch::{ReferenceLog, Watcher, WriteIntent, check};

/// Maximum number of violations shown.
const SHOWN: usize = 5;

impl LoadReports {
    /// Runs all checks, adds the results to the record, and deletes the leg's keys.
    ///
    /// # Panics
    ///
    /// A check fails. The message includes the leg's random seed and plan.
    pub(super) async fn check(
        self,
        plan: &ChaosPlan,
        happened: &[FaultPeriod],
        pauses: &WritePauses,
        cluster: &Cluster,
        record: &mut ChaosRecord,
    ) {
        let leg = self.leg;
        let mut wrong = Vec::from_iter(pauses.violation());
        record.longest_healthy_pause = record.longest_healthy_pause.max(pauses.longest);
        super::say(&at_longest_healthy_pause(pauses, happened));
        record.note_observations(&self.observations);
        wrong.extend(observers::violations(&self.observations));

        record.operations += self.registers.history.counts();
        let history = self.registers.settle(&cluster.addresses()).await;
        let checked = linearizability::check(&history, SearchLimits::default());
        record.note_history(&history, &checked);
        wrong.extend(checked.violations);
        wrong.extend(checked.undecided);

        cluster.assert_converged().await;
        record.note_writes(&self.writers, happened);
        super::say(&at_longest_pause(&self.writers, happened));
        wrong.extend(self.writers.wrong_at(&cluster[0], "consistent").await);
        record.multi_writes += self.multi.iter().map(|one| one.writes).sum::<u64>();
        wrong.extend(multi_values::wrong_at(cluster, NODES, &self.multi).await);
        record.note_increments(&self.tally);
        wrong.extend(self.tally.wrong_at(&cluster[1]).await);

        let streams = WatchEvidence {
            leg: &leg,
            addresses: &self.addresses,
            watchers: self.watchers,
            written: self.watched,
        };
        let (streams, fence, unkept) = streams.check(&self.entries, cluster).await;
        record.note_streams(&streams, self.resumes);
        record.note_fence(&fence, self.stops);
        wrong.extend(unkept);
        wrong.extend(fence.wrong);

        let shown: Vec<_> = wrong.iter().take(SHOWN).map(String::as_str).collect();
        assert!(
            wrong.is_empty(),
            "leg {} with seed {}: {} violations:\n{}\n{plan}",
            leg.number,
            leg.seed,
            wrong.len(),
            shown.join("\n")
        );
        self.writers.remove_all(&cluster[0]).await;
        for rest in [leg.folder(), leg.fence()] {
            let target = format!("/api/keys/{rest}?recursive=true");
            cluster[0].delete(&target).await.expect_status(200);
        }
    }
}

/// Describes the faults that overlapped the longest gap between acknowledged writes.
fn at_longest_pause(log: &WriteLog, happened: &[FaultPeriod]) -> String {
    let times: Vec<_> = happened.iter().map(|one| (one.began, one.ended)).collect();
    let pauses = log.longest_pauses(&times);
    let longest = log.longest_pause();
    let met = happened
        .iter()
        .zip(pauses)
        .filter(|(_, pause)| *pause == longest);
    let met = met.map(|(one, _)| format!("{:?} {:.1?}", one.class, one.ended - one.began));
    format!(
        "{longest:.1?} without an acknowledged write, during: {}",
        met.collect::<Vec<_>>().join(", ")
    )
}

/// Describes the faults around the longest gap beside a healthy majority.
fn at_longest_healthy_pause(pauses: &WritePauses, happened: &[FaultPeriod]) -> String {
    let near = happened
        .iter()
        .filter(|one| pauses.is_near_longest(one.began, one.ended));
    let classes: Vec<_> = near.map(|one| one.class).collect();
    format!(
        "{:.1?} without a write beside a healthy majority, during or after: {classes:?}",
        pauses.longest
    )
}

/// The events that watchers received, and the writes to the watched keys.
struct WatchEvidence<'a> {
    leg: &'a Leg,
    addresses: &'a [String],
    watchers: Vec<Watcher>,
    written: Vec<WriteIntent>,
}

impl WatchEvidence<'_> {
    /// Checks the watchers against the nodes' history, and the contenders against the lock's
    /// history.
    async fn check(
        mut self,
        entries: &[ContenderEntry],
        cluster: &Cluster,
    ) -> (Streams, Fence, Vec<String>) {
        let base = self.leg.watched();
        wait_expired(&base, &cluster[0]).await;
        let key = format!("{base}end");
        let last = cluster[0].put(&format!("/api/keys/{key}"), "x").await;
        let end = last.expect_status(201).expect_number("conclave-revision");
        self.written.push(WriteIntent {
            effects: vec![("put", key, Some("x".to_owned()))],
            revision: Some(end),
            refused: false,
        });
        self.watchers.iter().for_each(|watcher| watcher.end_at(end));
        let mut logs = Vec::new();
        for watcher in self.watchers {
            logs.push(watcher.finish(end).await);
        }

        let asked = Subscription::all().prefix(&base).prefix(&self.leg.fence());
        let (canon, mut wrong) = histories(self.leg, self.addresses, &asked, end, cluster).await;
        let watched = ReferenceLog::of(canon.select(&Subscription::all().prefix(&base)));
        let unknown = watched.against(&self.written).into_iter();
        wrong.extend(unknown.map(|violation| violation.to_string()));
        let mut streams = Streams {
            changes: watched.changes(),
            writes: self
                .written
                .iter()
                .filter(|one| one.revision.is_some())
                .count(),
            ..Streams::default()
        };
        for log in &logs {
            let verdict = check(log, &canon, None);
            streams.delivered += verdict.delivered;
            streams.gaps += verdict.gaps;
            let violations = verdict.violations.iter();
            wrong.extend(violations.map(|violation| violation.to_string()));
        }
        let fence = canon.select(&Subscription::all().prefix(&self.leg.fence()));
        (streams, judge(entries, &fence), wrong)
    }
}

/// Reads the leg's changes from every node that retains all of them. Returns the first node's
/// history, and one violation per node whose history differs.
async fn histories(
    leg: &Leg,
    addresses: &[String],
    asked: &Subscription,
    end: u64,
    cluster: &Cluster,
) -> (ReferenceLog, Vec<String>) {
    let mut known: Option<ReferenceLog> = None;
    let mut wrong = Vec::new();
    for (node, address) in cluster.nodes().iter().zip(addresses) {
        if !node.is_started() || node.status_number("oldest_revision").await > leg.start + 1 {
            continue;
        }
        let canon = ReferenceLog::read_part(address, asked, leg.start, end).await;
        match &known {
            None => known = Some(canon),
            Some(known) if *known == canon => {}
            Some(_) => wrong.push(format!("{} tells another history", node.name())),
        }
    }
    (known.expect("a node with the history of the leg"), wrong)
}
