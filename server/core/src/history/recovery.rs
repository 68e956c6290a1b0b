//! Checks the store at startup. An unusable store is renamed and replaced by an empty one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conclave_base::platform::files;
use conclave_base::runtime::clock;
use conclave_base::util::floor_file;

use super::index::{Index, guarded};
use super::page::{self, PageRecord, damaged};
use super::references::SegmentPins;
use super::store::Store;
use super::writer::PageWriter;
use super::{History, Limits};
use crate::events::AgeClock;

/// Marker file: damage was detected at run time.
pub(super) const DAMAGED_MARKER: &str = "damaged";
/// Marker file: the store was initialised. Needed because sled opens a damaged log as an empty one.
const IN_USE: &str = "in-use";
/// Number of newest pages verified at startup. Damage in older pages is detected when they are
/// read.
const CHECKED_PAGES: usize = 256;

/// The state recovered from a store at startup.
#[derive(Debug, Default)]
pub(super) struct RecoveredHistory {
    pub(super) floor: u64,
    pub(super) taken: u64,
    pub(super) writer: PageWriter,
}

/// Opens the store, replacing it if it is damaged. Any other failure disables history.
pub(super) fn open(path: &Path, owner: &str, limits: Limits, log_end: u64) -> History {
    let opened = try_open(path, owner, limits, log_end).or_else(|reason| {
        if is_transient(&reason) {
            return Err(reason);
        }
        let aside = set_aside(path)?;
        tracing::warn!(
            "history cannot be used and was moved to `{}`: {reason}. It is rebuilt from the \
             entries still in the Raft log",
            aside.display()
        );
        try_open(path, owner, limits, log_end)
    });
    match opened {
        Ok((store, recovered)) => {
            let trimmed = floor_file::read(path).unwrap_or(0);
            let trimmed = (trimmed, store.kept.lock().upto());
            let history = History::at(
                Some(path.to_owned()),
                limits,
                Some(Arc::new(store)),
                recovered,
            );
            history.0.restore_floor(trimmed, log_end);
            history
        }
        Err(error) => {
            tracing::warn!("history is disabled until this node restarts: {error}");
            History::at(None, limits, None, RecoveredHistory::default())
        }
    }
}

fn try_open(
    path: &Path,
    owner: &str,
    limits: Limits,
    log_end: u64,
) -> io::Result<(Store, RecoveredHistory)> {
    fs::create_dir_all(path)?;
    if path.join(DAMAGED_MARKER).exists() {
        return Err(damaged("an earlier run marked it as damaged"));
    }
    let mark = path.join(IN_USE);
    let is_new = !mark.exists();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // A crash can leave these temporary files behind, and sled then fails to open.
        if name.starts_with("snap.") && name.ends_with(".generating") {
            files::remove(&entry.path())?;
        }
    }
    guarded(|| {
        let index = Index::open(path)?;
        if !is_new && index.get(page::META)?.is_none() {
            return Err(damaged("its index has lost its contents"));
        }
        check_owner(&index, owner)?;
        let store = Store::open(path, index, limits)?;
        let was_ahead = rewind(&store.index, log_end)?;
        let recovered = recover(&store)?;
        store.load_runs(recovered.floor, recovered.taken)?;
        let valid_upto = if was_ahead { 0 } else { log_end };
        store.kept.lock().load(recovered.floor, valid_upto)?;
        if is_new || was_ahead {
            store.index.sync()?;
            fs::write(&mark, [])?;
        }
        Ok((store, recovered))
    })
}

/// Returns whether an error is transient, and so no sign of damage.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(
        error.kind(),
        QuotaExceeded | ReadOnlyFilesystem | StorageFull
    ) || files::is_refused(error)
}

/// Renames a directory to `NAME.broken-N`, and deletes earlier such directories.
fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidInput);
    let parent = path.parent().ok_or_else(invalid)?;
    let name = path.file_name().ok_or_else(invalid)?.to_string_lossy();
    let prefix = format!("{name}.broken-");
    let mut newest = 0;
    let mut older = Vec::new();
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        let entry_name = entry.file_name().to_string_lossy().into_owned();
        if let Some(number) = entry_name.strip_prefix(&prefix) {
            newest = newest.max(number.parse().unwrap_or(0_u64));
            older.push(entry.path());
        }
    }
    let aside = parent.join(format!("{prefix}{}", newest + 1));
    files::rename(path, &aside)?;
    files::discard(older);
    Ok(aside)
}

/// Checks the cluster and the format, and converts an older one. Trimming removes the needless entries
/// of format 2.
fn check_owner(index: &Index, owner: &str) -> io::Result<()> {
    let meta = [&[page::FORMAT], owner.as_bytes()].concat();
    match index.get(page::META)? {
        Some(found) if found == meta => {}
        Some(found) => match found.split_first() {
            Some((format, _))
                if *format != page::FORMAT && !page::OLDER_FORMATS.contains(format) =>
            {
                return Err(damaged("its format is not supported"));
            }
            // An older version would misread what is stored from now on. So it must find the new format
            // before anything else changes.
            Some((_, cluster)) if cluster == owner.as_bytes() => {
                index.insert(page::META, &meta)?;
                index.sync()?;
            }
            _ => return Err(damaged("it is the history of another cluster")),
        },
        None if index.first(&[], &[0xff])?.is_some() => {
            return Err(damaged("its index has no format marker"));
        }
        None => index.insert(page::META, &meta)?,
    }
    Ok(())
}

