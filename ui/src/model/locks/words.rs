//! Messages about locks and claims.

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
}
