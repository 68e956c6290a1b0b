//! Tests of reading changes from the ring and from its archive.

mod watches;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use conclave_base::runtime::clock;
use conclave_state::{Change, Expiry, Key, Labels, LockLimit, LockName, Record, Stamps};
use parking_lot::Mutex;

use super::*;

fn record(bytes: usize) -> Arc<Record> {
    let stamps = Stamps {
        create_revision: 1,
        mod_revision: 1,
        version: 1,
    };
    let (value, labels) = (vec![b'x'; bytes].into(), Labels::shared("text/plain", "n"));
    Arc::new(Record::new(value, labels, stamps, Expiry::Never))
}

fn key(text: &str) -> Key {
    Key::try_from(text).unwrap()
}

fn put(name: &str, bytes: usize) -> Change {
    Change::Put {
        key: key(name),
        record: record(bytes),
        previous: None,
    }
}

fn set(revision: u64, bytes: usize) -> ChangeSet {
    ChangeSet {
        revision,
        log_time_ms: revision,
        wall_time_ms: revision,
        origin: "n".into(),
        client: None,
        changes: vec![put("k", bytes)],
    }
}

fn revisions(taken: &EventBatch) -> Vec<u64> {
    match taken {
        EventBatch::Changes(entries) => entries.iter().map(|entry| entry.revision()).collect(),
        EventBatch::UpTo(_) | EventBatch::Gone { .. } => Vec::new(),
    }
}

#[test]
fn changes_above_the_age_limit_are_hidden_even_without_an_archive() {
    let events = Events::default();
    events.limit_age(Duration::from_secs(3_600));
    let at = |revision, hours: u64| ChangeSet {
        wall_time_ms: hours * 3_600_000,
        ..set(revision, 1)
    };
    events.publish(vec![at(1, 0), at(2, 1)], 2);
    assert_eq!(events.oldest(), 1);

    events.publish(vec![at(3, 3)], 3);
    assert_eq!(events.oldest(), 3);
    assert!(events.check_not_trimmed(1).is_err());
    for tail in [events.tail(), events.backup_tail()] {
        let kept = Vec::from_iter(tail.entries.iter().map(|entry| entry.revision()));
        assert_eq!((tail.floor, kept), (2, vec![3]));
    }
}

#[test]
fn changes_with_too_early_a_time_do_not_hide_the_archive() {
    let (events, archive) = (Events::default(), Arc::new(FakeArchive::default()));
    events.attach(archive.clone());
    events.limit_age(Duration::from_secs(3_600));
    for revision in 1..=64 {
        let hours = if matches!(revision, 1 | 64) { 9 } else { 1 };
        let change = ChangeSet {
            wall_time_ms: hours * 3_600_000,
            ..set(revision, 1 << 20)
        };
        events.publish(vec![change], revision);
        archive.take(&events, revision);
    }
    assert!(events.0.ring.read().floor() > 1);
    assert_eq!(events.oldest(), 1);
}

/// An in-memory archive that advances only when the test advances it.
#[derive(Default)]
struct FakeArchive {
    sets: Mutex<Vec<ChangeSet>>,
    taken: AtomicU64,
    floor: AtomicU64,
    given_up: AtomicBool,
}

impl Archive for FakeArchive {
    fn floor(&self) -> u64 {
        self.floor.load(Ordering::Relaxed)
    }

    fn taken(&self) -> Option<u64> {
        let taken = self.taken.load(Ordering::Relaxed);
        (!self.given_up.load(Ordering::Relaxed)).then_some(taken)
    }

    fn search(&self, search: &mut ChangeSearch) -> Result<(), MissingChanges> {
        for set in self.sets.lock().iter() {
            if set.revision > search.after
                && !search.examine(&Arc::new(RingEntry::new(set.clone())))?
            {
                break;
            }
        }
        Ok(())
    }

    fn find_replaced(&self, _: &mut ReplacedRecords, _: u64) -> Result<(), MissingChanges> {
        unreachable!("the tests of history read the past")
    }

