//! The operations on a bucket. None creates a bucket.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::{BackoffConfig, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{Builder, Runtime};
use tokio::task::block_in_place;

use super::connector::BucketConnector;
use super::error::{BucketAction, BucketError, BucketErrorKind, RequestFault};
use super::settings::{BucketSettings, CredentialSource};
use super::url::BucketUrl;
use crate::outbound::{ProgressWatch, WebClient};

/// Time without progress after which a request fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Repetitions of a request after a transient failure. A download resumes where it was cut.
const MAX_RETRIES: usize = 3;
/// A page has up to 1,000 objects.
const MAX_PAGES: usize = 1_000;
/// Threads for resolving names, which may hang beyond a request's end.
const RESOLVER_THREADS: usize = 4;

/// A client of one bucket. Clones share their temporary credentials.
#[derive(Clone)]
pub(crate) struct Bucket {
    pub(super) store: AmazonS3,
    pub(super) stall_limit: Duration,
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
    pub(crate) fn open(
        url: &BucketUrl,
        report: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, BucketError> {
        let watch = ProgressWatch {
            limit: STALL_TIMEOUT,
            report: Arc::new(report),
        };
        BucketSettings::read(&url.bucket, &variable)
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
        let retry = RetryConfig {
            backoff: BackoffConfig::default(),
            max_retries: MAX_RETRIES,
            // This time includes the transfer, so it would deny a slow line its retries.
            retry_timeout: Duration::MAX,
        };
        let stall_limit = watch.limit;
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
            stall_limit,
            source,
            runtime,
        })
    }

    /// Blocks until a future ends. The connector limits each wait inside it.
    pub(super) fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        block_in_place(|| self.runtime.block_on(future))
    }

    /// Makes one call of the library.
    pub(super) fn call<T>(
        &self,
        action: BucketAction,
        url: &BucketUrl,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, BucketError> {
        // The request would fetch the credentials too, but its error would not say which step failed.
        let result = match self.wait(self.store.credentials().get_credential()) {
            Err(error) => Err(self.source.explain(&RequestFault::of(&error))),
            Ok(_cached) => self
                .wait(request)
                .map_err(|error| RequestFault::of(&error).explain(action)),
        };
        result.map_err(|error| error.during(action, url))
    }

    /// Returns the results of `select` for the name and size of each object directly below a prefix.
    /// Skips names with other characters than ASCII letters, digits, `-`, `_` and `.`.
    pub(crate) fn list<T>(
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
            let request = self.store.list_paginated(start, options);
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

    /// Deletes an object, unless it is gone already.
    pub(crate) fn delete(&self, url: &BucketUrl) -> Result<(), BucketError> {
        let path = url.path();
        match self.call(BucketAction::Delete, url, self.store.delete(&path)) {
            Err(error) if error.kind == BucketErrorKind::Missing => Ok(()),
            result => result,
        }
    }
}
