//! Notices the members' restarts. Each handshake names the sender's process, so a process is noticed
//! even if it ends before anybody asks for its status.

use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use conclave_core::raft::NodeId;
use serde::{Deserialize, Serialize};

/// Most processes that are remembered, and most restarts that wait to be taken. The oldest go first.
const MAX_ENTRIES: usize = 256;

/// This node's time from one start to its stop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnProcess {
    number: u64,
    started: Instant,
    pub(in crate::network) is_in_memory: bool,
}

impl OwnProcess {
    /// Returns a process that starts now, with a random number.
    #[must_use]
    pub(crate) fn starting(data_dir: Option<&Path>) -> Self {
        Self {
            number: rand::random(),
            started: clock::now(),
            is_in_memory: data_dir.is_none(),
        }
    }

    pub(in crate::network) fn report(self) -> ProcessReport {
        ProcessReport {
            number: self.number,
            uptime_ms: clock::millis(clock::since(self.started)),
        }
    }
}

/// Names a member's process in its introduction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::network) struct ProcessReport {
    number: u64,
    uptime_ms: u64,
}

/// The processes that members have named, and the restarts among them.
#[derive(Debug, Default)]
pub(super) struct MemberProcesses {
    /// Earlier processes stay, because a late handshake of one of them is no restart.
    known: VecDeque<(NodeId, u64)>,
    restarts: VecDeque<(NodeId, Instant)>,
    /// The members that run with `-inmem`. Such a member has only one process.
    in_memory: VecDeque<NodeId>,
}

impl MemberProcesses {
    pub(super) fn note(&mut self, id: NodeId, process: ProcessReport) {
        if self.known.contains(&(id, process.number)) {
            return;
        }
        if self.known.iter().any(|(member, _)| *member == id) {
            let (now, uptime) = (clock::now(), Duration::from_millis(process.uptime_ms));
            let started = now.checked_sub(uptime).unwrap_or(now);
            push_bounded(&mut self.restarts, (id, started));
        }
        push_bounded(&mut self.known, (id, process.number));
    }

    pub(super) fn note_in_memory(&mut self, id: NodeId) {
        if !self.is_in_memory(id) {
            push_bounded(&mut self.in_memory, id);
        }
    }

    pub(super) fn is_in_memory(&self, id: NodeId) -> bool {
        self.in_memory.contains(&id)
    }

    pub(super) fn take_restarts(&mut self) -> Vec<(NodeId, Instant)> {
        self.restarts.drain(..).collect()
    }
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.len() == MAX_ENTRIES {
        queue.pop_front();
    }
    queue.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_further_process_of_a_member_is_one_restart() {
        let mut processes = MemberProcesses::default();
        let [first, second, third, other] = [(); 4].map(|()| OwnProcess::starting(None));
        processes.note(2, other.report());
        for process in [first, first, second, first, third, second, third] {
            processes.note(1, process.report());
        }
        let members: Vec<_> = processes.take_restarts().iter().map(|it| it.0).collect();
        assert_eq!(members, [1, 1]);
        assert_eq!(processes.take_restarts(), []);
    }
}