    fn replaced_record(&self, _: ChangeLocation, _: u64) -> Result<Arc<Record>, MissingChanges> {
        unreachable!("the tests of history read the past")
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn hide_erased(&self, _revision: u64) {}

    fn delete_erased(&self) -> io::Result<()> {
        unreachable!("the tests of history delete files")
    }

    fn give_up(&self, _reason: &str) {
        self.given_up.store(true, Ordering::Relaxed);
    }
}

impl FakeArchive {
    fn take(&self, events: &Events, upto: u64) {
        let entries: Vec<_> = events.0.ring.read().iter().cloned().collect();
        let known = self.taken.load(Ordering::Relaxed);
        let new = entries
            .iter()
            .filter(|entry| entry.revision() > known && entry.revision() <= upto);
        self.sets
            .lock()
            .extend(new.map(|entry| entry.set().clone()));
        self.taken.store(upto, Ordering::Relaxed);
        events.make_room();
    }
}

#[tokio::test]
async fn erased_changes_reach_only_open_streams_and_only_until_they_are_dropped() {
    let (events, archive) = (Events::default(), Arc::new(FakeArchive::default()));
    events.attach(archive.clone());
    events.publish(vec![set(1, 1), set(2, 1)], 3);
    events.hide_erased(2);
    events.publish(vec![set(4, 1)], 4);
    archive.take(&events, 4);

    assert_eq!(events.oldest(), 3);
    assert!(events.check_not_trimmed(1).is_err() && !events.is_in_ring(1));
    assert!(events.check_not_trimmed(2).is_ok());
    for tail in [events.tail(), events.backup_tail()] {
        let kept = Vec::from_iter(tail.entries.iter().map(|entry| entry.revision()));
        assert_eq!((tail.floor, kept), (2, vec![4]));
    }
    let after = async |revision| events.take(revision, 100, 1 << 20).await.unwrap();
    assert_eq!(revisions(&after(1).await), [2, 4]);

    events.drop_erased(2);
    assert!(matches!(after(1).await, EventBatch::Gone { oldest: 3 }));
    assert_eq!(revisions(&after(2).await), [4]);
}

#[tokio::test]
async fn a_reader_takes_what_comes_after_its_place_in_order_and_once() {
    let events = Events::default();
    events.publish(vec![set(3, 1), set(5, 1)], 5);
    events.publish(vec![set(9, 1)], 10);
    let all = events.take(0, 100, 1 << 20).await.unwrap();
    assert_eq!(revisions(&all), [3, 5, 9]);
    let some = events.take(3, 1, 1 << 20).await.unwrap();
    assert_eq!(revisions(&some), [5]);
    let end = events.take(9, 100, 1 << 20).await.unwrap();
    assert!(matches!(end, EventBatch::UpTo(10)), "{end:?}");
    let ahead = events.take(70, 100, 1 << 20).await.unwrap();
    assert!(
        matches!(ahead, EventBatch::UpTo(70)),
        "a future resume point is kept: {ahead:?}"
    );
    assert_eq!(events.oldest(), 1);
}

#[tokio::test]
async fn at_least_one_whole_revision_is_taken_whatever_its_size() {
    let events = Events::default();
    events.publish(vec![set(1, 100_000), set(2, 100_000)], 2);
    assert_eq!(revisions(&events.take(0, 100, 10).await.unwrap()), [1]);
}

#[tokio::test]
async fn the_ring_is_bounded_and_a_place_that_is_gone_is_told_so() {
    let events = Events::default();
    for revision in 1..=64 {
        events.publish(vec![set(revision, 1 << 20)], revision);
    }
    let gone = events.take(0, 100, 1 << 20).await.unwrap();
    let EventBatch::Gone { oldest } = gone else {
        panic!("{gone:?}");
    };
    assert!(oldest > 50, "{oldest}");
    assert_eq!(events.oldest(), oldest);
    let kept = events.take(oldest - 1, 1, 1).await.unwrap();
    assert_eq!(revisions(&kept), [oldest]);
}

#[tokio::test]
async fn what_the_archive_has_not_taken_stays_in_the_ring() {
    let events = Events::default();
    let shelf = Arc::new(FakeArchive::default());
    events.attach(shelf.clone());
    for revision in 1..=32 {
        events.publish(vec![set(revision, 1 << 20)], revision);
    }
    assert_eq!(revisions(&events.take(0, 1, 1).await.unwrap()), [1]);
    shelf.take(&events, 32);
    let floor = events.0.ring.read().floor();
    assert!(floor > 20, "{floor}");
    // Changes come from the archive first, then from the ring, without a gap.
    let old = revisions(&events.take(0, 100, 64 << 20).await.unwrap());
    assert_eq!(old, (1..=32).collect::<Vec<_>>());
    assert_eq!(events.oldest(), 1);
}

#[tokio::test]
async fn what_the_archive_knows_ahead_of_the_log_is_not_told_yet() {
    let events = Events::default();
    let shelf = Arc::new(FakeArchive::default());
    shelf.sets.lock().extend([set(2, 1), set(30, 1)]);
    shelf.taken.store(30, Ordering::Relaxed);
    events.attach(shelf);
    events.restore(20, Vec::new(), 20);
    assert_eq!(revisions(&events.take(0, 9, 1 << 20).await.unwrap()), [2]);
    // The resume point advances to the start of the ring, where the reader can wait.
    let nothing = events.take(2, 9, 1 << 20).await.unwrap();
    assert!(matches!(nothing, EventBatch::UpTo(20)), "{nothing:?}");
}

#[tokio::test]
async fn an_archive_that_stands_still_is_given_up() {
    let events = Events::default();
    let shelf = Arc::new(FakeArchive::default());
    events.attach(shelf.clone());
    let mut revision = 0;
    loop {
        revision += 1;
        assert!(revision < 200, "the ring must be full at some time");
        if events.publish(vec![set(revision, 1 << 20)], revision) {
            break;
        }
    }
    events.wait_for_archive().await;
    assert!(shelf.given_up.load(Ordering::Relaxed));
    assert!(!events.0.ring.read().is_overfull(events.taken()));
    assert!(events.oldest() > 1, "the oldest revision has advanced");
}

#[tokio::test]
async fn a_pause_ends_when_the_archive_has_caught_up_and_never_disables_it() {
    let events = Events::default();
    let shelf = Arc::new(FakeArchive::default());
    events.attach(shelf.clone());
    events.publish((1..=9).map(|revision| set(revision, 1 << 20)).collect(), 9);
    assert!(!events.pause_for_archive().await);
    assert!(!shelf.given_up.load(Ordering::Relaxed));
    let catch_up = async { shelf.take(&events, 9) };
    let (has_room, ()) = futures::join!(events.pause_for_archive(), catch_up);
    assert!(has_room);
}

/// A recursive delete of large values produces such a revision.
#[tokio::test]
async fn changes_of_one_revision_that_are_very_long_hold_up_nobody_once_they_are_taken() {
    let events = Events::default();
    let shelf = Arc::new(FakeArchive::default());
    events.attach(shelf.clone());
    assert!(events.publish(vec![set(1, 65 << 20)], 1));
    // A snapshot must omit these changes: they exceed its record size limit.
    let tail = events.tail();
    assert_eq!((tail.floor, tail.entries.len()), (1, 0));
    shelf.take(&events, 1);
    events.wait_for_archive().await;
    assert!(!shelf.given_up.load(Ordering::Relaxed));
    assert!(!events.publish(vec![set(2, 1)], 2));
    assert_eq!(events.tail().entries.len(), 1);
}

#[tokio::test]
async fn a_reader_sleeps_until_there_is_something_for_it() {
    let events = Events::default();
    events.publish(vec![set(1, 1)], 1);
    let waiting = tokio::spawn({
        let events = events.clone();
        async move { events.changed(1).await }
    });
    tokio::task::yield_now().await;
    events.publish(Vec::new(), 2);
    tokio::task::yield_now().await;
    assert!(
        !waiting.is_finished(),
        "an entry without changes wakes nobody"
    );
    events.publish(vec![set(3, 1)], 3);
    waiting.await.unwrap();
}

#[tokio::test]
async fn a_snapshot_brings_its_tail_and_what_is_before_it_is_gone() {
    let events = Events::default();
    events.publish(vec![set(1, 1)], 1);
    let other = Events::default();
    other.publish((10..20).map(|revision| set(revision, 1)).collect(), 20);
    let tail = other.tail();
    let sets = tail.entries.iter().map(|entry| entry.set().clone());
    events.restore(9, sets.collect(), 20);
    assert!(matches!(
        events.take(5, 10, 1 << 20).await.unwrap(),
        EventBatch::Gone { oldest: 10 }
    ));
    let resumed = events.take(12, 1, 1 << 20).await.unwrap();
    assert_eq!(revisions(&resumed), [13]);
    assert_eq!(events.applied(), 20);
}

#[test]
fn the_tail_of_a_snapshot_is_bounded_but_for_what_nobody_else_has() {
    let (events, shelf) = (Events::default(), Arc::new(FakeArchive::default()));
    events.attach(shelf.clone());
    for revision in 1..=30 {
        events.publish(vec![set(revision, 1 << 20)], revision);
    }
    for taken in [11, 30] {
        shelf.taken.store(taken, Ordering::Relaxed);
        let tail = events.tail();
        assert!(tail.floor <= taken, "{} of {taken}", tail.floor);
        assert_eq!(tail.floor + 1, tail.entries[0].revision());
        let most = 10.max(30 - taken as usize);
        assert!(tail.entries.len() <= most, "{}", tail.entries.len());
    }
}

#[test]
fn a_form_is_made_once() {
    let entry = RingEntry::new(set(1, 1));
    let first = entry.form(Rendering::Tansu, |_| Bytes::from_static(b"made"));
    let second = entry.form(Rendering::Tansu, |_| unreachable!("already cached"));
    assert_eq!(first, second);
}

#[test]
fn filters_select_by_kind_and_name() {
    let lock = Change::Lock(conclave_state::ClaimChange {
        limit: LockLimit::ONE,
        lock: LockName::try_from("a/l").unwrap(),
        kind: conclave_state::LockChangeKind::Granted,
        session: conclave_state::SessionId(1),
        owner: "o".into(),
        node: "n".into(),
        token: Some(1),
        waiters: 0,
    });
    let members = Change::Members {
        before: Vec::new(),
        after: Vec::new(),
    };
    let all = Filter::prefixes(ChangeKind::ALL, Vec::new());
    let some = Filter::prefixes(
        [ChangeKind::Put, ChangeKind::Lock, ChangeKind::Member],
        vec!["a/".into(), "b".into()],
    );
    let puts = Filter::prefixes([ChangeKind::Put], vec!["a/".into()]);
    for (change, in_some, in_puts) in [
        (put("a/1", 1), true, true),
        (put("b", 1), true, false),
        (put("c", 1), false, false),
        (lock, true, false),
        (members, true, false),
    ] {
        assert!(all.matches(&change));
        assert_eq!(some.matches(&change), in_some, "{change:?}");
        assert_eq!(puts.matches(&change), in_puts, "{change:?}");
    }
    let delete = Change::Delete {
        key: key("a/1"),
        previous: record(1),
    };
    assert!(!some.matches(&delete));
}

#[test]
fn children_are_one_level_below() {
    let alone = Filter::key("a".into(), false);
    let family = Filter::key("a".into(), true);
    for (name, is_alone, is_family) in [
        ("a", true, true),
        ("a/b", false, true),
        ("a/b/c", false, false),
        ("ab", false, false),
        ("a/", false, false),
        ("b", false, false),
    ] {
        assert_eq!(alone.has_name(name.as_bytes()), is_alone, "{name}");
        assert_eq!(family.has_name(name.as_bytes()), is_family, "{name}");
    }
}

async fn selected(events: &Events, filter: &Filter, before: Option<Instant>) -> Arc<Selection> {
    let search = ChangeSearch::new(filter, (0, events.applied()), 100, 1 << 20);
    events.select(search, before).await.unwrap()
}

#[tokio::test]
async fn readers_at_one_place_with_one_filter_share_what_is_chosen_and_shown() {
    let events = Events::default();
    let (all, none) = (
        Filter::prefixes(ChangeKind::ALL, Vec::new()),
        Filter::prefixes(ChangeKind::ALL, vec!["other/".to_owned()]),
    );
    events.publish(vec![set(3, 1), set(5, 1)], 5);
    let first = selected(&events, &all, None).await;
    assert_eq!((first.entries().len(), first.resume_point()), (2, 5));
    assert!(first.is_all());
    let other = selected(&events, &none, None).await;
    assert_eq!(
        (other.entries().len(), other.resume_point()),
        (0, 5),
        "the resume point advances without a match"
    );
    let again = selected(&events, &all, None).await;
    assert!(Arc::ptr_eq(&first, &again));
    let made = |selection: &Selection| {
        let size = selection.entries().len();
        vec![Bytes::from(vec![0; size])]
    };
    let pieces = first.form(Rendering::Tansu, made);
    let shared = again.form(Rendering::Tansu, |_| panic!("already cached"));
    assert!(Arc::ptr_eq(&pieces, &shared));
    events.publish(vec![set(9, 1)], 10);
    let later = selected(&events, &all, None).await;
    assert_eq!(later.resume_point(), 9, "newer changes are included");
}

#[tokio::test]
async fn a_selection_ends_where_it_is_full_and_a_large_one_is_not_kept() {
    let events = Events::default();
    let all = Filter::prefixes(ChangeKind::ALL, Vec::new());
    events.publish(vec![set(3, 1), set(5, 1 << 20)], 5);
    let next = |after| events.select(ChangeSearch::new(&all, (after, 5), 1, 1 << 20), None);
    let one = next(0).await.unwrap();
    assert_eq!((one.resume_point(), one.is_all()), (3, false));
    let (first, second) = (next(3).await.unwrap(), next(3).await.unwrap());
    assert_eq!(first.resume_point(), 5);
    assert!(!Arc::ptr_eq(&first, &second));
}

#[tokio::test]
async fn what_came_after_the_moment_is_left_for_later() {
    let events = Events::default();
    let all = Filter::prefixes(ChangeKind::ALL, Vec::new());
    let before = clock::now();
    events.publish(vec![set(3, 1)], 4);
    let early = selected(&events, &all, Some(before)).await;
    assert_eq!((early.resume_point(), early.entries().len()), (0, 0));
    let after = clock::now() + Duration::from_millis(1);
    assert_eq!(selected(&events, &all, Some(after)).await.resume_point(), 3);
}

#[tokio::test]
async fn a_snapshot_forgets_what_was_chosen_before() {
    let events = Events::default();
    let all = Filter::prefixes(ChangeKind::ALL, Vec::new());
    events.publish(vec![set(3, 1)], 3);
    let before = selected(&events, &all, None).await;
    events.restore(0, vec![set(3, 2)], 3);
    let after = selected(&events, &all, None).await;
    assert!(!Arc::ptr_eq(&before, &after));
}
