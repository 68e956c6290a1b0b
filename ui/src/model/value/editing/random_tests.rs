//! Two editors work on one key in random order, with late events, reads and responses.
//!
//! Each edit adds a line that no other edit has, so a line shows whose text has survived.

use std::collections::BTreeSet;

use conclave_test_support::Random;

use super::{
    tests::{change, record},
    *,
};

const STEPS: usize = 80;

type KeyRead = Result<Arc<KeyRecord>, u64>;

/// The stored key.
struct ModelKey {
    /// The state after each write, oldest first.
    versions: Vec<KeyRead>,
}

impl ModelKey {
    fn read(&self) -> KeyRead {
        self.versions[self.versions.len() - 1].clone()
    }

    fn next_revision(&self) -> u64 {
        self.versions.len() as u64 + 1
    }

    fn text(&self) -> String {
        self.read()
            .map_or_else(|_| String::new(), |it| it.text().unwrap().to_owned())
    }
}

/// A person with an editor.
#[derive(Default)]
struct ModelAuthor {
    state: EditState,
    /// The number of writes whose events have arrived.
    delivered: usize,
    /// The lines that this person has added.
    typed: BTreeSet<String>,
    /// For each present or discarded draft's text, the lines that were removed from it on purpose.
    removed: Vec<(String, BTreeSet<String>)>,
    /// A save whose response is under way, with the record if it was applied.
    sent: Option<(Draft, Option<Arc<KeyRecord>>)>,
}

fn lines_of(text: &str) -> BTreeSet<String> {
    text.lines().map(str::to_owned).collect()
}

impl ModelAuthor {
    fn text(&self) -> String {
        self.state.text().unwrap().to_owned()
    }

    /// Returns the lines that the draft lacks by a decision of its author.
    fn refused_lines(&self) -> BTreeSet<String> {
        let text = self.text();
        let own = self.removed.iter().filter(|it| it.0 == text);
        own.flat_map(|it| it.1.clone()).collect()
    }

    /// Runs a step that changes the draft's text. The author has seen `shown` for it, and so has
    /// decided against each of those lines that the new text lacks.
    fn rewrite(&mut self, shown: &str, step: impl FnOnce(&mut EditState)) {
        let mut refused = match self.state.draft {
            Some(_) => self.refused_lines(),
            None => BTreeSet::new(),
        };
        step(&mut self.state);
        refused.extend(&lines_of(shown) - &lines_of(&self.text()));
        self.removed.push((self.text(), refused));
    }

    fn edit(&mut self, line: String, random: &mut Random) {
        let old = self.text();
        let mut lines: Vec<&str> = old.lines().collect();
        let at = random.below(lines.len() + 1);
        if at < lines.len() && random.below(2) == 0 {
            self.typed.remove(lines.remove(at));
        }
        lines.insert(at, &line);
        let new = lines.join("\n") + "\n";
        self.rewrite(&old, |state| state.typed(&new));
        self.typed.insert(line);
    }

    /// Sends the draft if the key is at revision `over`. `shown` is their text in a comparison.
    fn save(&mut self, key: &mut ModelKey, over: u64, shown: &str) {
        let Some(draft) = self.state.draft.clone() else {
            return;
        };
        let is_applied = key.read().map_or(0, |it| it.revision) == over;
        let applied = is_applied.then(|| record(&self.text(), key.next_revision()));
        if let Some(record) = &applied {
            let lost = &lines_of(&key.text()) - &lines_of(&self.text());
            let decided = &self.refused_lines() | &lines_of(shown);
            assert!(lost.is_subset(&decided), "overwritten unseen: {lost:?}");
            key.versions.push(Ok(Arc::clone(record)));
        }
        self.state.saving = SaveState::Sent;
        self.sent = Some((draft, applied));
    }

