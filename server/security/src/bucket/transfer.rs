//! Uploads and downloads of one object, with bounded memory and no temporary file.

use std::io::{self, Read};
use std::mem;

use bytes::{Buf as _, Bytes};
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::{
    GetOptions, GetRange, MultipartId, ObjectStore as _, ObjectStoreExt as _, PutPayload,
};

use super::client::Bucket;
use super::error::{BucketAction, BucketError, BucketErrorKind, RequestFault};
use super::url::BucketUrl;

/// S3 demands at least 5 MiB for each part but the last.
pub(super) const PART_BYTES: usize = 8 << 20;
/// Half of S3's limit, because an upload knows its size only roughly.
const PLANNED_PARTS: u64 = 5_000;

/// A multipart upload, which holds one part in memory. Its parts are equal, as some providers demand.
///
/// The object appears only with [`Self::complete`]. The provider bills the parts until then, or until
/// [`Self::abort`].
pub struct BucketUpload {
    bucket: Bucket,
    url: BucketUrl,
    id: MultipartId,
    part_bytes: usize,
    sent: Vec<PartId>,
    sent_bytes: u64,
    unsent: Vec<Bytes>,
    unsent_bytes: usize,
}

impl BucketUpload {
    /// Begins the upload of about `expected` bytes.
    pub fn begin(bucket: &Bucket, url: &BucketUrl, expected: u64) -> Result<Self, BucketError> {
        let path = url.path();
        let request = || bucket.store.create_multipart(&path);
        let id = bucket.call(BucketAction::Upload, url, request)?;
        Ok(Self {
            bucket: bucket.clone(),
            url: url.clone(),
            id,
            part_bytes: PART_BYTES.max((expected / PLANNED_PARTS) as usize),
            sent: Vec::new(),
            sent_bytes: 0,
            unsent: Vec::new(),
            unsent_bytes: 0,
        })
    }

    /// Adds bytes, and sends each part that they fill. After an error, only abort the upload.
    pub fn write(&mut self, mut chunk: Bytes) -> Result<(), BucketError> {
        while !chunk.is_empty() {
            let length = chunk.len().min(self.part_bytes - self.unsent_bytes);
            self.unsent.push(chunk.split_to(length));
            self.unsent_bytes += length;
            if self.unsent_bytes == self.part_bytes {
                self.send_part()?;
            }
        }
        Ok(())
    }

    /// Sends what was written as one part. Only the last part may be short.
    pub fn send_part(&mut self) -> Result<(), BucketError> {
        let payload = PutPayload::from_iter(mem::take(&mut self.unsent));
        self.sent_bytes += mem::take(&mut self.unsent_bytes) as u64;
        let (path, index) = (self.url.path(), self.sent.len());
        let request = || {
            self.bucket
                .store
                .put_part(&path, &self.id, index, payload.clone())
        };
        let part = self.bucket.call(BucketAction::Upload, &self.url, request)?;
        self.sent.push(part);
        Ok(())
    }

    /// Sends the last part, and gives the object its name.
    pub fn complete(&mut self) -> Result<(), BucketError> {
        if self.unsent_bytes > 0 {
            self.send_part()?;
        }
        let (path, parts) = (self.url.path(), mem::take(&mut self.sent));
        let request = || {
            self.bucket
                .store
                .complete_multipart(&path, &self.id, parts.clone())
        };
        let Err(error) = self.bucket.call(BucketAction::Upload, &self.url, request) else {
            return Ok(());
        };
        // The server may have completed the upload while its response was lost. It then refuses the
        // repetition.
        match BucketDownload::begin(&self.bucket, &self.url) {
            Ok(object) if object.bytes == self.sent_bytes => Ok(()),
            _ => Err(error),
        }
    }

    /// Discards the parts, unless they are gone already.
    pub fn abort(&self) -> Result<(), BucketError> {
        let path = self.url.path();
        let request = || self.bucket.store.abort_multipart(&path, &self.id);
        match self.bucket.call(BucketAction::Abort, &self.url, request) {
            Err(error) if error.kind == BucketErrorKind::Missing => Ok(()),
            result => result,
        }
    }
}

/// An object as a blocking reader. It reports the end only after the object's last byte, and every
/// read after a failure fails too. A cut download resumes for as long as it makes progress.
pub struct BucketDownload {
    bucket: Bucket,
    url: BucketUrl,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
    e_tag: Option<String>,
    /// The object's size.
    pub bytes: u64,
    pub received_bytes: u64,
    /// A parser of the bytes may reword a read's error, or take it for damage.
    pub failure: Option<BucketError>,
}

impl BucketDownload {
    pub fn begin(bucket: &Bucket, url: &BucketUrl) -> Result<Self, BucketError> {
        let path = url.path();
        let object = bucket.call(BucketAction::Download, url, || bucket.store.get(&path))?;
        let (bytes, e_tag) = (object.meta.size, object.meta.e_tag.clone());
        Ok(Self {
            bucket: bucket.clone(),
            url: url.clone(),
            chunks: object.into_stream(),
            chunk: Bytes::new(),
            e_tag,
            bytes,
            received_bytes: 0,
            failure: None,
        })
    }

    /// Returns the next bytes of an object that has more. Each call has its own retries.
    fn next_chunk(&mut self) -> Result<Bytes, RequestFault> {
        let mut failures: u32 = 0;
        loop {
            let fault = match self.bucket.wait(self.chunks.try_next()) {
                Ok(Some(chunk)) => return Ok(chunk),
                Ok(None) => RequestFault::Invalid,
                Err(error) => RequestFault::of(&error),
            };
            let may_resume = match failures.checked_sub(1) {
                // A pause would only slow down a line that is cut regularly.
                None => fault.is_transient(),
                Some(retries) => self.bucket.pause_for_retry(&fault, retries),
            };
            if !may_resume {
                return Err(fault);
            }
            failures += 1;
            match self.resume() {
                // The server serves no ranges, so the cut is what must be repaired.
                Err(RequestFault::Invalid) => return Err(fault),
                resumed => resumed?,
            }
        }
    }

    /// Requests the bytes that have not arrived.
    fn resume(&mut self) -> Result<(), RequestFault> {
        let path = self.url.path();
        let options = GetOptions {
            range: Some(GetRange::Bounded(self.received_bytes..self.bytes)),
            ..GetOptions::default()
        };
        let request = || self.bucket.store.get_opts(&path, options.clone());
        let rest = self.bucket.send(request)?;
        if rest.meta.size != self.bytes || rest.meta.e_tag != self.e_tag {
            return Err(RequestFault::Replaced);
        }
        self.chunks = rest.into_stream();
        Ok(())
    }

    fn explain(&self, fault: &RequestFault) -> BucketError {
        let action = BucketAction::Download;
        let error = match self.bucket.credentials() {
            Ok(credentials) => fault.explain_signed(action, &credentials),
            Err(error) => error,
        };
        error.during(action, &self.url)
    }
}

impl Read for BucketDownload {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && self.received_bytes < self.bytes {
            if let Some(failure) = &self.failure {
                return Err(io::Error::other(failure.clone()));
            }
            match self.next_chunk() {
                Ok(chunk) => {
                    self.received_bytes += chunk.len() as u64;
                    self.chunk = chunk;
                }
                Err(fault) => self.failure = Some(self.explain(&fault)),
            }
        }
        (&mut self.chunk).reader().read(buffer)
    }
}
