//! Syncs a large file in steps. The log's syncs would wait behind one large sync on the same disk.

use std::fs::File;
use std::io::{self, Write};

use crate::platform::files;

pub const SYNC_STEP_BYTES: u64 = 4 << 20;

/// Appends to a file, and syncs it whenever its length reaches a multiple of the step. The last sync is
/// left to the caller.
pub struct BulkWriter<'a> {
    pub file: &'a File,
    pub length: &'a mut u64,
}

impl Write for BulkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = (SYNC_STEP_BYTES - *self.length % SYNC_STEP_BYTES) as usize;
        let written = self.file.write(&bytes[..bytes.len().min(room)])?;
        *self.length += written as u64;
        // A backup may go to a pipe.
        if written == room && files::is_on_disk(self.file)? {
            files::sync_shared(self.file, File::sync_data)?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
