//! Messages about locks and claims.

use conclave_shared::{LockHolder, LockInfo, limits::LOCK_HOLDERS};

use super::hold::LostClaim;
use crate::model::{invisible::visible, text::grouped};

/// Formats a queue position: `next in the queue`, `3rd in the queue`.
#[must_use]
pub fn position(position: u64) -> String {
    let ending = match (position % 10, position % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    match position {
        1 => "next in the queue".to_owned(),
        _ => format!("{}{ending} in the queue", grouped(position)),
    }
}

/// Returns the message for a lost claim, as the parts before and after the elapsed time.
#[must_use]
pub fn lost(name: &str, lost: &LostClaim) -> (String, String) {
    let name = visible(name);
    let Some(token) = lost.token else {
        let before = format!("You are no longer queued for {name} ({} ", lost.why);
        return (before, " ago).".to_owned());
    };
    let tokens = match lost.newer {
        Some(newer) => format!("Token {token} is stale, {newer} is current."),
        None => format!("Token {token} is stale."),
    };
    let before = format!("You no longer hold {name} ({} ", lost.why);
    (before, format!(" ago). {tokens}"))
}

/// Warns of a name that looks like another one; empty for any other name.
#[must_use]
pub fn name_warning(name: &str) -> String {
    match visible(name) {
        shown if shown == name => String::new(),
        shown => {
            format!("The name is {shown}. Without the marked characters, it is a different lock.")
        }
    }
}

/// Says how many clients wait for a lock; empty if none does.
#[must_use]
pub fn waiting(count: usize) -> String {
    match count {
        0 => String::new(),
        count => format!("{} waiting", grouped(count as u64)),
    }
}

/// Names the oldest holder, and counts the others; empty for a free lock.
#[must_use]
pub fn held_by(lock: &LockInfo) -> String {
    match lock.holders.as_slice() {
        [] => String::new(),
        [one] => one.owner.clone(),
        [oldest, others @ ..] => format!("{} and {} more", oldest.owner, others.len()),
    }
}

/// Says who holds a lock after a forced release.
#[must_use]
pub fn after_force(holders: &[LockHolder]) -> String {
    match holders {
        [] => "Nobody holds the lock now.".to_owned(),
        [one] => format!("Token {} is current, held by {}.", one.token, one.owner),
        all => format!("The lock has {} holders now.", grouped(all.len() as u64)),
    }
}

/// Describes a claim's limit; empty for the usual limit of 1.
#[must_use]
pub fn sharing(limit: u64) -> String {
    match limit {
        0 | 1 => String::new(),
        limit => format!("up to {} holders", grouped(limit)),
    }
}

/// Parses a typed limit.
///
/// # Errors
///
/// With a message, if it is no number that a node accepts.
pub fn parse_limit(typed: &str) -> Result<u64, String> {
    let most = u64::from(LOCK_HOLDERS);
    let limit = typed
        .trim()
        .parse()
        .ok()
        .filter(|it| (1..=most).contains(it));
    limit.ok_or_else(|| format!("The limit is a number from 1 to {}.", grouped(most)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_have_english_endings() {
        let words: Vec<String> = [1, 2, 3, 4, 11, 22, 113]
            .into_iter()
            .map(position)
            .collect();
        let right = [
            "next in the queue",
            "2nd in the queue",
            "3rd in the queue",
            "4th in the queue",
            "11th in the queue",
            "22nd in the queue",
            "113th in the queue",
        ];
        assert_eq!(words, right);
    }

    #[test]
    fn a_loss_says_both_tokens() {
        let what = LostClaim {
            token: Some(2_541),
            newer: Some(2_542),
            at: 1_000,
            why: "expired",
        };
        let (before, behind) = lost("jobs/nightly ", &what);
        assert_eq!(
            format!("{before}12 s{behind}"),
            "You no longer hold jobs/nightly␣ (expired 12 s ago). Token 2541 is stale, 2542 is current."
        );
    }

    #[test]
    fn a_name_with_a_space_at_its_end_is_called_another_lock() {
        assert!(name_warning("deploy ").starts_with("The name is deploy␣."));
        assert_eq!(name_warning("nightly import"), "");
    }

    #[test]
    fn a_limit_is_from_one_to_a_thousand() {
        assert_eq!(["1", " 1000 "].map(parse_limit), [Ok(1), Ok(1_000)]);
        for typed in ["", "0", "1001", "-1", "2.5"] {
            assert!(parse_limit(typed).is_err(), "{typed}");
        }
        assert_eq!([1, 1_000].map(sharing), ["", "up to 1,000 holders"]);
    }
}
