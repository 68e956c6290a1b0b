//! The reliability guarantees, their target figures, and the checks that measure them.
//!
//! Guarantees that this command does not measure are in [`ELSEWHERE`].

/// A reliability guarantee: one row of the report.
#[derive(Debug)]
pub(crate) struct PromiseRow {
    pub(crate) id: &'static str,
    pub(crate) promise: &'static str,
    /// The target figure.
    pub(crate) aim: &'static str,
    /// The checks for this row, each with keywords that select its relevant output lines.
    pub(crate) figures: &'static [(&'static str, &'static [&'static str])],
    /// Thresholds for the numbers in the selected output lines.
    pub(crate) bars: &'static [Bar],
}

impl PromiseRow {
    /// Returns whether this row uses the given check.
    pub(crate) fn needs(&self, check: &str) -> bool {
        self.figures.iter().any(|(name, _)| *name == check)
    }
}

/// Returns whether any row uses this output line of a check.
pub(crate) fn is_figure(check: &str, line: &str) -> bool {
    let mut figures = ROWS.iter().flat_map(|row| row.figures);
    figures.any(|(name, words)| *name == check && words.iter().any(|word| line.contains(word)))
}

/// A threshold for a number in a row's output lines: the bound, the pattern that finds the number,
/// and its label in the report. `{}` marks the number in both texts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Bar {
    /// Lower bound for the sum of the matching numbers.
    Least(f64, &'static str, &'static str),
    /// Upper bound for the largest matching number.
    Most(f64, &'static str, &'static str),
}

