//! The rows of a folder's tabs Keys and Space.

use std::ops::Range;

use conclave_shared::{
    Envelope, KeyPage,
    api::{folders::Usage, quotas::QuotaInfo},
};

use crate::model::{
    events::row::author,
    invisible::visible,
    key_id,
    plan::{counted, value_of},
    text::{age, grouped, size},
    value::{kubernetes, secret::is_secret},
};

/// Characters of a value that a row shows.
const START_CHARS: usize = 80;
/// Largest value that is read for its row, bytes.
const MAX_READ_BYTES: u64 = 16 << 10;
/// Bytes of known values that are read again to save a request.
const MAX_REREAD_BYTES: u64 = 4 << 10;
/// The reason why a row has no value yet.
const UNREAD: &str = "not loaded";
/// Keys of one page.
const PAGE_KEYS: usize = 50;

/// A key with the start of its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FolderKey {
    pub id: String,
    /// The start of the value, or the reason why there is none.
    pub start: Result<String, &'static str>,
    pub bytes: u64,
    pub revision: u64,
    /// The rest of the TTL when the key was listed.
    pub ttl_ms: Option<u64>,
    pub has_lease: bool,
    /// Time and author of the last change, if the record or the history has them.
    pub written: Option<(u64, String)>,
}

impl FolderKey {
    #[must_use]
    pub fn of(record: Envelope) -> Self {
        let (ttl_ms, has_lease) = (record.ttl_ms, record.lease.is_some());
        let written = record
            .modified_ms
            .map(|ms| (ms, author(record.modified_by.as_deref())));
        let (id, value) = (key_id::of_record(&record), value_of(record));
        Self {
            start: value_start(&id, &value.bytes),
            id,
            bytes: value.bytes.len() as u64,
            revision: value.revision,
            ttl_ms,
            has_lease,
            written,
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
            key.start = Err(if bytes > MAX_READ_BYTES {
                "large"
            } else {
                UNREAD
            });
        }
        if let Some(same) = known.iter().find(|it| it.is_same_version(&key)) {
            (key.start, key.written) = (same.start.clone(), same.written.clone());
        }
        key
    }

    /// Returns the start of the value, or the words that stand for it.
    #[must_use]
    pub fn preview(&self) -> String {
        match self.start.as_deref() {
            Ok(start) => start.to_owned(),
            Err(&"secret") => "Secret".to_owned(),
            Err(&"empty") => "Empty".to_owned(),
            Err(&"binary") => format!("Binary, {}", size(self.bytes)),
            Err(&"large") => format!("Large value, {}", size(self.bytes)),
            Err(_) => size(self.bytes),
        }
    }

    /// Says how the key expires, some time after it was listed. Empty if it never does.
    #[must_use]
    pub fn expiry(&self, elapsed_ms: u64) -> String {
        match self.ttl_ms.map(|it| it.saturating_sub(elapsed_ms)) {
            Some(0) => "Expiring".to_owned(),
            Some(left_ms) => format!("{} left", age(left_ms)),
            None if self.has_lease => "Lease".to_owned(),
            None => String::new(),
        }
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
            Some(run) if between <= MAX_REREAD_BYTES => run.end = at + 1,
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

/// A subfolder with the number of its keys in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subfolder {
    pub prefix: String,
    pub amount: String,
}

/// One page of a folder's children.
#[derive(Debug)]
pub struct FolderPage {
    pub folders: Vec<Subfolder>,
    pub keys: Vec<FolderKey>,
    /// The id at which the next page starts.
    pub next: Option<String>,
}

impl FolderPage {
    /// Takes the first keys of a listing, and all of its subfolders after `listed`, the last one on an
    /// earlier page. A listing is longer than a page, so that subfolders come before keys.
    #[must_use]
    pub fn of(listing: &KeyPage, listed: &str, known: &[FolderKey]) -> Self {
        let mut folders = Vec::new();
        for folder in listing.folders.iter().filter(|it| *it.prefix > *listed) {
            let amount = if folder.capped {
                format!("{}+ keys", grouped(folder.count))
            } else {
                counted(folder.count)
            };
            let prefix = folder.prefix.clone();
            folders.push(Subfolder { prefix, amount });
        }
        let row = |record: &Envelope| FolderKey::listed(record.clone(), known);
        let keys: Vec<FolderKey> = listing.keys.iter().take(PAGE_KEYS).map(row).collect();
        let after_keys = keys.last().and_then(|it| key_id::after(&it.id));
        let last_folder = listing.folders.last();
        let after_folders = last_folder.and_then(|it| key_id::after_prefix(&it.prefix));
        let next = match (after_keys, after_folders) {
            (after_keys, _) if listing.keys.len() > PAGE_KEYS => after_keys,
            _ if listing.next.is_none() => None,
            (Some(one), Some(other)) if key_id::order(&one, &other).is_lt() => Some(other),
            (one, other) => one.or(other),
        };
        Self {
            folders,
            keys,
            next,
        }
    }
}

/// A bar in the chart of a folder's space.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpaceBar {
    /// A subfolder's or a quota's prefix, or a key's id.
    pub id: String,
    pub amount: String,
    /// The share of the whole folder, or of the quota.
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

/// Returns the bar of a quota, which may be set below its present use.
#[must_use]
pub fn quota_bar(quota: &QuotaInfo) -> SpaceBar {
    let (used, limit) = (quota.used_bytes, quota.limit_bytes);
    let (percent, state) = match used < limit {
        true => (used * 100 / limit, ""),
        false => (100, "Full: "),
    };
    SpaceBar {
        id: quota.prefix.clone(),
        amount: format!("{state}{} of {}", size(used), size(limit)),
        percent,
    }
}
