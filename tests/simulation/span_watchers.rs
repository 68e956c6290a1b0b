//! A client of etcd's watch streams. It has several watches on one stream, asks for progress, and
//! resumes each watch on another node after the last revision that it received.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime;
use conclave_core::events::{ChangeKind, Filter};
use conclave_core::node::Node;
use conclave_core::node::watch::spans::{SpanEvent, SpanWatch};
use parking_lot::Mutex;

use crate::cluster::SimCluster;
use crate::random;
use crate::transactors::{PAIR_FOLDER, folder};
use crate::watchers::{Delivery, DeliveryLog};
use crate::workload::Notes;

const FOLDERS: [&str; 2] = ["register/", PAIR_FOLDER];
/// Longest time on one node, and between two nodes, in milliseconds.
const MAX_VISIT_MS: u64 = 2_500;
const MAX_PAUSE_MS: u64 = 800;

pub(crate) struct SpanWatcher {
    cluster: SimCluster,
    notes: Arc<Mutex<Notes>>,
    /// The number of the first watch's log in the run's records.
    first_log: usize,
    /// The resume point of each watch.
    positions: [u64; FOLDERS.len()],
}

impl SpanWatcher {
    /// Registers the watches in the run's records.
    pub(crate) fn new(cluster: &SimCluster, notes: &Arc<Mutex<Notes>>) -> Self {
        let watched = &mut notes.lock().watched;
        let first_log = watched.len();
        watched.extend(FOLDERS.map(|name| DeliveryLog {
            filter: Filter::prefixes([ChangeKind::Put, ChangeKind::Delete], vec![name.to_owned()]),
            told: Vec::new(),
            streams: 0,
        }));
        Self {
            cluster: cluster.clone(),
            notes: notes.clone(),
            first_log,
            positions: [0; FOLDERS.len()],
        }
    }

    /// Moves between nodes. Never returns.
    pub(crate) async fn run(mut self) {
        loop {
            let pause = if self.cluster.is_calm() {
                0
            } else {
                MAX_PAUSE_MS
            };
            runtime::sleep(Duration::from_millis(1 + random::below(pause))).await;
            let (id, network) = (
                random::pick(&self.cluster.ids()),
                self.cluster.network.clone(),
            );
            if let Some(process) = network.process(id) {
                let applied = process.consensus.published().position().applied_index;
                for log in &mut self.notes.lock().watched[self.first_log..] {
                    log.told.push(Delivery::Opened(applied));
                }
                tokio::select! {
                    biased;
                    () = network.ended(id, process.number) => {}
                    () = runtime::sleep(Duration::from_millis(random::below(MAX_VISIT_MS))) => {}
                    _ = self.follow(&process.node) => {}
                }
            }
        }
    }

    /// Reads one stream until a watch ends or cannot be added.
    async fn follow(&mut self, node: &Node) -> Option<()> {
        let mut stream = node.span_stream().ok()?;
        for (name, position) in FOLDERS.into_iter().zip(self.positions) {
            let selects = SpanWatch {
                span: folder(name),
                has_puts: true,
                has_deletes: true,
                has_previous: true,
                has_progress: true,
            };
            stream.add(None, Some(position + 1), selects).await.ok()?;
        }
        loop {
            if random::once_in(10) {
                stream.request_progress();
            }
            let mut event = stream.next_event();
            // As a stream does that must wait for memory.
            if let Some(waiting) = event.take_if(|_| random::once_in(20)) {
                let wait = runtime::sleep(Duration::from_millis(random::below(50)));
                event = stream
                    .read_again_after(waiting, wait)
                    .await
                    .map(|(event, ())| event);
            }
            match event {
                None => stream.changed().await,
                Some(SpanEvent::Changes { id, changes, .. }) => {
                    for set in changes.chunk_by(|one, other| one.0 == other.0) {
                        let changes = set.iter().map(|(_, change)| change.clone()).collect();
                        self.note(id, set[0].0, Delivery::Selected(set[0].0, changes));
                    }
                }
                Some(SpanEvent::Progress { id, revision }) => {
                    for id in id.map_or(0..FOLDERS.len() as i64, |id| id..id + 1) {
                        self.note(id, revision, Delivery::UpTo(revision));
                    }
                }
                Some(SpanEvent::Compacted { id, oldest }) => {
                    self.note(id, oldest - 1, Delivery::Gone(oldest - 1));
                    return None;
                }
            }
        }
    }

    fn note(&mut self, id: i64, position: u64, delivery: Delivery) {
        let watch = usize::try_from(id).expect("ids count from 0");
        self.positions[watch] = position;
        let mut notes = self.notes.lock();
        // An empty store reports revision 1.
        if position > 1 {
            notes.visibility.saw(position);
        }
        notes.watched[self.first_log + watch].told.push(delivery);
    }
}
