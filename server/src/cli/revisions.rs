//! The revision at which a restored cluster continues.
//!
//! The lost cluster went on after the backup, and clients still hold its revisions and fencing
//! tokens. The new cluster therefore continues at the time in microseconds since 2026. No cluster
//! makes a million revisions a second, so that number is above all that were used, also those of an
//! earlier restore. It stays below 2^53, which JavaScript's numbers hold exactly.
//!
//! A clock that was wrong once may have put the saved numbers ahead of the time. The new cluster then
//! keeps that distance, which the lost cluster cannot have exceeded either.

use conclave_base::runtime::clock;
use conclave_base::util::units::date;
use conclave_commands::tool::{Status, ToolError};
use conclave_core::storage::FullState;
use conclave_state::{NUMBER_EPOCH_MS as EPOCH_MS, number_at};

use super::new_node::NewNode;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// A clock that is further than this after the last write counts as wrong. Its revision would be
/// above that of every later restore.
const MAX_AHEAD_MS: u64 = 20 * 365 * DAY_MS;
/// The report mentions numbers that are this far ahead of the clock.
const NOTABLE_LEAD_MS: u64 = 10_000;
/// Least distance to the revision of a backup of etcd, which may have been written to afterwards.
const SKIPPED_ETCD_REVISIONS: u64 = 1_000_000;

/// Returns the first revision of the new cluster; `None` with `--keep-revisions`.
pub(super) fn first(options: &NewNode, whole: &FullState) -> Result<Option<u64>, ToolError> {
    if options.keep_revisions {
        return Ok(None);
    }
    let now_ms = clock::wall_ms();
    let (figures, written_ms) = (whole.figures(), whole.numbered_at_ms());
    let revision = if figures.is_of_etcd() {
        // etcd's revision says nothing about the clock: `etcdutl --bump-revision` sets any.
        at(now_ms, written_ms, 0).map(|it| it.max(figures.revision + SKIPPED_ETCD_REVISIONS))
    } else {
        // Sessions and tokens of format 6 began at the time too, and went on after the backup.
        let last_used = figures.last.index.max(whole.state().last_number());
        at(now_ms, written_ms, last_used)
    };
    revision.map(Some).map_err(|reason| {
        let text = format!(
            "the clock seems wrong: it shows {}, {reason}. The new cluster's revisions are derived \
             from the time. Set the clock, or add --keep-revisions to continue after the last \
             saved revision, which can use revisions and fencing tokens a second time",
            date(now_ms)
        );
        ToolError::new(Status::Clock, text)
    })
}

/// Returns a line for the report.
pub(super) fn describe(first: Option<u64>) -> String {
    let Some(revision) = first else {
        return String::new();
    };
    let mut text =
        format!("revisions continue at {revision}; held locks have new sessions and tokens\n");
    if revision > number_at(clock::wall_ms() + NOTABLE_LEAD_MS) {
        text += "these numbers are ahead of the clock, as the saved ones were. If you restore another \
                 backup of that cluster later, its fencing tokens can be lower\n";
    }
    text
}

fn at(now_ms: u64, written_ms: u64, last_used: u64) -> Result<u64, String> {
    let revision = number_at(now_ms);
    let written = date(written_ms);
    // A write before 2026 had a wrong clock or none, so the time since then is unknown.
    let is_after_write = EPOCH_MS < written_ms && written_ms < now_ms;
    if revision == 0 {
        Err("which is before 2026".to_owned())
    } else if now_ms.saturating_add(DAY_MS) < written_ms {
        Err(format!("but the last write was at {written}"))
    } else if revision <= last_used && !is_after_write {
        Err(format!(
            "which is before an earlier restore of this data or its first lock, and the last write \
             was at {written}"
        ))
    } else if now_ms.saturating_sub(written_ms.max(EPOCH_MS)) > MAX_AHEAD_MS || revision >= 1 << 52
    {
        Err(format!("and the last write was at {written}"))
    } else if is_after_write {
        let lead = last_used.saturating_sub(number_at(written_ms));
        Ok(revision.saturating_add(lead))
    } else {
        Ok(revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_are_ahead_of_a_corrected_clock_keep_their_distance() {
        let written = EPOCH_MS + 100 * DAY_MS;
        let last = number_at(written + DAY_MS);
        // Also once the clock has passed the saved number: the lost cluster went on from there.
        for passed_ms in [1, DAY_MS, DAY_MS + 1, 2 * DAY_MS] {
            let first = at(written + passed_ms, written, last);
            assert_eq!(first, Ok(last + passed_ms * 1_000));
        }
        for (now, written) in [(written, written), (written - 1, written), (written, 0)] {
            assert!(at(now, written, last).unwrap_err().contains("first lock"));
        }
    }

    #[test]
    fn only_a_plausible_clock_gives_a_revision() {
        let now = EPOCH_MS + 100 * DAY_MS;
        assert_eq!(at(now, now - DAY_MS, 7), Ok(8_640_000_000_000));
        assert_eq!(
            at(now, now + 60_000, 7),
            at(now, 0, 7),
            "clocks differ a little"
        );
        for (now, written, last, reason) in [
            (0, now, 7, "before 2026"),
            (now, now + 2 * DAY_MS, 7, "last write was at 2026-04-13"),
            (now, now, 8_640_000_000_000, "earlier restore"),
            (
                now + MAX_AHEAD_MS + 1,
                now,
                7,
                "last write was at 2026-04-11",
            ),
            (u64::MAX, u64::MAX, 7, "last write was at 9999"),
        ] {
            let error = at(now, written, last).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
