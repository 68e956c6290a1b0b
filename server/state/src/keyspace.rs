//! Keys and their records, with incrementally maintained size, digest, deadlines and use of quotas.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    Expiry, Key, KeyCondition, Labels, LeaseId, Lifetime, Put, Quotas, Record, Span, Stamps,
};

/// Estimated memory of a key's entry in the index of leases, bytes.
const LEASED_KEY_BYTES: u64 = 64;

/// A record with its cached digest, so that removal need not hash the record again.
#[derive(Debug, Clone)]
struct HashedRecord {
    record: Arc<Record>,
    digest: u64,
}

impl HashedRecord {
    fn new(key: &Key, record: Arc<Record>) -> Self {
        let digest = hash(key, &record);
        Self { record, digest }
    }
}

/// All keys at one revision.
#[derive(Debug, Clone, Default)]
pub(super) struct KeySpace {
    keys: OrdMap<Key, HashedRecord>,
    /// Keys with a TTL, ordered by deadline in log time.
    deadlines: OrdSet<(u64, Key)>,
    /// Keys under a lease, and their number per lease.
    pub(super) leased: OrdSet<(LeaseId, Key)>,
    pub(super) leased_counts: OrdMap<LeaseId, usize>,
    bytes: u64,
    /// Size of all content types, origins and authors, which a snapshot repeats for each key.
    pub(super) label_bytes: u64,
    pub(super) quotas: Quotas,
    footprint: u64,
    hash: u64,
}

/// The revision, times, origin and author that a write stores in its records.
pub(super) struct WriteStamp<'a> {
    pub(super) index: u64,
    pub(super) now_ms: u64,
    pub(super) origin: &'a Arc<str>,
    /// `None` before format 6.
    pub(super) author: Option<&'a str>,
    /// 0 before format 6.
    pub(super) wall_time_ms: u64,
}

impl KeySpace {
    /// Writes a key; returns the new and the previous record.
    pub(super) fn put(
        &mut self,
        context: &WriteStamp<'_>,
        put: &Put,
    ) -> (Arc<Record>, Option<Arc<Record>>) {
        // Most writes overwrite a key, so that case takes a single tree lookup.
        let Some(slot) = self.keys.get_mut(&put.key) else {
            let record = Arc::new(next_record(context, put, None));
            self.insert(&put.key, record.clone());
            return (record, None);
        };
        let record = Arc::new(next_record(context, put, Some(&slot.record)));
        let new = HashedRecord::new(&put.key, record.clone());
        let previous = std::mem::replace(slot, new.clone());
        // `forget` must come first: if both records have the same deadline, it would otherwise
        // remove the new record's entry from `deadlines`.
        self.forget(&put.key, &previous);
        self.count(&put.key, &new);
        (record, Some(previous.record))
    }

    pub(super) fn insert(&mut self, key: &Key, record: Arc<Record>) {
        let slot = HashedRecord::new(key, record);
        self.count(key, &slot);
        self.keys.insert(key.clone(), slot);
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Arc<Record>> {
        let old = self.keys.remove(key)?;
        self.forget(key, &old);
        Some(old.record)
    }

    /// Returns the key with the earliest deadline, if it has expired at log time `now_ms`.
    pub(super) fn due(&self, now_ms: u64) -> Option<Key> {
        let (at, key) = self.deadlines.get_min()?;
        (*at <= now_ms).then(|| key.clone())
    }

    fn count(&mut self, key: &Key, slot: &HashedRecord) {
        self.quotas.count(key, &slot.record);
        self.bytes += size(key, &slot.record);
        self.label_bytes += label_size(&slot.record);
        self.footprint += record_footprint(key, &slot.record);
        self.hash = self.hash.wrapping_add(slot.digest);
        match slot.record.expiry() {
            Expiry::Never => {}
            Expiry::At(at) => drop(self.deadlines.insert((at, key.clone()))),
            Expiry::Lease(id) => {
                self.leased.insert((id, key.clone()));
                *self.leased_counts.entry(id).or_insert(0) += 1;
            }
        }
    }

    fn forget(&mut self, key: &Key, slot: &HashedRecord) {
        self.quotas.forget(key, &slot.record);
        self.bytes -= size(key, &slot.record);
        self.label_bytes -= label_size(&slot.record);
        self.footprint -= record_footprint(key, &slot.record);
        self.hash = self.hash.wrapping_sub(slot.digest);
        match slot.record.expiry() {
            Expiry::Never => {}
            Expiry::At(at) => drop(self.deadlines.remove(&(at, key.clone()))),
            Expiry::Lease(id) => {
                self.leased.remove(&(id, key.clone()));
                match self.count_of_lease(id) {
                    0 | 1 => self.leased_counts.remove(&id),
                    count => self.leased_counts.insert(id, count - 1),
                };
            }
        }
    }

    pub(super) fn of_lease(&self, id: LeaseId) -> impl Iterator<Item = &Key> {
        let from_first = self.leased.range((id, Key::LEAST)..);
        from_first.map_while(move |(lease, key)| (*lease == id).then_some(key))
    }

    pub(super) fn count_of_lease(&self, id: LeaseId) -> usize {
        self.leased_counts.get(&id).copied().unwrap_or(0)
    }

    pub(super) fn span<'a>(
        &'a self,
        span: &Span,
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> + use<'a> {
        // A look-up is cheaper than a range, which needs a cursor for each end.
        let (one, many) = match span {
            Span::Key(key) => (self.keys.get_key_value(&key[..]), None),
            Span::Range {
                start,
                end: Some(end),
            } if end <= start => (None, None),
            Span::Range { start, end } => {
                let end = end
                    .as_ref()
                    .map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]));
                (
                    None,
                    Some(
                        self.keys
                            .range::<_, [u8]>((Bound::Included(&start[..]), end)),
                    ),
                )
            }
        };
        let all = one.into_iter().chain(many.into_iter().flatten());
        all.map(|(key, slot)| (key, &slot.record))
    }

    pub(super) fn next_deadline_ms(&self) -> Option<u64> {
        self.deadlines.get_min().map(|(at, _)| *at)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn footprint(&self) -> u64 {
        self.footprint
    }

    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Arc<Record>> {
        self.keys.get(key).map(|slot| &slot.record)
    }

    pub(super) fn from<'a>(
        &'a self,
        start: &'a [u8],
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<Record>)> {
        self.keys
            .range::<_, [u8]>((Bound::Included(start), Bound::Unbounded))
            .map(|(key, slot)| (key, &slot.record))
    }
}

