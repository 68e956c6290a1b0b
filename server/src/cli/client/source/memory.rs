//! Refuses a source that does not fit in the memory. A failed allocation would abort the process.

use std::hint::black_box;

use super::error::SourceError;

pub(super) const NO_MEMORY: &str =
    "the source is too large for the memory that this process may use; split it by folder";

/// Fails unless `bytes` more can be allocated. They are never touched, so the check is cheap.
pub(super) fn check_room(bytes: usize) -> Result<(), SourceError> {
    let mut room = Vec::<u8>::new();
    let reserved = room.try_reserve_exact(bytes);
    black_box(room);
    reserved.map_err(|_no_room| SourceError::NoMemory(NO_MEMORY.to_owned()))
}
