//! Decides whether a token with a valid signature still counts: by its expiry, its revocations and
//! the record of its name.

use std::sync::atomic::Ordering;

use conclave_base::runtime::clock;
use conclave_core::events::Filter;
use conclave_core::node::ServiceError;
use conclave_core::node::read::token_keys::TokenFacts;
use conclave_security::security::{KnownRecord, RecordLink, TokenRecord, VerifiedToken};
use conclave_shared::api::access::TokenClaims;

use super::{Gateway, GatewayError, Need};

/// How many questions about unknown records a node has open at its leader.
pub(super) const MAX_RECORD_QUERIES: usize = 64;
const QUESTION_RETRY_MS: u64 = 100;

/// The permission on which an open stream rests.
#[derive(Debug)]
pub(crate) enum StreamNeed {
    Watch(Filter),
    Lock(String),
}

impl Gateway {
    /// Checks a token against what this node has applied. A valid token counts as in use.
    ///
    /// A starting node has no revocations yet, and accepts all tokens but recorded ones.
    pub(crate) fn check_still_valid(&self, token: &VerifiedToken) -> Result<(), GatewayError> {
        match &*self.shared.node.load() {
            Some(node) if !token.is_root() => judge(token, &node.local_token_facts(&token.keys))?,
            None if token.record.is_some() => return Err(self.starting().into()),
            _ => {}
        }
        let now_s = clock::wall_ms() / 1_000;
        if let Some(expires) = token.with_claims(|claims| claims.expires)
            && let Some(ago) = now_s.checked_sub(expires)
        {
            let name = token.claims.name.clone();
            return Err(GatewayError::Expired { name, ago });
        }
        if !token.is_root() && token.noted_minute.swap(now_s / 60, Ordering::Relaxed) != now_s / 60
        {
            self.shared.tokens_in_use.note(token, now_s);
            self.shared.token_uses.note(token, now_s);
        }
        Ok(())
    }

    /// As [`Self::check_still_valid`], but asks the leader about a record that this node does not know.
    pub(crate) async fn check_or_ask(&self, token: &VerifiedToken) -> Result<(), GatewayError> {
        match self.check_still_valid(token) {
            Err(GatewayError::UnknownRecord(_)) => {}
            known => return known,
        }
        let Ok(_turn) = self.shared.record_questions.try_acquire() else {
            let reason = "this node is asking the leader about too many unknown tokens".to_owned();
            return Err(GatewayError::Service(ServiceError::NoLeader {
                reason,
                retry_after_ms: QUESTION_RETRY_MS,
            }));
        };
        let node = self.unchecked_node()?;
        judge(token, &node.leaders_token_facts(&token.keys).await?)?;
        self.check_still_valid(token)
    }

    /// Checks a request's need against what the leader may know better than this node.
    pub(super) fn recheck(
        token: &VerifiedToken,
        facts: &TokenFacts,
        need: Need<'_>,
    ) -> Result<(), GatewayError> {
        judge(token, facts)?;
        match token.record {
            Some(_) => token.with_claims(|claims| need.check(claims)).map(drop),
            None => Ok(()),
        }
    }

    /// Remembers why a stream is allowed, so that it survives the loss of other permissions.
    pub(super) fn note_stream_need(&self, need: Need<'_>) {
        let is_recorded = self.token().is_some_and(|it| it.record.is_some());
        if let Some(caller) = self.caller().filter(|_| is_recorded) {
            *caller.stream_need.lock() = match need {
                Need::Watch(filter) => Some(StreamNeed::Watch(filter.clone())),
                Need::Lock(name) => Some(StreamNeed::Lock(name.to_owned())),
                _ => None,
            };
        }
    }

