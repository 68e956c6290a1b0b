//! Reads the keys that decide whether a token is valid: revocations and records. They are ordinary keys.

use std::sync::Arc;
use std::time::Duration;

use conclave_base::runtime::{self, clock};
use conclave_shared::ReadLevel;
use conclave_state::TokenKeys;
use conclave_state::{Key, Record};
use futures::future::{try_join, try_join_all};

use crate::node::{Answer, LEADER_RETRY_DELAY, Node, ReadOptions, ServiceError};
use crate::raft::ClusterId;

/// A node whose state may be older than this asks the leader about a token.
const MAX_STATE_AGE: Duration = Duration::from_secs(2);
/// Timeout for asking the leader about a token, in requests that also work without a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long after the node's start such a request waits for the first heartbeat.
const FIRST_CONTACT_WAIT: Duration = Duration::from_secs(3);

/// What one state has under some [`TokenKeys`].
#[derive(Debug)]
pub struct TokenFacts {
    pub is_revoked: bool,
    pub record: Option<Arc<Record>>,
    /// The revision of the state from which the record was read.
    pub revision: u64,
    pub cluster: ClusterId,
    /// The leader has answered, so no later record exists.
    pub is_current: bool,
}

impl Node {
    /// Returns true when this node has applied the revocation `key`.
    #[must_use]
    pub fn is_revoked_locally(&self, key: &str) -> bool {
        self.0
            .consensus
            .published()
            .read(|view| view.state.get(key).is_some())
    }

    /// Returns what this node has applied.
    #[must_use]
    pub fn local_token_facts(&self, keys: &TokenKeys) -> TokenFacts {
        self.0.consensus.published().read(|view| {
            let get = |key: &String| view.state.get(key);
            TokenFacts {
                is_revoked: keys.revocations.iter().any(|key| get(key).is_some()),
                record: keys.record.as_ref().and_then(get).cloned(),
                revision: view.state.revision(),
                cluster: self.0.options.cluster,
                is_current: false,
            }
        })
    }

    /// Returns what the leader has applied.
    ///
    /// # Errors
    ///
    /// `NoLeader`.
    pub async fn leaders_token_facts(&self, keys: &TokenKeys) -> Result<TokenFacts, ServiceError> {
        let revocations = try_join_all(keys.revocations.iter().map(|key| self.leaders_key(key)));
        let record = try_join_all(keys.record.iter().map(|key| self.leaders_key(key)));
        let (revocations, mut record) = try_join(revocations, record).await?;
        let record = record.pop();
        Ok(TokenFacts {
            is_revoked: revocations.iter().any(|it| it.value.is_some()),
            revision: record.as_ref().map_or(0, |it| it.meta.revision),
            record: record.and_then(|it| it.value),
            cluster: self.0.options.cluster,
            is_current: true,
        })
    }

    async fn leaders_key(&self, key: &str) -> Result<Answer<Option<Arc<Record>>>, ServiceError> {
        let key = Key::try_from(key).map_err(|error| ServiceError::Internal(error.to_string()))?;
        self.get(&ReadOptions::level(ReadLevel::Default), &key)
            .await
    }

    /// As [`Self::local_token_facts`], but a node that is behind or diverged asks the leader. Otherwise
    /// a new or lagging member would forward the requests of revoked tokens.
    ///
    /// # Errors
    ///
    /// `NoLeader`.
    pub async fn token_facts(&self, keys: &TokenKeys) -> Result<TokenFacts, ServiceError> {
        let is_fresh = self.is_fresh_within(MAX_STATE_AGE.max(4 * self.0.options.raft.round_trip));
        // A diverged leader has nobody to ask, and must still let an operator replace it.
        let is_doubtful = self.has_diverged() && !self.is_leader(&self.facts());
        if self.is_removed() || (is_fresh && !is_doubtful) {
            return Ok(self.local_token_facts(keys));
        }
        // Boxed, so that the rare read does not enlarge the future of every request.
        Box::pin(self.leaders_token_facts(keys)).await
    }

    /// As [`Self::token_facts`], for requests that must work without a leader. A member that cannot
    /// reach a leader relies on its own state.
    ///
    /// # Errors
    ///
    /// `NoLeader` on a node that is still joining, because its state lacks the earlier revocations.
    pub async fn best_token_facts(&self, keys: &TokenKeys) -> Result<TokenFacts, ServiceError> {
        if !self.facts().members.contains_key(&self.0.consensus.id()) {
            return self.token_facts(keys).await;
        }
        // A restarted member may have missed revocations, so it first gives the leader time to reach it.
        while clock::since(self.0.started) < FIRST_CONTACT_WAIT
            && self.contact().since_last_contact().is_none()
            && !self.is_fresh_within(MAX_STATE_AGE)
        {
            runtime::sleep(LEADER_RETRY_DELAY).await;
        }
        let hears_leader = self
            .contact()
            .since_last_contact()
            .is_some_and(|since| since < MAX_STATE_AGE);
        if hears_leader
            && let Ok(Ok(facts)) = runtime::timeout(LEADER_TIMEOUT, self.token_facts(keys)).await
        {
            return Ok(facts);
        }
        Ok(self.local_token_facts(keys))
    }
}
