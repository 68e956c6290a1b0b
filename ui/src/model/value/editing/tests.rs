//! Tests of the editor's states: drafts, saves and conflicts.

use super::*;
use crate::model::value::{record::RecordStamps, syntax};

pub(super) fn record(text: &str, revision: u64) -> Arc<KeyRecord> {
    let stamps = RecordStamps {
        revision,
        ..RecordStamps::default()
    };
    Arc::new(KeyRecord::new(text.into(), "text/plain".to_owned(), stamps))
}

pub(super) fn change(revision: u64) -> RemoteEdit {
    RemoteEdit {
        event: KeyEvent::Put,
        revision,
        origin: "n3".to_owned(),
        wall_time_ms: 1,
    }
}

fn opened(text: &str, revision: u64) -> EditState {
    let mut editing = EditState::default();
    editing.arrived(Ok(record(text, revision)));
    editing
}

fn needs_read(editing: &mut EditState, change: RemoteEdit) -> bool {
    editing.on_change(change);
    editing.is_behind()
}

#[test]
fn an_untouched_value_follows_the_cluster() {
    let mut editing = opened("a", 5);
    assert!(needs_read(&mut editing, change(6)));
    editing.arrived(Ok(record("b", 6)));
    assert_eq!(editing.text(), Some("b"));
    assert_eq!(
        editing.change,
        Some(change(6)),
        "the reader is told who it was"
    );
    assert!(!needs_read(&mut editing, change(6)), "once");
}

#[test]
fn a_change_that_is_heard_before_the_first_read_ends_is_read() {
    let mut editing = EditState::default();
    editing.on_change(change(6));
    editing.arrived(Ok(record("a", 5)));
    assert!(editing.is_behind());
    editing.arrived(Ok(record("b", 6)));
    assert!(!editing.is_behind());
    assert_eq!(editing.text(), Some("b"));
}

#[test]
fn what_changed_under_a_draft_is_read_once_the_draft_is_gone() {
    let mut editing = opened("a", 5);
    editing.typed("mine");
    assert!(!needs_read(&mut editing, change(7)));
    editing.discard();
    assert!(editing.is_behind());
    editing.arrived(Ok(record("theirs", 7)));
    assert!(!editing.is_behind());
    assert_eq!(editing.text(), Some("theirs"));
}

#[test]
fn what_the_news_tell_is_gone_is_not_read_again() {
    let mut editing = opened("a", 5);
    let deleted = RemoteEdit {
        event: KeyEvent::Delete,
        ..change(6)
    };
    assert!(!needs_read(&mut editing, deleted.clone()));
    assert_eq!(editing.found, KeyState::Absent(6));
    assert_eq!(editing.change, Some(deleted));
    assert!(needs_read(&mut editing, change(7)), "it was created again");
}

#[test]
fn a_key_that_came_back_behind_its_deletion_is_read_again() {
    let deleted = |record| Deletion {
        record,
        until_ms: 0,
    };
    for (newest, is_back) in [(6, false), (7, true)] {
        let mut editing = opened("a", 5);
        editing.saving = SaveState::Sent;
        assert!(!needs_read(&mut editing, change(newest)));
        assert_eq!(editing.gone(6, deleted(record("a", 5))), is_back);
    }
}

#[test]
fn a_draft_stays_and_its_writer_is_told() {
    let mut editing = opened("a", 5);
    editing.typed("mine");
    assert!(!needs_read(&mut editing, change(6)));
    editing.arrived(Ok(record("b", 6)));
    assert_eq!(editing.text(), Some("mine"));
    assert_eq!(
        editing.known_revision(),
        5,
        "a save must name what its writer has seen"
    );
    assert_eq!(editing.change, Some(change(6)));
}

#[test]
fn a_change_that_no_news_told_of_is_found_by_a_read() {
    let mut editing = opened("a", 5);
    editing.typed("mine");
    editing.arrived(Ok(record("a", 5)));
    assert_eq!(editing.change, None);
    editing.arrived(Err(9));
    assert_eq!(
        editing.change.as_ref().map(|c| (c.event, c.revision)),
        Some((KeyEvent::Delete, 9))
    );
}

#[test]
fn a_file_is_edited_and_checked_as_text_and_costs_no_typed_text() {
    let file = |bytes: &[u8]| Draft::file("f".to_owned(), bytes.to_vec(), "a/b".to_owned());
    let loss = |editing: &EditState| {
        syntax::SyntaxLoss::of("a", editing.opened().map(|it| &**it), editing.text())
    };
    let mut editing = opened("{}", 5);
    editing.typed("mine");
    editing.chose(file(b"[1,\r\n"));
    assert_eq!(editing.text(), Some("[1,\n"));
    assert!(loss(&editing).is_some());
    editing.typed("[1,\n2]");
    assert_eq!(editing.draft, Some(file(b"[1,\r\n2]")));
    assert_eq!(loss(&editing), None);
    editing.chose(file(b"\xff"));
    assert!(loss(&editing).is_some());
    editing.discard();
    for text in [None, Some("[1,\n2]"), Some("mine"), None] {
        editing.fetch_back();
        assert_eq!(editing.text(), text);
    }
}