    fn take_response(&mut self, key: &ModelKey) {
        match self.sent.take() {
            Some((draft, Some(record))) => {
                // What is typed during a save may replace that save, which the author knows.
                let own = lines_of(record.text().unwrap());
                self.state.saved(record, Some(&draft));
                let refused = &self.refused_lines() | &own;
                self.removed.push((self.text(), refused));
            }
            Some((_, None)) => {
                self.state.saving = SaveState::Idle;
                self.state.compare(key.read());
            }
            None => {}
        }
    }

    fn take_event(&mut self, key: &ModelKey) {
        if let Some(version) = key.versions.get(self.delivered) {
            self.delivered += 1;
            let mut event = change(self.delivered as u64);
            if version.is_err() {
                event.event = KeyEvent::Delete;
            }
            self.state.on_change(event);
        }
    }

    /// Chooses one of the ways out of a comparison.
    fn resolve(&mut self, key: &mut ModelKey, compared: &DraftMerge, random: &mut Random) {
        let theirs = compared.theirs.as_ref();
        let shown = theirs.map_or("", |it| it.text().unwrap());
        match random.below(6) {
            0 => self.state.take_theirs(),
            1 => self.state.compared = None,
            2 => self.save(key, theirs.map_or(0, |it| it.revision), shown),
            _ => {
                for (at, chunk) in compared.chunks.iter().enumerate() {
                    let sides = [Side::Opened, Side::Theirs, Side::Yours, Side::Both];
                    let offered = 3 + usize::from(chunk.natural().is_none());
                    if let Some(side) = sides[..offered].get(random.below(8)) {
                        self.state.take(at, *side);
                    }
                }
                self.rewrite(shown, EditState::merge);
            }
        }
    }

    fn act(&mut self, key: &mut ModelKey, line: String, random: &mut Random) {
        let is_writing = self.state.is_writing();
        match (random.below(14), self.state.compared.clone()) {
            (0 | 1, _) => self.take_event(key),
            (2, _) => self.state.arrived(key.read()),
            (3 | 4, _) => self.take_response(key),
            (5, _) => self.state.fetch_back(),
            (_, Some(_)) if is_writing => {}
            (_, Some(compared)) => self.resolve(key, &compared, random),
            (6, _) => self.state.discard(),
            (7..=9, _) if !is_writing => self.save(key, self.state.known_revision(), ""),
            _ => self.edit(line, random),
        }
    }

    /// Returns the lines of the key's history, and of each draft that "Restore" reaches.
    fn reachable_lines(&self, key: &ModelKey) -> BTreeSet<String> {
        let versions = key.versions.iter().flatten();
        let mut text: String = versions.map(|it| it.text().unwrap()).collect();
        let mut state = self.state.clone();
        state.saving = SaveState::Idle;
        for _ in 0..=state.dropped.len() {
            text += state.text().unwrap();
            state.fetch_back();
        }
        lines_of(&text)
    }
}

/// Returns the number of writes.
fn run(seed: u64) -> usize {
    let mut random = Random::new(seed);
    let versions = vec![Ok(record("a\nb\nc\n", 1))];
    let mut key = ModelKey { versions };
    let mut authors: [ModelAuthor; 2] = Default::default();
    for author in &mut authors {
        author.state.arrived(key.read());
    }
    for step in 0..STEPS {
        if random.below(60) == 0 && key.read().is_ok() {
            key.versions.push(Err(key.next_revision()));
        }
        let author = &mut authors[random.below(2)];
        author.act(&mut key, format!("line {step}"), &mut random);
        let lost = &author.typed - &author.reachable_lines(&key);
        assert!(lost.is_empty(), "unreachable after step {step}: {lost:?}");
    }
    key.versions.len() - 1
}

#[test]
fn no_save_overwrites_an_unseen_change_and_no_typed_text_becomes_unreachable() {
    const SEEDS: usize = 300;
    let mut writes = 0;
    for seed in 1..=SEEDS {
        let result = std::panic::catch_unwind(|| run(seed as u64));
        writes += result.unwrap_or_else(|_| panic!("random seed {seed}"));
    }
    assert!(writes > 2 * SEEDS, "only {writes} writes");
}
