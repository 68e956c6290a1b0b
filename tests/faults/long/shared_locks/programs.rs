//! Programs in Python and JavaScript, and `conclave lock`, which take turns on the lock. Each is stopped
//! after its first fenced write, and replaced by a new process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use conclave_tests::load::lock_contenders::HolderLimits;
use rustix::process::Signal;

use super::LOCK;
use crate::clients::adapter::{ClientAdapter, command_of, whole_lines};
use crate::clients::cell::ClientKind;

const KINDS: [ClientKind; 3] = [
    ClientKind::Python,
    ClientKind::JavaScript,
    ClientKind::Commands,
];
/// Each kind runs once with each limit.
const LIMITS: [u64; 3] = [1, 3, 1_000];
/// Longer than the TTL of the programs' claims.
const FROZEN_FOR: Duration = Duration::from_secs(12);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProgramStage {
    Running,
    Frozen { until: Instant },
    Stopping,
    Replaced,
}

struct LockProgram {
    adapter: ClientAdapter,
    kind: ClientKind,
    limit: u64,
    stage: ProgramStage,
    /// The program was killed or frozen, so it could not stop its work in time.
    is_disturbed: bool,
}

pub(super) struct LockPrograms {
    addresses: String,
    journal: PathBuf,
    /// All processes so far, by the id of their adapter.
    all: Vec<LockProgram>,
    /// `KILL` or `STOP`, for the next holder.
    pub(super) next_fault: Option<Signal>,
}

impl LockPrograms {
    pub(super) fn start(addresses: &[String], folder: &Path) -> Self {
        let mut programs = Self {
            addresses: addresses.join(","),
            journal: folder.join("journal"),
            all: Vec::new(),
            next_fault: None,
        };
        for kind in KINDS {
            for limit in LIMITS {
                programs.spawn(kind, limit);
            }
        }
        programs
    }

    fn spawn(&mut self, kind: ClientKind, limit: u64) {
        let mut command = command_of(kind);
        command
            .args(["lead", LOCK])
            .env("CONCLAVE_ADDR", &self.addresses)
            .env("LOCK_LIMIT", limit.to_string());
        self.all.push(LockProgram {
            adapter: ClientAdapter::start(command, self.all.len(), &self.journal),
            kind,
            limit,
            stage: ProgramStage::Running,
            is_disturbed: false,
        });
    }

    /// Stops the holders that have written, and replaces the programs that have ended.
    pub(super) fn step(&mut self) {
        let mut ended = Vec::new();
        for program in &mut self.all {
            let adapter = &program.adapter;
            match program.stage {
                ProgramStage::Replaced => {}
                _ if adapter.exit_code().is_some() => {
                    assert_eq!(adapter.said("error"), [""; 0], "{:?}", program.kind);
                    program.stage = ProgramStage::Replaced;
                    ended.push((program.kind, program.limit));
                }
                ProgramStage::Running if !adapter.said("wrote").is_empty() => {
                    let fault = self.next_fault.take();
                    adapter.signal(fault.unwrap_or(Signal::TERM));
                    program.is_disturbed = fault.is_some();
                    program.stage = if fault == Some(Signal::STOP) {
                        let until = Instant::now() + FROZEN_FOR;
                        ProgramStage::Frozen { until }
                    } else {
                        ProgramStage::Stopping
                    };
                }
                ProgramStage::Frozen { until } if Instant::now() >= until => {
                    adapter.signal(Signal::CONT);
                    adapter.signal(Signal::TERM);
                    program.stage = ProgramStage::Stopping;
                }
                _ => {}
            }
        }
        for (kind, limit) in ended {
            self.spawn(kind, limit);
        }
    }

    pub(super) fn limit_of(&self, owner: &str) -> Option<u64> {
        let program = self.all.iter().find(|it| it.adapter.is_owner(owner));
        program.map(|it| it.limit)
    }

    /// Kills all programs. Each kind must have written under the lock with each limit.
    pub(super) fn finish(&self) {
        for program in &self.all {
            program.adapter.signal(Signal::KILL);
        }
        for first in &self.all[..KINDS.len() * LIMITS.len()] {
            let (kind, limit) = (first.kind, first.limit);
            let mut alike = self
                .all
                .iter()
                .filter(|it| it.kind == kind && it.limit == limit);
            assert!(
                alike.any(|it| !it.adapter.said("wrote").is_empty()),
                "{kind:?} with the limit {limit} has starved: {:?}",
                first.adapter.log()
            );
        }
    }

    /// Checks the programs' own reports: each token is of their own grant, and those that worked at
    /// the same time kept all limits. `owners` has the owner of each token.
    pub(super) fn assert_within_limits(&self, owners: &BTreeMap<u64, &str>) {
        let lines = whole_lines(&self.journal);
        let (mut working, mut tokens) = (HolderLimits::default(), BTreeMap::new());
        for (place, line) in lines.iter().enumerate() {
            let (id, report) = line.split_once(' ').expect("an id and a report");
            let program = &self.all[id.parse::<usize>().expect("an id")];
            if let Some(token) = report.strip_prefix("leading ") {
                let token: u64 = token.parse().expect("a token");
                let owner = owners.get(&token);
                let is_own = owner.is_some_and(|it| program.adapter.is_owner(it));
                assert!(is_own, "`{line}` has the token of {owner:?}");
                if !program.is_disturbed && lines[place..].contains(&format!("{id} stopped")) {
                    tokens.insert(id, token);
                    let is_admitted = working.enter(token, program.limit);
                    assert!(is_admitted, "`{line}` is beyond a limit: {working:?}");
                }
            } else if report == "stopped"
                && let Some(token) = tokens.remove(id)
            {
                working.leave(token);
            }
        }
    }
}
