//! An erasure leaves no earlier change in any file, and loses no later one.

use super::*;

/// Part of the name of a key that is deleted before the erasure, and so of each of its changes.
const MARK: &str = "erased-name";

fn has_mark(folder: &Path) -> bool {
    fs::read_dir(folder).unwrap().any(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            return has_mark(&path);
        }
        let bytes = fs::read(path).unwrap_or_default();
        bytes.windows(MARK.len()).any(|it| it == MARK.as_bytes())
    })
}

/// Returns a history that has stored changes with the mark, and the last of their revisions.
fn before_erasure(dir: &HistoryDir, world: &mut HistoryModel) -> (History, u64) {
    world.puts("a", 100, 5);
    world.puts(MARK, 100, 450);
    world.change(|world| Vec::from_iter(world.remove(MARK, ChangeKind::Delete)));
    let history = dir.open(ALL);
    history.0.take(0, &world.entries(0));
    history.sync().unwrap();
    assert!(has_mark(&dir.path()));
    (history, world.revision)
}

#[test]
fn each_step_of_an_erasure_may_be_followed_by_a_restart() {
    for (later, restart_after) in [0, 300]
        .into_iter()
        .flat_map(|it| [(it, 0), (it, 1), (it, 2)])
    {
        let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
        let (mut history, erased) = before_erasure(&dir, &mut world);
        world.puts("a", 100, later);
        for step in 0..3 {
            history.hide_erased(erased);
            if step > 0 {
                history.0.take(0, &world.entries(taken(&history)));
            }
            if step > 1 {
                history.delete_erased().unwrap();
            }
            if step == restart_after {
                history.0.close().unwrap();
                history = dir.open(ALL);
                while history.0.index_older_pages() {}
            }
        }
        history.hide_erased(erased);
        world.puts("a", 100, 300);
        history.0.take(0, &world.entries(taken(&history)));
        history.sync().unwrap();

        assert!(!has_mark(&dir.path()), "{later}, {restart_after}");
        assert_eq!(history.floor(), erased);
        let kept = world.sets.iter().filter(|set| set.revision > erased);
        assert!(read_all(&history, 1 << 20).iter().eq(kept));
        assert_eq!(dir.set_aside(), [""; 0]);
    }
}

#[test]
fn queries_lose_erased_changes_before_their_files_are_deleted() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, erased) = before_erasure(&dir, &mut world);
    history.hide_erased(erased);

    let found = history.versions(MARK.as_bytes(), None, None, 10).unwrap();
    assert_eq!((found.versions, found.oldest), (Vec::new(), erased + 1));
    let before = history.value_at(MARK.as_bytes(), None, erased - 1);
    assert!(matches!(before, Err(HistoryError::Gone { .. })));
    let present = world.keys.get("a");
    let at_floor = history.value_at(b"a", present, erased).unwrap();
    assert_eq!(at_floor.as_ref(), present);
    assert_eq!(read_all(&history, 1 << 20), world.sets, "an open stream");
}

/// The node was down, and gets a snapshot whose changes begin after the erasure.
#[test]
fn a_history_with_a_gap_keeps_later_changes_apart_too() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, last) = before_erasure(&dir, &mut world);
    world.puts("a", 100, 30);
    history.hide_erased(last + 10);
    history.0.take(last + 20, &world.entries(last + 20));
    history.sync().unwrap();
    history.delete_erased().unwrap();

    assert!(!has_mark(&dir.path()));
    assert_eq!(read_all(&history, 1 << 20).len(), 10);
}

#[test]
fn a_disabled_history_does_not_report_an_erasure_as_done() {
    let (dir, mut world) = (HistoryDir::new(), HistoryModel::new());
    let (history, erased) = before_erasure(&dir, &mut world);
    history.give_up("on purpose");
    history.hide_erased(erased);
    history.delete_erased().unwrap_err();
}
