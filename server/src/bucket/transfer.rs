//! Uploads and downloads of one object, with bounded memory and no temporary file.

use std::io::{self, Read};
use std::mem;

use bytes::{Buf as _, Bytes};
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::{MultipartId, ObjectStoreExt as _, PutPayload};
use tokio::time::timeout;

use super::client::Bucket;
use super::error::{BucketAction, BucketError, BucketErrorKind, RequestFault};
use super::url::BucketUrl;
use crate::outbound::WebFault;

/// S3 demands at least 5 MiB for each part but the last.
pub(super) const PART_BYTES: usize = 8 << 20;
/// Half of S3's limit, because an upload knows its size only roughly.
const PLANNED_PARTS: u64 = 5_000;

/// A multipart upload, which holds one part in memory. Its parts are equal, as some providers demand.
///
/// The object appears only with [`Self::complete`]. The provider bills the parts until then, or until
/// [`Self::abort`].
pub(crate) struct BucketUpload {
    bucket: Bucket,
    url: BucketUrl,
    id: MultipartId,
    part_bytes: usize,
    sent: Vec<PartId>,
    unsent: Vec<Bytes>,
    unsent_bytes: usize,
}

impl BucketUpload {
    /// Begins the upload of about `expected` bytes.
    pub(crate) fn begin(
        bucket: &Bucket,
        url: &BucketUrl,
        expected: u64,
    ) -> Result<Self, BucketError> {
        let path = url.path();
        let request = bucket.store.create_multipart(&path);
        let id = bucket.call(BucketAction::Upload, url, request)?;
        Ok(Self {
            bucket: bucket.clone(),
            url: url.clone(),
            id,
            part_bytes: PART_BYTES.max((expected / PLANNED_PARTS) as usize),
            sent: Vec::new(),
            unsent: Vec::new(),
            unsent_bytes: 0,
        })
    }

    /// Adds bytes, and sends each part that they fill. After an error, only abort the upload.
    pub(crate) fn write(&mut self, mut chunk: Bytes) -> Result<(), BucketError> {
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

    fn send_part(&mut self) -> Result<(), BucketError> {
        let payload = PutPayload::from_iter(mem::take(&mut self.unsent));
        self.unsent_bytes = 0;
        let (path, index) = (self.url.path(), self.sent.len());
        let request = self.bucket.store.put_part(&path, &self.id, index, payload);
        let part = self.bucket.call(BucketAction::Upload, &self.url, request)?;
        self.sent.push(part);
        Ok(())
    }

    /// Sends the last part, and gives the object its name.
    pub(crate) fn complete(&mut self) -> Result<(), BucketError> {
        if self.unsent_bytes > 0 {
            self.send_part()?;
        }
        let (path, parts) = (self.url.path(), mem::take(&mut self.sent));
        let request = self.bucket.store.complete_multipart(&path, &self.id, parts);
        self.bucket.call(BucketAction::Upload, &self.url, request)?;
        Ok(())
    }

    /// Discards the parts, unless they are gone already.
    pub(crate) fn abort(&self) -> Result<(), BucketError> {
        let path = self.url.path();
        let request = self.bucket.store.abort_multipart(&path, &self.id);
        match self.bucket.call(BucketAction::Abort, &self.url, request) {
            Err(error) if error.kind == BucketErrorKind::Missing => Ok(()),
            result => result,
        }
    }
}

/// An object as a blocking reader. It reports the end only after the object's last byte, and every
/// read after a failure fails too.
pub(crate) struct BucketDownload {
    bucket: Bucket,
    url: BucketUrl,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
    /// The object's size.
    pub(crate) bytes: u64,
    pub(crate) received_bytes: u64,
    /// A parser of the bytes may reword a read's error, or take it for damage.
    pub(crate) failure: Option<BucketError>,
}

impl BucketDownload {
    pub(crate) fn begin(bucket: &Bucket, url: &BucketUrl) -> Result<Self, BucketError> {
        let path = url.path();
        let object = bucket.call(BucketAction::Download, url, bucket.store.get(&path))?;
        let bytes = object.meta.size;
        Ok(Self {
            bucket: bucket.clone(),
            url: url.clone(),
            chunks: object.into_stream(),
            chunk: Bytes::new(),
            bytes,
            received_bytes: 0,
            failure: None,
        })
    }

    /// Returns the next bytes of an object that has more.
    fn next_chunk(&mut self) -> Result<Bytes, BucketError> {
        // The library resumes after any error, so a stall would otherwise last once for each retry.
        let (limit, next) = (self.bucket.stall_limit, self.chunks.try_next());
        let fault = match self.bucket.wait(async { timeout(limit, next).await }) {
            Ok(Ok(Some(chunk))) => return Ok(chunk),
            Ok(Ok(None)) => RequestFault::Invalid,
            Ok(Err(error)) => RequestFault::of(&error),
            Err(_elapsed) => RequestFault::Web(WebFault::Stalled {
                server: "the server".to_owned(),
                limit,
            }),
        };
        let action = BucketAction::Download;
        Err(fault.explain(action).during(action, &self.url))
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
                Err(failure) => self.failure = Some(failure),
            }
        }
        (&mut self.chunk).reader().read(buffer)
    }
}
