//! `GET /api/usage`: keys and bytes per subfolder, and the largest keys.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::Response;
use conclave_core::node::Answer;
use conclave_shared::api::folders::{FolderUsage, KeyUsage, Usage};
use conclave_shared::limits;
use conclave_state::Key;
use conclave_state::StateView;
use http::{StatusCode, Uri};

use super::off_connection;
use crate::gateway::ReadNeed;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract;
use crate::http::request::params::{Params, bounded};
use crate::serving::Edge;

/// Number of keys that are counted before other requests get their turn.
const KEYS_PER_TURN: usize = 50_000;

pub(crate) async fn usage(State(edge): State<Edge>, uri: Uri) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let prefix = bounded("prefix", params.take("prefix")?)?.unwrap_or_default();
    let limit = extract::limit(&mut params)?.unwrap_or(limits::PAGE_ENTRIES_DEFAULT);
    let options = extract::read_options(&mut params)?;
    params.finish()?;
    let node = edge.reader(ReadNeed::Keys(&prefix), &options).await?;
    let Answer { value: view, meta } = node.view(&options).await?;
    let mut scan = UsageScan {
        next: Some(Key::bound(prefix.as_bytes())),
        prefix,
        limit,
        ..UsageScan::default()
    };
    while let Some(start) = scan.next.take() {
        let (turn, view) = (edge.budget().page_turn().await?, view.clone());
        (scan, _) = off_connection(move || (scan.continued(&view, &start), turn)).await?;
    }
    let render = move || render::json_with_meta(StatusCode::OK, &scan.result(meta.revision), &meta);
    edge.budget().page_turn().await?.render(render).await
}

/// Entries by their size, largest first, and then by their position in the scan.
type Ranking<T> = BTreeMap<(Reverse<u64>, u64), T>;

fn rank<T>(
    ranking: &mut Ranking<T>,
    limit: usize,
    (bytes, position): (u64, u64),
    entry: impl FnOnce() -> T,
) {
    let place = (Reverse(bytes), position);
    if ranking.len() < limit
        || ranking
            .last_key_value()
            .is_some_and(|(last, _)| place < *last)
    {
        ranking.insert(place, entry());
    }
    if ranking.len() > limit {
        ranking.pop_last();
    }
}

#[derive(Default)]
struct UsageScan {
    prefix: String,
    limit: usize,
    next: Option<Key>,
    total: Usage,
    /// The subfolder that is being counted.
    folder: Option<FolderUsage>,
    folders: Ranking<FolderUsage>,
    largest: Ranking<KeyUsage>,
}

impl UsageScan {
    fn continued(mut self, view: &StateView, start: &Key) -> Self {
        let prefix = self.prefix.clone();
        let mut keys = view
            .state
            .from(start)
            .take_while(|(key, _)| key.starts_with(&prefix));
        for (key, record) in keys.by_ref().take(KEYS_PER_TURN) {
            self.count(key, (key.len() + record.value.len()) as u64);
        }
        self.next = keys.next().map(|(key, _)| key.clone());
        self
    }

    fn count(&mut self, key: &Key, bytes: u64) {
        self.total.keys += 1;
        self.total.bytes += bytes;
        let entry = || KeyUsage {
            key: key.to_string(),
            key_base64: key.base64(),
            bytes,
        };
        rank(
            &mut self.largest,
            self.limit,
            (bytes, self.total.keys),
            entry,
        );
        let text = key.leading_text();
        let Some(slash) = text[self.prefix.len()..].find('/') else {
            return;
        };
        let name = &text[..=self.prefix.len() + slash];
        if self.folder.as_ref().is_some_and(|it| it.prefix != name) {
            self.end_folder();
        }
        let folder = self.folder.get_or_insert_with(|| FolderUsage {
            prefix: name.to_owned(),
            keys: 0,
            bytes: 0,
        });
        folder.keys += 1;
        folder.bytes += bytes;
    }

    fn end_folder(&mut self) {
        if let Some(folder) = self.folder.take() {
            self.total.folder_count += 1;
            rank(
                &mut self.folders,
                self.limit,
                (folder.bytes, self.total.folder_count),
                || folder,
            );
        }
    }

    fn result(mut self, revision: u64) -> Usage {
        self.end_folder();
        Usage {
            revision,
            folders: self.folders.into_values().collect(),
            largest: self.largest.into_values().collect(),
            ..self.total
        }
    }
}