/// Estimates the memory that one stored value takes, in bytes: its data, the allocator's rounding,
/// the record and its entries in the trees.
#[must_use]
pub fn footprint(key: &[u8], value: &[u8], content_type: &str) -> u64 {
    const ENTRY_BYTES: usize = 320;
    let data = key.len() + value.len() + content_type.len();
    (data + data / 8 + ENTRY_BYTES) as u64
}

/// Estimates the memory that a key and its record take, in bytes.
#[must_use]
pub fn record_footprint(key: &Key, record: &Record) -> u64 {
    let index = record.lease().map_or(0, |_| LEASED_KEY_BYTES);
    footprint(key, &record.value, record.content_type()) + index
}

/// Returns whether a condition holds for a record, or for a missing key.
pub(super) fn holds(condition: &KeyCondition, current: Option<&Record>) -> bool {
    condition
        .exists
        .is_none_or(|wanted| wanted == current.is_some())
        && condition
            .mod_revision
            .is_none_or(|wanted| current.is_some_and(|record| record.mod_revision == wanted))
        && condition
            .value
            .as_ref()
            .is_none_or(|wanted| current.is_some_and(|record| *record.value == **wanted))
}

fn next_record(context: &WriteStamp<'_>, put: &Put, current: Option<&Arc<Record>>) -> Record {
    let labels = Labels::with_author(&put.content_type, context.origin, context.author);
    let stamps = Stamps {
        create_revision: current.map_or(context.index, |old| old.create_revision),
        mod_revision: context.index,
        version: current.map_or(1, |old| old.version + 1),
    };
    let expiry = match put.lifetime {
        Lifetime::Forever => Expiry::Never,
        Lifetime::Ttl(ttl_ms) => Expiry::At(context.now_ms.saturating_add(ttl_ms)),
        Lifetime::Lease(id) => Expiry::Lease(id),
    };
    Record::new(put.value[..].into(), labels, stamps, expiry).written_at(context.wall_time_ms)
}

fn label_size(record: &Record) -> u64 {
    (record.content_type().len() + record.origin().len() + record.author_bytes()) as u64
}

fn size(key: &Key, record: &Record) -> u64 {
    (key.len() + record.value.len()) as u64
}

/// Each part is hashed with the digest of the parts before it as its seed.
fn hash(key: &Key, record: &Record) -> u64 {
    let mut stamps = [0; 4 * 8];
    let numbers = [
        record.create_revision,
        record.mod_revision,
        record.version,
        match record.expiry() {
            Expiry::Never | Expiry::Lease(_) => 0,
            Expiry::At(at) => at.wrapping_add(1),
        },
    ];
    for (chunk, number) in stamps.chunks_exact_mut(8).zip(numbers) {
        chunk.copy_from_slice(&number.to_le_bytes());
    }
    let parts = [
        key.as_bytes(),
        record.content_type().as_bytes(),
        record.origin().as_bytes(),
        &stamps,
        &record.value,
    ];
    let digest = parts
        .into_iter()
        .fold(record.lease().map_or(0, |id| id.0), |seed, part| {
            xxh3_64_with_seed(part, seed)
        });
    let Some((author, modified_ms)) = record.authorship() else {
        return digest;
    };
    let digest = xxh3_64_with_seed(&modified_ms.to_le_bytes(), digest);
    author.map_or(digest, |name| xxh3_64_with_seed(name.as_bytes(), digest))
}
