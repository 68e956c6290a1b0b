//! Counts the recent changes of keys by folder and by writer.
//!
//! The window shrinks to the time for which the log has every change.

use std::collections::BTreeMap;

use crate::model::{
    events::{log::ChangeLog, row::made_by},
    folder::names::folder_of,
    news::LiveEvent,
    text::age,
};

/// The longest window, in milliseconds.
pub const WINDOW_MS: u64 = 300_000;
/// Events that the screen keeps.
pub const MAX_EVENTS: usize = 5_000;
/// Length of a ranking.
pub const RANKING_LENGTH: usize = 5;
/// Most levels by which a dominant folder is split into its subfolders.
const MAX_SPLITS: usize = 3;

/// Names with their numbers of changes, the largest first.
pub type Ranking = Vec<(String, u64)>;

/// The changes of keys within a window that ends now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteActivity {
    pub window_ms: u64,
    pub changes: u64,
    pub folders: Ranking,
    pub writers: Ranking,
}

impl WriteActivity {
    /// Counts the changes of `log`. Changes before `known_since_ms` may be missing from it.
    #[must_use]
    pub fn of(log: &ChangeLog, known_since_ms: u64, now_ms: u64) -> Self {
        let mut start = now_ms.saturating_sub(WINDOW_MS).max(known_since_ms);
        let (mut folders, mut writers) = (BTreeMap::new(), BTreeMap::new());
        let (mut oldest, mut is_partial) = (now_ms, log.next.is_some());
        for row in log.rows.iter().rev() {
            match row.events[0] {
                LiveEvent::Leader(_) => continue,
                LiveEvent::Gap { .. } => {
                    (oldest, is_partial) = (oldest.min(row.time_ms), true);
                    break;
                }
                _ => oldest = row.time_ms,
            }
            if oldest < start {
                break;
            }
            for event in &row.events {
                if let LiveEvent::Key(_, change) = event {
                    // The folders of a binary key end before its first escape.
                    let escape = change
                        .key_base64
                        .as_ref()
                        .and_then(|_| change.key.find('\\'));
                    let text = &change.key[..escape.unwrap_or(change.key.len())];
                    add(&mut folders, folder_of(text), 1);
                    add(&mut writers, &made_by(event), 1);
                }
            }
        }
        if is_partial {
            start = start.max(oldest);
        }
        let changes = writers.values().sum();
        Self {
            window_ms: now_ms.saturating_sub(start),
            changes,
            folders: busiest_folders(&folders, changes),
            writers: ranking(&writers),
        }
    }
}

/// Names the length of a window: `90 s`, `3 min`. It is rounded so that it stays close to the truth.
#[must_use]
pub fn window_text(ms: u64) -> String {
    match ms {
        ..60_000 => age(ms),
        60_000..120_000 => format!("{} s", ms / 1_000),
        _ => age(ms + 30_000),
    }
}

fn add(counts: &mut BTreeMap<String, u64>, name: &str, count: u64) {
    if let Some(sum) = counts.get_mut(name) {
        *sum += count;
    } else {
        counts.insert(name.to_owned(), count);
    }
}

fn ranking(counts: &BTreeMap<String, u64>) -> Ranking {
    let mut ranking = Ranking::new();
    for (name, count) in counts {
        let rank = ranking.partition_point(|(_, other)| other >= count);
        if rank < RANKING_LENGTH {
            ranking.insert(rank, (name.clone(), *count));
            ranking.truncate(RANKING_LENGTH);
        }
    }
    ranking
}

/// Ranks the top folders. A folder with three quarters of all changes, such as `/registry/`, is
/// replaced by its subfolders, unless the ranking would then show less than half of the changes.
fn busiest_folders(counts: &BTreeMap<String, u64>, total: u64) -> Ranking {
    let ranked = |split: &str| {
        let mut sums = BTreeMap::new();
        for (folder, count) in counts {
            let mut parents = folder.match_indices('/').map(|(at, _)| &folder[..=at]);
            let group = parents.find(|it| *it != "/" && !split.starts_with(it));
            add(&mut sums, group.unwrap_or(folder), *count);
        }
        ranking(&sums)
    };
    let mut best = ranked("");
    for _ in 0..MAX_SPLITS {
        let dominant = best.first().filter(|(_, count)| count * 4 >= total * 3);
        match dominant.map(|(folder, _)| ranked(folder)) {
            Some(finer) if finer.iter().map(|it| it.1).sum::<u64>() * 2 >= total => best = finer,
            _ => break,
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::events::KeyChange;

    use super::*;
    use crate::model::news::KeyEvent;

    /// Returns a log with one write a second, from second 1 on.
    fn log_of(keys: &[&str], capacity: usize) -> ChangeLog {
        let put = |(key, revision): (&&str, u64)| {
            let change = KeyChange {
                key: (*key).to_owned(),
                key_base64: None,
                revision,
                origin: "node0".to_owned(),
                client: Some("deploy".to_owned()),
                wall_time_ms: revision * 1_000,
                bytes: None,
                previous_bytes: None,
                previous_revision: None,
                temporary: false,
            };
            LiveEvent::Key(KeyEvent::Put, change)
        };
        let mut log = ChangeLog::new(capacity);
        log.append(keys.iter().zip(1..).map(put).collect(), 0);
        log
    }

    fn folders(keys: &[&str]) -> Vec<String> {
        let activity = WriteActivity::of(&log_of(keys, MAX_EVENTS), 0, WINDOW_MS);
        activity
            .folders
            .iter()
            .map(|(name, count)| format!("{name} {count}"))
            .collect()
    }

    #[test]
    fn only_a_dominant_folder_is_split() {
        assert_eq!(
            folders(&["a/x/1", "b/x/1", "b/y/1", "top"]),
            ["b/ 2", " 1", "a/ 1"]
        );
        assert_eq!(
            folders(&["/r/pods/a/1", "/r/pods/b/1", "/r/nodes/1", "x/y/1"]),
            ["/r/pods/ 2", "/r/nodes/ 1", "x/ 1"]
        );
    }

    #[test]
    fn a_folder_of_many_quiet_subfolders_stays_whole() {
        let keys: Vec<_> = (0..20).map(|n| format!("users/{n}/name")).collect();
        assert_eq!(
            folders(&keys.iter().map(String::as_str).collect::<Vec<_>>()),
            ["users/ 20"]
        );
    }

    #[test]
    fn a_window_is_named_by_its_nearest_unit() {
        assert_eq!(
            [14_900, 119_000, 170_000, WINDOW_MS].map(window_text),
            ["14 s", "119 s", "3 min", "5 min"]
        );
    }

    #[test]
    fn the_window_is_the_time_for_which_all_changes_are_known() {
        let window = |log: &ChangeLog, since| {
            let activity = WriteActivity::of(log, since, 400_500);
            (activity.window_ms, activity.changes)
        };
        let mut log = log_of(&["a"; 400], MAX_EVENTS);
        assert_eq!(window(&log, 0), (WINDOW_MS, 300));
        assert_eq!(window(&log, 399_000), (1_500, 2));
        assert_eq!(window(&log_of(&["a"; 400], 10), 0), (9_500, 10));
        let (after, oldest) = (400, 900);
        log.append(vec![LiveEvent::Gap { after, oldest }], 400_200);
        assert_eq!(window(&log, 0), (300, 0));
    }
}
