//! Refuses a source that does not fit in the memory. A failed allocation would abort the process,
//! and at a container's limit the kernel would kill it.

use std::hint::black_box;

use super::error::SourceError;
use crate::platform;

pub(super) const NO_MEMORY: &str =
    "the source is too large for the memory that this process may use; split it by folder";

/// Fails unless `bytes` more fit in the memory limit and in the address space.
pub(super) fn check_room(bytes: usize) -> Result<(), SourceError> {
    let used = memory_stats::memory_stats().map_or(0, |stats| stats.physical_mem);
    let needed = used.saturating_add(bytes) as u64;
    let fits = platform::memory_bytes().is_none_or(|limit| needed <= limit);
    // The reserved bytes are never touched, so this is cheap.
    let mut room = Vec::<u8>::new();
    if fits && room.try_reserve_exact(bytes).is_ok() {
        black_box(room);
        Ok(())
    } else {
        Err(SourceError::NoMemory(NO_MEMORY.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_counts_although_the_kernel_would_grant_more() {
        let limit = platform::memory_bytes().unwrap();
        assert!(check_room(1 << 20).is_ok());
        assert!(check_room(usize::try_from(limit).unwrap()).is_err());
    }
}
