//! What diffs and rollbacks read: the keys that were written between revisions, and one revision's changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::runtime;
use conclave_shared::plan::join_by_key;
use conclave_state::{ChangeSet, Key, KeySource as _, Record, Span, StateView};

use super::member_history::{HistoryNeed, HistoryScope};
use super::past::{off_thread, revision_gone};
use super::questions::HistoryQuestion;
use crate::events::{
    ChangeKind, ChangeSearch, Events, FetchReplaced, Filter, PastKeys, RingEntry, Selection,
};
use crate::node::{Node, ServiceError};

/// One page compares at most this many names.
const MAX_COMPARED_NAMES: usize = 100_000;
/// A page ends once its records have this size.
const PAGE_BYTES: usize = 4 << 20;
/// Keys in one question to a member. Keys of any length then fit into a frame.
const MAX_QUERY_KEYS: usize = 1_000;
/// Longest wait for one step of a search in the history, whose disk may hang.
const SEARCH_WAIT: Duration = Duration::from_secs(20);

/// One page of a comparison of a prefix at two or three revisions.
#[derive(Debug, Clone)]
pub struct RevisionComparison {
    pub prefix: String,
    pub start: Key,
    pub from: u64,
    pub to: u64,
    pub seen: Option<u64>,
    pub max_keys: usize,
}

/// A key that was written or deleted between the compared revisions, with its record at each.
#[derive(Debug)]
pub struct ComparedKey {
    pub key: Key,
    pub from: Option<Arc<Record>>,
    pub to: Option<Arc<Record>>,
    /// The same as `from` in a comparison of two revisions.
    pub seen: Option<Arc<Record>>,
}

#[derive(Debug, Default)]
pub struct ComparedPage {
    pub keys: Vec<ComparedKey>,
    pub next: Option<Key>,
}

impl RevisionComparison {
    fn page(
        &self,
        from: &PastKeys<'_>,
        to: &PastKeys<'_>,
        seen: Option<&PastKeys<'_>>,
    ) -> ComparedPage {
        let start = self.start.as_bytes();
        let both = join_by_key(from.keys_from(start), to.keys_from(start));
        let all = join_by_key(
            both,
            seen.into_iter().flat_map(|keys| keys.keys_from(start)),
        );
        let (mut page, mut bytes) = (ComparedPage::default(), 0);
        for (names, (key, (handles, seen_handle))) in all.enumerate() {
            if names == MAX_COMPARED_NAMES
                || page.keys.len() == self.max_keys
                || bytes >= PAGE_BYTES
            {
                page.next = Some(key.into_owned());
                break;
            }
            let (from_handle, to_handle) = handles.unwrap_or_default();
            let from = from_handle.and_then(|handle| from.record(handle));
            let to = to_handle.and_then(|handle| to.record(handle));
            let seen = seen.map_or_else(|| from.clone(), |keys| keys.record(seen_handle?));
            let revisions = [&from, &to, &seen].map(|it| it.as_ref().map(|it| it.mod_revision));
            let is_written = revisions != [revisions[0]; 3];
            // An unchanged record of the present state costs nothing. Others may have come from disk.
            if is_written || from.as_ref().map(Arc::as_ptr) != to.as_ref().map(Arc::as_ptr) {
                let records = [&from, &to, &seen].into_iter().flatten();
                bytes += records.map(|it| key.len() + it.value.len()).sum::<usize>();
            }
            if is_written {
                page.keys.push(ComparedKey {
                    key: key.into_owned(),
                    from,
                    to,
                    seen,
                });
            }
        }
        page
    }
}

impl Node {
    /// Reads one page of a comparison. `view` includes all its revisions.
    ///
    /// # Errors
    ///
    /// As [`Self::read_past`].
    pub async fn compare(
        &self,
        scope: HistoryScope,
        view: Arc<StateView>,
        query: RevisionComparison,
    ) -> Result<ComparedPage, ServiceError> {
        let current = view.state.revision();
        let read = move |events: &Events, fetch: Option<&FetchReplaced>| {
            let span = Span::of_prefix(&query.prefix);
            let at =
                |revision, read: &dyn Fn(&PastKeys<'_>) -> Result<ComparedPage, ServiceError>| {
                    let page = events.read_past(fetch, &view.state, &span, revision, read);
                    page.map_err(|missing| revision_gone(events, &missing, revision, current))?
                };
            at(query.from, &|from| {
                at(query.to, &|to| match query.seen {
                    None => Ok(query.page(from, to, None)),
                    Some(seen) => at(seen, &|seen| Ok(query.page(from, to, Some(seen)))),
                })
            })
        };
        self.with_history(scope, current, read).await
    }

