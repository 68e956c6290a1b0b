//! Copies of data directories: disk snapshots, reverts, and further machines with a member's name.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Cluster, Ports, RECOVERED_WITHIN, TestNode};
use crate::faults::bridge::{Host, OWN_NAME_ADDRESS};
use crate::wait::{wait_closely_for, wait_for};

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

    /// Waits until the file `lower-bound` has the addresses of the members, which it records a moment
    /// after the status shows them. A start reads its membership from that file.
    async fn wait_members_recorded(&self) {
        wait_for("the members in lower-bound", RECOVERED_WITHIN, async || {
            let status = self.try_status().await?;
            let bound = fs::read_to_string(self.data_dir().join("lower-bound")).unwrap_or_default();
            let mut members = status["members"].as_array().into_iter().flatten();
            let is_recorded = members.all(|member| bound.contains(&member["raft"].to_string()));
            is_recorded.then_some(()).ok_or(bound)
        })
        .await;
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

    /// Returns a clone of the whole machine of the node `index`, on `host`: it has the same data, flags
    /// and ports. In its host file, the original's name leads to the clone itself. It is not started.
    ///
    /// # Panics
    ///
    /// The node has no host name; see [`TestNode::live_by_name_on`].
    pub async fn unchanged_clone_of(&self, index: usize, host: &Host) -> TestNode {
        let original = &self[index];
        let name = original.host_name.clone().expect("a node with a host name");
        host.write_host_file(&[(name.clone(), OWN_NAME_ADDRESS)]);
        if original.is_started() {
            original.wait_members_recorded().await;
        }
        let mut clone = self.clone_of(index).await;
        clone.move_to(original.ports());
        clone.host = Some(host.clone());
        clone.host_name = Some(name);
        clone.args.clone_from(&original.args);
        clone
    }

    /// Kills a node, and puts its clone in its place without starting it. Returns the retired machine.
    pub async fn move_to_new_machine(&mut self, index: usize) -> TestNode {
        self[index].kill();
        let clone = self.clone_of(index).await;
        std::mem::replace(&mut self[index], clone)
    }
}
