//! Refuses a source that does not fit in the memory. A failed allocation would abort the process,
//! and at a container's limit the kernel would kill it.

use std::hint::black_box;
use std::io::{self, ErrorKind, Read};

use conclave_base::platform;

use super::error::SourceError;

pub(super) const NO_MEMORY: &str =
    "the source is too large for the memory that this process may use; split it by folder";

/// The free memory is checked each time that this much of a file has been read.
const READ_STEP_BYTES: usize = 4 << 20;

/// Reads to the end, or fails with `OutOfMemory`.
pub(super) fn read_all(mut input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let mut step = input.by_ref().take(READ_STEP_BYTES as u64);
        if step.read_to_end(&mut bytes)? < READ_STEP_BYTES {
            return Ok(bytes);
        }
        // Parsing needs this much later, so a file that is too large fails well below the limit.
        if check_room(2 * bytes.len()).is_err() {
            return Err(ErrorKind::OutOfMemory.into());
        }
    }
}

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
