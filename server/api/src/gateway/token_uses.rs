//! Remembers when each token was last used on this node, for the list of tokens.

use std::collections::BTreeMap;

use conclave_security::security::VerifiedToken;
use conclave_shared::api::access::Permission;
use conclave_shared::api::tokens::TokenKind;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The most uses that a node keeps. The oldest is dropped first.
const MAX_USES: usize = 16_384;

/// Tokens that the list shows as one row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct UsedToken {
    pub name: String,
    pub kind: TokenKind,
    /// The id of a recorded token.
    pub id: Option<String>,
    /// Empty for a recorded token.
    pub allow: Vec<Permission>,
}

/// The latest use of a [`UsedToken`], and the latest expiry among those used. Seconds since 1970.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct LastUse {
    pub used: u64,
    pub expires: Option<u64>,
}

impl LastUse {
    pub(super) fn merge(&mut self, other: Self) {
        self.used = self.used.max(other.used);
        self.expires = self.expires.zip(other.expires).map(|(a, b)| a.max(b));
    }
}

#[derive(Debug, Default)]
pub(super) struct TokenUses(Mutex<KeptUses>);

#[derive(Debug, Default)]
struct KeptUses {
    uses: BTreeMap<UsedToken, LastUse>,
    has_dropped: bool,
}

impl TokenUses {
    pub(super) fn note(&self, token: &VerifiedToken, now: u64) {
        let used_token = UsedToken {
            name: token.claims.name.clone(),
            kind: token.kind,
            id: token.record.as_ref().map(|it| it.id.clone()),
            allow: token.claims.allow.clone(),
        };
        let last = LastUse {
            used: now,
            expires: token.claims.expires,
        };
        let mut kept = self.0.lock();
        kept.uses.entry(used_token).or_insert(last).merge(last);
        if kept.uses.len() > MAX_USES
            && let Some((oldest, _)) = kept.uses.iter().min_by_key(|(_, it)| it.used)
        {
            let oldest = oldest.clone();
            kept.uses.remove(&oldest);
            kept.has_dropped = true;
        }
    }

    /// Returns the kept uses, and whether older ones were dropped.
    pub(super) fn all(&self) -> (Vec<(UsedToken, LastUse)>, bool) {
        let kept = self.0.lock();
        (Vec::from_iter(kept.uses.clone()), kept.has_dropped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_drops_its_oldest_use_and_says_so() {
        let uses = TokenUses::default();
        let note = |at: u64| uses.note(&VerifiedToken::recorded(at.to_string(), String::new()), at);
        (0..MAX_USES as u64).for_each(note);
        assert!(!uses.all().1);
        note(MAX_USES as u64);
        let (kept, has_dropped) = uses.all();
        assert!(has_dropped && kept.len() == MAX_USES);
        assert!(kept.iter().all(|(token, _)| token.name != "0"));
    }
}
