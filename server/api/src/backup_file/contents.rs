//! Both key spaces of a running node, in the stream format of `conclave backup`.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use conclave_base::runtime;
use conclave_core::node::read::backup::Backup;
use futures::stream::{self, BoxStream, StreamExt as _};

use super::{BOTH_PARTS, PaddedBackup};
use crate::multi::{MultiState, state_file};

/// Each part counts as a running backup until it is sent or dropped.
pub struct BackupContents {
    pub multi: Arc<MultiState>,
    pub snapshot: Backup,
}

/// Encodes what precedes the snapshot. Each step blocks.
fn multi_part(multi: &MultiState) -> impl Iterator<Item = io::Result<Vec<u8>>> + Send + use<> {
    // A state without keys still lists the changes that it has seen, which no restore uses.
    let state = (multi.keys() > 0).then(|| multi.clone());
    std::iter::once(Ok(BOTH_PARTS.to_vec())).chain(state_file::records(state.unwrap_or_default()))
}

impl BackupContents {
    /// Returns the encoded backup. The reader must stop at the first error.
    pub fn chunks(self) -> BoxStream<'static, io::Result<Bytes>> {
        let start = (multi_part(&self.multi), self.multi);
        let multi = stream::try_unfold(start, |(mut records, state)| async move {
            let (record, records) = runtime::blocking(move || (records.next(), records)).await?;
            io::Result::Ok(record.transpose()?.map(|it| (it.into(), (records, state))))
        });
        let snapshot = stream::try_unfold(self.snapshot, |mut snapshot| async move {
            Ok(snapshot.next_chunk().await?.map(|chunk| (chunk, snapshot)))
        });
        multi.chain(snapshot).boxed()
    }

    /// Returns the size of the encoded backup. That encodes the multi-master keys once more.
    pub(crate) async fn measure(&self) -> io::Result<u64> {
        let multi = self.multi.clone();
        let multi_bytes = runtime::blocking(move || {
            let lengths = multi_part(&multi).map(|record| Ok(record?.len() as u64));
            lengths.sum::<io::Result<u64>>()
        });
        Ok(multi_bytes.await?? + self.snapshot.bytes())
    }

    /// Returns the padded form, which begins with its length.
    pub(crate) async fn padded(self) -> io::Result<PaddedBackup> {
        let bytes = self.measure().await?;
        Ok(PaddedBackup::new(self.chunks(), bytes))
    }
}
