//! A key's loaded versions: how pages of them join, and what restoring one would lose.

use conclave_shared::KeyHistory;

use super::record::KeyRecord;
use crate::model::text::age;

/// Returns the revision before which the next page starts; `None` at the end of the history.
#[must_use]
pub fn next_page(history: &KeyHistory) -> Option<u64> {
    let last = history.versions.last().filter(|_| history.more)?;
    Some(last.revision)
}

/// Joins the newest versions to those loaded earlier, and keeps at most `most`. The earlier ones
/// are dropped if versions may be missing between the two.
pub fn join(fresh: &mut KeyHistory, mut earlier: KeyHistory, most: usize) {
    let last = next_page(fresh);
    if let Some(at) = earlier
        .versions
        .iter()
        .position(|it| Some(it.revision) == last)
    {
        earlier.versions.drain(..=at);
        append(fresh, earlier);
    }
    fresh.more |= fresh.versions.len() > most;
    fresh.versions.truncate(most);
}

/// Appends the next page.
pub fn append(history: &mut KeyHistory, mut page: KeyHistory) {
    history.versions.append(&mut page.versions);
    (history.more, history.complete) = (page.more, page.complete);
}

/// Warns that a restore makes a key permanent, if the version or the current value expires.
#[must_use]
pub fn restore_warning(
    lease: Option<&str>,
    ttl_ms: Option<u64>,
    current: Option<&KeyRecord>,
) -> Option<String> {
    let expiry = |lease: Option<&str>, ttl_ms: Option<u64>| match lease {
        Some(id) => Some(format!("lease {id}")),
        None => Some(format!("a TTL of {}", age(ttl_ms?))),
    };
    let (subject, expiry) = match expiry(lease, ttl_ms) {
        Some(expiry) => ("This version had", expiry),
        None => (
            "The key has",
            expiry(current?.lease.as_deref(), current?.ttl_ms)?,
        ),
    };
    Some(format!(
        "{subject} {expiry}. The restored key has no TTL or lease, and never expires."
    ))
}

#[cfg(test)]
mod tests {
    use conclave_shared::KeyVersion;

    use super::{super::record::RecordStamps, *};

    fn page(revisions: &[u64], more: bool) -> KeyHistory {
        let version = |revision: &u64| KeyVersion {
            revision: *revision,
            wall_time_ms: 0,
            change: "delete".to_owned(),
            origin: String::new(),
            client: None,
            record: None,
        };
        KeyHistory {
            key: "a".to_owned(),
            key_base64: None,
            revision: 9,
            versions: revisions.iter().map(version).collect(),
            more,
            complete: true,
        }
    }

    #[test]
    fn new_versions_keep_the_loaded_ones_but_hide_no_gap() {
        for (mut fresh, most, wanted) in [
            (page(&[5, 4], true), 9, page(&[5, 4, 3, 1], false)),
            (page(&[5, 4], true), 3, page(&[5, 4, 3], true)),
            (page(&[8, 7], true), 9, page(&[8, 7], true)),
            (page(&[5, 4], false), 9, page(&[5, 4], false)),
        ] {
            join(&mut fresh, page(&[4, 3, 1], false), most);
            assert_eq!(fresh, wanted);
        }
    }

    #[test]
    fn a_restore_warns_of_an_expiry_on_either_side() {
        let mut current = KeyRecord::new(Vec::new(), String::new(), RecordStamps::default());
        assert_eq!(restore_warning(None, None, None), None);
        assert_eq!(restore_warning(None, None, Some(&current)), None);
        current.lease = Some("7".to_owned());
        for (lease, ttl_ms, start) in [
            (Some("5"), None, "This version had lease 5."),
            (None, Some(0), "This version had a TTL"),
            (None, None, "The key has lease 7."),
        ] {
            let warning = restore_warning(lease, ttl_ms, Some(&current)).unwrap();
            assert!(warning.starts_with(start), "{warning}");
        }
    }
}
