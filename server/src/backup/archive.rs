//! Which of a node's backups count, and which are removed, in either kind of destination. Every
//! function blocks.
//!
//! A backup counts only once it is known to be intact. An earlier backup is removed only after a new
//! one was verified, so a download path that damages everything cannot empty the destination.
//! A backup is removed as damaged only if two readings have just shown that. Nothing is removed while
//! a second writer is recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime::clock;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::destination::{BackupCondition, BackupDestination, BackupFile};
use super::names::{BackupNames, BackupStamp, MARK_SUFFIX};
use super::writers::{BackupWriters, MARK_TEXT};
use crate::config::BackupRetention;

/// One node's part of a destination.
pub(super) struct BackupArchive {
    pub(super) destination: Box<dyn BackupDestination>,
    pub(super) names: BackupNames,
    keep: BackupRetention,
    /// The listed backups that were read whole since the start, by name.
    known: Mutex<BTreeMap<String, BackupCondition>>,
    unreadable: Mutex<Option<UnreadableBackup>>,
    /// The status reads it, so it is never locked during a call of the destination.
    writers: Mutex<BackupWriters>,
}

/// The newest backup, while reading it fails.
struct UnreadableBackup {
    name: String,
    reason: String,
    /// How often its condition was asked for.
    checks: u64,
}

impl BackupArchive {
    pub(super) fn new(
        destination: Box<dyn BackupDestination>,
        names: BackupNames,
        keep: BackupRetention,
    ) -> Self {
        Self {
            destination,
            names,
            keep,
            known: Mutex::default(),
            unreadable: Mutex::default(),
            writers: BackupWriters::starting_at(clock::wall_ms()).into(),
        }
    }

    /// Returns the backups, the oldest first. Writes a mark if one is of a second writer.
    fn list(&self) -> Result<Vec<BackupFile>, String> {
        let names = &self.names;
        let is_wanted = |name: &str| names.parse(name).or(names.parse_mark(name)).is_some();
        let (mut files, mut marks) = (Vec::<BackupFile>::new(), Vec::<BackupStamp>::new());
        for (name, bytes) in self.destination.list(&is_wanted)? {
            files.extend(names.parse(&name).map(|stamp| BackupFile { stamp, bytes }));
            marks.extend(names.parse_mark(&name));
        }
        files.sort_unstable_by_key(|file| file.stamp);
        let new_mark = self.writers.lock().record_listing(&files, marks);
        // Backups go on without the mark, and the next listing tries again.
        if let Some(mark) = new_mark
            && let Err(reason) = self
                .destination
                .store_text(&names.format_mark(mark), MARK_TEXT)
        {
            tracing::warn!("cannot record a second writer of this node's backups: {reason}");
        }

        let mut known = self.known.lock();
        let listed = files.iter().map(|file| self.names.format(file.stamp));
        let still_known = listed
            .filter_map(|name| known.remove_entry(&name))
            .collect();
        *known = still_known;
        Ok(files)
    }

    fn has_second_writer(&self) -> bool {
        self.writers.lock().mark_in_force(self.keep).is_some()
    }

    /// Returns the message for the status while a second writer is recorded. Does not block.
    pub(super) fn describe_second_writer(&self) -> Option<String> {
        let mark = self.writers.lock().mark_in_force(self.keep)?;
        let end = match self.keep {
            BackupRetention::Newest(_) => "wait for -backup-keep more backups, or delete",
            BackupRetention::All => "delete",
        };
        Some(format!(
            "another node writes backups under this node's name and cluster id, as `{}` records; \
             this node still saves backups, but deletes none, and a restore must name its backup; \
             stop the other node, which may be a clone of this machine, and then {end} the files \
             that end in `{MARK_SUFFIX}`",
            self.destination.locate(&self.names.format_mark(mark))
        ))
    }

    fn recall(&self, name: &str) -> Option<BackupCondition> {
        self.known.lock().get(name).cloned()
    }

    fn inspect(&self, name: &str) -> BackupCondition {
        let mut condition = self.destination.inspect(name);
        // An intact backup may have been damaged on its way down.
        if matches!(condition, BackupCondition::Damaged(_)) {
            condition = self.destination.inspect(name);
        }
        if !matches!(condition, BackupCondition::Unreadable(_)) {
            self.known.lock().insert(name.to_owned(), condition.clone());
        }
        condition
    }

