//! Tests the tree against a fake node: any interleaving of reads, writes and events must yield the
//! same rows as a freshly loaded tree.

use std::collections::{BTreeMap, VecDeque};

use super::{
    KeyUpdate,
    row::{KeyRow, RowKind},
    tree::{PageRequest, Tree},
};
use conclave_shared::api::listing::Folder;
use conclave_shared::{Envelope, KeyPage};
use conclave_test_support::Random;

/// Keys of a node with their revisions and sizes.
#[derive(Default, Clone)]
struct FakeKeys {
    keys: BTreeMap<String, (u64, u64)>,
    revision: u64,
}

const PAGE: usize = 3;
const CAP: u64 = 4;

impl FakeKeys {
    fn put(&mut self, key: &str, bytes: u64) -> KeyUpdate {
        self.revision += 1;
        let before = self.keys.insert(key.to_owned(), (self.revision, bytes));
        KeyUpdate {
            key: key.to_owned(),
            revision: self.revision,
            is_gone: false,
            is_new: before.is_none(),
        }
    }

    fn delete(&mut self, key: &str) -> Option<KeyUpdate> {
        self.keys.remove(key)?;
        self.revision += 1;
        Some(KeyUpdate {
            key: key.to_owned(),
            revision: self.revision,
            is_gone: true,
            is_new: false,
        })
    }

    fn count(&self, prefix: &str) -> u64 {
        self.keys
            .keys()
            .filter(|key| key.starts_with(prefix))
            .count() as u64
    }

    /// Builds a listing page as the server would.
    fn page(&self, prefix: &str, delimiter: &str, start: &str) -> KeyPage {
        let mut page = KeyPage {
            revision: self.revision,
            count: Some(self.count(prefix)),
            ..KeyPage::default()
        };
        for (key, (revision, bytes)) in &self.keys {
            if !key.starts_with(prefix) {
                continue;
            }
            let end = key[prefix.len()..]
                .find(delimiter)
                .filter(|_| !delimiter.is_empty());
            let end = end.map(|at| prefix.len() + at + delimiter.len());
            let name = end.map_or(key.as_str(), |end| &key[..end]);
            let is_shown = match end {
                // If `start` lies inside a folder, the page includes that folder.
                Some(_) => name >= start || start.starts_with(name) || key.as_str() >= start,
                None => name >= start,
            };
            if !is_shown || page.folders.iter().any(|folder| folder.prefix == name) {
                continue;
            }
            if page.keys.len() + page.folders.len() == PAGE {
                page.next = Some("cursor".to_owned());
                return page;
            }
            if end.is_some() {
                let count = self.count(name);
                page.folders.push(Folder {
                    prefix: name.to_owned(),
                    count: count.min(CAP),
                    capped: count > CAP,
                });
            } else {
                page.keys.push(Envelope {
                    key: key.clone(),
                    mod_revision: *revision,
                    value_bytes: Some(*bytes),
                    ..Envelope::default()
                });
            }
        }
        page
    }
}

/// Serves all of the tree's page requests immediately.
fn read_all(tree: &mut Tree, node: &FakeKeys) {
    loop {
        let requested = tree.next_requests();
        for one in &requested {
            let page = node.page(&one.level, tree.delimiter(), &one.start);
            tree.put_page(&one.level, one.number, page);
        }
        while let Some(folder) = tree.doubt() {
            tree.put_count(&folder, node.count(&folder), node.revision);
        }
        if requested.is_empty() {
            return;
        }
    }
}

fn tree_of(node: &FakeKeys, delimiter: &str, open: &[&str]) -> Tree {
    let open: Vec<String> = open.iter().map(|&folder| folder.to_owned()).collect();
    let mut tree = Tree::new("", delimiter, &open, 0);
    read_all(&mut tree, node);
    tree
}

fn node(keys: &[&str]) -> FakeKeys {
    let mut node = FakeKeys::default();
    for key in keys {
        node.put(key, 1);
    }
    node
}

