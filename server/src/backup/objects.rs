//! The backups below a prefix of a bucket. Every function blocks.
//!
//! An object cannot be renamed, so it has its name before it is read back. Some servers accept
//! damaged parts, so a name proves nothing here.

use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use conclave_core::storage::UnknownFormat;
use conclave_security::bucket::{Bucket, BucketDownload, BucketError, BucketUpload, BucketUrl};
use tokio::sync::mpsc;

use super::destination::{BackupCondition, BackupDestination, PROBE_BYTES, verify};
use super::worker::BackupProgress;

/// With this first pause, the retries of a check end before `conclave doctor` stops waiting.
const CHECK_RETRY_DELAY: Duration = Duration::from_millis(400);

pub(super) struct BackupObjects {
    prefix: BucketUrl,
    progress: Arc<BackupProgress>,
    /// Opened at the first use, so that wrong variables fail the backups and not the node.
    bucket: OnceLock<Bucket>,
}

impl BackupObjects {
    pub(super) fn new(prefix: BucketUrl, progress: Arc<BackupProgress>) -> Self {
        Self {
            prefix,
            progress,
            bucket: OnceLock::new(),
        }
    }

    /// Calls `action` with the client.
    fn with_bucket<T>(
        &self,
        action: impl FnOnce(&Bucket) -> Result<T, BucketError>,
    ) -> Result<T, String> {
        let result = match self.bucket.get() {
            Some(bucket) => action(bucket),
            None => {
                let progress = self.progress.clone();
                Bucket::open(&self.prefix, move || progress.record())
                    .and_then(|bucket| action(self.bucket.get_or_init(|| bucket)))
            }
        };
        result.map_err(|error| error.to_string())
    }

    /// Uploads the chunks, and completes the upload if they are a whole backup. Returns its size.
    fn fill(
        &self,
        upload: &mut BucketUpload,
        name: &str,
        chunks: mpsc::Receiver<Bytes>,
    ) -> Result<u64, String> {
        let mut input = UploadedChunks {
            chunks,
            chunk: Bytes::new(),
            upload,
            progress: &self.progress,
            bytes: 0,
            failure: None,
        };
        let verified = verify(&mut input, Path::new(name));
        if let Some(failure) = input.failure {
            return Err(failure.to_string());
        }
        verified.map_err(|error| format!("the new backup is incomplete: {error}"))?;
        input.upload.complete().map_err(|error| error.to_string())?;
        Ok(input.bytes)
    }
}

impl BackupDestination for BackupObjects {
    fn locate(&self, name: &str) -> String {
        self.prefix.join(name).to_string()
    }

    fn list(&self, is_wanted: &dyn Fn(&str) -> bool) -> Result<Vec<(String, u64)>, String> {
        self.with_bucket(|bucket| {
            bucket.list(&self.prefix, |name, bytes| {
                is_wanted(name).then(|| (name.to_owned(), bytes))
            })
        })
    }

    fn store(
        &self,
        name: &str,
        chunks: mpsc::Receiver<Bytes>,
        expected: u64,
    ) -> Result<u64, String> {
        let url = self.prefix.join(name);
        let mut upload = self.with_bucket(|bucket| BucketUpload::begin(bucket, &url, expected))?;
        let stored = self.fill(&mut upload, name, chunks);
        if stored.is_err()
            && let Err(error) = upload.abort()
        {
            tracing::warn!("the parts of a failed backup may remain: {error}");
        }
        stored
    }

    fn store_text(&self, name: &str, text: &'static str) -> Result<(), String> {
        self.with_bucket(|bucket| bucket.put(&self.prefix.join(name), text))
    }

    fn inspect(&self, name: &str) -> BackupCondition {
        let url = self.prefix.join(name);
        match self.with_bucket(|bucket| BucketDownload::begin(bucket, &url)) {
            Ok(download) => condition_of(download, &url),
            Err(reason) => BackupCondition::Unreadable(reason),
        }
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        self.with_bucket(|bucket| bucket.delete(&self.prefix.join(name)))
    }
}

/// Every read of `download` after a failed one must fail too.
fn condition_of(mut download: impl Read, url: &BucketUrl) -> BackupCondition {
    let Err(error) = verify(&mut download, Path::new(&url.to_string())) else {
        return BackupCondition::Intact;
    };
    // Only an object that was read whole is known to be damaged.
    if let Err(failure) = io::copy(&mut download, &mut io::sink()) {
        return BackupCondition::Unreadable(failure.to_string());
    }
    // A later version has written it, and can restore it.
    if UnknownFormat::is_cause_of(&error) {
        return BackupCondition::Unreadable(format!("cannot verify `{url}`: {error}"));
    }
    BackupCondition::Damaged(error.to_string())
}

/// A reader of a new backup, which uploads each chunk before it returns the chunk's bytes.
struct UploadedChunks<'a> {
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    upload: &'a mut BucketUpload,
    progress: &'a BackupProgress,
    bytes: u64,
    failure: Option<BucketError>,
}

