//! What a node asks of another member's history, and how that member answers.
//!
//! A member gets only reads. The client's permissions, the read level and any write stay with the
//! node that has received the request. No answer depends on the member's present state, because each
//! question names its revisions. The member reads its own history, and never asks a third node.
//!
//! Questions and answers cross the peer protocol, which identifies fields and variants by position.
//! Every answer has a size limit below that of a frame. The node asks again for the rest.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use conclave_base::util::encoding;
use conclave_state::{Change, ChangeSet, Key};
use serde::{Deserialize, Serialize};

use super::member_history::HistoryScope;
use super::past::{off_thread, revision_gone};
use crate::events::{Events, ReplacedQuery};
use crate::node::{Node, PeerReply, ServiceError};

/// An answer with changes ends with the one that reaches this size.
const ANSWER_BYTES: usize = 4 << 20;
/// Longest wait for a member to apply the revision that a question needs.
const APPLY_WAIT: Duration = Duration::from_secs(2);

/// One read of a member's history. Each variant names the type of its answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum HistoryQuestion {
    /// `ReplacedWindow`.
    Replaced(ReplacedQuery),
    /// `(Vec<ChangeSet>, bool)`: the changes of [`Node::first_changes`] after the first `skip`, each
    /// in a set of its own, and whether more follow.
    FirstChanges {
        after: u64,
        upto: u64,
        skip: usize,
    },
    /// `BTreeSet<Key>`: see [`Node::not_deleted_between`].
    NotDeleted {
        keys: BTreeSet<Key>,
        revisions: (u64, u64),
    },
    Stored(super::history::StoredQuestion),
}

/// Returns one change of a set as a set of its own.
pub(super) fn single_change(set: &ChangeSet, change: &Change) -> ChangeSet {
    ChangeSet {
        origin: set.origin.clone(),
        client: set.client.clone(),
        changes: vec![change.clone()],
        ..*set
    }
}

/// Returns the first sets, as many as one answer takes.
pub(super) fn one_answer(sets: impl Iterator<Item = ChangeSet>) -> Vec<ChangeSet> {
    let mut bytes = 0;
    sets.take_while(|set| {
        let has_room = bytes < ANSWER_BYTES;
        bytes += set.bytes();
        has_room
    })
    .collect()
}

/// Encodes an answer off the thread that serves the peers.
pub(super) async fn encoded(
    answer: impl Serialize + Send + 'static,
) -> Result<Bytes, ServiceError> {
    let encode = move || {
        let mut bytes = Vec::new();
        encoding::append(&answer, &mut bytes).map(|()| Bytes::from(bytes))
    };
    let bytes = off_thread(encode).await?;
    bytes.map_err(|error| ServiceError::Internal(error.to_string()))
}

impl Node {
    /// Answers a member's question, once this node has applied the revision `applied`.
    pub(in crate::node) async fn history_for_peer(
        &self,
        applied: u64,
        question: HistoryQuestion,
    ) -> Result<PeerReply, ServiceError> {
        if self.suspension().is_some() {
            return Err(self.no_leader("the contacted node is suspended"));
        }
        self.check_never_diverged()?;
        self.wait_applied(applied, APPLY_WAIT).await?;
        let answer = match question {
            HistoryQuestion::Replaced(query) => self.replaced_for_peer(query).await?,
            HistoryQuestion::FirstChanges { after, upto, skip } => {
                let entry = self.first_changes(HistoryScope::Node, after, upto).await?;
                let part = entry.map_or_else(Default::default, |it| part_of(it.set(), skip));
                encoded(part).await?
            }
            HistoryQuestion::NotDeleted { keys, revisions } => {
                let kept = self.not_deleted_between(HistoryScope::Node, keys, revisions);
                encoded(kept.await?).await?
            }
            HistoryQuestion::Stored(question) => self.stored_for_peer(question).await?,
        };

        // The verdict may have come while the history was read.
        self.check_never_diverged()?;
        let oldest = self.0.consensus.published().events().oldest();
        Ok(PeerReply::History { oldest, answer })
    }

    async fn replaced_for_peer(&self, query: ReplacedQuery) -> Result<Bytes, ServiceError> {
        let published = self.0.consensus.published();
        let (state, upto) = (published.read(|view| view.state.clone()), query.upto);
        let read = move |events: &Events| {
            let window = events.replaced_window(&state, &query);
            window.map_err(|missing| revision_gone(events, &missing, query.revision, upto))
        };
        let window = self.with_changes_upto(upto, read).await??;
        encoded(window).await
    }
}

/// Returns the answer to [`HistoryQuestion::FirstChanges`].
fn part_of(set: &ChangeSet, skip: usize) -> (Vec<ChangeSet>, bool) {
    let rest = set.changes.get(skip..).unwrap_or_default();
    let part = one_answer(rest.iter().map(|change| single_change(set, change)));
    let has_more = part.len() < rest.len();
    (part, has_more)
}
