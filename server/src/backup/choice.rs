//! Which of the scheduled backups in one place is the newest, by their names.
//!
//! Times order the backups of different nodes. Within one node's backups, the highest number must
//! have the latest time too. Otherwise a clock was set back, or backups were copied in from another
//! destination, and the names do not show which.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::names::{BackupNames, ScheduledBackup};

/// Backups that are offered of a node with a second writer. The two usually take turns.
const MAX_TWO_WRITER_BACKUPS: usize = 10;

/// A scheduled backup with its size. The order is that of time, and then of number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListedBackup {
    pub(crate) wall_ms: u64,
    number: u64,
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// Why no backup is known to be the newest.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BackupDoubt {
    /// With their count.
    Clusters(usize),
    /// With the node's name.
    SecondWriter(String),
    /// With the name of the node whose numbers and times disagree.
    Order(String),
}

#[derive(Debug)]
pub(crate) struct BackupChoice {
    pub(crate) doubts: Vec<BackupDoubt>,
    /// The latest first. Without a doubt these are all backups, and else those that may be the newest.
    pub(crate) backups: Vec<ListedBackup>,
}

impl BackupChoice {
    /// Returns true for the names that [`Self::of`] looks at.
    pub(crate) fn needs(name: &str) -> bool {
        ScheduledBackup::of(name).is_some() || ScheduledBackup::of_mark(name).is_some()
    }

    /// Takes names with their sizes.
    pub(crate) fn of(listed: &[(String, u64)]) -> Self {
        let marks = listed
            .iter()
            .filter_map(|it| ScheduledBackup::of_mark(&it.0));
        let marked = BTreeSet::from_iter(marks.map(|mark| mark.names));
        let nodes = by_node(listed);

        let (mut doubts, mut offered) = (Vec::new(), BTreeSet::<&ListedBackup>::new());
        let mut clusters = BTreeMap::<&str, &ListedBackup>::new();
        for (names, backups) in &nodes {
            let latest = &backups[0];
            let of_cluster = clusters.entry(names.cluster()).or_insert(latest);
            *of_cluster = Ord::max(latest, *of_cluster);

            let highest = backups.iter().map(|it| it.number).max();
            let last = Vec::from_iter(backups.iter().filter(|it| Some(it.number) == highest));
            if marked.contains(names) {
                doubts.push(BackupDoubt::SecondWriter(names.node().to_owned()));
                offered.extend(backups.iter().take(MAX_TWO_WRITER_BACKUPS));
                offered.extend(last);
            } else if last != [latest] {
                doubts.push(BackupDoubt::Order(names.node().to_owned()));
                offered.extend(last);
            }
        }
        // With a doubt about one node, the latest time of a cluster may be a wrong one.
        if !doubts.is_empty() {
            offered.extend(nodes.values().map(|backups| &backups[0]));
        }
        if clusters.len() > 1 {
            doubts.insert(0, BackupDoubt::Clusters(clusters.len()));
            offered.extend(clusters.into_values());
        }
        if doubts.is_empty() {
            offered.extend(nodes.values().flatten());
        }
        let backups = offered.into_iter().rev().cloned().collect();
        Self { doubts, backups }
    }
}

/// Returns the backups of each node and cluster that has one, the latest first.
fn by_node(listed: &[(String, u64)]) -> BTreeMap<BackupNames, Vec<ListedBackup>> {
    let mut nodes = BTreeMap::<BackupNames, Vec<ListedBackup>>::new();
    for (name, bytes) in listed {
        if let Some(ScheduledBackup { names, stamp }) = ScheduledBackup::of(name) {
            nodes.entry(names).or_default().push(ListedBackup {
                wall_ms: stamp.wall_ms,
                number: stamp.number,
                name: name.clone(),
                bytes: *bytes,
            });
        }
    }
    for backups in nodes.values_mut() {
        backups.sort_by_key(|it| Reverse((it.wall_ms, it.number)));
        backups.dedup();
    }
    nodes
}