/// All rows, in order.
pub(crate) const ROWS: [PromiseRow; 19] = [
    PromiseRow {
        id: "1",
        promise: "Acknowledged writes survive `kill -9` of one node or all nodes",
        aim: "300 kills each of the leader, a follower and all nodes; 1,000,000 acknowledged \
              writes, none lost",
        figures: &[
            ("kills", &["of all at once"]),
            ("chaos", &["acknowledged writes"]),
        ],
        bars: &[
            Bar::Least(300.0, "{} kills of the leader", "{} kills of the leader"),
            Bar::Least(300.0, "{} of another node", "{} of a follower"),
            Bar::Least(300.0, "{} of all at once", "{} of all nodes"),
            Bar::Least(1_000_000.0, "of {} acknowledged writes lost", "{} writes"),
        ],
    },
    PromiseRow {
        id: "2",
        promise: "Acknowledged writes survive a power cut of one node or all nodes",
        aim: "500 power cuts of one node and 100 of all nodes; no write lost; every data directory \
              opens",
        figures: &[
            ("cuts of one", &["power cuts"]),
            ("cuts of all", &["power cuts"]),
        ],
        bars: &[
            Bar::Least(500.0, "one node: {} cuts", "{} cuts of one node"),
            Bar::Least(100.0, "all nodes: {} cuts", "{} of all nodes"),
        ],
    },
    PromiseRow {
        id: "3",
        promise: "Corrupt data is detected and never served",
        aim: "300 files corrupted on stopped followers; each node either refuses to start and \
              names the file, or reaches the cluster's state; no acknowledged write lost",
        figures: &[("damage", &["damages of stopped followers"])],
        bars: &[
            Bar::Least(300.0, "{} damages of stopped followers", "{} files"),
            Bar::Least(100.0, "{} refused by name", "{} of them refused"),
        ],
    },
    PromiseRow {
        id: "4",
        promise: "Writes and `consistent` reads are linearizable",
        aim: "500,000 operations checked under overlapping faults, with 200 leader \
              pauses; no violation; the checker reaches a result for every key",
        figures: &[
            ("chaos", &["checked on", "faults:", "at once in"]),
            ("campaign", &["operations on"]),
        ],
        bars: &[
            Bar::Least(500_000.0, "{} checked on", "{} operations"),
            // The comma excludes the pauses of `campaign`, whose faults do not overlap.
            Bar::Least(200.0, ", PauseLeader {}", "{} leader pauses"),
        ],
    },
    PromiseRow {
        id: "5",
        promise: "`default` reads are linearizable while clocks run at the same rate",
        aim: "200 leaders paused with reads pending; no stale response",
        figures: &[("thawed leaders", &["`default`"])],
        bars: &[
            Bar::Least(200.0, "{} leaders frozen", "{} leaders"),
            Bar::Most(0.0, "{} stale", "{} stale responses"),
        ],
    },
    PromiseRow {
        id: "6",
        promise: "A `stale` read reports its maximum age",
        aim: "200,000 reads under faults, none more than 50 ms older than reported; p99 of the \
              reported age below 100 ms without faults",
        figures: &[("stale reads", &["stale reads"])],
        bars: &[
            Bar::Least(200_000.0, "{} stale reads", "{} reads"),
            Bar::Most(0.0, "{} older than they said", "{} too old"),
            Bar::Most(100.0, "p99 {} ms", "p99 {} ms"),
        ],
    },
    PromiseRow {
        id: "7",
        promise: "A retried write is applied once and returns its original result",
        aim: "100,000 increments, each retried until it succeeds; none lost or applied twice",
        figures: &[("increments", &["increments"]), ("chaos", &["increments"])],
        bars: &[Bar::Least(100_000.0, "{} increments", "{} increments")],
    },
    PromiseRow {
        id: "8",
        promise: "A fencing token has one holder, and writes with an old token are refused",
        aim: "1,000 lock grants; tokens only increase; no write with an old token is applied; \
              overlaps between holders without fencing are only counted",
        figures: &[("fence", &["grants"]), ("chaos", &["grants"])],
        bars: &[
            Bar::Least(1_000.0, "{} grants", "{} grants"),
            Bar::Most(0.0, "{} wrong", "{} violations"),
        ],
    },
    PromiseRow {
        id: "9",
        promise: "A dead holder's lock passes to the next waiter in bounded time",
        aim: "500 dead holders; each lock passes on within its TTL plus 3 s",
        figures: &[("dead holders", &["holders"])],
        bars: &[
            Bar::Least(500.0, "{} holders", "{} holders"),
            Bar::Most(3_000.0, "max {} ms after", "at most {} ms after the TTL"),
        ],
    },
    PromiseRow {
        id: "10",
        promise: "A watch resumed on any node delivers every change once and in order, or reports \
                  the gap",
        aim: "2,000,000 events and 2,000 resumes across leader changes; no violation of the \
              [watch guarantees](watching.md#guarantees)",
        figures: &[("resumes", &["resumes"]), ("chaos", &["resumes"])],
        bars: &[
            Bar::Least(2_000_000.0, "{} events of", "{} events"),
            Bar::Least(2_000.0, "{} resumes", "{} resumes"),
            Bar::Most(0.0, "{} violations", "{} violations"),
        ],
    },
    PromiseRow {
        id: "11",
        promise: "A watcher that stops reading costs little and is disconnected",
        aim: "200 stalled watchers and full write load together add at most 32 MiB to an idle \
              node; they are disconnected within 35 s; p99 latency of other watchers at most doubles",
        figures: &[("stalled", &["stalled", "lost to", "| 0 |", "| 200 |"])],
        bars: &[
            Bar::Most(0.0, "watchers that read: {}", "{} changes lost"),
            Bar::Most(32.0, "{} MiB without load", "{} MiB for the watchers alone"),
            Bar::Most(32.0, "at most {} MiB under load", "{} MiB with the load"),
            Bar::Least(200.0, "| {} after", "{} disconnects, since each reconnects"),
            Bar::Most(35.0, "to {} s |", "after at most {} s"),
            Bar::Most(2.0, "rose {} times", "p99 times {}"),
        ],
    },
    PromiseRow {
        id: "12",
        promise: "A full disk stops only writes and loses no data",
        aim: "20 full-disk cycles in a cluster and 20 on a single node; writes get 507 and reads \
              continue; writes resume automatically once there is space; no write lost",
        figures: &[
            ("full disks", &["full disks"]),
            ("full disk of one", &["full disks"]),
        ],
        bars: &[Bar::Least(40.0, "{} cycles", "{} cycles")],
    },
    PromiseRow {
        id: "13",
        promise: "A node exits when a log write or sync fails, and the cluster continues",
        aim: "20 failures; the node exits within 1 s each time",
        figures: &[("failed syncs", &["logs that fail"])],
        bars: &[
            Bar::Least(20.0, "{} nodes ended", "{} failures"),
            Bar::Most(1_000.0, "within {} ms", "at most {} ms"),
        ],
    },
    PromiseRow {
        id: "14",
        promise: "Five nodes tolerate two failures, and writes pause only briefly when the leader \
                  dies",
        aim: "all operations succeed with two of five nodes down; write pauses of at most 1 s \
              (p50), 3 s (p99) and 5 s (max)",
        figures: &[
            ("two of five", &["two of five"]),
            ("leader gaps", &["writes paused"]),
        ],
        bars: &[
            Bar::Least(50.0, "{} times two of five", "{} failures of two nodes"),
            Bar::Least(200.0, "after {} kills", "{} kills of the leader"),
            Bar::Most(
                1_000.0,
                "p50 {} ms",
                "in the worse of both tests, p50 {} ms",
            ),
            Bar::Most(3_000.0, "p99 {} ms", "p99 {} ms"),
            Bar::Most(5_000.0, "max {} ms", "at most {} ms"),
        ],
    },
    PromiseRow {
        id: "15",
        promise: "All nodes converge to the same state after faults",
        aim: "state hashes match within 30 s of the last fault; every key can then be written and \
              read",
        figures: &[("chaos", &["equal states"])],
        bars: &[Bar::Most(
            30.0,
            "at most {} s after the last fault",
            "at most {} s",
        )],
    },
    PromiseRow {
        id: "16",
        promise: "Members can be added, removed, wiped and moved under load",
        aim: "300 membership changes; no acknowledged write lost; the cluster never splits",
        figures: &[("churn", &["changes of members"]), ("chaos", &["faults:"])],
        bars: &[Bar::Least(300.0, "{} changes of members", "{} changes")],
    },
    PromiseRow {
        id: "17",
        promise: "A snapshot is installed completely or not at all",
        aim: "200 kills of the sender or receiver, 100 of them during the transfer",
        figures: &[
            ("snapshots", &["was there"]),
            ("snapshot kills", &["kills of the receiver"]),
        ],
        bars: &[
            Bar::Least(
                100.0,
                "{} kills of the receiver",
                "{} kills of the receiver",
            ),
            Bar::Least(100.0, "{} of the sender", "{} of the sender"),
            Bar::Least(
                100.0,
                "{} of them while it was",
                "{} kills during the transfer",
            ),
        ],
    },
    PromiseRow {
        id: "18",
        promise: "Clock jumps of an hour affect neither reads nor TTLs",
        aim: "no violation; keys expire at most 1 s late, also while leaders die",
        figures: &[
            ("clocks", &["clocks"]),
            ("chaos", &["at once in", "checked on", "faults:"]),
        ],
        bars: &[
            Bar::Most(1_000.0, "max {} ms", "at most {} ms"),
            Bar::Least(100.0, "Clock {}", "{} clock jumps"),
        ],
    },
    PromiseRow {
        id: "19",
        promise: "The guarantees hold in a deterministic simulation of whole clusters",
        aim: "10,000 random seeds in one run; no failure",
        figures: &[("simulation", &["simulated clusters"])],
        bars: &[Bar::Least(10_000.0, "{} simulated clusters", "{} seeds")],
    },
];

/// Guarantees that this command does not measure, and where they are covered.
pub(crate) const ELSEWHERE: [(&str, &str); 3] = [
    (
        "Nodes of different versions work together",
        "[`cargo xtask rolling COMMIT`](development.md#compatibility-with-earlier-versions).",
    ),
    (
        "Malformed requests do no harm",
        "`random_input::` and `http_input::`, in every CI run.",
    ),
    (
        "Half-open connections do no harm",
        "`half_open::`, in every CI run.",
    ),
];
