//! Judges a plan of several transactions against the quotas, and divides it into parts that pass.
//!
//! A cluster judges each transaction alone, by its net change. So the writes that take space come
//! first, and each is preceded by only as many writes that free space as it needs. The others follow.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use conclave_shared::api::quotas::QuotaInfo;
use conclave_shared::plan::PartRoom;

use crate::quota_bytes;

/// A key, and its value before and after a write.
pub type ValueChange<'a> = (&'a [u8], Option<&'a [u8]>, Option<&'a [u8]>);

/// Changes that must share a transaction.
struct SizedWrite {
    operations: usize,
    bytes: usize,
    deletes: bool,
    /// The index of each quota whose use changes, outermost first, and that change in bytes.
    growth: Vec<(usize, i64)>,
}

impl SizedWrite {
    fn grows(&self) -> bool {
        self.growth.iter().any(|(_, bytes)| *bytes > 0)
    }

    fn frees(&self, quota: usize) -> bool {
        self.growth.iter().any(|it| it.0 == quota && it.1 < 0)
    }

    /// Space in an inner quota is spent there, before an outer quota asks for it. A smaller value
    /// comes before a delete, because readers miss no key then.
    fn rank(&self) -> (bool, bool, isize) {
        let depth = self.growth.len().cast_signed();
        if self.grows() {
            (false, false, -depth)
        } else {
            (true, self.deletes, depth)
        }
    }
}

/// A quota that refuses a plan.
#[derive(Debug)]
pub struct QuotaExcess {
    pub quota: QuotaInfo,
    /// The use after the plan. `None` if that is allowed, but one part would grow an exceeded quota.
    final_bytes: Option<u64>,
}

impl fmt::Display for QuotaExcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, limit) = (&self.quota.prefix, self.quota.limit_bytes);
        match self.final_bytes {
            Some(bytes) => write!(
                f,
                "the whole change would take the prefix `{prefix}` to {bytes} bytes, above its quota of {limit} bytes"
            ),
            None => write!(
                f,
                "the prefix `{prefix}` is above its quota of {limit} bytes, and one part of this change would grow it"
            ),
        }?;
        f.write_str("; delete keys there, or have the quota raised")
    }
}

pub struct QuotaPlan {
    /// Sorted by prefix, so an inner quota follows its outer ones.
    quotas: Vec<QuotaInfo>,
    writes: Vec<SizedWrite>,
}

/// An exceeded quota still accepts a transaction that does not grow it.
fn free_bytes(quota: &QuotaInfo) -> i64 {
    i64::try_from(quota.limit_bytes.saturating_sub(quota.used_bytes)).unwrap_or(i64::MAX)
}

/// Takes the space of a new key from the quotas. Returns false if one of them lacks it.
pub fn take_space(quotas: &mut [QuotaInfo], key: &[u8], value: &[u8]) -> bool {
    let mut above = quotas
        .iter_mut()
        .filter(|it| key.starts_with(it.prefix.as_bytes()));
    above.all(|quota| {
        quota.used_bytes += quota_bytes(key, value);
        quota.used_bytes <= quota.limit_bytes
    })
}

impl QuotaPlan {
    pub fn new(mut quotas: Vec<QuotaInfo>) -> Self {
        quotas.sort_by(|one, other| one.prefix.cmp(&other.prefix));
        quotas.dedup_by(|one, other| one.prefix == other.prefix);
        let writes = Vec::new();
        Self { quotas, writes }
    }

