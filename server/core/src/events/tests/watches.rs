//! The index of watches wakes exactly the watches that a change matches.

use std::collections::{BTreeMap, BTreeSet};

use conclave_state::Span;
use conclave_test_support::Random;

use super::*;

fn name(random: &mut Random) -> String {
    (0..=random.below(4))
        .map(|_| ["a", "b", "/", "\0", "é"][random.below(5)])
        .collect()
}

fn filter(random: &mut Random) -> Filter {
    let kinds = &ChangeKind::ALL[random.below(2)..];
    let (start, end) = (name(random).into(), Some(name(random).into()));
    let span = match random.below(5) {
        0 => Span::Key(start),
        1 => Span::Range { start, end: None },
        2 => Span::Range { start, end },
        _ => {
            let prefixes = (0..random.below(4)).map(|_| name(random));
            return Filter::prefixes(kinds.to_vec(), prefixes.collect());
        }
    };
    Filter::span(kinds[..2].to_vec(), span)
}

#[test]
fn a_change_wakes_exactly_the_watches_that_it_matches() {
    let (events, woken) = (Events::default(), Arc::default());
    let (mut random, mut watches) = (Random::new(7), BTreeMap::new());
    for revision in 1..600 {
        let (id, filter) = (random.below(150) as i64, filter(&mut random));
        watches.insert(
            id,
            (events.subscribe(&filter, revision - 1, &woken, id), filter),
        );
        let count = [1, 1, 3, 40][random.below(4)];
        let changes: Vec<_> = (0..count).map(|_| put(&name(&mut random), 1)).collect();
        events.publish(
            vec![ChangeSet {
                changes: changes.clone(),
                ..set(revision, 0)
            }],
            revision,
        );
        let mut expected = BTreeSet::new();
        for (id, (subscription, filter)) in &mut watches {
            let matching: Vec<_> = changes
                .iter()
                .filter(|it| filter.matches(it))
                .cloned()
                .collect();
            assert_eq!(
                subscription.unread_upto(),
                (!matching.is_empty()).then_some(revision)
            );
            if !matching.is_empty() {
                let mut search =
                    ChangeSearch::new(filter, (subscription.resume_point(), revision), 9, 9);
                assert!(events.search_recent(&mut search).unwrap());
                assert_eq!(search.found[0].set().changes, matching);
                assert_eq!(subscription.advance(search.after), None);
                expected.insert(*id);
            }
        }
        assert_eq!(woken.take(), expected);
    }
}

#[test]
fn a_quiet_watch_outlives_the_changes_of_others_but_not_a_gap() {
    let (events, filter) = (Events::default(), Filter::key("quiet".into(), true));
    let mut quiet = events.subscribe(&filter, 0, &Arc::default(), 0);
    events.publish(
        (1..=20).map(|revision| set(revision, 1 << 20)).collect(),
        20,
    );
    assert!(events.oldest() > 10);
    let changes = vec![put("quiet/child", 1)];
    events.publish(
        vec![
            ChangeSet {
                changes,
                ..set(21, 0)
            },
            set(22, 1),
        ],
        23,
    );
    assert_eq!((quiet.unread_upto(), quiet.resume_point()), (Some(21), 20));
    assert_eq!((quiet.advance(21), quiet.resume_point()), (None, 23));
    events.restore(50, Vec::new(), 55);
    assert_eq!((quiet.unread_upto(), quiet.resume_point()), (Some(50), 23));
}