    /// Checks that a call may go on: its token is valid, and has lost no permission since the call
    /// began. For calls that can rest on many permissions.
    pub(crate) fn check_running_call(&self) -> Result<(), GatewayError> {
        let (Some(caller), Some(token)) = (self.caller(), self.token()) else {
            return Ok(());
        };
        self.check_still_valid(token)?;
        match caller.narrowings.get() {
            Some(at_start) if *at_start != token.narrowings() => {
                Err(GatewayError::Narrowed(token.claims.name.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a watch or lock stream may stay open: its token is valid, and still allows it.
    pub(crate) fn check_running_stream(&self) -> Result<(), GatewayError> {
        let checked = self.check_running_call();
        let (Err(GatewayError::Narrowed(_)), Some(caller), Some(token)) =
            (&checked, self.caller(), self.token())
        else {
            return checked;
        };
        let stream_need = caller.stream_need.lock();
        let need = match &*stream_need {
            Some(StreamNeed::Watch(filter)) => Need::Watch(filter),
            Some(StreamNeed::Lock(name)) => Need::Lock(name),
            None => return checked,
        };
        token.with_claims(|claims| need.check(claims)).map(drop)
    }

    /// Returns true if the caller's stream is known to have lost its right. A lagging node asks the leader.
    pub(crate) async fn has_lost_access(&self) -> bool {
        let token = self.token().filter(|it| !it.is_root());
        let (Some(token), Ok(node)) = (token, self.unchecked_node()) else {
            return false;
        };
        let facts = Box::pin(node.best_token_facts(&token.keys)).await;
        facts.is_ok_and(|facts| judge(token, &facts).is_err())
            || self.check_running_stream().is_err()
    }
}

/// Checks a token against one state, and lets it learn the present version of its record.
fn judge(token: &VerifiedToken, facts: &TokenFacts) -> Result<(), GatewayError> {
    let name = &token.claims.name;
    if facts.is_revoked {
        // The name may have been freed and recorded anew in entries that this node lacks.
        if let Some(link) = token.record.as_ref().filter(|_| token.lacks_record())
            && let unknown @ Err(GatewayError::UnknownRecord(_)) = follow_record(name, link, facts)
        {
            return unknown;
        }
        return Err(GatewayError::Revoked(name.clone()));
    }
    match &token.record {
        Some(link) => follow_record(name, link, facts),
        None if facts.record.as_deref().and_then(TokenRecord::of).is_some() => {
            Err(GatewayError::Superseded(name.clone()))
        }
        None => Ok(()),
    }
}

fn follow_record(name: &str, link: &RecordLink, facts: &TokenFacts) -> Result<(), GatewayError> {
    if link.has_ended.load(Ordering::Relaxed) {
        return Err(GatewayError::Replaced(name.to_owned()));
    }
    let known = link.known.load();
    let known = known.as_ref().filter(|it| it.cluster == facts.cluster.0);
    let revision = facts.record.as_ref().map_or(0, |it| it.mod_revision);
    if known.is_some_and(|it| it.revision == revision || it.revision > facts.revision) {
        return Ok(());
    }
    let record = facts.record.as_deref().and_then(TokenRecord::of);
    match record.filter(|it| it.id == link.id) {
        Some(record) if record.suspended => Err(GatewayError::Suspended(name.to_owned())),
        Some(record) => {
            link.learn(KnownRecord {
                cluster: facts.cluster.0,
                revision,
                narrowings: record.narrowings,
                claims: TokenClaims {
                    name: name.to_owned(),
                    allow: record.allow,
                    expires: record.expires,
                },
            });
            Ok(())
        }
        None if known.is_some() || facts.is_current => {
            link.has_ended.store(true, Ordering::Relaxed);
            Err(GatewayError::Replaced(name.to_owned()))
        }
        None => Err(GatewayError::UnknownRecord(name.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use conclave_core::raft::ClusterId;
    use conclave_shared::api::access::Permission;
    use conclave_state::{Expiry, Labels, Record, Stamps};

    use super::*;

    fn token() -> VerifiedToken {
        VerifiedToken::recorded("jobs".to_owned(), "first".to_owned())
    }

    /// A state at `revision` in which the record with `id` was written last.
    fn facts(revision: u64, id: &str, allow: &str) -> TokenFacts {
        let record = TokenRecord {
            id: id.to_owned(),
            allow: vec![allow.parse().unwrap()],
            expires: None,
            created_by: "root".to_owned(),
            created_ms: 0,
            narrowings: 0,
            suspended: false,
        };
        let stamps = Stamps {
            create_revision: 1,
            mod_revision: revision,
            version: 1,
        };
        let labels = Labels::shared("application/json", "n0");
        let stored = Record::new(record.to_json().into(), labels, stamps, Expiry::Never);
        TokenFacts {
            is_revoked: false,
            record: Some(Arc::new(stored)),
            revision,
            cluster: ClusterId([1; 16]),
            is_current: false,
        }
    }

    fn is_admin(token: &VerifiedToken) -> bool {
        token.with_claims(|it| it.allows(Permission::Admin))
    }

    #[test]
    fn an_older_state_never_gives_back_a_permission() {
        let token = token();
        assert!(!is_admin(&token), "a token has nothing before its record");
        judge(&token, &facts(5, "first", "admin")).unwrap();
        assert!(is_admin(&token));
        judge(&token, &facts(9, "first", "status")).unwrap();
        judge(&token, &facts(5, "first", "admin")).unwrap();
        assert!(!is_admin(&token));
    }

    #[test]
    fn only_the_leader_or_a_later_state_ends_a_token() {
        let (asked, seen) = (token(), token());
        let mut other = facts(9, "second", "admin");
        let unknown = judge(&asked, &other);
        assert!(matches!(unknown, Err(GatewayError::UnknownRecord(_))));

        judge(&seen, &facts(5, "first", "admin")).unwrap();
        let replaced = judge(&seen, &other);
        assert!(matches!(replaced, Err(GatewayError::Replaced(_))));

        other.is_current = true;
        judge(&asked, &other).unwrap_err();
        let lagging = judge(&asked, &facts(5, "first", "admin"));
        assert!(matches!(lagging, Err(GatewayError::Replaced(_))));
    }

    #[test]
    fn a_record_counts_only_in_its_own_cluster() {
        let token = token();
        judge(&token, &facts(9, "first", "admin")).unwrap();
        let moved = TokenFacts {
            cluster: ClusterId([2; 16]),
            ..facts(5, "second", "admin")
        };
        judge(&token, &moved).unwrap_err();
    }
}
