//! Power cuts of nodes that keep their data on a [`LoopDisk`](crate::faults::loop_disk::LoopDisk).
//!
//! The kernel shuts the file systems down without flushing their journals, so unsynced data is
//! lost. A sync in progress would still return 0, which cannot happen in a real power failure. The
//! processes are therefore paused first, so such a sync never returns to the node. Thus every
//! acknowledged write must survive, and all nodes lose power at the same logical moment.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, TestNode};
use crate::faults::native::CUT_POWER;

/// Time allowed for all threads of a process to stop. A thread inside a sync counts as stopped.
const FROZEN_WITHIN: Duration = Duration::from_secs(10);

/// The compiled power-cut program.
#[derive(Debug)]
pub struct PowerSwitch {
    tool: PathBuf,
}

/// The circumstances of a power cut.
#[derive(Debug, Clone, Copy)]
pub struct Cut {
    /// When the power cut began.
    pub at: Instant,
    /// Number of threads that were in disk I/O.
    pub in_disk: usize,
}

impl PowerSwitch {
    /// Compiles the power-cut program into `folder`.
    ///
    /// # Panics
    ///
    /// There is no C compiler.
    #[must_use]
    pub fn new(folder: &Path) -> Self {
        Self {
            tool: CUT_POWER.compile(folder),
        }
    }

    /// Cuts the power of all `nodes` at once, stops the `others` that share their disks, and
    /// remounts the disks. The nodes stay down.
    ///
    /// # Panics
    ///
    /// A node is already down or has no dedicated disk, or the kernel returns an error.
    pub async fn cut(&self, cluster: &mut Cluster, nodes: &[usize], others: Vec<Neighbour>) -> Cut {
        let mut trigger = Trigger::prepare(&self.tool, cluster, nodes);
        for &node in nodes {
            cluster[node].pause();
        }
        let in_disk = nodes.iter().map(|&node| frozen(cluster, node)).sum();
        let at = Instant::now();
        trigger.pull();
        for &node in nodes {
            cluster[node].kill();
        }
        // The neighbours also have files open on the disks.
        drop(others);
        for &node in nodes {
            let disk = cluster[node].disk().expect("the node has its own disk");
            disk.remount().await;
        }
        Cut { at, in_disk }
    }
}

/// Simulates another program on a node's disk. It syncs its own file continuously, which forces
/// journal commits at arbitrary moments. It ends when the disk fails.
#[derive(Debug)]
pub struct Neighbour(Option<JoinHandle<()>>, Arc<AtomicBool>);

impl Neighbour {
    /// Starts a neighbour on the node's disk.
    ///
    /// # Panics
    ///
    /// The node has no disk of its own.
    #[must_use]
    pub fn of(node: &TestNode) -> Self {
        let disk = node.disk().expect("the node has its own disk");
        let path = disk.folder().join("neighbour");
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let run = move || {
            let sync = || {
                let mut file = File::create(&path)?;
                file.write_all(b"hello")?;
                file.sync_all()
            };
            while !stopped.load(Ordering::Relaxed) && sync().is_ok() {
                std::thread::yield_now();
            }
        };
        Self(Some(std::thread::spawn(run)), stop)
    }
}

impl Drop for Neighbour {
    fn drop(&mut self) {
        self.1.store(true, Ordering::Relaxed);
        if let Some(thread) = self.0.take() {
            drop(thread.join());
        }
    }
}

/// The running power-cut program. It has opened the disks and waits for a byte on stdin.
struct Trigger {
    child: Child,
    says: BufReader<ChildStdout>,
}

impl Trigger {
    fn prepare(tool: &Path, cluster: &Cluster, nodes: &[usize]) -> Self {
        let disks = nodes.iter().map(|&node| cluster[node].disk());
        let folders = disks.map(|disk| disk.expect("the node has its own disk").folder());
        let mut child = Command::new(tool)
            .args(folders)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the tool starts");
        let says = BufReader::new(child.stdout.take().expect("its output"));
        let mut trigger = Self { child, says };
        trigger.expect("ready");
        trigger
    }

    fn pull(&mut self) {
        let input = self.child.stdin.as_mut().expect("its input");
        input.write_all(b"!").expect("the tool waits");
        input.flush().expect("the tool waits");
        self.expect("cut");
        let ended = self.child.wait();
        assert!(
            ended.is_ok_and(|status| status.success()),
            "the power cut failed"
        );
    }

    fn expect(&mut self, wanted: &str) {
        let mut line = String::new();
        let read = self.says.read_line(&mut line);
        assert!(
            read.is_ok(),
            "cannot read from the power-cut program: {read:?}"
        );
        assert_eq!(line.trim(), wanted, "output of the power-cut program");
    }
}

/// Waits until no thread of a paused node runs in user space, and returns how many are in disk I/O.
/// It spins instead of sleeping, so that the cut hits those threads mid-operation.
fn frozen(cluster: &Cluster, node: usize) -> usize {
    let end = Instant::now() + FROZEN_WITHIN;
    loop {
        let states = cluster[node].thread_states();
        if states.iter().all(|state| matches!(state, 'T' | 'D')) {
            return states.iter().filter(|state| **state == 'D').count();
        }
        assert!(Instant::now() < end, "threads did not stop: {states:?}");
        std::thread::yield_now();
    }
}
