//! Texts for the changes of leader, quorum and members that a node has seen.

use conclave_shared::api::timeline::ClusterChange;

use crate::model::text::age;

/// Says how long the state after a change has lasted: `for 14 s`, `for 2 h 5 m so far`.
#[must_use]
pub fn duration_text(change: &ClusterChange) -> String {
    let Some(ms) = change.duration_ms else {
        return String::new();
    };
    let over = if change.found_at_start { "over " } else { "" };
    let so_far = if change.ongoing { " so far" } else { "" };
    format!("for {over}{}{so_far}", age(ms))
}

#[cfg(test)]
pub(crate) mod tests {
    use conclave_shared::api::timeline::ClusterChangeKind;

    use super::*;

    /// `node0` has led term 8 since this time.
    pub(crate) fn leader_since(time_ms: u64, found_at_start: bool) -> ClusterChange {
        ClusterChange {
            time_ms,
            kind: ClusterChangeKind::Leader,
            node: Some("node0".to_owned()),
            term: Some(8),
            text: String::new(),
            duration_ms: Some(14_000),
            ongoing: true,
            found_at_start,
        }
    }

    #[test]
    fn a_duration_says_whether_it_is_complete() {
        let mut change = leader_since(0, true);
        assert_eq!(duration_text(&change), "for over 14 s so far");
        (change.found_at_start, change.ongoing) = (false, false);
        assert_eq!(duration_text(&change), "for 14 s");
        change.duration_ms = None;
        assert_eq!(duration_text(&change), "");
    }
}
