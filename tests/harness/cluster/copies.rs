//! Copies of data directories: disk snapshots, reverts, and further machines with a member's name.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Cluster, Ports, RECOVERED_WITHIN, TestNode};
use crate::wait::wait_closely_for;

fn replace_directory(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("removed files");
    }
    let copied = Command::new("cp").arg("-aT").args([from, to]).status();
    assert!(copied.is_ok_and(|status| status.success()), "cp {from:?}");
}

impl TestNode {
    /// Copies the data directory as a disk snapshot does: a running node is frozen meanwhile.
    ///
    /// # Panics
    ///
    /// The files cannot be copied.
    pub async fn save_directory(&self, to: &Path) {
        if !self.is_started() {
            return replace_directory(&self.data_dir(), to);
        }
        self.pause();
        wait_closely_for("frozen threads", RECOVERED_WITHIN, async || {
            let states = self.thread_states();
            let is_frozen = states.iter().all(|state| *state == 'T');
            is_frozen.then_some(()).ok_or(String::from_iter(states))
        })
        .await;
        replace_directory(&self.data_dir(), to);
        self.resume();
    }

    /// Kills the node, and replaces its data directory by a copy of `saved`.
    ///
    /// # Panics
    ///
    /// The files cannot be copied.
    pub fn revert_to(&mut self, saved: &Path) {
        self.kill();
        replace_directory(saved, &self.data_dir());
    }
}

impl Cluster {
    /// Returns a node with the name of the node `index`, new ports and no data. It is not one of
    /// [`Self::nodes`], and is not started.
    #[must_use]
    pub fn namesake_of(&self, index: usize) -> TestNode {
        let ports = Ports::reserve();
        let machine = self.folder().join(format!("machine-{}", ports.http));
        let mut node = self.configured(TestNode::new(self[index].name(), &machine, ports));
        node.add_args(self.args.iter().cloned());
        node
    }

    /// As [`Self::namesake_of`], with a copy of that node's data directory.
    pub async fn clone_of(&self, index: usize) -> TestNode {
        let clone = self.namesake_of(index);
        self[index].save_directory(&clone.data_dir()).await;
        clone
    }

    /// Kills a node, and puts its clone in its place without starting it. Returns the retired machine.
    pub async fn move_to_new_machine(&mut self, index: usize) -> TestNode {
        self[index].kill();
        let clone = self.clone_of(index).await;
        std::mem::replace(&mut self[index], clone)
    }
}
