//! Finds and signals the descendants of this process, which must adopt orphans.

use std::collections::HashMap;

use conclave_base::platform::processes::{ProcessEntry, list_processes, tracks_children};
use rustix::io::Errno;
use rustix::process::{self, Pid, Signal, WaitId, WaitIdOptions};

/// Limit of the searches for processes to pause. Those of another user cannot be paused.
const MAX_PAUSE_ROUNDS: usize = 8;

/// The descendants at one moment. Parents come first, so that a shell gets a signal before it can
/// see the end of its running step and start the next.
#[derive(PartialEq, Eq)]
pub(super) struct Descendants(pub(super) Vec<ProcessEntry>);

impl Descendants {
    pub(super) fn all() -> Self {
        Self::without(|_| false)
    }

    /// Leaves out the processes that match, with all their descendants.
    pub(super) fn without(is_left_out: impl Fn(&ProcessEntry) -> bool) -> Self {
        // The search reads every process of the machine. Orphans count as children.
        if tracks_children() && has_no_child() {
            return Self(Vec::new());
        }
        let mut children: HashMap<Pid, Vec<ProcessEntry>> = HashMap::new();
        for entry in list_processes().into_iter().filter(|it| !is_left_out(it)) {
            children.entry(entry.parent).or_default().push(entry);
        }
        let (mut found, mut next) = (children.remove(&process::getpid()).unwrap_or_default(), 0);
        while let Some(entry) = found.get(next) {
            found.extend(children.remove(&entry.id).unwrap_or_default());
            next += 1;
        }
        Self(found)
    }

    /// As [`Self::without`], before a signal that ends processes. Where orphans are not adopted, a child
    /// that starts after the search would escape, so the processes are paused. They then need KILL or CONT.
    pub(super) fn to_end(is_left_out: fn(&ProcessEntry) -> bool) -> Self {
        let mut all = Self::without(is_left_out);
        for _ in (0..MAX_PAUSE_ROUNDS).filter(|_| !tracks_children()) {
            all.signal(Signal::STOP);
            let paused = std::mem::replace(&mut all, Self::without(is_left_out));
            if all == paused {
                break;
            }
        }
        all
    }

    pub(super) fn signal(&self, signal: Signal) {
        for entry in &self.0 {
            // An error means that the process has ended, or belongs to another user.
            let (Ok(()) | Err(_)) = process::kill_process(entry.id, signal);
        }
    }

    /// Returns true if no process is left that this one could end.
    ///
    /// A child that has not been collected counts: it may have started a process that the search has
    /// missed. Other zombies are left to their parents.
    pub(super) fn have_ended(&self) -> bool {
        let own = process::getpid();
        self.0.iter().all(|it| {
            if it.is_zombie {
                it.parent != own
            } else {
                is_protected(it)
            }
        })
    }

    /// Returns the names and ids of the processes that this one may not signal.
    pub(super) fn protected(&self) -> Vec<String> {
        let all = self.0.iter().filter(|it| !it.is_zombie && is_protected(it));
        all.map(|it| format!("{} ({})", it.name, it.id.as_raw_nonzero()))
            .collect()
    }
}

fn has_no_child() -> bool {
    let only_look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    matches!(process::waitid(WaitId::All, only_look), Err(Errno::CHILD))
}

fn is_protected(entry: &ProcessEntry) -> bool {
    process::test_kill_process(entry.id) == Err(Errno::PERM)
}
