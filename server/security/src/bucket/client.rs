//! The operations on a bucket. None creates a bucket.

use std::io;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use object_store::aws::{AmazonS3, AwsCredential};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::{ObjectStoreExt as _, PutPayload, RetryConfig};
use tokio::runtime::{Builder, Runtime};
use tokio::task::block_in_place;

use super::connector::BucketConnector;
use super::error::{BucketAction, BucketError, BucketErrorKind, RequestFault};
use super::settings::{BucketSettings, CredentialSource};
use super::url::BucketUrl;
use crate::outbound::{ProgressWatch, WebClient};

/// Time without progress after which a request fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause before the first repetition of a request. Each further pause is twice as long.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Repetitions after a response such as 503, which providers send by design.
const MAX_RETRIES_OF_REFUSAL: u32 = 4;
/// Repetitions after a failed connection. They are fewer, because the address may be wrong.
const MAX_RETRIES_OF_CONNECTION: u32 = 3;
/// A page has up to 1,000 objects.
const MAX_PAGES: usize = 1_000;
/// Threads for resolving names, which may hang beyond a request's end.
const RESOLVER_THREADS: usize = 4;

/// A client of one bucket. Clones share their temporary credentials.
#[derive(Clone)]
pub struct Bucket {
    pub(super) store: AmazonS3,
    first_pause: Duration,
    source: CredentialSource,
    runtime: &'static Runtime,
}

/// Returns a runtime that works only on its callers' threads. It is never dropped, because that
/// would wait for a hung resolver.
fn shared_runtime() -> io::Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let runtime = Builder::new_current_thread()
        .max_blocking_threads(RESOLVER_THREADS)
        .enable_all()
        .build()?;
    Ok(RUNTIME.get_or_init(|| runtime))
}

#[expect(
    clippy::disallowed_methods,
    reason = "a convention of S3's clients, not a setting"
)]
fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned())
}

impl Bucket {
    /// Checks the `AWS_` variables, and sends nothing. `report` is called whenever bytes move.
    pub fn open(
        url: &BucketUrl,
        report: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, BucketError> {
        Self::open_with(url, &variable, report)
    }

    /// As [`Self::open`], with another source of the variables.
    pub fn open_with(
        url: &BucketUrl,
        variable: &impl Fn(&str) -> Option<String>,
        report: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, BucketError> {
        let watch = ProgressWatch {
            limit: STALL_TIMEOUT,
            report: Arc::new(report),
        };
        BucketSettings::read(&url.bucket, variable)
            .and_then(|settings| Self::with(settings, watch))
            .map_err(|error| error.during(BucketAction::Open, url))
    }

    pub(super) fn with(
        settings: BucketSettings,
        watch: ProgressWatch,
    ) -> Result<Self, BucketError> {
        let BucketSettings {
            builder,
            source,
            bundle,
        } = settings;
        // The library's random pauses need not grow, and a whole download shares its retries.
        let retry = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        let builder = builder
            .with_retry(retry)
            .with_http_connector(BucketConnector(WebClient { bundle, watch }));
        let store = builder.build().map_err(|_unsafe_to_show| {
            BucketError::new(BucketErrorKind::Settings, "the AWS_ variables are invalid")
        })?;
        let runtime = shared_runtime()
            .map_err(|error| BucketError::new(BucketErrorKind::Unavailable, error.to_string()))?;
        Ok(Self {
            store,
            first_pause: FIRST_RETRY_DELAY,
            source,
            runtime,
        })
    }

    /// Returns a client whose pauses between repetitions begin with this one.
    pub fn with_first_pause(mut self, pause: Duration) -> Self {
        self.first_pause = pause;
        self
    }

    /// Blocks until a future ends. The connector limits each wait inside it.
    pub(super) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        block_in_place(|| self.runtime.block_on(future))
    }

    /// Returns true, after a pause, if a request that has had `retries` repetitions gets another.
    pub(super) fn pause_for_retry(&self, fault: &RequestFault, retries: u32) -> bool {
        let limit = match fault {
            RequestFault::Refused(_) => MAX_RETRIES_OF_REFUSAL,
            _ => MAX_RETRIES_OF_CONNECTION,
        };
        if !fault.is_transient() || retries >= limit {
            return false;
        }
        block_in_place(|| thread::sleep(self.first_pause * 2_u32.pow(retries)));
        true
    }

    /// Makes a request, and repeats it after a transient failure. All of ours may be repeated.
    pub(super) fn send<T, F>(&self, request: impl Fn() -> F) -> Result<T, RequestFault>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut retries = 0;
        loop {
            let fault = match self.wait(request()) {
                Ok(response) => return Ok(response),
                Err(error) => RequestFault::of(&error),
            };
            if !self.pause_for_retry(&fault, retries) {
                return Err(fault);
            }
            retries += 1;
        }
    }

    /// Returns the current credentials, which the library caches.
    pub(super) fn credentials(&self) -> Result<Arc<AwsCredential>, BucketError> {
        self.send(|| self.store.credentials().get_credential())
            .map_err(|fault| self.source.explain(&fault))
    }

    /// As [`Self::send`], with a whole message for a failure.
    pub(super) fn call<T, F>(
        &self,
        action: BucketAction,
        url: &BucketUrl,
        request: impl Fn() -> F,
    ) -> Result<T, BucketError>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        // The request would fetch the credentials too, but its error would not say which step failed.
        let result = self.credentials().and_then(|credentials| {
            self.send(request)
                .map_err(|fault| fault.explain_signed(action, &credentials))
        });
        result.map_err(|error| error.during(action, url))
    }

    /// Returns the results of `select` for the name and size of each object directly below a prefix.
    /// Skips names with other characters than ASCII letters, digits, `-`, `_` and `.`.
    pub fn list<T>(
        &self,
        prefix: &BucketUrl,
        select: impl Fn(&str, u64) -> Option<T>,
    ) -> Result<Vec<T>, BucketError> {
        let (mut found, mut page_token) = (Vec::new(), None);
        let start = Some(prefix.key.as_str()).filter(|key| !key.is_empty());
        for _ in 0..MAX_PAGES {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token,
                ..PaginatedListOptions::default()
            };
            let request = || self.store.list_paginated(start, options.clone());
            let page = self.call(BucketAction::List, prefix, request)?;
            for object in page.result.objects {
                let key = String::from(object.location);
                let name = key.strip_prefix(&prefix.key).filter(|it| !it.contains('/'));
                found.extend(name.and_then(|name| select(name, object.size)));
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(found);
            }
        }
        let text =
            format!("the listing has over {MAX_PAGES} pages; use a prefix with fewer objects");
        Err(BucketError::new(BucketErrorKind::Unavailable, text).during(BucketAction::List, prefix))
    }

    /// Stores a short text with one request.
    pub fn put(&self, url: &BucketUrl, text: &'static str) -> Result<(), BucketError> {
        let path = url.path();
        let request = || {
            self.store
                .put(&path, PutPayload::from_static(text.as_bytes()))
        };
        self.call(BucketAction::Upload, url, request).map(drop)
    }

    /// Deletes an object, unless it is gone already.
    pub fn delete(&self, url: &BucketUrl) -> Result<(), BucketError> {
        let path = url.path();
        match self.call(BucketAction::Delete, url, || self.store.delete(&path)) {
            Err(error) if error.kind == BucketErrorKind::Missing => Ok(()),
            result => result,
        }
    }
}