    /// Adds changes that must share a transaction, and take `bytes` of its room.
    pub fn add(&mut self, changes: &[ValueChange<'_>], bytes: usize) {
        let mut growth = BTreeMap::<usize, i64>::new();
        for &(key, before, after) in changes {
            let size = |value: Option<_>| value.map_or(0, |it| quota_bytes(key, it).cast_signed());
            for (at, quota) in self.quotas.iter().enumerate() {
                if key.starts_with(quota.prefix.as_bytes()) {
                    *growth.entry(at).or_default() += size(after) - size(before);
                }
            }
        }
        self.writes.push(SizedWrite {
            operations: changes.len(),
            bytes,
            deletes: changes.iter().any(|(_, _, after)| after.is_none()),
            growth: growth.into_iter().filter(|it| it.1 != 0).collect(),
        });
    }

    /// Returns false if no write takes space in a quota, so that any division passes.
    pub fn grows(&self) -> bool {
        self.writes.iter().any(SizedWrite::grows)
    }

    /// Returns false if the plan fits even without the space that it frees.
    pub fn needs_freed_space(&self) -> bool {
        self.check(|bytes| bytes.max(0)).is_err()
    }

    fn check(&self, counted: fn(i64) -> i64) -> Result<(), QuotaExcess> {
        let mut growth = vec![0; self.quotas.len()];
        for &(quota, bytes) in self.writes.iter().flat_map(|it| &it.growth) {
            growth[quota] += counted(bytes);
        }
        for (at, quota) in self.quotas.iter().enumerate().rev() {
            if growth[at] > free_bytes(quota) {
                return Err(self.excess(at, quota.used_bytes.checked_add_signed(growth[at])));
            }
        }
        Ok(())
    }

    fn excess(&self, quota: usize, final_bytes: Option<u64>) -> QuotaExcess {
        QuotaExcess {
            quota: self.quotas[quota].clone(),
            final_bytes,
        }
    }

    /// Judges the whole plan, and returns up to `max_parts` parts. A part has the indexes of its
    /// writes, in the order in which they were added.
    pub fn parts(
        mut self,
        room: PartRoom,
        max_parts: usize,
    ) -> Result<Vec<Vec<usize>>, QuotaExcess> {
        self.check(|bytes| bytes)?;
        let (mut left, mut parts) = (Vec::from_iter(0..self.writes.len()), Vec::new());
        left.sort_by_key(|at| self.writes[*at].rank());
        while !left.is_empty() && parts.len() < max_parts {
            let mut part = self.next_part(&left, room)?;
            part.sort_unstable();
            for &(quota, bytes) in part.iter().flat_map(|at| &self.writes[*at].growth) {
                let used = &mut self.quotas[quota].used_bytes;
                *used = used.saturating_add_signed(bytes);
            }
            left.retain(|at| part.binary_search(at).is_err());
            parts.push(part);
        }
        Ok(parts)
    }

    /// Takes writes from `left` until a transaction is full. Every beginning of the result fits.
    fn next_part(&self, left: &[usize], mut room: PartRoom) -> Result<Vec<usize>, QuotaExcess> {
        let mut free = Vec::from_iter(self.quotas.iter().map(free_bytes));
        let frees = |quota| left.iter().filter(move |at| self.writes[**at].frees(quota));
        let mut freeing = Vec::from_iter((0..free.len()).map(frees));
        let (mut part, mut taken, mut tight_end) = (Vec::new(), BTreeSet::new(), None);
        for &next in left {
            let (start, mut waiting) = (part.len(), vec![next]);
            while let Some(at) = waiting.pop().filter(|at| !taken.contains(at)) {
                let write = &self.writes[at];
                if let Some(&(quota, _)) = write.growth.iter().rfind(|it| it.1 > free[it.0]) {
                    let first = freeing[quota].find(|it| !taken.contains(*it));
                    waiting.extend([at, *first.ok_or_else(|| self.excess(quota, None))?]);
                    // What a part frees in an exceeded quota and does not use, no later part may use.
                    if self.quotas[quota].used_bytes > self.quotas[quota].limit_bytes {
                        tight_end = Some(start);
                    }
                    continue;
                }
                if !room.take(write.operations, write.bytes) && !part.is_empty() {
                    // A delete stays with the write that needs its space.
                    let tight_end = tight_end.filter(|_| self.writes[next].grows());
                    let end = tight_end.into_iter().chain([start]).find(|end| *end > 1);
                    part.truncate(end.unwrap_or(usize::MAX));
                    return Ok(part);
                }
                for &(quota, bytes) in &write.growth {
                    free[quota] = free[quota].saturating_sub(bytes);
                }
                taken.insert(at);
                part.push(at);
            }
        }
        Ok(part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write has a key, and the size of its value before and after. The limits are of `p/` and
    /// `p/i/`, and both have 10,000 bytes in use. A part holds three writes.
    fn parts(
        limits: [u64; 2],
        writes: &[(&str, Option<usize>, Option<usize>)],
    ) -> Result<Vec<Vec<usize>>, String> {
        let quota = |(prefix, limit_bytes): (&str, u64)| QuotaInfo {
            prefix: prefix.to_owned(),
            limit_bytes,
            used_bytes: 10_000,
        };
        let mut plan = QuotaPlan::new(["p/", "p/i/"].into_iter().zip(limits).map(quota).collect());
        for (key, before, after) in writes {
            let [before, after] = [before, after].map(|size| size.map(|it| vec![0; it]));
            plan.add(&[(key.as_bytes(), before.as_deref(), after.as_deref())], 1);
        }
        let room = PartRoom {
            keys: 3,
            ..PartRoom::EMPTY
        };
        plan.parts(room, usize::MAX).map_err(|it| it.to_string())
    }

    #[test]
    fn space_is_freed_only_when_and_where_it_is_needed() {
        let writes = [
            ("p/a", Some(0), None),
            ("p/b", Some(400), Some(0)),
            ("p/c", None, Some(0)),
            ("p/d", None, Some(0)),
            ("p/i/a", Some(0), None),
            ("p/i/b", None, Some(0)),
        ];
        for (limits, wanted) in [
            ([u64::MAX; 2], vec![vec![2, 3, 5], vec![0, 1, 4]]),
            ([u64::MAX, 1], vec![vec![2, 4, 5], vec![0, 1, 3]]),
            ([10_700, 20_000], vec![vec![2, 5], vec![0, 1, 3], vec![4]]),
        ] {
            assert_eq!(parts(limits, &writes), Ok(wanted), "{limits:?}");
        }
    }

    #[test]
    fn no_part_grows_an_exceeded_quota() {
        let mut writes = vec![("p/a", Some(30), Some(0))];
        writes.extend([("p/b", Some(0), Some(10)); 3]);
        let refusal = parts([1, 1], &writes).unwrap_err();
        assert!(refusal.contains("`p/` is above"), "{refusal}");
        assert_eq!(
            parts([10_000, 1], &writes),
            Ok(vec![vec![0, 1, 2], vec![3]])
        );
    }
}
