//! The rows of a folder's Keys tab.

use std::ops::Range;

use conclave_shared::{Envelope, api::folders::Usage};

use crate::model::{
    invisible::visible,
    key_id,
    plan::{counted, value_of},
    text::size,
    value::{kubernetes, secret::is_secret},
};

/// Characters of a value that a row shows.
const START_CHARS: usize = 80;
/// Largest value that is read for its row, bytes.
const READ_BYTES: u64 = 16 << 10;
/// Bytes of known values that are read again to save a request.
const REREAD_BYTES: u64 = 4 << 10;
/// The reason why a row has no value yet.
const UNREAD: &str = "not loaded";
/// Bars of keys, unless the chart of subfolders beside them leaves room for more.
const KEY_BARS: usize = 3;

/// A key with the start of its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FolderKey {
    pub id: String,
    /// The start of the value, or the reason why there is none.
    pub start: Result<String, &'static str>,
    pub bytes: u64,
    pub revision: u64,
    /// Time and author of the last change, if the history has them.
    pub written: Option<(u64, String)>,
}

impl FolderKey {
    #[must_use]
    pub fn of(record: Envelope) -> Self {
        let (id, value) = (key_id::of_record(&record), value_of(record));
        Self {
            start: value_start(&id, &value.bytes),
            id,
            bytes: value.bytes.len() as u64,
            revision: value.revision,
            written: None,
        }
    }

    /// Makes a row from a listing without values, unless `known` has it.
    #[must_use]
    pub fn listed(record: Envelope, known: &[Self]) -> Self {
        let bytes = record.value_bytes.unwrap_or_default();
        let mut key = Self {
            bytes,
            ..Self::of(record)
        };
        if key.start == Err("empty") && bytes > 0 {
            key.start = Err(if bytes > READ_BYTES { "large" } else { UNREAD });
        }
        let same = known.iter().find(|it| it.is_same_version(&key));
        same.cloned().unwrap_or(key)
    }

    #[must_use]
    pub fn is_same_version(&self, other: &Self) -> bool {
        self.revision == other.revision && self.id == other.id
    }

    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.start == Err(UNREAD)
    }
}

/// Groups the rows that need their value into runs, each of which one listing can read.
#[must_use]
pub fn unread_runs(keys: &[FolderKey]) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    let mut between = 0;
    for (at, key) in keys.iter().enumerate() {
        if !key.is_unread() {
            between += key.bytes;
            continue;
        }
        match runs.last_mut() {
            Some(run) if between <= REREAD_BYTES => run.end = at + 1,
            _ => runs.push(at..at + 1),
        }
        between = 0;
    }
    runs
}

pub(in crate::model) fn value_start(id: &str, value: &[u8]) -> Result<String, &'static str> {
    if is_secret(id, value) {
        return Err("secret");
    }
    if let Some(title) = kubernetes::title(value) {
        return Ok(title);
    }
    let text = match str::from_utf8(value) {
        Ok("") => return Err("empty"),
        Ok(text) if !text.contains('\0') => text,
        _ => return Err("binary"),
    };
    let mut start: String = text.chars().take(START_CHARS).collect();
    if start.len() < text.len() {
        start.push('…');
    }
    if start.trim_end().contains('\n') {
        start = start.split_whitespace().collect::<Vec<_>>().join(" ");
    }
    Ok(visible(&start))
}

/// One page of a folder's keys.
#[derive(Debug)]
pub struct FolderPage {
    pub keys: Vec<FolderKey>,
    /// The id at which the next page starts.
    pub next: Option<String>,
}

/// A bar in the chart of a folder's space.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpaceBar {
    /// A subfolder's prefix or a key's id.
    pub id: String,
    pub amount: String,
    /// The share of the whole folder.
    pub percent: u64,
}

/// Returns the bars of the largest subfolders, or of the largest keys.
#[must_use]
pub fn bars(usage: &Usage, of_folders: bool) -> Vec<SpaceBar> {
    let bar = |id, bytes: u64, before: &str| SpaceBar {
        id,
        amount: format!("{before}{}", size(bytes)),
        percent: bytes * 100 / usage.bytes.max(1),
    };
    if of_folders {
        usage
            .folders
            .iter()
            .map(|it| bar(it.prefix.clone(), it.bytes, &(counted(it.keys) + ", ")))
            .collect()
    } else {
        usage
            .largest
            .iter()
            .take(usage.folders.len().max(KEY_BARS))
            .map(|it| {
                bar(
                    key_id::of_fields(&it.key, it.key_base64.as_deref()),
                    it.bytes,
                    "",
                )
            })
            .collect()
    }
}