fn written(tree: &Tree) -> Vec<String> {
    let write = |row: KeyRow| {
        let indent = "  ".repeat(row.depth);
        let label = &row.label;
        match row.kind {
            RowKind::Key => format!("{indent}{label}"),
            RowKind::Folder {
                count, is_capped, ..
            } => {
                let more = if is_capped { "+" } else { "" };
                format!("{indent}{label} {count}{more}")
            }
            RowKind::Earlier => format!("{indent}^^^"),
            RowKind::More { .. } => format!("{indent}..."),
        }
    };
    tree.rows(0..tree.len()).into_iter().map(write).collect()
}

#[test]
fn open_folders_show_their_subfolders_and_then_their_keys() {
    let node = node(&["a", "b/1", "b/c/2", "b/c/3", "d//x", "e/"]);
    let tree = tree_of(&node, "/", &["b/", "b/c/", "d/", "d//", "e/"]);
    assert_eq!(
        written(&tree),
        [
            "b/ 3", "  c/ 2", "    2", "    3", "  1", "d/ 1", "  / 1", "    x", "e/ 1", "  ", "a"
        ]
    );
    for (at, row) in tree.rows(0..tree.len()).iter().enumerate() {
        assert_eq!(
            (row.at, tree.position(&row.id())),
            (at, Some(at)),
            "{row:?}"
        );
        assert_eq!(tree.rows(at..at + 1).first(), Some(row));
    }
    let two = &tree.rows(2..3)[0];
    assert_eq!(tree.parent(two).as_deref(), Some("fb/c/"));
    assert_eq!((two.position, two.of), (1, Some(2)));
}

#[test]
fn a_flat_list_has_whole_names_and_no_folders() {
    let tree = tree_of(&node(&["a/1", "a/2", "b"]), "", &[]);
    assert_eq!(written(&tree), ["a/1", "a/2", "b"]);
}

#[test]
fn a_list_that_is_not_whole_says_how_much_there_is() {
    let node = node(&["k0", "k1", "k2", "k3", "k4", "k5", "k6"]);
    let mut tree = Tree::new("k", "/", &[], 0);
    let requested = tree.next_requests();
    assert!(
        requested[0].is_first && tree.next_requests().is_empty(),
        "each page once"
    );
    tree.put_page("k", requested[0].number, node.page("k", "/", ""));
    assert_eq!(written(&tree), ["k0", "k1", "k2", "..."]);
    assert_eq!((tree.len(), tree.size()), (4, 7));
    let more = tree.rows(3..4)[0].clone();
    let RowKind::More { loaded, of, .. } = more.kind else {
        panic!("{more:?}")
    };
    assert_eq!((loaded, of, more.of), (3, Some(7), Some(7)));
    assert_eq!(tree.position("mk"), Some(3));
}

#[test]
fn a_list_of_nothing_has_no_rows() {
    let tree = tree_of(&FakeKeys::default(), "/", &["a/"]);
    assert!(tree.is_empty());
    assert_eq!((tree.size(), tree.rows(0..1)), (0, Vec::new()));
    for id in ["m", "ma/", "ka", "fa/", ""] {
        assert_eq!(tree.position(id), None, "{id}");
    }
}

#[test]
fn a_page_that_fails_is_wanted_again_when_asked_to() {
    let mut tree = Tree::new("", "/", &[], 0);
    let number = tree.next_requests()[0].number;
    tree.fail("", number, "No answer.".to_owned());
    assert_eq!(tree.next_requests(), []);
    assert_eq!(tree.top().and_then(|top| top.failure()), Some("No answer."));
    tree.retry();
    assert_eq!(tree.next_requests().len(), 1);
}

#[test]
fn revealing_opens_what_is_above_and_nothing_else() {
    let node = node(&["a/b/c", "a/x/y", "z/1"]);
    let mut tree = tree_of(&node, "/", &[]);
    tree.reveal("a/b/c");
    read_all(&mut tree, &node);
    assert_eq!(
        written(&tree),
        ["a/ 2", "  b/ 1", "    c", "  x/ 1", "z/ 1"]
    );
    assert!(tree.position("ka/b/c").is_some());
    for folder in ["a/b/", "a/x/"] {
        tree.reveal_folder(folder);
    }
    assert_eq!(tree.open_folders(), ["a/", "a/b/"]);
    tree.toggle("a/");
    tree.toggle("a/");
    read_all(&mut tree, &node);
    assert_eq!(written(&tree).len(), 5, "what was open below comes back");
}

