//! Reads through the name index agree with the model, whichever pages the index covers.

use std::collections::BTreeMap;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::sync::Arc;

use conclave_state::listing::{self, Listing};
use conclave_state::{Allowance, Change, RangeDetail, RangeQuery, SortField, Span, State};

use super::*;
use crate::events::{FetchReplaced, ReplacedQuery};
use crate::history::{ChangeCursor, ChangeQuery, page};

const PREFIXES: [&str; 7] = ["", "a", "b/", "b/1", "b/17/", "l", "z"];

/// Returns a node without any history, and its way to the node that has `events`.
fn new_member(events: &Events, present: &State) -> (Events, Box<FetchReplaced>) {
    let (new, events, present) = (Events::default(), events.clone(), present.clone());
    new.restore(present.revision(), Vec::new(), present.revision());
    let fetch = move |query: ReplacedQuery| events.replaced_window(&present, &query).ok();
    (new, Box::new(fetch))
}

fn state_at(world: &HistoryModel, revision: u64) -> State {
    let sets = world.sets.iter().take_while(|set| set.revision <= revision);
    let changes = sets.flat_map(|set| &set.changes).filter_map(Change::of_key);
    let mut state = State::restore(revision, 0, 0);
    for (key, record) in changes
        .map(|it| (it.key, it.record))
        .collect::<BTreeMap<_, _>>()
    {
        record.inspect(|record| state.restore_key(key, Arc::clone(record)));
    }
    state
}

fn forwards(
    history: &History,
    filter: &Filter,
    mut after: u64,
) -> Result<Vec<ChangeSet>, MissingChanges> {
    let mut sets = Vec::new();
    while after < taken(history) {
        let mut search = ChangeSearch::new(filter, (after, taken(history)), 7, 30_000);
        history.search(&mut search)?;
        sets.extend(search.found.iter().map(|entry| entry.set().clone()));
        after = search.after;
    }
    Ok(sets)
}

fn backwards(history: &History, filter: &Filter) -> Vec<Change> {
    let (mut changes, mut next) = (Vec::new(), Some(ChangeCursor::before(u64::MAX)));
    while let Some(before) = next {
        let query = ChangeQuery {
            before,
            times: 0..=u64::MAX,
            filter: filter.clone(),
            client: None,
            limit: 700,
        };
        next = history
            .scan(&query, |_, it, _| changes.push(it.clone()))
            .unwrap()
            .next;
    }
    changes
}

#[test]
fn a_scan_that_trimming_overtakes_names_the_oldest_revision_that_it_has_read() {
    let (mut world, history) = (HistoryModel::new(), History::in_memory(ALL));
    // One page per revision.
    world.puts("a", 20_000, 10);
    history.0.take(0, &world.entries(0));
    let query = ChangeQuery {
        before: ChangeCursor::before(u64::MAX),
        times: 0..=u64::MAX,
        filter: Filter::prefixes(ChangeKind::ALL, Vec::new()),
        client: None,
        limit: 100,
    };
    let mut found = Vec::new();
    let end = history.scan(&query, |set, _, _| {
        found.push(set.revision);
        if set.revision == 8 {
            history.trim_all();
        }
    });
    let end = end.unwrap();
    assert_eq!(found, [10, 9, 8]);
    assert_eq!((end.next, end.oldest), (None, 8));
}

pub(super) fn assert_searches(world: &HistoryModel, history: &History, random: &mut Random) {
    let (floor, last) = (history.floor(), taken(history));
    let (events, present) = (Events::default(), state_at(world, last));
    events.attach(Arc::new(history.clone()));
    events.restore(last, Vec::new(), last);
    for prefix in PREFIXES {
        let revision = floor + random.below((last - floor) as usize) as u64;
        let filter = Filter::prefixes(
            ChangeKind::ALL[random.below(2)..].to_vec(),
            vec![prefix.into()],
        );
        let mut sets = world.sets.clone();
        sets.iter_mut()
            .for_each(|set| set.changes.retain(|it| filter.matches(it)));
        sets.retain(|set| set.revision > floor && !set.changes.is_empty());
        assert!(
            sets.iter()
                .flat_map(|set| &set.changes)
                .rev()
                .eq(&backwards(history, &filter)),
            "{filter:?}"
        );
        sets.retain(|set| set.revision > revision);
        assert!(
            forwards(history, &filter, revision).unwrap() == sets,
            "{filter:?} after {revision}"
        );

        let (past, span) = (state_at(world, revision), Span::of_prefix(prefix));
        let (new, fetch) = new_member(&events, &present);
        let reader = if prefix == "b/1" { &new } else { &events };
        let compared = reader.read_past(Some(&*fetch), &present, &span, revision, |keys| {
            for (delimiter, start) in [(None, ""), (Some("/"), ""), (None, "b/3")] {
                let wanted = Listing {
                    prefix,
                    delimiter,
                    start: start.as_bytes(),
                    limit: 30,
                    bytes: 50_000,
                };
                assert_eq!(listing::page(keys, &wanted), listing::page(&past, &wanted));
            }
            for _ in 0..6 {
                let query = RangeQuery {
                    limit: [None, Some(1), Some(20)][random.below(3)],
                    order: [
                        SortField::Key,
                        SortField::Key,
                        SortField::Version,
                        SortField::Value,
                    ][random.below(4)],
                    is_descending: random.below(2) == 0,
                    mod_revisions: [0, revision / 2][random.below(2)]..=u64::MAX,
                    detail: [RangeDetail::Records, RangeDetail::Keys, RangeDetail::Count]
                        [random.below(3)],
                    ..RangeQuery::of(span.clone())
                };
                let all = || Allowance {
                    visits: usize::MAX,
                    bytes: usize::MAX,
                };
                assert!(
                    query.run_past(keys, &mut all()) == query.run(&past, &mut all()),
                    "{query:?} at {revision}"
                );
            }
        });
        compared.unwrap();
    }
}

