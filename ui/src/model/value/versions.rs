//! A key's loaded versions: how pages of them join, and the value before the oldest one.

use conclave_shared::{Envelope, KeyHistory, KeyVersion};

/// The `change` of the version that [`replaced_version`] makes.
const REPLACED: &str = "earlier value";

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

/// Returns the revision that has the value which the oldest kept change replaced, if `page` ends a
/// trimmed history. `before` is the page's cursor, and so the oldest change if the page is empty.
#[must_use]
pub fn replaced_revision(page: &KeyHistory, before: Option<u64>) -> Option<u64> {
    if page.more || page.complete {
        return None;
    }
    let oldest = match page.versions.last() {
        // A creation replaces nothing.
        Some(last) if last.record.as_ref().is_some_and(|it| it.version == 1) => return None,
        Some(last) => last.revision,
        None => before?,
    };
    oldest.checked_sub(1)
}

/// Makes a last version of the record at [`replaced_revision`]. The version has that revision,
/// because the revision of the record's own write can no longer be read or restored.
#[must_use]
pub fn replaced_version(revision: u64, record: Envelope) -> KeyVersion {
    KeyVersion {
        revision,
        wall_time_ms: record.modified_ms.unwrap_or(0),
        change: REPLACED.to_owned(),
        origin: record.origin.clone(),
        client: record.modified_by.clone(),
        record: Some(record),
    }
}

/// Returns true for a version of [`replaced_version`]. Its time is 0 if its record has none.
#[must_use]
pub fn is_replaced(version: &KeyVersion) -> bool {
    version.change == REPLACED
}

/// Says what a version did to its key, in the words of Events.
#[must_use]
pub fn verb(version: &KeyVersion) -> &'static str {
    match (version.change.as_str(), &version.record) {
        (REPLACED, _) => "Earlier value",
        ("expire", _) => "Expired",
        (_, None) => "Deleted",
        (_, Some(record)) if record.version == 1 => "Created",
        (_, Some(_)) => "Changed",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            oldest: None,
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
    fn only_the_end_of_a_trimmed_history_has_a_replaced_value() {
        let trimmed = |revisions: &[u64], more: bool| KeyHistory {
            complete: false,
            ..page(revisions, more)
        };
        let ending_with = |version: u64| {
            let mut history = trimmed(&[8, 5], false);
            history.versions[1].record = Some(Envelope {
                version,
                ..Envelope::default()
            });
            history
        };
        for (history, before, wanted) in [
            (trimmed(&[8, 5], false), Some(9), Some(4)),
            (ending_with(2), None, Some(4)),
            (ending_with(1), None, None),
            (trimmed(&[8, 5], true), None, None),
            (page(&[8, 5], false), None, None),
            (trimmed(&[], false), Some(5), Some(4)),
            (trimmed(&[], false), None, None),
        ] {
            assert_eq!(replaced_revision(&history, before), wanted, "{history:?}");
        }
    }

    #[test]
    fn a_replaced_value_has_the_revision_that_can_be_read() {
        let record = Envelope {
            mod_revision: 2,
            modified_ms: Some(77),
            modified_by: Some("ada".into()),
            ..Envelope::default()
        };
        let version = replaced_version(4, record);
        assert!(is_replaced(&version));
        assert_eq!(version.revision, 4);
        assert_eq!(
            (version.wall_time_ms, version.client.as_deref()),
            (77, Some("ada"))
        );
    }
}
