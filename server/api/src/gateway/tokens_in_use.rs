//! Names the tokens and client certificates in use, and announces their expiry. Offline tokens are
//! not stored, so their use is the only trace of them. All times are in seconds.

use std::collections::BTreeMap;

use conclave_base::runtime::clock;
use conclave_base::util::units::rough_duration;
use conclave_security::security::{EXPIRY_WARNING_S, VerifiedToken, revocation_key};
use conclave_shared::api::tokens::TokenKind;
use parking_lot::Mutex;

use super::Gateway;

/// Maximum number of names. The least recently used name is dropped first.
const MAX_NAMES: usize = 4_096;
const LOG_INTERVAL_S: u64 = 24 * 3_600;
/// A name counts as in use for this long, which covers a job that runs once a day.
const IN_USE_S: u64 = 25 * 3_600;
/// A token that was unused for this long counts as replaced when a later one of its name is used.
const REPLACED_AFTER_S: u64 = 300;
const NEVER: u64 = u64::MAX;

/// The token of one name that expires first.
#[derive(Debug, Default)]
struct NameUse {
    expires: u64,
    used: u64,
    logged: u64,
    has_warned: bool,
}

#[derive(Debug, Default)]
pub(super) struct TokensInUse(Mutex<BTreeMap<String, NameUse>>);

impl Gateway {
    /// Returns the time left for each name in use whose token expires and is not revoked.
    pub(crate) fn token_seconds_left(&self) -> Vec<(String, u64)> {
        let mut names = self
            .shared
            .tokens_in_use
            .seconds_left(clock::wall_ms() / 1_000);
        if let Ok(node) = self.unchecked_node() {
            names.retain(|(name, _)| !node.is_revoked_locally(&revocation_key(name)));
        }
        names
    }
}

impl TokensInUse {
    /// Records the use of a valid token. A log-in is short and renews itself, so its end is no news.
    pub(super) fn note(&self, token: &VerifiedToken, now: u64) {
        if token.kind == TokenKind::Login {
            return;
        }
        let claims = token.with_claims(Clone::clone);
        let name = &claims.name;
        // The handshake has succeeded without an issuer that has already expired.
        let issuers_expire = token.issuers_expire.filter(|end| *end > now);
        let ends = claims.expires.into_iter().chain(issuers_expire);
        let expires = ends.min().unwrap_or(NEVER);
        if !self.record(name, expires, now) {
            return;
        }
        let allow: Vec<_> = claims.allow.iter().map(ToString::to_string).collect();
        let left = expires.saturating_sub(now);
        let end = match expires {
            NEVER => "never expires".to_owned(),
            _ => format!("expires in {}", rough_duration(left.saturating_mul(1_000))),
        };
        let text = format!("audit: a token or client certificate is in use, and {end}");
        if left <= EXPIRY_WARNING_S {
            tracing::warn!(target: "audit", token = %name, ?allow, "{text}: replace it before then");
        } else {
            tracing::info!(target: "audit", token = %name, ?allow, "{text}");
        }
    }

    /// Returns true if a log line is due: once a day, and when the warning time begins.
    fn record(&self, name: &str, expires: u64, now: u64) -> bool {
        let mut names = self.0.lock();
        if names.len() >= MAX_NAMES
            && !names.contains_key(name)
            && let Some((oldest, _)) = names.iter().min_by_key(|(_, it)| it.used)
        {
            let oldest = oldest.clone();
            names.remove(&oldest);
        }
        let entry = names.entry(name.to_owned()).or_default();
        let is_earlier_in_use = now < entry.expires && now.abs_diff(entry.used) < REPLACED_AFTER_S;
        if expires > entry.expires && is_earlier_in_use {
            return false;
        }
        entry.expires = expires;
        entry.used = now;
        let is_near = expires.saturating_sub(now) <= EXPIRY_WARNING_S;
        let is_due = now.abs_diff(entry.logged) >= LOG_INTERVAL_S || (is_near && !entry.has_warned);
        if is_due {
            entry.logged = now;
            entry.has_warned = is_near;
        }
        is_due
    }

    fn seconds_left(&self, now: u64) -> Vec<(String, u64)> {
        let names = self.0.lock();
        names
            .iter()
            .filter(|(_, it)| it.expires != NEVER && now.abs_diff(it.used) < IN_USE_S)
            .map(|(name, it)| (name.clone(), it.expires.saturating_sub(now)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000;

    #[test]
    fn a_name_is_logged_daily_and_when_its_end_comes_near() {
        let tokens = TokensInUse::default();
        let expires = NOW + EXPIRY_WARNING_S + 100;
        let due =
            [0, 99, 100, 101, LOG_INTERVAL_S + 100].map(|it| tokens.record("a", expires, NOW + it));
        assert_eq!(due, [true, false, true, false, true]);
    }

    #[test]
    fn the_earlier_token_of_a_name_counts_until_it_is_unused() {
        let tokens = TokensInUse::default();
        tokens.record("a", NOW + 1_000, NOW);
        tokens.record("a", NEVER, NOW + 60);
        assert_eq!(tokens.seconds_left(NOW + 60), [("a".to_owned(), 940)]);
        assert_eq!(tokens.seconds_left(NOW + IN_USE_S), []);
        tokens.record("a", NEVER, NOW + REPLACED_AFTER_S);
        assert_eq!(tokens.seconds_left(NOW + REPLACED_AFTER_S), []);
    }

    #[test]
    fn the_longest_unused_name_makes_room() {
        let tokens = TokensInUse::default();
        for number in 0..=MAX_NAMES as u64 {
            assert!(tokens.record(&number.to_string(), NEVER, NOW + number));
        }
        let names = tokens.0.lock();
        assert_eq!((names.len(), names.contains_key("0")), (MAX_NAMES, false));
    }
}
