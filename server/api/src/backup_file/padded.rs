//! A backup in the form that `etcdctl snapshot save` accepts: whole blocks, and then their SHA-256.
//!
//! The blocks hold [`PADDED`], the backup's length as a big-endian `u64`, the backup, and zeros.

use std::io::{self, Read};

use bytes::Bytes;
use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};

use super::BOTH_PARTS;

/// The first bytes of a padded backup. As with [`BOTH_PARTS`], no snapshot begins with them.
pub const PADDED: &[u8; BOTH_PARTS.len()] = b"conclave padded 1\n";
const HEADER_BYTES: u64 = (PADDED.len() + size_of::<u64>()) as u64;
const BLOCK_BYTES: u64 = 512;

fn header(backup_bytes: u64) -> Vec<u8> {
    [&PADDED[..], &backup_bytes.to_be_bytes()].concat()
}

fn padding(backup_bytes: u64) -> Vec<u8> {
    let used = HEADER_BYTES + backup_bytes % BLOCK_BYTES;
    vec![0; (used.next_multiple_of(BLOCK_BYTES) - used) as usize]
}

/// A padded backup that is being written.
pub(crate) struct PaddedBackup {
    /// The size without the checksum.
    pub(crate) block_bytes: u64,
    /// The last chunk is the checksum. No chunk follows an error.
    pub(crate) chunks: BoxStream<'static, io::Result<Bytes>>,
}

impl PaddedBackup {
    pub(super) fn new(backup: BoxStream<'static, io::Result<Bytes>>, backup_bytes: u64) -> Self {
        let blocks = stream::once(ready(Ok(header(backup_bytes).into())))
            .chain(backup)
            .chain(stream::once(ready(Ok(padding(backup_bytes).into()))));
        let chunks = stream::try_unfold(Some((blocks, Sha256::new())), |open| async {
            let Some((mut blocks, mut checksum)) = open else {
                return Ok(None);
            };
            let Some(chunk) = blocks.try_next().await? else {
                let last = Bytes::copy_from_slice(&checksum.finalize());
                return Ok(Some((last, None)));
            };
            checksum.update(&chunk);
            Ok(Some((chunk, Some((blocks, checksum)))))
        });
        Self {
            block_bytes: (HEADER_BYTES + backup_bytes).next_multiple_of(BLOCK_BYTES),
            chunks: chunks.boxed(),
        }
    }
}

/// Reads the backup inside a padded one.
pub struct PaddedReader<R> {
    backup: io::Take<R>,
    backup_bytes: u64,
    checksum: Sha256,
}

impl<R: Read> PaddedReader<R> {
    /// `input` continues after [`PADDED`].
    pub fn new(mut input: R) -> io::Result<Self> {
        let mut length = [0; size_of::<u64>()];
        input.read_exact(&mut length)?;
        let backup_bytes = u64::from_be_bytes(length);
        let mut checksum = Sha256::new();
        checksum.update(header(backup_bytes));
        Ok(Self {
            backup: input.take(backup_bytes),
            backup_bytes,
            checksum,
        })
    }

    /// Checks that the padding and the checksum follow the backup, and nothing else.
    pub fn finish(mut self) -> io::Result<()> {
        let mut expected = padding(self.backup_bytes);
        self.checksum.update(&expected);
        expected.extend(self.checksum.finalize());

        let mut found = Vec::new();
        self.backup.set_limit(expected.len() as u64 + 1);
        self.backup.read_to_end(&mut found)?;
        if found != expected {
            let text = "the file does not end with its SHA-256";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        Ok(())
    }
}

impl<R: Read> Read for PaddedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.backup.read(buffer)?;
        self.checksum.update(&buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on_stream;

    use super::*;

    fn write(backup: &[u8]) -> Vec<u8> {
        let chunks = stream::iter([Ok(Bytes::copy_from_slice(backup))]);
        let padded = PaddedBackup::new(chunks.boxed(), backup.len() as u64);
        let file = Vec::from_iter(block_on_stream(padded.chunks).flat_map(Result::unwrap));
        assert_eq!(file.len() as u64, padded.block_bytes + 32);
        file
    }

    fn read(file: &[u8]) -> io::Result<Vec<u8>> {
        let mut reader = PaddedReader::new(file.strip_prefix(PADDED).unwrap())?;
        let mut backup = Vec::new();
        reader.read_to_end(&mut backup)?;
        reader.finish().map(|()| backup)
    }

    #[test]
    fn every_length_gives_whole_blocks_and_their_checksum() {
        for length in 0..1_100 {
            let backup = vec![7; length];
            let file = write(&backup);
            let (blocks, checksum) = file.split_at(file.len() / 512 * 512);
            assert_eq!(checksum, &Sha256::digest(blocks)[..]);
            assert_eq!(read(&file).unwrap(), backup);
            assert!(read(&[&file[..], &[0]].concat()).is_err(), "{length}");
        }
    }

    #[test]
    fn a_cut_or_a_changed_byte_is_found_anywhere() {
        let file = write(b"backup");
        for at in PADDED.len()..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 0xff;
            assert!(read(&changed).is_err(), "changed at {at}");
            assert!(read(&file[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_failed_backup_gets_no_checksum() {
        let failing = stream::iter([Err(io::ErrorKind::OutOfMemory.into())]);
        let chunks = PaddedBackup::new(failing.boxed(), 9).chunks;
        assert!(block_on_stream(chunks).last().unwrap().is_err());
    }
}