    /// As [`Self::inspect`], with ever longer pauses between failed readings. A download that fails
    /// near its end costs as much as a whole one, and the schedule retries every few seconds.
    fn inspect_sparingly(&self, name: &str) -> BackupCondition {
        let earlier = self.unreadable.lock().take().filter(|it| it.name == name);
        let checks: u64 = earlier.as_ref().map_or(1, |it| it.checks + 1);
        let condition = match earlier {
            Some(earlier) if !checks.is_power_of_two() => {
                BackupCondition::Unreadable(earlier.reason)
            }
            _ => self.inspect(name),
        };
        if let BackupCondition::Unreadable(reason) = &condition {
            *self.unreadable.lock() = Some(UnreadableBackup {
                name: name.to_owned(),
                reason: reason.clone(),
                checks,
            });
        }
        condition
    }

    /// `outcome` is empty, or a clause that says what became of the backup.
    fn describe_damage(&self, name: &str, reason: &str, outcome: &str) -> String {
        format!(
            "`{}` is damaged: {reason}; it does not count as a backup{outcome}; \
             check the server's storage",
            self.destination.locate(name)
        )
    }

    /// Returns the newest backup if it is intact and this node's. Its damage is an error once.
    pub(super) fn newest(&self, interval: Duration) -> Result<Option<BackupFile>, String> {
        let mut files = self.list()?;
        let Some(file) = files.pop() else {
            return Ok(None);
        };
        if !self.writers.lock().is_own(file.stamp) {
            return Ok(None);
        }
        // `restore` refuses to choose between such backups, until a new one follows both.
        let later_times = file.stamp.wall_ms + 1..=clock::wall_ms();
        if files
            .iter()
            .any(|it| later_times.contains(&it.stamp.wall_ms))
        {
            return Ok(None);
        }
        let name = self.names.format(file.stamp);
        if let Some(condition) = self.recall(&name) {
            return Ok((condition == BackupCondition::Intact).then_some(file));
        }
        let age_ms = clock::wall_ms().checked_sub(file.stamp.wall_ms);
        let is_recent = age_ms.is_some_and(|ms| ms < clock::millis(interval));
        match self.inspect_sparingly(&name) {
            BackupCondition::Intact => Ok(Some(file)),
            BackupCondition::Damaged(reason) => Err(self.describe_damage(&name, &reason, "")),
            // Otherwise credentials that cannot read would add an object at every retry.
            BackupCondition::Unreadable(reason) if is_recent => Err(reason),
            // It may never be readable again, and must not prevent new backups.
            BackupCondition::Unreadable(_) => Ok(None),
        }
    }

    /// Makes the checks that are cheaper than encoding a backup of about `bytes`.
    pub(super) fn prepare(&self, bytes: u64) -> Result<(), String> {
        // An unfinished file may be the one that the second writer is filling.
        if !self.has_second_writer() {
            self.destination.remove_unfinished()?;
        }
        self.destination.prepare(bytes)
    }

    /// Stores a backup of about `expected` bytes, and returns it once it is known to be intact.
    pub(super) fn save(
        &self,
        chunks: mpsc::Receiver<Bytes>,
        expected: u64,
        wall_ms: u64,
    ) -> Result<BackupFile, String> {
        self.list()?;
        let number = self.writers.lock().next_number();
        let stamp = BackupStamp { number, wall_ms };
        let name = self.names.format(stamp);
        self.writers.lock().record_own(stamp, None);
        let bytes = self.destination.store(&name, chunks, expected)?;
        let condition = self.inspect(&name);
        // A wrong size of a damaged backup shows no second writer.
        if !matches!(condition, BackupCondition::Damaged(_)) {
            self.writers.lock().record_own(stamp, Some(bytes));
        }
        match condition {
            BackupCondition::Intact => Ok(BackupFile { stamp, bytes }),
            BackupCondition::Unreadable(reason) => Err(reason),
            BackupCondition::Damaged(reason) => {
                // A restore would take it for the newest backup. `prune` repeats a failed removal.
                let is_removed = self.keep != BackupRetention::All
                    && !self.has_second_writer()
                    && self.destination.remove(&name).is_ok();
                let outcome = if is_removed { ", and was deleted" } else { "" };
                Err(self.describe_damage(&name, &reason, outcome))
            }
        }
    }