/// Returns a node with 1,100 keys in `big/`, and a tree in which one of the last was revealed.
fn far_key() -> (FakeKeys, Tree) {
    let mut node = node(&["a", "z"]);
    for number in 0..1_100 {
        node.put(&format!("big/{number:04}"), 1);
    }
    let mut tree = tree_of(&node, "/", &[]);
    tree.reveal("big/1090");
    read_all(&mut tree, &node);
    (node, tree)
}

#[test]
fn a_far_key_is_listed_without_the_keys_before_it() {
    let (node, mut tree) = far_key();
    assert_eq!(
        written(&tree),
        [
            "big/ 1100",
            "  ^^^",
            "  1090",
            "  1091",
            "  1092",
            "  ...",
            "a",
            "z"
        ]
    );
    for (at, row) in tree.rows(0..tree.len()).iter().enumerate() {
        assert_eq!((row.at, tree.position(&row.id())), (at, Some(at)));
        assert_eq!(tree.rows(at..at + 1).first(), Some(row));
    }
    tree.read_on("big/");
    read_all(&mut tree, &node);
    assert_eq!(tree.position("kbig/1099"), Some(11));
    tree.read_earlier("big/");
    read_all(&mut tree, &node);
    assert_eq!(written(&tree), written(&tree_of(&node, "/", &["big/"])));
}

#[test]
fn a_list_without_its_earlier_keys_follows_changes_and_reloads() {
    let (mut node, mut tree) = far_key();
    let changes = [node.put("big/0000a", 1), node.put("big/1090a", 1)];
    assert_eq!(tree.apply(&changes), ["big/1090a"]);
    node.delete("big/1091");
    tree.refresh();
    read_all(&mut tree, &node);
    assert_eq!(
        written(&tree)[1..5],
        ["  ^^^", "  1090", "  1090a", "  1092"]
    );
}

#[test]
fn a_key_outside_the_listed_range_moves_the_listing() {
    let (node, mut tree) = far_key();
    for (key, position) in [("big/1098", 2), ("big/1050", 2), ("big/0007", 8)] {
        tree.reveal(key);
        read_all(&mut tree, &node);
        assert_eq!(tree.position(&format!("k{key}")), Some(position), "{key}");
    }
}

#[test]
fn a_change_shows_on_the_row_that_is_there() {
    let mut node = node(&["a/1", "b/1"]);
    let mut tree = tree_of(&node, "/", &["a/"]);
    let changes = [node.put("a/2", 1), node.put("b/2", 1)];
    assert_eq!(tree.apply(&changes), ["b/", "a/2"]);
    assert_eq!(written(&tree), ["a/ 2", "  1", "  2", "b/ 2"]);
    let gone: Vec<KeyUpdate> = ["b/1", "b/2"]
        .iter()
        .filter_map(|key| node.delete(key))
        .collect();
    tree.apply(&gone);
    assert_eq!(written(&tree), ["a/ 2", "  1", "  2"]);
}

#[test]
fn an_answer_to_an_older_question_is_not_taken() {
    let mut node = node(&["a", "b"]);
    let mut tree = Tree::new("", "/", &[], 0);
    let old = tree.next_requests().remove(0);
    let old_page = node.page("", "/", "");
    tree.refresh();
    let change = node.delete("a");
    tree.apply(&change.into_iter().collect::<Vec<_>>());
    let new = tree.next_requests().remove(0);
    tree.put_page("", old.number, old_page);
    assert_eq!(written(&tree), ["..."]);
    tree.put_page("", new.number, node.page("", "/", ""));
    assert_eq!(written(&tree), ["b"]);
}

fn random_key(random: &mut Random) -> String {
    let depth = 1 + random.below(3);
    let segments: Vec<&str> = (0..depth)
        .map(|_| random.pick(&["", "a", "b", "ü", "🗝"]))
        .collect();
    format!("{}{}", segments.join("/"), random.below(4))
}

