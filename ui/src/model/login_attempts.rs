//! The log-ins that this browser has begun at the identity provider. They are kept as one text,
//! whose lines are `STATE VERIFIER END_MS`.

/// How long a person may take at the provider, milliseconds.
const LIFETIME_MS: u64 = 600_000;
/// The most attempts that are kept. The oldest make room.
const MAX_ATTEMPTS: usize = 16;

/// Returns `kept` with one more attempt.
#[must_use]
pub fn with_attempt(kept: &str, state: &str, verifier: &str, now_ms: u64) -> String {
    let mut all = format!("{state} {verifier} {}\n", now_ms + LIFETIME_MS);
    all.extend(kept.split_inclusive('\n').take(MAX_ATTEMPTS - 1));
    all
}

/// Returns the verifier of the attempt with this `state`, and the other attempts that still count.
#[must_use]
pub fn take_attempt(kept: &str, state: &str, now_ms: u64) -> (Option<String>, String) {
    let (mut verifier, mut others) = (None, String::new());
    for line in kept.lines() {
        let mut words = line.split(' ');
        let (own_state, own_verifier) = (words.next(), words.next());
        if words.next().and_then(|it| it.parse().ok()) <= Some(now_ms) {
            continue;
        }
        if own_state == Some(state) {
            verifier = own_verifier.map(str::to_owned);
        } else {
            others = others + line + "\n";
        }
    }
    (verifier, others)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_gives_its_verifier_once_within_ten_minutes() {
        let kept = with_attempt(&with_attempt("damaged", "a", "one", 0), "b", "two", 5);
        let (verifier, rest) = take_attempt(&kept, "a", LIFETIME_MS - 1);
        assert_eq!(verifier.as_deref(), Some("one"));
        assert_eq!(rest, with_attempt("", "b", "two", 5));
        assert_eq!(take_attempt(&kept, "a", LIFETIME_MS), (None, rest.clone()));
        for state in ["a", "", "damaged", "b two"] {
            assert_eq!(take_attempt(&rest, state, 5), (None, rest.clone()));
        }
    }

    #[test]
    fn abandoned_attempts_do_not_pile_up() {
        let add = |kept: String, n: usize| with_attempt(&kept, &n.to_string(), "v", 0);
        let kept = (0..=MAX_ATTEMPTS).fold(String::new(), add);
        assert_eq!(take_attempt(&kept, "0", 0).0, None);
        assert!(take_attempt(&kept, "1", 0).0.is_some());
    }
}
