//! Performance goals, checked against the measurements.

use std::time::Duration;

use crate::load::BenchOp;
use crate::rows::ClientRouting;
use crate::table::{Pairs, RowResult, decimal, hundredths, milliseconds};

/// Resident memory limit per node, in bytes, after loading 100,000 keys of 256 bytes.
const RESIDENT: u64 = 120_000_000;
/// Key count and value size for the memory goal.
pub(crate) const LOADED: (usize, usize) = (100_000, 256);
const NOT_MEASURED: &str = "not measured";
const OF_ONE: (BenchOp, ClientRouting, usize) = (BenchOp::Put, ClientRouting::Leader, 1);

/// The measurements that are compared with the goals.
#[derive(Debug)]
pub(crate) struct GoalInputs<'a> {
    /// Measurements of Conclave and etcd, one entry per benchmark row.
    pub(crate) pairs: &'a [Pairs],
    /// Stale reads compared with the HTTP baseline.
    pub(crate) floor: Option<&'a Pairs>,
    /// Median latency of an append and its sync.
    pub(crate) sync: Duration,
    /// Median baseline latency of a single client's put.
    pub(crate) quorum: Duration,
    /// Number of cores on this machine.
    pub(crate) cores: usize,
    /// Resident bytes of Conclave's nodes before the load.
    pub(crate) empty: &'a [(String, u64)],
    /// Resident bytes of Conclave's nodes after the load. Empty unless the key count and value size
    /// equal [`LOADED`].
    pub(crate) resident: &'a [(String, u64)],
}

/// A goal with its threshold, measured value and result.
struct Goal {
    what: &'static str,
    bar: &'static str,
    measured: String,
    is_met: Option<bool>,
}

/// Prints the table of the goals.
pub(crate) fn print(facts: &GoalInputs<'_>) {
    println!("\n| goal | bar | measured | |\n|---|---|---|---|");
    for goal in facts.goals() {
        let verdict = match goal.is_met {
            Some(true) => "met",
            Some(false) => "**not met**",
            None => "",
        };
        println!(
            "| {} | {} | {} | {verdict} |",
            goal.what, goal.bar, goal.measured
        );
    }
}