#[test]
fn the_exact_bytes_are_those_of_the_draft_with_the_stored_line_endings() {
    let mut editing = opened("a\r\n", 5);
    assert_eq!(&*editing.exact_bytes(), b"a\r\n");
    editing.typed("b\n");
    assert_eq!(&*editing.exact_bytes(), b"b\r\n");
}

#[test]
fn typing_it_back_leaves_nothing_unsaved() {
    let mut editing = opened("a", 5);
    editing.typed("ab");
    assert!(editing.is_needed());
    editing.typed("a");
    assert!(!editing.is_needed());
}

#[test]
fn what_is_typed_during_a_save_is_a_draft_over_what_was_saved() {
    let mut editing = opened("a", 5);
    editing.typed("b");
    let sent = editing.draft.clone();
    editing.saving = SaveState::Sent;
    editing.typed("bc");
    assert!(
        !needs_read(&mut editing, change(6)),
        "its own write, or another's: the answer will tell"
    );
    editing.saved(record("b", 6), sent.as_ref());
    assert_eq!((editing.text(), editing.known_revision()), (Some("bc"), 6));
    assert_eq!(editing.change, None);
}

#[test]
fn a_conflict_is_merged_over_their_revision() {
    let mut editing = opened("a\nb\nc\n", 5);
    editing.typed("A\nb\nc\n");
    editing.compare(Ok(record("a\nb\nC\n", 8)));
    editing.merge();
    assert!(editing.dropped.is_empty(), "the merge has all of it");
    assert_eq!(
        (editing.text(), editing.known_revision()),
        (Some("A\nb\nC\n"), 8)
    );
}

#[test]
fn taking_theirs_keeps_mine_to_be_fetched_back() {
    let mut editing = opened("a\n", 5);
    editing.typed("mine\n");
    editing.compare(Ok(record("theirs\n", 8)));
    editing.take_theirs();
    assert_eq!(
        (editing.text(), editing.known_revision()),
        (Some("theirs\n"), 8)
    );
    editing.fetch_back();
    assert_eq!(
        (editing.text(), editing.known_revision()),
        (Some("mine\n"), 5)
    );
}

#[test]
fn what_was_deleted_underneath_is_created_again_only_if_still_absent() {
    let mut editing = opened("a\n", 5);
    editing.typed("mine\n");
    editing.compare(Err(9));
    let compared = editing.compared.clone().unwrap();
    assert_eq!((compared.theirs, compared.revision), (None, 9));
    editing.take(0, Side::Yours);
    editing.merge();
    assert_eq!(
        (editing.text(), editing.known_revision()),
        (Some("mine\n"), 0)
    );
}

#[test]
fn a_restored_draft_keeps_the_revision_that_it_began_from() {
    let mut editing = opened("a\nb\n", 5);
    editing.typed("A\nb\n");
    editing.discard();
    editing.arrived(Ok(record("a\nB\n", 7)));
    for _ in 0..2 {
        editing.fetch_back();
        assert_eq!(editing.known_revision(), 5);
        assert_eq!(editing.change.as_ref().map(|it| it.revision), Some(7));
        editing.discard();
        assert!(editing.is_behind());
    }
    editing.fetch_back();
    editing.compare(Ok(record("a\nB\n", 7)));
    editing.merge();
    assert_eq!(editing.text(), Some("A\nB\n"));
    assert_eq!(editing.change, None);
}

#[test]
fn a_merge_is_edited_without_a_choice_and_a_dropped_side_can_be_fetched_back() {
    let mut editing = opened("a\n", 5);
    editing.typed("mine\n");
    editing.compare(Ok(record("theirs\n", 8)));
    let mut decided = editing.clone();
    editing.merge();
    assert_eq!(editing.text(), Some("theirs\nmine\n"));
    assert_eq!(editing.unmerged, decided.draft);
    decided.take(0, Side::Theirs);
    decided.merge();
    assert_eq!(decided.text(), Some("theirs\n"));
    decided.fetch_back();
    assert_eq!(decided.text(), Some("mine\n"));
}

#[test]
fn an_edit_is_not_warned_of_the_change_that_it_began_from() {
    let mut editing = opened("saved", 5);
    editing.on_change(change(6));
    editing.arrived(Ok(record("undone", 6)));
    editing.typed("next");
    assert_eq!(editing.change, None);
}

#[test]
fn after_a_comparison_is_left_and_the_draft_discarded_the_value_is_read() {
    let mut editing = opened("a", 5);
    editing.typed("mine");
    editing.compare(Ok(record("theirs", 8)));
    editing.compared = None;
    editing.discard();
    assert!(editing.is_behind());
}

#[test]
fn the_oldest_discarded_draft_makes_room() {
    let mut editing = opened("a", 5);
    for number in 0..=MAX_DISCARDED_DRAFTS {
        editing.typed(&number.to_string());
        editing.discard();
    }
    assert_eq!(editing.dropped.len(), MAX_DISCARDED_DRAFTS);
    assert_eq!(editing.dropped[0].0.text(), Some("1"));
}