/// Writes and deletes 1,500 keys several times, in revisions of all sizes.
fn busy_world(random: &mut Random) -> HistoryModel {
    let (mut world, mut next) = (HistoryModel::new(), 0);
    while next < 5_000 {
        world.random_change(random);
        let numbers = next..next + [1, 1, 5, 20, 300][random.below(5)];
        next = numbers.end;
        world.change(|world| {
            let keys = numbers.map(|n| format!("b/{}/{}", n % 50, n % 1_500));
            let change = |key: String| {
                if random.below(9) == 0 {
                    world.remove(&key, ChangeKind::Delete)
                } else {
                    Some(world.put(&key, 30))
                }
            };
            keys.filter_map(change).collect()
        });
    }
    world
}

fn overwrite(dir: &HistoryDir, offset: u64, bytes: usize) {
    let segment = fs::File::options()
        .write(true)
        .open(dir.path().join("pages/0000000000000001"));
    let mut segment = segment.unwrap();
    segment.seek(SeekFrom::Start(offset)).unwrap();
    segment.write_all(&vec![0xaa; bytes]).unwrap();
}

#[test]
fn missing_and_damaged_runs_are_scanned_and_rebuilt() {
    let (dir, mut random) = (HistoryDir::new(), Random::new(3));
    let (world, history) = (busy_world(&mut random), dir.open(ALL));
    history.0.take(0, &world.entries(0));
    assert!(!history.0.index_older_pages());
    assert_searches(&world, &history, &mut random);
    history.sync().unwrap();
    // Runs lie between the pages. In turn, one stays whole, one loses a block, and one everything.
    let store = history.0.store().unwrap();
    let (mut first, mut end, mut runs) = (0, 0, 0);
    while let Some(page) = page::next(&store.index, first).unwrap() {
        if let bytes @ 1.. = page.position.offset - end {
            overwrite(&dir, end, [0, 10, bytes as usize][runs % 3]);
            runs += 1;
        }
        (first, end) = (
            page.first,
            page.position.offset + u64::from(page.header.body),
        );
    }
    drop(store);
    let history = close_and_reopen(history, &dir);
    assert_searches(&world, &history, &mut random);
    let rebuilt = (0..100)
        .take_while(|_| history.0.index_older_pages())
        .count();
    assert!(
        (runs / 3..runs).contains(&rebuilt) && runs > 9,
        "{rebuilt} of {runs}"
    );
    history.sync().unwrap();
    let history = close_and_reopen(history, &dir);
    assert!(!history.0.index_older_pages());
    assert_searches(&world, &history, &mut random);
}

#[test]
fn a_search_reads_only_the_changes_that_match() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    world.change(|world| vec![world.put("a", 50_000), world.put("b", 5)]);
    world.puts("c", 100, 1_000);
    let history = dir.open(ALL);
    history.0.take(0, &world.entries(0));
    overwrite(&dir, 20_000, 1);
    let of = |key: &str| forwards(&history, &Filter::key(key.into(), false), 0);
    assert_eq!(of("b").unwrap()[0].changes, world.sets[0].changes[1..]);
    assert!(matches!(of("a"), Err(MissingChanges::Failed(_))));
}

#[test]
fn a_revision_that_a_restore_skipped_is_refused_for_any_key() {
    let (mut world, history) = (HistoryModel::new(), History::in_memory(ALL));
    world.puts("a", 100, 10);
    world
        .sets
        .push(ChangeSet::of_restore((10, 99), (0, 0), Vec::new()));
    world.revision = 99;
    world.puts("a", 100, 500);
    history.0.take(0, &world.entries(0));
    let after = |revision| forwards(&history, &Filter::key("b".into(), false), revision);
    for lost in [11, 50, 97] {
        assert!(matches!(
            after(lost),
            Err(MissingChanges::Gone { oldest: 99 })
        ));
    }
    assert!(after(10).is_ok() && after(98).is_ok() && after(99).is_ok());
}
