//! A key's last change can be undone after its page is trimmed, and no undo restores a wrong value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conclave_base::util::disk_room::DiskRoom;
use conclave_state::{Change, Expiry, Record};
use conclave_test_support::rounds;
use parking_lot::Mutex;

use super::world::VALUE_MARK;
use super::*;

/// Segments of 128 KiB, and as much room for kept changes.
const LIMITS: Limits = Limits {
    bytes: 1 << 20,
    ..ALL
};

/// The state's revision, and the revision of each key's record.
type PresentState = Arc<Mutex<(u64, BTreeMap<String, u64>)>>;

/// A history that follows a model, as a node's follows its state.
struct FollowedHistory {
    world: HistoryModel,
    dir: HistoryDir,
    history: History,
    limits: Limits,
    present: PresentState,
    erased: u64,
}

impl FollowedHistory {
    fn new(limits: Limits) -> Self {
        let dir = HistoryDir::new();
        let followed = Self {
            world: HistoryModel::new(),
            history: dir.open(limits),
            dir,
            limits,
            present: Arc::default(),
            erased: 0,
        };
        followed.attach();
        followed
    }

    fn attach(&self) {
        let present = self.present.clone();
        self.history.compare_with_state(move |key| {
            let present = present.lock();
            (present.0, present.1.get(key.leading_text()).copied())
        });
    }

    fn follow(&self) {
        let keys = self.world.keys.iter();
        let written = keys.map(|(key, it)| (key.clone(), it.mod_revision));
        *self.present.lock() = (self.world.revision, written.collect());
        for entry in self.world.entries(taken(&self.history)) {
            self.history.0.take(0, &[entry]);
        }
    }

    fn put(&mut self, key: &str, size: usize) -> u64 {
        self.world.puts(key, size, 1);
        self.world.revision
    }

    fn delete(&mut self, key: &str) -> u64 {
        let delete =
            |world: &mut HistoryModel| Vec::from_iter(world.remove(key, ChangeKind::Delete));
        self.world.change(delete);
        self.world.revision
    }

    /// Trims all earlier changes.
    fn flood(&mut self) {
        let last = self.world.revision;
        while self.history.floor() < last {
            self.world.puts("jobs/state", 50_000, 4);
            self.follow();
        }
    }

    /// Starts again from a copy of the files, as after a kill.
    fn crash(&mut self) {
        let copy = self.dir.crash();
        self.history = copy.open(self.limits);
        assert_eq!(copy.set_aside(), [""; 0]);
        self.dir = copy;
        self.attach();
        if self.erased > 0 {
            self.erase(self.erased);
        }
        self.follow();
    }

    fn erase(&mut self, revision: u64) {
        self.erased = revision;
        self.history.hide_erased(revision);
        self.history.delete_erased().unwrap();
    }

    /// Returns the record that `undo` would restore; `None` if the key's last change is gone.
    fn undone(&self, key: &str) -> Option<Arc<Record>> {
        let current = self.world.keys.get(key);
        let found = self
            .history
            .versions(key.as_bytes(), current, None, 1)
            .unwrap();
        let last = found.versions.first()?;
        assert_eq!(*last, self.world.versions(key)[0]);
        let at = |revision| self.history.value_at(key.as_bytes(), current, revision);
        assert_eq!(at(last.revision).unwrap(), last.record);
        at(last.revision - 1).unwrap()
    }

    fn is_undoable(&self, key: &str) -> bool {
        self.undone(key).is_some()
    }
}

/// Adds the revisions whose values are in any file.
fn find_values(folder: &Path, found: &mut BTreeSet<u64>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            find_values(&path, found);
            continue;
        }
        let bytes = fs::read(path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let numbers = text.split(VALUE_MARK).skip(1);
        found.extend(numbers.filter_map(|rest| rest.get(..8)?.parse::<u64>().ok()));
    }
}

fn assert_erased(followed: &FollowedHistory) {
    let mut found = BTreeSet::new();
    find_values(&followed.dir.path(), &mut found);
    // Each revision of these tests writes one key.
    let erased = followed
        .world
        .sets
        .iter()
        .filter(|it| it.revision <= followed.erased);
    let replaced = erased.filter_map(|set| set.changes[0].of_key()?.previous);
    let left = Vec::from_iter(
        replaced
            .map(|it| it.mod_revision)
            .filter(|it| found.contains(it)),
    );
    assert_eq!(left, [0; 0]);
}

/// Checks that each key's last change after revision `since` can be undone, unless it has no claim to that.
fn assert_last_changes_undoable(followed: &FollowedHistory, since: u64) {
    let mut last: BTreeMap<&str, (u64, &Change)> = BTreeMap::new();
    for set in &followed.world.sets {
        let key = set.changes[0].of_key().unwrap().key;
        last.insert(key.leading_text(), (set.revision, &set.changes[0]));
    }
    for (key, (revision, change)) in last {
        let previous = change.of_key().unwrap().previous;
        let is_kept = revision > since && previous.is_some_and(|it| it.expiry() == Expiry::Never);
        let expected = previous.filter(|_| is_kept || revision > followed.history.floor());
        assert_eq!(
            followed.undone(key).as_ref(),
            expected,
            "{key} at {revision}"
        );
    }
}