impl GoalInputs<'_> {
    fn goals(&self) -> Vec<Goal> {
        let put = BenchOp::Put;
        vec![
            self.rate_of_one(),
            self.latency_of_one(),
            self.beside_etcd(
                "put, 64 clients",
                "3 × etcd",
                (put, ClientRouting::Leader, 64),
                300,
            ),
            self.tail("put, 64 clients, p99", 64),
            self.beside_etcd(
                "put, 256 clients",
                "4 × etcd",
                (put, ClientRouting::Leader, 256),
                400,
            ),
            self.tail("put, 256 clients, p99", 256),
            self.through_followers(),
            self.beside_etcd(
                "get consistent, 64 clients, all nodes",
                "3 × etcd's linearizable",
                (BenchOp::Get("consistent"), ClientRouting::AllNodes, 64),
                300,
            ),
            self.beside_etcd(
                "get stale, 64 clients, all nodes",
                "3 × etcd's serializable",
                (BenchOp::Get("stale"), ClientRouting::AllNodes, 64),
                300,
            ),
            self.beside_floor(),
            self.resident(),
        ]
    }

    fn find(&self, row: (BenchOp, ClientRouting, usize)) -> Option<(&RowResult, &RowResult)> {
        let pairs = self.pairs.iter().find(|pairs| {
            let of = pairs.row;
            (of.operation, of.through, of.clients) == row
        })?;
        Some((pairs.median(0)?, pairs.median(1)?))
    }

    fn beside_etcd(
        &self,
        what: &'static str,
        bar: &'static str,
        row: (BenchOp, ClientRouting, usize),
        least: u64,
    ) -> Goal {
        let found = self.find(row);
        let ratio = found.map(|(ours, theirs)| hundredths(ours, theirs));
        let mut goal = Goal::ratio(what, bar, ratio, least);
        if goal.is_met == Some(false)
            && let Some((ours, theirs)) = found
            && let Some(most) = ours.most_per_second(self.cores)
        {
            let most = most * 100 / theirs.per_second().max(1);
            let text = format!(
                "; {} cores that never wait: {} ×",
                self.cores,
                decimal(most)
            );
            goal.measured.push_str(&text);
        }
        goal
    }

    fn rate_of_one(&self) -> Goal {
        let mut goal = self.beside_etcd("put, 1 client", "2 × etcd", OF_ONE, 200);
        if goal.is_met == Some(false)
            && let Some((_, theirs)) = self.find(OF_ONE)
        {
            let theirs = theirs.outcome.latencies.percentile(50).as_nanos() * 100;
            let most = theirs / self.quorum.as_nanos().max(1);
            let most = decimal(u64::try_from(most).unwrap_or(u64::MAX));
            goal.measured.push_str(&format!("; the floor: {most} ×"));
        }
        goal
    }

    fn latency_of_one(&self) -> Goal {
        let found = self.find(OF_ONE);
        let p50 = found.map(|(ours, _)| ours.outcome.latencies.percentile(50));
        let bar = self.sync * 4;
        Goal {
            what: "put, 1 client, p50",
            bar: "4 × append + fdatasync",
            measured: p50.map_or_else(
                || NOT_MEASURED.to_owned(),
                |p50| {
                    let all = [p50, bar, self.quorum].map(milliseconds);
                    format!("{} ms of {}; the floor: {} ms", all[0], all[1], all[2])
                },
            ),
            is_met: p50.map(|p50| p50 <= bar),
        }
    }

    fn tail(&self, what: &'static str, clients: usize) -> Goal {
        let found = self.find((BenchOp::Put, ClientRouting::Leader, clients));
        let p99 = |measured: &RowResult| measured.outcome.latencies.percentile(99);
        let both = found.map(|(ours, theirs)| (p99(ours), p99(theirs)));
        Goal {
            what,
            bar: "etcd's",
            measured: both.map_or_else(
                || NOT_MEASURED.to_owned(),
                |(ours, theirs)| format!("{} ms of {}", milliseconds(ours), milliseconds(theirs)),
            ),
            is_met: both.map(|(ours, theirs)| ours <= theirs),
        }
    }

    fn through_followers(&self) -> Goal {
        let through = |through| self.find((BenchOp::Put, through, 64));
        let both = through(ClientRouting::Followers).zip(through(ClientRouting::Leader));
        let ratio = both.map(|((ours, _), (leader, _))| hundredths(ours, leader));
        let what = "put through followers, 64 clients";
        Goal::ratio(what, "0.8 × through the leader", ratio, 80)
    }

    fn beside_floor(&self) -> Goal {
        let both = self
            .floor
            .and_then(|pairs| pairs.median(0).zip(pairs.median(1)));
        let ratio = both.map(|(ours, floor)| hundredths(ours, floor));
        let what = "get stale, 64 clients, all nodes, beside an empty axum handler";
        Goal::ratio(what, "0.7 ×", ratio, 70)
    }

    fn resident(&self) -> Goal {
        let most = |all: &[(String, u64)]| all.iter().map(|(_, bytes)| *bytes).max();
        let empty = most(self.empty).unwrap_or(0);
        let most = most(self.resident);
        Goal {
            what: "resident memory of a node after 100,000 keys of 256 bytes",
            bar: "120 MB",
            measured: most.map_or_else(
                || NOT_MEASURED.to_owned(),
                |most| {
                    format!(
                        "{} MB; {} MB before the first key",
                        most / 1_000_000,
                        empty / 1_000_000
                    )
                },
            ),
            is_met: most.map(|most| most <= RESIDENT),
        }
    }
}

impl Goal {
    /// Creates a goal that is met when `ratio` is at least `least`, both in hundredths.
    fn ratio(what: &'static str, bar: &'static str, ratio: Option<u64>, least: u64) -> Self {
        Self {
            what,
            bar,
            measured: ratio.map_or_else(
                || NOT_MEASURED.to_owned(),
                |it| format!("{} ×", decimal(it)),
            ),
            is_met: ratio.map(|it| it >= least),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::BenchRow;
    use crate::table::tests::measured;

    fn pairs(operation: BenchOp, through: ClientRouting, clients: usize, both: [u64; 2]) -> Pairs {
        Pairs {
            row: BenchRow {
                operation,
                through,
                clients,
            },
            pairs: vec![both.map(measured)],
        }
    }

    #[test]
    fn a_goal_is_met_missed_or_not_measured() {
        let put = BenchOp::Put;
        let all = [
            pairs(put, ClientRouting::Leader, 64, [300, 100]),
            pairs(put, ClientRouting::Leader, 256, [399, 100]),
            pairs(put, ClientRouting::Followers, 64, [239, 100]),
        ];
        let floor = pairs(
            BenchOp::Get("stale"),
            ClientRouting::AllNodes,
            64,
            [70, 100],
        );
        let facts = GoalInputs {
            pairs: &all,
            floor: Some(&floor),
            sync: Duration::from_millis(1),
            quorum: Duration::from_micros(1),
            cores: 2,
            empty: &[],
            resident: &[("node0".to_owned(), RESIDENT + 1)],
        };
        let verdicts: Vec<_> = facts.goals().iter().map(|goal| goal.is_met).collect();
        let (met, missed) = (Some(true), Some(false));
        let expected = [
            None, None, met, met, missed, met, missed, None, None, met, missed,
        ];
        assert_eq!(verdicts, expected);
    }
}