/// Simulated traffic between a tree and its node.
struct TreeScenario {
    random: Random,
    node: FakeKeys,
    tree: Tree,
    /// Changes not yet delivered to the tree.
    news: VecDeque<KeyUpdate>,
    pending: Vec<PageRequest>,
    answers: Vec<(PageRequest, KeyPage)>,
    counts: Vec<(String, u64, u64)>,
}

impl TreeScenario {
    fn step(&mut self) {
        match self.random.below(12) {
            0..=3 => {
                let key = random_key(&mut self.random);
                let change = self.node.put(&key, self.random.below(9) as u64);
                self.news.push_back(change);
            }
            4..=5 => {
                let keys: Vec<String> = self.node.keys.keys().cloned().collect();
                let many = if self.random.below(8) == 0 { 20 } else { 1 };
                for _ in 0..many.min(keys.len()) {
                    let key = &keys[self.random.below(keys.len())];
                    self.news.extend(self.node.delete(key));
                }
            }
            6 => self.observe(),
            7 => {
                // The node applies a change before sending its event, so a page is never older than
                // the events.
                let requested = self.tree.next_requests();
                self.pending.extend(requested);
            }
            8 if !self.pending.is_empty() => {
                let at = self.random.below(self.pending.len());
                let one = self.pending.remove(at);
                let page = self.node.page(&one.level, "/", &one.start);
                self.answers.push((one, page));
            }
            9 if !self.answers.is_empty() => {
                let at = self.random.below(self.answers.len());
                let (one, page) = self.answers.remove(at);
                self.tree.put_page(&one.level, one.number, page);
            }
            10 => {
                let folders = ["a/", "b/", "a/b/", "/", "ü/", "🗝/a/"];
                self.tree.toggle(folders[self.random.below(folders.len())]);
            }
            11 => match self.random.below(4) {
                0 => self.tree.refresh(),
                1 => {
                    let doubt = self.tree.doubt();
                    self.counts.extend(doubt.map(|folder| {
                        let count = self.node.count(&folder);
                        (folder, count, self.node.revision)
                    }));
                }
                _ => {
                    if let Some((folder, count, revision)) = self.counts.pop() {
                        self.tree.put_count(&folder, count, revision);
                    }
                }
            },
            _ => {}
        }
    }

    fn observe(&mut self) {
        let some = 1 + self.random.below(self.news.len() + 1);
        let received: Vec<KeyUpdate> = self.news.drain(..some.min(self.news.len())).collect();
        self.tree.apply(&received);
    }
}

#[test]
fn in_the_end_the_rows_are_those_of_a_new_tree() {
    for seed in 0..400 {
        let mut story = TreeScenario {
            random: Random::new(seed),
            node: FakeKeys::default(),
            tree: Tree::new("", "/", &[], 0),
            news: VecDeque::new(),
            pending: Vec::new(),
            answers: Vec::new(),
            counts: Vec::new(),
        };
        for _ in 0..300 {
            story.step();
        }
        let TreeScenario {
            node,
            mut tree,
            news,
            pending,
            answers,
            ..
        } = story;
        for (one, page) in answers {
            tree.put_page(&one.level, one.number, page);
        }
        for one in pending {
            let page = node.page(&one.level, "/", &one.start);
            tree.put_page(&one.level, one.number, page);
        }
        tree.apply(&Vec::from(news));
        read_all(&mut tree, &node);
        let mut fresh = Tree::new("", "/", &tree.open_folders(), 0);
        read_all(&mut fresh, &node);
        // Both exact and capped counts are acceptable.
        let rows = |tree: &Tree| -> Vec<KeyRow> {
            let mut rows = tree.rows(0..tree.len());
            for row in &mut rows {
                if let RowKind::Folder {
                    count, is_capped, ..
                } = &mut row.kind
                {
                    *is_capped |= *count > CAP;
                    *count = (*count).min(CAP);
                }
            }
            rows
        };
        assert_eq!(rows(&tree), rows(&fresh), "seed {seed}");
        assert_eq!(
            tree.top().unwrap().count(),
            Some(node.count("")),
            "seed {seed}"
        );
    }
}