#[test]
fn random_changes_stay_undoable_through_trimming_erasures_gaps_and_crashes() {
    let mut random = Random::from_environment();
    let few_revisions = Limits {
        revisions: 30,
        ..LIMITS
    };
    for limits in [LIMITS, few_revisions] {
        let (mut followed, mut since) = (FollowedHistory::new(limits), 0);
        for _ in 0..rounds(300).max(60) {
            for _ in 0..random.below(12) {
                let rare = format!("team-{}/{}", random.below(3), random.below(10));
                let key = random.pick(&["a", "b", "é", &rare, &rare]);
                followed.world.deadline_ms = random.one_in(8).then_some(5);
                match random.below(3) {
                    0 => followed.delete(key),
                    _ => followed.put(key, [20, 300, 2_000][random.below(3)]),
                };
            }
            // A key with a TTL takes no room among the kept changes.
            followed.world.deadline_ms = Some(5);
            followed.world.puts("jobs/state", 30_000, random.below(10));
            followed.follow();
            match random.below(24) {
                0..4 => followed.history.sync().unwrap(),
                4..8 => followed.crash(),
                8 => {
                    since = taken(&followed.history);
                    followed.erase(since);
                    followed.history.sync().unwrap();
                }
                9 => {
                    since = followed.put("team-0/0", 20);
                    followed.history.0.take(since, &[]);
                    followed.history.sync().unwrap();
                }
                _ => {}
            }
            assert_last_changes_undoable(&followed, since);
            if random.one_in(10) {
                assert_answers(&followed.world, &followed.history, &mut random);
                assert_erased(&followed);
            }
        }
        let store = followed.history.0.store().unwrap();
        let size = store.segments.size() + store.kept.lock().size();
        assert!(size <= limits.bytes + 2 * limits.segment_bytes(), "{size}");
    }
}

#[test]
fn the_folder_that_holds_most_gives_up_its_oldest_changes() {
    let mut followed = FollowedHistory::new(LIMITS);
    followed.world.puts("shop/pool", 500, 2);
    let files = Vec::from_iter((0..200).map(|it| format!("files/{it}")));
    for key in &files {
        followed.world.puts(key, 5_000, 2);
    }
    followed.world.puts("shop/late", 500, 2);
    followed.flood();
    for _ in 0..2 {
        assert!(followed.is_undoable("shop/pool") && followed.is_undoable("shop/late"));
        let kept = files
            .iter()
            .position(|key| followed.is_undoable(key))
            .unwrap();
        assert!((175..180).contains(&kept), "{kept}");
        assert!(files[kept..].iter().all(|key| followed.is_undoable(key)));
        let size = followed.history.0.store().unwrap().kept.lock().size();
        assert!(size <= LIMITS.bytes / 4, "{size}");
        followed.crash();
    }
}

#[test]
fn many_small_changes_displace_no_large_one_of_another_folder() {
    let mut followed = FollowedHistory::new(LIMITS);
    followed.world.puts("certs/site", 60_000, 2);
    let small = Vec::from_iter((0..600).map(|it| format!("tmp/{it}")));
    for key in &small {
        followed.world.puts(key, 1, 2);
    }
    followed.flood();
    let kept = ["certs/site", "tmp/100", "tmp/101"].map(|key| followed.is_undoable(key));
    assert_eq!(kept, [true, false, true]);
}

/// Each of its deletes is the last change of a key.
#[test]
fn a_queue_leaves_most_of_the_history_and_the_undo_of_others_also_on_a_tight_disk() {
    for is_tight in [false, true] {
        let limits = Limits {
            bytes: 16 << 20,
            ..ALL
        };
        let mut followed = FollowedHistory::new(limits);
        if is_tight {
            followed.history.limit_by_disk(u64::MAX, DiskRoom::default);
            let allowed = 12 << 20;
            followed
                .history
                .yield_to_writes(move |spare, _| Some(spare.saturating_sub(allowed)));
        }
        followed.world.puts("shop/pool", 500, 2);
        for number in 0..330 {
            followed.put(&format!("jobs/{number}"), 64 << 10);
            followed.delete(&format!("jobs/{number}"));
            followed.follow();
            let retained = followed.world.revision - followed.history.floor();
            assert!(number < 100 || retained > 130, "{retained} after {number}");
        }
        assert!(followed.is_undoable("shop/pool"));
        let size = followed.history.0.store().unwrap().kept.lock().size();
        assert!(size <= limits.bytes / 4, "{size}");
    }
}