impl Read for UploadedChunks<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.chunks.blocking_recv() else {
                return Ok(0);
            };
            self.progress.record();
            if let Err(failure) = self.upload.write(chunk.clone()) {
                self.failure = Some(failure.clone());
                return Err(io::Error::other(failure));
            }
            self.bytes += chunk.len() as u64;
            self.chunk = chunk;
        }
        (&mut self.chunk).reader().read(buffer)
    }
}

/// Checks that the credentials can list a prefix and upload to it. Creates no object.
pub(crate) fn check_bucket(prefix: &BucketUrl) -> Result<(), BucketError> {
    let bucket = Bucket::open(prefix, || {})?.with_first_pause(CHECK_RETRY_DELAY);
    bucket.list(prefix, |_, _| None::<()>)?;
    check_upload(&bucket, prefix)
}

/// Sends one part, because Object Lock and quotas refuse nothing before that.
fn check_upload(bucket: &Bucket, prefix: &BucketUrl) -> Result<(), BucketError> {
    let mut upload = BucketUpload::begin(bucket, &prefix.join("conclave-doctor"), 0)?;
    upload.write(Bytes::from(vec![1; PROBE_BYTES]))?;
    let sent = upload.send_part();
    sent.and(upload.abort())
}

#[cfg(test)]
mod tests {
    use conclave_core::storage::FullState;
    use conclave_state::State;
    use conclave_test_support::scripted_s3::{BEGUN, ScriptedS3, reply};

    use super::*;

    struct CutDownload;

    impl Read for CutDownload {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("cut"))
        }
    }

    fn condition(download: impl Read) -> BackupCondition {
        condition_of(download, &BucketUrl::parse("s3://acme/a").unwrap())
    }

    fn bucket_at(server: &ScriptedS3) -> Bucket {
        let variable = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("key".to_owned()),
            "AWS_ENDPOINT_URL" => Some(server.endpoint.clone()),
            _ => None,
        };
        let url = BucketUrl::parse("s3://acme/").unwrap();
        Bucket::open_with(&url, &variable, || {}).unwrap()
    }

    fn backup() -> Vec<u8> {
        let (state, mut bytes) = (FullState::of_etcd(State::default()), Vec::new());
        state.write(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn only_an_object_that_was_read_whole_is_damaged() {
        let backup = backup();
        assert_eq!(condition(&backup[..]), BackupCondition::Intact);
        let cut = BackupCondition::Unreadable("cut".to_owned());
        for at in 0..backup.len() {
            let mut changed = backup.clone();
            changed[at] ^= 0xff;
            for bytes in [&changed[..], &backup[..at]] {
                let whole = condition(bytes);
                assert!(matches!(whole, BackupCondition::Damaged(_)), "{at}");
                assert_eq!(condition(Read::chain(bytes, CutDownload)), cut, "{at}");
            }
        }
    }

    #[test]
    fn a_source_that_ends_early_aborts_the_upload_and_completes_no_object() {
        let server = ScriptedS3::start(|_, socket| reply(socket, 200, BEGUN));
        let objects = BackupObjects {
            prefix: BucketUrl::parse("s3://acme/").unwrap(),
            progress: Arc::default(),
            bucket: bucket_at(&server).into(),
        };
        let backup = Bytes::from(backup());
        for at in 0..backup.len() {
            let (sender, chunks) = mpsc::channel(1);
            sender.try_send(backup.slice(..at)).unwrap();
            drop(sender);
            let error = objects.store("a", chunks, 0).unwrap_err();
            assert!(error.contains("is incomplete"), "{at}: {error}");
            let requests = std::mem::take(&mut *server.requests.lock());
            let methods = requests.iter().filter_map(|it| it.0.split(' ').next());
            assert_eq!(Vec::from_iter(methods), ["POST", "DELETE"], "{at}");
        }
    }

    #[test]
    fn the_check_of_a_bucket_sends_a_part_and_always_aborts() {
        for status in [200, 400] {
            let server = ScriptedS3::start(move |head, socket| {
                if head.starts_with("PUT") {
                    return reply(socket, status, "<Code>InvalidRequest</Code>");
                }
                reply(socket, 200, BEGUN);
            });
            let checked = check_upload(
                &bucket_at(&server),
                &BucketUrl::parse("s3://acme/").unwrap(),
            );
            assert_eq!(checked.is_ok(), status == 200, "{checked:?}");
            let requests = server.requests.lock();
            let methods = requests.iter().filter_map(|it| it.0.split(' ').next());
            assert_eq!(Vec::from_iter(methods), ["POST", "PUT", "DELETE"]);
            assert_eq!(requests[1].1, PROBE_BYTES as u64);
        }
    }

    #[test]
    fn the_backup_of_a_later_version_is_not_damaged() {
        let record = [u8::MAX; 32];
        let length = (record.len() as u32).to_be_bytes();
        let checksum = crc32fast::hash(&record).to_be_bytes();
        let backup = [&length[..], &checksum[..], &record[..]].concat();
        let found = condition(&backup[..]);
        assert!(matches!(found, BackupCondition::Unreadable(_)), "{found:?}");
    }
}