/// Returns the revision after which history last restarted, or 0.
fn gap(index: &Index) -> io::Result<u64> {
    index
        .get(page::META_FLOOR)?
        .map_or(Ok(0), |floor| page::number(&floor, 0))
}

/// Marks the revisions after the log's end as unsynced, so that [`cut`] removes their pages. A log that
/// has lost its end may give their numbers to other changes. Returns whether there were any.
fn rewind(index: &Index, log_end: u64) -> io::Result<bool> {
    let (mut synced, gap) = (page::synced(index)?, gap(index)?);
    let (mut kept, mut newest) = (synced.revision.min(log_end), synced.revision.max(gap));
    let mut below = u64::MAX;
    while let Some(page) = page::at_or_below(index, below)?.filter(|it| it.header.last > log_end) {
        (kept, newest) = (kept.min(page.header.after), newest.max(page.header.last));
        below = page.first - 1;
    }
    if newest <= log_end {
        return Ok(false);
    }
    tracing::info!("history goes back to revision {kept}, because the log ends at {log_end}");
    let mut until = u64::MAX;
    while let Some((name, revision)) = index.last(&page::time_name(0), &page::time_name(until))?
        && page::number(&revision, 0)? > kept
    {
        index.insert(&name, &kept.to_be_bytes())?;
        until = page::number(&name, 1)?.saturating_sub(1);
    }
    index.insert(page::META_FLOOR, &gap.min(log_end).to_be_bytes())?;
    synced.revision = kept;
    page::note_synced(index, &synced)?;
    Ok(true)
}

fn recover(store: &Store) -> io::Result<RecoveredHistory> {
    let (index, gap) = (&store.index, gap(&store.index)?);
    let (synced, pins) = cut(store)?;
    // `gap` is the revision after which history restarted. It may be newer than the last sync.
    let taken = synced.max(gap);
    // The newest time outlasts the pages.
    let newest_time = index.last(&page::time_name(0), &page::time_name(u64::MAX))?;
    let (second, newest_in_second) = match newest_time {
        Some((name, revision)) => (page::number(&name, 1)?, page::number(&revision, 0)?),
        None => (0, 0),
    };
    let mut age_clock = AgeClock::default();
    let Some(last) = page::at_or_below(index, u64::MAX)? else {
        age_clock.note_write(second * 1000, clock::now());
        return Ok(RecoveredHistory {
            floor: taken,
            taken,
            writer: PageWriter {
                second,
                newest_in_second,
                age_clock,
                ..PageWriter::starting_at(taken, page::Totals::default())
            },
        });
    };
    check(store, last, gap)?;
    let front = page::next(index, 0)?;
    let oldest = front.as_ref().map_or(0, |front| front.header.after);
    age_clock.note_write(last.header.wall_ms, clock::now());
    Ok(RecoveredHistory {
        floor: oldest.max(gap),
        taken,
        writer: PageWriter {
            front,
            second,
            newest_in_second: last.header.last,
            age_clock,
            pins,
            ..PageWriter::starting_at(taken, last.header.through())
        },
    })
}

/// Truncates the index and the pages to the last synced revision, and returns it with the pins of
/// those pages. Log replay restores the rest.
fn cut(store: &Store) -> io::Result<(u64, SegmentPins)> {
    let (index, point) = (&store.index, page::synced(&store.index)?);
    let synced = point.revision;
    while let Some(last) = page::at_or_below(index, u64::MAX)?.filter(|it| it.header.last > synced)
    {
        index.remove(&page::page_name(last.first))?;
    }
    // Trimming may have deleted a segment before the index change was durable.
    let oldest = store
        .segments
        .sizes()
        .first()
        .map_or(u64::MAX, |(it, _)| *it);
    let without_target = point.pins.range(..oldest).map(|(_, last)| *last);
    let last_without_target = without_target.max().unwrap_or(0);
    while let Some(front) = page::next(index, 0)?.filter(|it| {
        !store.segments.has(it.position.segment) || it.header.after < last_without_target
    }) {
        index.remove(&page::page_name(front.first))?;
    }
    store.segments.cut(point.end)?;
    Ok((synced, point.pins))
}

/// Checks that the newest pages are intact and contiguous.
fn check(store: &Store, last: PageRecord, gap: u64) -> io::Result<()> {
    let mut this = last;
    for _ in 0..CHECKED_PAGES {
        let first = this.first;
        if this.read(store)?.is_none() {
            return Err(damaged(format!("page {first} is missing")));
        }
        if this.header.after <= gap {
            break;
        }
        match page::at_or_below(&store.index, first - 1)? {
            Some(earlier) if earlier.header.last == this.header.after => this = earlier,
            Some(_) => return Err(damaged(format!("revisions before {first} are missing"))),
            None => break,
        }
    }
    Ok(())
}