    /// Returns the changes of keys at an applied revision; `None` if it changed no key.
    ///
    /// # Errors
    ///
    /// As [`Self::read_past`].
    pub async fn changes_at(
        &self,
        scope: HistoryScope,
        revision: u64,
    ) -> Result<Option<Arc<RingEntry>>, ServiceError> {
        self.first_changes(scope, revision.saturating_sub(1), revision)
            .await
    }

    /// Returns the first revision that changed a key after revision `after`, up to the applied
    /// revision `upto`.
    ///
    /// # Errors
    ///
    /// As [`Self::read_past`].
    pub async fn first_changes(
        &self,
        scope: HistoryScope,
        after: u64,
        upto: u64,
    ) -> Result<Option<Arc<RingEntry>>, ServiceError> {
        let failure = match self.own_first_changes(after, upto).await {
            Ok(entry) => return Ok(entry),
            Err(failure) => failure,
        };
        let need = HistoryNeed::between(after, upto);
        let mut whole: Option<ChangeSet> = None;
        loop {
            let skip = whole.as_ref().map_or(0, |set| set.changes.len());
            let question = HistoryQuestion::FirstChanges { after, upto, skip };
            let (part, has_more): (Vec<ChangeSet>, bool) = self
                .ask_instead(failure.clone(), (scope, need), question)
                .await?;
            for set in part {
                match &mut whole {
                    Some(whole) => whole.changes.extend(set.changes),
                    None => whole = Some(set),
                }
            }
            if !has_more {
                return Ok(whole.map(|set| Arc::new(RingEntry::new(set))));
            }
        }
    }

    async fn own_first_changes(
        &self,
        mut after: u64,
        upto: u64,
    ) -> Result<Option<Arc<RingEntry>>, ServiceError> {
        let filter = Filter::prefixes(ChangeKind::OF_KEYS, Vec::new());
        self.with_changes_upto(upto, |_| ()).await?;
        while after < upto {
            let selection = self.search_step(&filter, after, upto).await?;
            if let Some(entry) = selection.entries().first() {
                return Ok(Some(entry.clone()));
            }
            after = if selection.is_all() {
                upto
            } else {
                selection.resume_point()
            };
        }
        Ok(None)
    }

    /// Returns those of `keys` that were not deleted after revision `after`, up to the applied
    /// revision `upto`.
    ///
    /// # Errors
    ///
    /// As [`Self::read_past`].
    pub async fn not_deleted_between(
        &self,
        scope: HistoryScope,
        keys: BTreeSet<Key>,
        revisions: (u64, u64),
    ) -> Result<BTreeSet<Key>, ServiceError> {
        let failure = match self.own_not_deleted(keys.clone(), revisions).await {
            Ok(kept) => return Ok(kept),
            Err(failure) => failure,
        };
        let need = HistoryNeed::between(revisions.0, revisions.1);
        let mut kept = BTreeSet::new();
        for part in Vec::from_iter(keys).chunks(MAX_QUERY_KEYS) {
            let keys = part.iter().cloned().collect();
            let question = HistoryQuestion::NotDeleted { keys, revisions };
            let answer: BTreeSet<Key> = self
                .ask_instead(failure.clone(), (scope, need), question)
                .await?;
            kept.extend(answer);
        }
        Ok(kept)
    }

    async fn own_not_deleted(
        &self,
        mut keys: BTreeSet<Key>,
        (mut after, upto): (u64, u64),
    ) -> Result<BTreeSet<Key>, ServiceError> {
        let Some((first, last)) = keys.first().zip(keys.last()) else {
            return Ok(keys);
        };
        let (start, end) = (
            Bytes::copy_from_slice(first),
            Some([last.as_bytes(), &[0]].concat().into()),
        );
        let filter = Filter::span(
            [ChangeKind::Delete, ChangeKind::Expire],
            Span::Range { start, end },
        );
        self.with_changes_upto(upto, |_| ()).await?;
        while after < upto {
            let selection = self.search_step(&filter, after, upto).await?;
            after = if selection.is_all() {
                upto
            } else {
                selection.resume_point()
            };
            keys = off_thread(move || {
                for change in selection.entries().iter().flat_map(|it| &it.set().changes) {
                    keys.remove(change.name());
                }
                keys
            })
            .await?;
        }
        Ok(keys)
    }

    async fn search_step(
        &self,
        filter: &Filter,
        after: u64,
        upto: u64,
    ) -> Result<Arc<Selection>, ServiceError> {
        let published = self.0.consensus.published();
        let (events, current) = (published.events(), published.position().revision);
        events
            .check_not_trimmed(after)
            .map_err(|missing| revision_gone(events, &missing, after + 1, current))?;
        let search = ChangeSearch::new(filter, (after, upto), usize::MAX, PAGE_BYTES);
        runtime::timeout(SEARCH_WAIT, events.select(search, None))
            .await
            .map_err(|_late| ServiceError::Overloaded)?
            .map_err(|missing| revision_gone(events, &missing, after + 1, current))
    }
}