    /// Removes the damaged backups, all that are older than enough intact ones, and outdated marks.
    /// Call it only after a successful [`Self::save`].
    ///
    /// One failure does not stop the other removals. What is slow ends after `patience`, and goes on
    /// at the next call: reading backups from before the start, and removals after a failure.
    pub(super) fn prune(&self, patience: Duration) -> Result<(), String> {
        let BackupRetention::Newest(keep) = self.keep else {
            return Ok(());
        };
        let (files, keep) = (self.list()?, usize::from(keep));
        if self.has_second_writer() {
            return Ok(());
        }
        let latest = latest_by_time(&files, keep);
        let (started, mut intact, mut result) = (clock::now(), 0, Ok(()));
        for file in files.iter().rev() {
            let is_late = clock::since(started) > patience;
            if is_late && result.is_err() {
                break;
            }
            let name = self.names.format(file.stamp);
            if intact < keep {
                let condition = match self.recall(&name) {
                    Some(BackupCondition::Intact) => BackupCondition::Intact,
                    _ if is_late => continue,
                    // A download is worth its cost only if it may let a backup go.
                    None if files.len() <= keep => continue,
                    // Earlier damage may have been that of the download path, which works now.
                    _ => self.inspect_and_warn(&name),
                };
                intact += usize::from(condition == BackupCondition::Intact);
                if !matches!(condition, BackupCondition::Damaged(_)) {
                    continue;
                }
            } else if latest.contains(&file.stamp) {
                continue;
            }
            result = result.and(self.destination.remove(&name));
        }
        result.and(self.remove_marks())
    }

    fn remove_marks(&self) -> Result<(), String> {
        let marks = self.writers.lock().take_marks();
        let mut names = marks.into_iter().map(|mark| self.names.format_mark(mark));
        names.try_for_each(|name| self.destination.remove(&name))
    }

    fn inspect_and_warn(&self, name: &str) -> BackupCondition {
        let condition = self.inspect(name);
        match &condition {
            BackupCondition::Intact => {}
            BackupCondition::Damaged(reason) => {
                tracing::warn!("{}", self.describe_damage(name, reason, ""));
            }
            BackupCondition::Unreadable(reason) => {
                tracing::warn!("an earlier backup does not count towards -backup-keep: {reason}");
            }
        }
        condition
    }
}