#[test]
fn a_revision_above_the_limit_costs_no_other_key_its_undo() {
    let mut followed = FollowedHistory::new(LIMITS);
    let files = Vec::from_iter((0..40).map(|it| format!("files/{it}")));
    for key in &files {
        followed.put(key, 50_000);
    }
    followed.world.puts("shop/pool", 500, 2);
    followed.world.change(|world| {
        let removed = files
            .iter()
            .map(|key| world.remove(key, ChangeKind::Delete));
        removed.flatten().collect()
    });
    followed.follow();
    for _ in 0..2 {
        assert_eq!(followed.history.floor(), followed.world.revision);
        assert!(followed.is_undoable("shop/pool"));
        assert_eq!(
            files.iter().filter(|key| followed.is_undoable(key)).count(),
            2
        );
        followed.crash();
    }
}

/// Returns a history in which only a kept change knows of the delete of `shop/pool`.
fn with_kept_delete(limits: Limits) -> FollowedHistory {
    let mut followed = FollowedHistory::new(limits);
    followed.put("shop/pool", 500);
    followed.delete("shop/pool");
    followed.flood();
    followed.history.sync().unwrap();
    assert!(followed.is_undoable("shop/pool"));
    followed
}

/// A restore may have skipped such a revision, at which the key had another value.
#[test]
fn a_kept_change_answers_for_no_later_revision() {
    let mut followed = FollowedHistory::new(LIMITS);
    followed.put("shop/gone", 500);
    followed.world.puts("shop/pool", 500, 2);
    let later = followed.delete("shop/gone") + 1;
    followed.put("shop/other", 500);
    followed.flood();
    followed.flood();
    for key in ["shop/gone", "shop/pool"] {
        assert!(followed.is_undoable(key));
        let current = followed.world.keys.get(key);
        let found = followed.history.value_at(key.as_bytes(), current, later);
        assert!(found.is_err(), "{key}: {found:?}");
    }
}

#[test]
fn the_kept_changes_of_a_higher_limit_leave_room_for_new_pages() {
    let mut followed = FollowedHistory::new(Limits {
        bytes: 16 << 20,
        ..ALL
    });
    for number in 0..30 {
        followed.world.puts(&format!("files/{number}"), 50_000, 2);
    }
    followed.world.deadline_ms = Some(5);
    followed.flood();
    followed.history.sync().unwrap();
    followed.limits = LIMITS;
    followed.crash();
    followed.flood();
    followed.flood();
    followed.history.sync().unwrap();
    let retained = followed.world.revision - followed.history.floor();
    assert!(retained > 2, "{retained}");
    assert!(followed.is_undoable("files/29") && !followed.is_undoable("files/0"));
}

#[test]
fn age_a_full_disk_a_divergence_and_a_rewind_remove_the_kept_changes() {
    let limits = Limits {
        age: Duration::from_secs(3_600),
        ..LIMITS
    };
    let causes: [fn(&mut FollowedHistory); 4] = [
        |it| {
            // No page is as old as the kept change.
            it.world.wall_ms += 3_000_000;
            it.flood();
            assert!(it.is_undoable("shop/pool"));
            it.world.wall_ms += 700_000;
            it.put("a", 1);
            it.follow();
        },
        |it| it.history.0.free_space(),
        |it| it.history.trim_all(),
        |it| {
            it.history.0.close().unwrap();
            it.history = History::open(&it.dir.path(), OWNER, it.limits, it.world.revision - 1);
            it.follow();
        },
    ];
    for (number, cause) in causes.into_iter().enumerate() {
        let mut followed = with_kept_delete(limits);
        cause(&mut followed);
        assert!(!followed.is_undoable("shop/pool"), "cause {number}");
        followed.history.sync().unwrap();
        followed.crash();
        assert!(!followed.is_undoable("shop/pool"), "cause {number}");
    }
}

/// Each lost part of the journal may have superseded the first delete.
#[test]
fn a_journal_that_has_lost_any_part_restores_no_older_value() {
    let mut followed = with_kept_delete(LIMITS);
    followed.world.puts("shop/other", 20_000, 2);
    followed.world.deadline_ms = Some(5);
    followed.put("shop/pool", 500);
    followed.delete("shop/pool");
    followed.world.deadline_ms = None;
    followed.world.puts("shop/third", 20_000, 2);
    followed.flood();
    followed.history.sync().unwrap();
    let files = |dir: &HistoryDir| {
        let entries = fs::read_dir(dir.path().join("kept")).unwrap();
        BTreeSet::from_iter(entries.map(|entry| entry.unwrap().path()))
    };
    let count = files(&followed.dir).len();
    assert!(count > 2, "{count}");
    for (file, keeps) in (0..count).flat_map(|it| [(it, 0), (it, 10), (it, 700)]) {
        let copy = followed.dir.crash();
        let path = files(&copy).into_iter().nth(file).unwrap();
        let bytes = fs::read(&path).unwrap();
        fs::write(path, &bytes[..keeps.min(bytes.len())]).unwrap();
        let found = copy.open(LIMITS).versions(b"shop/pool", None, None, 5);
        assert_eq!(found.unwrap().versions, [], "{keeps} bytes of file {file}");
    }
}