/// Returns the `count` backups with the latest times. They stay whatever their numbers are, because
/// older backups with higher numbers may have been copied in. `files` ends with the one just saved.
fn latest_by_time(files: &[BackupFile], count: usize) -> BTreeSet<BackupStamp> {
    let mut stamps = Vec::from_iter(files.iter().map(|file| file.stamp));
    // A later time is from a clock that was ahead, and would keep its backup for ever.
    let now_ms = stamps.last().map_or(0, |stamp| stamp.wall_ms);
    stamps.retain(|stamp| stamp.wall_ms <= now_ms);
    stamps.sort_unstable_by_key(|stamp| (stamp.wall_ms, stamp.number));
    stamps.into_iter().rev().take(count).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Each backup is one letter: intact, damaged, unreadable, or locked against removal. A digit is an
    /// intact backup that so many downloads damage, and `b` is an intact one that is bigger.
    #[derive(Clone, Default)]
    struct LetterStore(Arc<Mutex<BTreeMap<String, u8>>>);

    impl BackupDestination for LetterStore {
        fn locate(&self, name: &str) -> String {
            name.to_owned()
        }

        fn list(&self, is_wanted: &dyn Fn(&str) -> bool) -> Result<Vec<(String, u64)>, String> {
            let stored = self.0.lock();
            let wanted = stored.iter().filter(|(name, _)| is_wanted(name));
            let sized = wanted.map(|(name, letter)| (name.clone(), 1 + u64::from(*letter == b'b')));
            Ok(sized.collect())
        }

        fn store_text(&self, name: &str, _: &'static str) -> Result<(), String> {
            self.0.lock().insert(name.to_owned(), b'i');
            Ok(())
        }

        fn store(
            &self,
            name: &str,
            mut chunks: mpsc::Receiver<Bytes>,
            _: u64,
        ) -> Result<u64, String> {
            let letter = chunks.try_recv().unwrap()[0];
            self.0.lock().insert(name.to_owned(), letter);
            Ok(1)
        }

        fn inspect(&self, name: &str) -> BackupCondition {
            let mut stored = self.0.lock();
            let letter = stored.get_mut(name).unwrap();
            match *letter {
                b'1'..=b'9' => {
                    *letter -= 1;
                    BackupCondition::Damaged("checksum".to_owned())
                }
                b'd' => BackupCondition::Damaged("checksum".to_owned()),
                b'u' => BackupCondition::Unreadable("cut".to_owned()),
                _ => BackupCondition::Intact,
            }
        }

        fn remove(&self, name: &str) -> Result<(), String> {
            let mut stored = self.0.lock();
            if stored[name] == b'l' {
                return Err("locked".to_owned());
            }
            stored.remove(name);
            Ok(())
        }
    }

    /// Returns the archive of a node that starts and finds backups of a minute ago, the oldest first.
    fn started_with(letters: &str, keep: BackupRetention) -> BackupArchive {
        let (store, names) = (LetterStore::default(), BackupNames::new("n", "c"));
        let wall_ms = clock::wall_ms() - 60_000;
        for (number, letter) in (1..).zip(letters.bytes()) {
            let name = names.format(BackupStamp { number, wall_ms });
            store.0.lock().insert(name, letter);
        }
        BackupArchive::new(Box::new(store), names, keep)
    }

    fn save(archive: &BackupArchive, letter: u8) -> Result<u64, String> {
        let (sender, chunks) = mpsc::channel(1);
        sender.try_send(Bytes::from(vec![letter])).unwrap();
        let file = archive.save(chunks, 1, clock::wall_ms())?;
        Ok(file.stamp.number)
    }

    fn numbers(archive: &BackupArchive) -> Vec<u64> {
        let files = archive.list().unwrap();
        files.iter().map(|file| file.stamp.number).collect()
    }

    fn started_on(store: &LetterStore, keep: BackupRetention) -> BackupArchive {
        BackupArchive::new(Box::new(store.clone()), BackupNames::new("n", "c"), keep)
    }

    fn save_and_prune(archive: &BackupArchive) {
        save(archive, b'i').unwrap();
        archive.prune(HOUR).unwrap();
    }

    #[test]
    fn two_writers_delete_nothing_and_one_resumes_after_enough_backups_also_across_restarts() {
        for (keep, quiet_backups) in [(1, 2), (3, 3)] {
            let (store, retention) = (LetterStore::default(), BackupRetention::Newest(keep));
            let (original, twin) = (started_on(&store, retention), started_on(&store, retention));
            assert!(twin.newest(HOUR).unwrap().is_none());
            save_and_prune(&original);
            for _ in 0..4 {
                for writer in [&twin, &original] {
                    assert!(writer.newest(HOUR).unwrap().is_none());
                    save_and_prune(writer);
                    assert!(writer.describe_second_writer().is_some());
                }
            }
            for last in 9..9 + quiet_backups {
                let restarted = started_on(&store, retention);
                assert_eq!(numbers(&restarted), Vec::from_iter(1..=last));
                assert!(
                    restarted.newest(HOUR).unwrap().is_some(),
                    "a restart adds no backup"
                );
                assert!(restarted.describe_second_writer().is_some());
                save_and_prune(&restarted);
            }
            assert_eq!(store.0.lock().len(), usize::from(keep), "no mark is left");
        }
    }

    #[test]
    fn a_backup_that_another_writer_has_replaced_does_not_count() {
        let store = LetterStore::default();
        let archive = started_on(&store, BackupRetention::Newest(1));
        save_and_prune(&archive);
        store.0.lock().values_mut().for_each(|it| *it = b'b');
        assert!(archive.newest(HOUR).unwrap().is_none());
        assert!(!save(&archive, b'd').unwrap_err().contains("was deleted"));

        store.0.lock().retain(|it, _| !it.ends_with(MARK_SUFFIX));
        save_and_prune(&archive);
        assert_eq!(archive.describe_second_writer(), None);
        assert_eq!(numbers(&archive), [3]);
    }

    #[test]
    fn an_earlier_backup_that_appears_late_shows_no_second_writer() {
        let store = LetterStore::default();
        let archive = started_on(&store, BackupRetention::Newest(2));
        assert!(archive.newest(HOUR).unwrap().is_none());
        let (number, wall_ms) = (1, clock::wall_ms() - 60_000);
        let name = archive.names.format(BackupStamp { number, wall_ms });
        store.0.lock().insert(name, b'i');
        assert!(archive.newest(HOUR).unwrap().is_some());
        assert_eq!(archive.describe_second_writer(), None);
    }

    #[test]
    fn other_nodes_and_backups_that_return_show_no_second_writer() {
        let (store, keep) = (LetterStore::default(), BackupRetention::Newest(2));
        let archive = started_on(&store, keep);
        save_and_prune(&archive);
        let other = BackupArchive::new(Box::new(store.clone()), BackupNames::new("m", "c"), keep);
        save_and_prune(&other);
        let away = std::mem::take(&mut *store.0.lock());
        assert!(archive.newest(HOUR).unwrap().is_none());
        *store.0.lock() = away;
        assert!(archive.newest(HOUR).unwrap().is_some());
        assert_eq!(archive.describe_second_writer(), None);
    }

    #[test]
    fn older_backups_with_higher_numbers_displace_no_newer_one() {
        let store = LetterStore::default();
        let archive = started_on(&store, BackupRetention::Newest(2));
        for (number, age_s) in [(1, 10), (2, 50), (3, 40), (4, 30)] {
            let wall_ms = clock::wall_ms() - 1_000 * age_s;
            let name = archive.names.format(BackupStamp { number, wall_ms });
            store.0.lock().insert(name, b'i');
        }
        assert!(archive.newest(HOUR).unwrap().is_none());
        save_and_prune(&archive);
        assert_eq!(numbers(&archive), [1, 4, 5]);
        save_and_prune(&archive);
        assert_eq!(numbers(&archive), [5, 6]);
    }

    #[test]
    fn only_intact_backups_count_towards_the_limit() {
        for (letters, expected) in [
            ("iiii", &[3, 4, 5][..]),
            ("iiid", &[2, 3, 5][..]),
            ("iiiu", &[2, 3, 4, 5][..]),
            ("uiii", &[3, 4, 5][..]),
            ("iddd", &[1, 5][..]),
            ("uuuu", &[1, 2, 3, 4, 5][..]),
            ("ii11", &[3, 4, 5][..]),
        ] {
            let archive = started_with(letters, BackupRetention::Newest(3));
            assert_eq!(save(&archive, b'i'), Ok(5));
            archive.prune(HOUR).unwrap();
            assert_eq!(numbers(&archive), expected, "{letters}");
        }
    }

    #[test]
    fn a_refused_removal_is_reported_and_stops_no_other() {
        let archive = started_with("ili", BackupRetention::Newest(1));
        save(&archive, b'i').unwrap();
        assert_eq!(archive.prune(HOUR), Err("locked".to_owned()));
        assert_eq!(numbers(&archive), [2, 4]);
    }

    #[test]
    fn a_new_backup_is_deleted_only_if_it_is_proven_damaged() {
        let archive = started_with("i", BackupRetention::Newest(1));
        assert!(save(&archive, b'd').unwrap_err().contains("was deleted"));
        assert_eq!(numbers(&archive), [1]);
        assert_eq!(save(&archive, b'u'), Err("cut".to_owned()));
        assert_eq!(numbers(&archive), [1, 2]);
        assert_eq!(save(&archive, b'1'), Ok(3));
    }

    #[test]
    fn a_backup_that_only_its_downloads_have_damaged_is_kept() {
        for letters in ["i1", "i2", "i3"] {
            let archive = started_with(letters, BackupRetention::Newest(5));
            assert_eq!(archive.newest(HOUR).is_ok(), letters == "i1");
            save(&archive, b'i').unwrap();
            archive.prune(HOUR).unwrap();
            assert_eq!(numbers(&archive), [1, 2, 3], "{letters}");
        }
    }

    #[test]
    fn keeping_all_deletes_not_even_a_damaged_backup() {
        let archive = started_with("id", BackupRetention::All);
        assert!(!save(&archive, b'd').unwrap_err().contains("was deleted"));
        save(&archive, b'i').unwrap();
        archive.prune(HOUR).unwrap();
        assert_eq!(numbers(&archive), [1, 2, 3, 4]);
    }

    #[test]
    fn a_damaged_newest_backup_is_reported_once_and_stays_until_a_new_one_is_intact() {
        let archive = started_with("id", BackupRetention::Newest(5));
        assert!(archive.newest(HOUR).unwrap_err().contains("is damaged"));
        assert!(archive.newest(HOUR).unwrap().is_none());
        assert_eq!(numbers(&archive), [1, 2]);
        save(&archive, b'i').unwrap();
        archive.prune(HOUR).unwrap();
        assert_eq!(numbers(&archive), [1, 3]);
        assert_eq!(archive.newest(HOUR).unwrap().unwrap().stamp.number, 3);
    }

    #[test]
    fn an_unreadable_backup_is_downloaded_ever_less_often() {
        let store = LetterStore::default();
        let archive = started_on(&store, BackupRetention::All);
        save(&archive, b'u').unwrap_err();
        for _ in 1..=4 {
            archive.newest(HOUR).unwrap_err();
        }
        store.0.lock().values_mut().for_each(|it| *it = b'i');
        for _ in 5..=7 {
            assert_eq!(archive.newest(HOUR).unwrap_err(), "cut");
        }
        assert!(archive.newest(HOUR).unwrap().is_some());
    }

    #[test]
    fn an_unreadable_newest_backup_delays_the_next_one_by_at_most_an_interval() {
        let archive = started_with("iu", BackupRetention::Newest(5));
        assert_eq!(archive.newest(HOUR).unwrap_err(), "cut");
        assert!(archive.newest(Duration::from_secs(1)).unwrap().is_none());
    }
}
